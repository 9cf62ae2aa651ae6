//! The control API's handle to the event loop. Each request carries a channel for its reply.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use tokio::sync::{mpsc, oneshot, watch};

use super::clock::wall_now;
use super::readiness::monitor::ReadinessMonitor;
use super::reload::reply::ReloadSender;
use crate::api::health::STUCK_AFTER;
use crate::api::{Heartbeat, Reloaded};
use crate::readiness::PlannedRun;
use crate::readiness::receivers::ReceiverTest;
use crate::store::read_span;
use kernel::model::access::Role;
use kernel::model::response::saved_copy::SavedCopy;
use kernel::model::token::Token;
use kernel::model::{EventName, IncidentId, JournalEntry, PlanName, Readiness, RunId, WallTime};
use kernel::report::event::EventContext;
use kernel::report::incident::{ChainLink, Report};
use kernel::report::incident_context::IncidentContext;
use kernel::report::matrix::EvidenceView;
use kernel::report::scorecard::Scorecard;
use kernel::report::view::{
    ChoiceView, EventView, IncidentView, NoticeView, Page, ReadinessRequested, ReadinessView, RunView, ServiceClaims,
    StatusView,
};
use kernel::wording::names::PlanNames;
use kernel::{Answer, OperatorCommand, Refusal};
use providers::sdk::traits::{AnyNotifier, JournalError};

/// The channel for a command's result.
pub(crate) type ReplySender = oneshot::Sender<Result<Answer, Refusal>>;

/// A request to the event loop.
pub(crate) enum Request {
    Status(oneshot::Sender<StatusView>),
    Claims(oneshot::Sender<Vec<ServiceClaims>>),
    Incidents(Page, oneshot::Sender<Vec<IncidentView>>),
    Incident(IncidentId, oneshot::Sender<Option<IncidentView>>),
    Events(Page, oneshot::Sender<Vec<EventView>>),
    Event(EventName, oneshot::Sender<Option<EventView>>),
    Runs(Page, oneshot::Sender<Vec<RunView>>),
    Run(RunId, oneshot::Sender<Option<RunView>>),
    Notices(oneshot::Sender<Vec<NoticeView>>),
    Notifier(String, oneshot::Sender<Option<Arc<dyn AnyNotifier>>>),
    Choices(oneshot::Sender<Vec<ChoiceView>>),
    OpenOrders(oneshot::Sender<Vec<kernel::OpenOrder>>),
    Evidence(oneshot::Sender<EvidenceView>),
    SavedCopies(oneshot::Sender<Vec<SavedCopy>>),
    Scorecard(Page, oneshot::Sender<Scorecard>),
    /// Fetches the data from which an incident report starts.
    ReportContext(IncidentId, oneshot::Sender<Option<Box<IncidentContext>>>),
    EventContext(IncidentId, Page, oneshot::Sender<Option<Box<EventContext>>>),
    Command {
        by: String,
        role: Role,
        command: OperatorCommand,
        /// If the command would start runs that need a precheck, they are sent here and nothing is executed.
        precheck: Option<oneshot::Sender<Vec<PlannedRun>>>,
        reply: ReplySender,
    },
    Reload(ReloadSender),
    /// Records a request that was denied for lack of permission.
    Refused {
        by: String,
        what: String,
    },
}

/// The event loop, as used by the control API.
#[derive(Clone)]
pub(crate) struct DaemonHandle {
    pub(crate) requests: mpsc::Sender<Request>,
    pub(crate) status: watch::Receiver<Arc<StatusView>>,
    pub(crate) tokens: watch::Receiver<Vec<Token>>,
    pub(crate) signed_out: watch::Receiver<BTreeMap<String, WallTime>>,
    pub(crate) heartbeat: Heartbeat,
    pub(crate) readiness: ReadinessMonitor,
    /// Path of the journal, from which reports are built outside the event loop.
    pub(crate) state_path: PathBuf,
}

