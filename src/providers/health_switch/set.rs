//! `health_switch.set`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use serde_json::{Value, json};

use super::HealthSwitchSet;
use crate::health_switch::client::{DEFAULT_DIRECTORY, Setting, SwitchError, is_valid_name, read, store};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline, run_blocking};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::net::http::send;
use crate::sdk::readiness::PROVED_BY;
use crate::sdk::traits::{Action, ActionContext, ActionResult, ParameterError, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Readiness, Verified};

/// Sets a switch, unless a newer epoch has set it.
pub(super) struct SetSwitch {
    params: HealthSwitchSet,
    directory: PathBuf,
    clients: Arc<Clients>,
}

/// The name cannot be used in a file name and a URL.
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not the name of a switch")]
struct InvalidName(String);

impl SetSwitch {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if the switch name is invalid.
    pub(super) fn new(params: HealthSwitchSet, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        if !is_valid_name(&params.name) {
            return Err(ParameterError::provider(InvalidName(params.name)));
        }
        let directory = params.directory.clone().unwrap_or_else(|| DEFAULT_DIRECTORY.into());
        Ok(Self { params, directory, clients })
    }

    /// Returns the current setting, and fails if a higher epoch than this run's has set it.
    async fn read_setting(&self, context: &ActionContext, deadline: Instant) -> ActionResult<Option<Setting>> {
        let (directory, name) = (self.directory.clone(), self.params.name.clone());
        let current = run_blocking(deadline, move || read(&directory, &name)).await?.map_err(read_failure)?;
        context.check_epoch(&self.params.name, current.as_ref().map_or(0, |setting| setting.epoch))?;
        Ok(current)
    }

    async fn write(&self, context: &ActionContext, on: bool) -> ActionResult<Applied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let setting = Setting { on, epoch: context.epoch.0, run: context.run.as_ref().map(ToString::to_string) };
        let (directory, name) = (self.directory.clone(), self.params.name.clone());
        let permit = context.acquire_permit()?;
        Ok(match store(permit, directory, name, setting, deadline).await? {
            Ok(()) => Applied::Accepted { evidence: self.describe(Some(on)) },
            Err(SwitchError::Fenced { theirs, .. }) => {
                Applied::Refused { reason: context.refuse_as_overtaken(&self.params.name, theirs), again: false }
            }
            Err(error @ SwitchError::Corrupt { .. }) => Applied::Refused { reason: error.to_string(), again: false },
            // The error may have occurred after the new file was moved into place.
            Err(error @ SwitchError::File { .. }) => Applied::Unknown { reason: error.to_string() },
        })
    }

    fn describe(&self, on: Option<bool>) -> String {
        let state = match on {
            Some(true) => "on",
            Some(false) => "off",
            None => "not set yet",
        };
        format!("the health switch {} is {state}", self.params.name)
    }

    /// Queries the endpoint as a health checker would.
    async fn verify_endpoint(&self, url: &str, deadline: Instant) -> Result<Verified, Failure> {
        let expected = if self.params.on { 200 } else { 503 };
        let status = send("health switch", deadline, self.clients.http(None)?.get(url)).await?.status;
        Ok(if status == expected {
            Verified::yes(format!("{}, and the endpoint answers {expected}", self.describe(Some(self.params.on))))
        } else {
            let evidence = format!("the endpoint answers {status}, not {expected}; is its directory another one?");
            Verified::NotYet { evidence }
        })
    }
}

fn read_failure(error: SwitchError) -> Failure {
    match error {
        SwitchError::Corrupt { .. } => Failure::refused(error.to_string()),
        SwitchError::File { .. } | SwitchError::Fenced { .. } => Failure::retryable(error.to_string()),
    }
}

impl TryAction for SetSwitch {
    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let finding = Finding::from_observed(&ready.subject, Action::observe(self, &ready.context).await);
        if finding.verdict != Readiness::Ready {
            return Err(finding);
        }
        Ok(vec![finding.with_measurement(PROVED_BY, "a read of the switch, which failoverd itself holds")])
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let current = self.read_setting(context, call_deadline(context, READ_TIMEOUT)).await?;
        let on = current.as_ref().map(|setting| setting.on);
        let is_done = current.is_some_and(|setting| {
            setting.on == self.params.on && (setting.epoch == context.epoch.0 || context.run.is_none())
        });
        let evidence = self.describe(on);
        Ok(if is_done {
            Observed::Done { evidence }
        } else {
            Observed::NotDone { evidence, before: json!({ "on": on }) }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        self.write(context, self.params.on).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let on = self.read_setting(context, deadline).await?.map(|setting| setting.on);
        Ok(match &self.params.url {
            _ if on != Some(self.params.on) => Verified::NotYet { evidence: self.describe(on) },
            Some(url) => self.verify_endpoint(url, deadline).await?,
            None => Verified::yes(self.describe(on)),
        })
    }

    /// A switch that was never set serves its listener's default, which is not known here. In that case the undo sets
    /// the opposite of the step's value.
    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let Some(before) = before.get("on") else {
            return Err(Failure::refused("the previous records are unknown").into());
        };
        self.write(context, before.as_bool().unwrap_or(!self.params.on)).await
    }
}
