//! The interface between the API and the daemon.

use std::sync::Arc;

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::diff::Change;
use kernel::model::access::Role;
use kernel::model::response::saved_copy::SavedCopy;
use kernel::model::token::Token;
use kernel::model::{EventName, IncidentId, RunId};
use kernel::report::incident::Report;
use kernel::report::matrix::EvidenceView;
use kernel::report::scorecard::Scorecard;
use kernel::report::view::{
    ChoiceView, EventView, IncidentView, NoticeView, Page, ReadinessRequested, ReadinessView, RunView, ServiceClaims,
    StatusView,
};
use kernel::{Answer, Command, OperatorCommand, Refusal};

/// The result of a reload that was accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reloaded {
    /// The daemon's name.
    pub name: String,
    /// The effects of the new configuration.
    pub changes: Vec<Change>,
    /// The warnings about it.
    pub warnings: Vec<String>,
}

/// The daemon's operations, as used by the API.
#[async_trait]
pub trait Handle: Send + Sync + 'static {
    /// Returns the current status.
    async fn status(&self) -> StatusView;
    /// Returns a page of incidents, newest first.
    async fn incidents(&self, page: Page) -> Vec<IncidentView>;
    /// Returns the incident with this ID.
    async fn incident(&self, id: &IncidentId) -> Option<IncidentView>;
    /// Returns a page of regional events, newest first and without their members.
    async fn regional_events(&self, _page: Page) -> Vec<EventView> {
        Vec::new()
    }
    /// Returns the open or past regional event with this name.
    async fn regional_event(&self, _name: &EventName) -> Option<EventView> {
        None
    }
    /// Returns a page of runs, newest first.
    async fn runs(&self, page: Page) -> Vec<RunView>;
    /// Returns the run with this ID.
    async fn run(&self, id: &RunId) -> Option<RunView>;
    /// Returns the undelivered notices, newest first.
    async fn notices(&self) -> Vec<NoticeView> {
        Vec::new()
    }
    /// Returns the recovery-time matrix, budgets and drills of all plans, or `None` during shutdown.
    async fn evidence(&self) -> Option<EvidenceView>;
    /// Returns the choices of each service that needs a decision, the cheapest of a service first.
    #[doc(hidden)]
    async fn choices(&self) -> Vec<ChoiceView> {
        Vec::new()
    }
    /// Returns the claims of each service, sorted by service, or `None` during shutdown.
    #[doc(hidden)]
    async fn claims(&self) -> Option<Vec<ServiceClaims>> {
        Some(Vec::new())
    }
    /// Sends one notice of a test to a receiver, and returns its answer.
    #[doc(hidden)]
    async fn test_receiver(
        &self,
        test: crate::readiness::receivers::ReceiverTest,
    ) -> Result<kernel::model::Readiness, Refusal> {
        Err(Refusal { code: "not_found".into(), message: format!("there is no receiver {}", test.receiver) })
    }
    /// Returns the commands that wait for another approver.
    #[doc(hidden)]
    async fn open_orders(&self) -> Vec<kernel::OpenOrder> {
        Vec::new()
    }
    /// Returns the copies that reprotects have saved, or `None` during shutdown.
    async fn saved_copies(&self) -> Option<Vec<SavedCopy>> {
        Some(Vec::new())
    }
    /// Returns what alert-only mode would have done, with a page of its incidents, or `None` during shutdown.
    async fn scorecard(&self, _page: Page) -> Option<Scorecard> {
        None
    }
    /// Builds the report on an incident.
    ///
    /// # Errors
    /// Returns a [`Refusal`] if the incident does not exist or the journal cannot be read.
    async fn report(&self, id: &IncidentId) -> Result<Report, Refusal>;
    /// Builds one page of the reports on an incident's regional event, newest first.
    ///
    /// # Errors
    /// As for [`Handle::report`]. The default is the refusal of a daemon that lacks this route.
    async fn event_reports(&self, _id: &IncidentId, _page: Page) -> Result<Vec<Report>, Refusal> {
        Err(Refusal { code: "no_route".into(), message: "there is no such route".into() })
    }
    /// Executes and journals a command on behalf of a caller.
    ///
    /// # Errors
    /// Returns a [`Refusal`] if a guard or the current state forbids it.
    async fn command(&self, by: String, role: Role, command: Command) -> Result<Answer, Refusal>;
    /// Like [`Handle::command`], for any command. The default knows the released ones.
    #[doc(hidden)]
    async fn submit(&self, by: String, role: Role, command: OperatorCommand) -> Result<Answer, Refusal> {
        let unknown = || Refusal { code: "not_now".into(), message: "this daemon does not know the command".into() };
        self.command(by, role, command.to_released().ok_or_else(unknown)?).await
    }
    /// Loads the configuration files again, and waits for the result.
    ///
    /// # Errors
    /// Returns a [`Refusal`] with the code `configuration` if the previous configuration stays in use.
    async fn reload(&self) -> Result<Reloaded, Refusal> {
        Err(Refusal { code: "not_now".into(), message: "this daemon cannot reload its configuration".into() })
    }
    /// Returns the result of each plan's latest readiness check.
    async fn readiness(&self) -> ReadinessView;
    /// Requests a new readiness check of all plans.
    async fn look_at_readiness(&self) -> ReadinessRequested;
    /// Returns the currently valid API tokens.
    fn tokens(&self) -> Vec<Token> {
        Vec::new()
    }
    /// Returns true if the journal records the end of this console session.
    fn is_signed_out(&self, _session: &str) -> bool {
        false
    }
    /// Returns true if the event loop has missed its heartbeat.
    fn is_stuck(&self) -> bool {
        false
    }
    /// Subscribes to status changes.
    fn watch(&self) -> watch::Receiver<Arc<StatusView>>;
    /// Journals a request that was denied for lack of permission.
    fn audit_refused(&self, by: String, operation: String);
}