impl DaemonHandle {
    /// Sends a request to the event loop and waits for the reply. Returns `None` during shutdown.
    async fn request<T>(&self, make_request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Option<T> {
        let (sender, receiver) = oneshot::channel();
        self.requests.send(make_request(sender)).await.ok()?;
        receiver.await.ok()
    }

    /// Sends a command to the event loop. Returns the channel of its result.
    async fn enqueue(
        &self,
        by: String,
        role: Role,
        command: OperatorCommand,
        precheck: Option<oneshot::Sender<Vec<PlannedRun>>>,
    ) -> Result<oneshot::Receiver<Result<Answer, Refusal>>, Refusal> {
        let (reply, receiver) = oneshot::channel();
        let sent = self.requests.send(Request::Command { by, role, command, precheck, reply }).await;
        sent.map(|()| receiver).map_err(|_| refuse("ending", "the daemon is shutting down; nothing was done".into()))
    }

    /// Fetches the ledger state from which reports on an incident start.
    async fn report_context<T>(
        &self,
        id: &IncidentId,
        make_request: impl FnOnce(oneshot::Sender<Option<T>>) -> Request,
    ) -> Result<T, Refusal> {
        let context = self.request(make_request).await;
        let context = context.ok_or_else(|| refuse("ending", "the daemon is shutting down".into()))?;
        let context = context.ok_or_else(|| no_such_incident(id))?;
        if self.status.borrow().members.as_ref().is_some_and(|members| members.without_cluster) {
            return Err(refuse(
                "not_now",
                format!("there are no reports until etcd is back: see `failoverd incidents {id}`"),
            ));
        }
        Ok(context)
    }

    /// Runs `read` on the journal's file, outside the event loop.
    async fn read_journal<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Path) -> Result<T, JournalError> + Send + 'static,
    ) -> Result<T, Refusal> {
        let path = self.state_path.clone();
        match tokio::task::spawn_blocking(move || read(&path)).await {
            Ok(result) => result.map_err(|error| refuse("journal", error.to_string())),
            Err(_) => Err(refuse("internal", "the report could not be made".into())),
        }
    }
}

fn refuse(code: &str, message: String) -> Refusal {
    Refusal { code: code.to_owned(), message }
}

fn not_ready(command: &OperatorCommand, plan: &PlanName, obstacles: &[String], status: &StatusView) -> Refusal {
    let name = status.plan_label(plan);
    let override_hint = match command {
        OperatorCommand::Execute { .. } => "--anyway".to_owned(),
        OperatorCommand::Failback { .. } | OperatorCommand::Switchover { .. } => {
            format!("`failoverd execute {name} --graceful --anyway`")
        }
        _ => format!("`failoverd execute {name} --anyway`"),
    };
    let obstacles = obstacles.join("; ");
    let plan = (status.readiness.iter().map(|checked| &checked.plan).collect::<PlanNames<'_>>().generated(plan))
        .map_or_else(|| format!("plan {plan}"), |own| format!("the {} of {}", own.procedure.verb(), own.service));
    refuse("not_ready", format!("nothing was done: {plan} would fail at {obstacles}; {override_hint} runs it anyway"))
}

fn no_such_incident(id: &IncidentId) -> Refusal {
    refuse("not_found", format!("there is no incident {id}"))
}

fn read_chained(
    path: &Path,
    range: RangeInclusive<u64>,
    filter: impl Fn(&JournalEntry) -> bool,
) -> Result<Vec<ChainLink>, JournalError> {
    let records = read_span(path, range, filter)?;
    Ok(records.into_iter().map(|(record, checksum)| ChainLink::new(record, checksum)).collect())
}

#[async_trait]
impl crate::api::Handle for DaemonHandle {
    async fn status(&self) -> StatusView {
        match self.request(Request::Status).await {
            Some(status) => status,
            None => StatusView::clone(&self.status.borrow()),
        }
    }

    async fn incidents(&self, page: Page) -> Vec<IncidentView> {
        self.request(|reply| Request::Incidents(page, reply)).await.unwrap_or_default()
    }

    async fn incident(&self, id: &IncidentId) -> Option<IncidentView> {
        self.request(|reply| Request::Incident(id.clone(), reply)).await.flatten()
    }

    async fn regional_events(&self, page: Page) -> Vec<EventView> {
        self.request(|reply| Request::Events(page, reply)).await.unwrap_or_default()
    }

    async fn regional_event(&self, name: &EventName) -> Option<EventView> {
        self.request(|reply| Request::Event(name.clone(), reply)).await.flatten()
    }

    async fn runs(&self, page: Page) -> Vec<RunView> {
        self.request(|reply| Request::Runs(page, reply)).await.unwrap_or_default()
    }

    async fn run(&self, id: &RunId) -> Option<RunView> {
        self.request(|reply| Request::Run(id.clone(), reply)).await.flatten()
    }

    async fn notices(&self) -> Vec<NoticeView> {
        self.request(Request::Notices).await.unwrap_or_default()
    }

    async fn open_orders(&self) -> Vec<kernel::OpenOrder> {
        self.request(Request::OpenOrders).await.unwrap_or_default()
    }

    async fn claims(&self) -> Option<Vec<ServiceClaims>> {
        self.request(Request::Claims).await
    }

    async fn choices(&self) -> Vec<ChoiceView> {
        self.request(Request::Choices).await.unwrap_or_default()
    }

    async fn evidence(&self) -> Option<EvidenceView> {
        self.request(Request::Evidence).await
    }

    async fn saved_copies(&self) -> Option<Vec<SavedCopy>> {
        self.request(Request::SavedCopies).await
    }

    async fn scorecard(&self, page: Page) -> Option<Scorecard> {
        self.request(|reply| Request::Scorecard(page, reply)).await
    }

    async fn report(&self, id: &IncidentId) -> Result<Report, Refusal> {
        let context = self.report_context(id, |reply| Request::ReportContext(id.clone(), reply)).await?;
        let report = self.read_journal(move |path| {
            let journal = read_chained(path, context.records(), |entry| context.needs(entry))?;
            Ok(Report::from_context(&context, &journal))
        });
        report.await?.ok_or_else(|| no_such_incident(id))
    }

    async fn event_reports(&self, id: &IncidentId, page: Page) -> Result<Vec<Report>, Refusal> {
        let context = self.report_context(id, |reply| Request::EventContext(id.clone(), page, reply)).await?;
        let Some(range) = context.records() else { return Ok(Vec::new()) };
        self.read_journal(move |path| {
            Ok(context.build_reports(read_chained(path, range, |entry| context.needs(entry))?))
        })
        .await
    }

    async fn command(&self, by: String, role: Role, command: kernel::Command) -> Result<Answer, Refusal> {
        self.submit(by, role, command.into()).await
    }

    async fn submit(&self, by: String, role: Role, command: OperatorCommand) -> Result<Answer, Refusal> {
        let (precheck, planned_runs) = oneshot::channel();
        let precheck = (role >= command.rule().least).then_some(precheck);
        let mut reply = self.enqueue(by.clone(), role, command.clone(), precheck).await?;
        // Check readiness before the first change, not halfway through the run.
        if let Ok(runs) = planned_runs.await {
            if let Some((plan, obstacles)) = self.readiness.first_obstacles(&runs).await {
                let refusal = not_ready(&command, plan, &obstacles, &self.status.borrow());
                self.audit_refused(by, format!("{} {plan}: {}", command.name(), refusal.message));
                return Err(refusal);
            }
            reply = self.enqueue(by, role, command, None).await?;
        }
        // The event loop accepted the command but exited before replying.
        let unknown_outcome =
            "the daemon exited before it answered; the command may have run: check with `failoverd status`";
        reply.await.unwrap_or_else(|_| Err(refuse("ending", unknown_outcome.into())))
    }

    async fn reload(&self) -> Result<Reloaded, Refusal> {
        let result = self.request(Request::Reload).await;
        result.unwrap_or_else(|| Err(refuse("ending", "the daemon exited before it answered".into())))
    }

    async fn readiness(&self) -> ReadinessView {
        self.readiness.view()
    }

    async fn look_at_readiness(&self) -> ReadinessRequested {
        ReadinessRequested { round: self.readiness.request_check() }
    }

    async fn test_receiver(&self, test: ReceiverTest) -> Result<Readiness, Refusal> {
        let name = &test.receiver;
        let notifier = self.request(|reply| Request::Notifier(name.clone(), reply)).await.flatten();
        let notifier = notifier.ok_or_else(|| refuse("not_found", format!("the daemon has no receiver {name}")))?;
        if test.settings.is_some() && test.settings != self.readiness.receiver_digest(name) {
            return Err(refuse("not_now", format!("the daemon has other settings for {name}: `failoverd reload`")));
        }
        let result = notifier.deliver(&test.notice(wall_now())).await;
        Ok(result.map_or_else(|reason| Readiness::NotReady { reason }, |()| Readiness::Ready))
    }

    fn tokens(&self) -> Vec<Token> {
        let now = wall_now();
        self.tokens.borrow().iter().filter(|token| now < token.expires).cloned().collect()
    }

    fn is_signed_out(&self, session: &str) -> bool {
        self.signed_out.borrow().contains_key(session)
    }

    fn is_stuck(&self) -> bool {
        self.heartbeat.age() > STUCK_AFTER
    }

    fn watch(&self) -> watch::Receiver<Arc<StatusView>> {
        self.status.clone()
    }

    fn audit_refused(&self, by: String, what: String) {
        // A full queue means that the event loop is behind. The log records the denial either way.
        tracing::warn!(%by, %what, "refused");
        let _full = self.requests.try_send(Request::Refused { by, what });
    }
}
