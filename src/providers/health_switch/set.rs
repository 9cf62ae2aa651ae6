//! `health_switch.set`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use serde_json::{Value, json};

use super::HealthSwitchSet;
use crate::health_switch::client::{DEFAULT_DIRECTORY, Setting, SwitchError, is_valid_name, read, set};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline, fenced_message, run_blocking};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::net::http::send;
use crate::sdk::traits::{Action, ActionContext, Denied};
use kernel::model::{Applied, Observed, Verified};

/// Sets a switch, unless a newer epoch has set it.
pub struct SetSwitch {
    params: HealthSwitchSet,
    directory: PathBuf,
    clients: Arc<Clients>,
}

impl SetSwitch {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if the switch name is invalid.
    pub fn new(params: HealthSwitchSet, clients: Arc<Clients>) -> Result<Self, String> {
        if !is_valid_name(&params.name) {
            return Err(format!("{:?} is not the name of a switch", params.name));
        }
        let directory = params.directory.clone().unwrap_or_else(|| DEFAULT_DIRECTORY.into());
        Ok(Self { params, directory, clients })
    }

    /// Returns the current setting, and a fencing message if a higher epoch than this run's has set it.
    async fn read_setting(
        &self,
        context: &ActionContext,
        deadline: Instant,
    ) -> Result<(Option<Setting>, Option<String>), Failure> {
        let (directory, name) = (self.directory.clone(), self.params.name.clone());
        let current = run_blocking(deadline, move || read(&directory, &name)).await?.map_err(read_failure)?;
        let newer = current.as_ref().filter(|setting| setting.epoch > context.epoch.0 && context.run.is_some());
        let fenced_reason = newer.map(|setting| fenced_message(&self.params.name, setting.epoch, context.epoch.0));
        Ok((current, fenced_reason))
    }

    async fn write(&self, context: &ActionContext, on: bool) -> Result<Applied, Denied> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let setting = Setting { on, epoch: context.epoch.0, run: context.run.as_ref().map(ToString::to_string) };
        let (directory, name) = (self.directory.clone(), self.params.name.clone());
        context.permit()?;
        let result = run_blocking(deadline, move || set(&directory, &name, &setting)).await;
        Ok(match result {
            Ok(Ok(())) => Applied::Accepted { evidence: self.describe(Some(on)) },
            Ok(Err(SwitchError::Fenced { theirs, ours })) => {
                Applied::Refused { reason: fenced_message(&self.params.name, theirs, ours), again: false }
            }
            Ok(Err(error @ SwitchError::Corrupt { .. })) => {
                Applied::Refused { reason: error.to_string(), again: false }
            }
            // The error may have occurred after the new file was moved into place.
            Ok(Err(error @ SwitchError::File { .. })) => Applied::Unknown { reason: error.to_string() },
            Err(failure) => Applied::Unknown { reason: failure.reason },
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
    async fn verify_endpoint(&self, url: &str, deadline: Instant) -> Verified {
        let expected = if self.params.on { 200 } else { 503 };
        let query = async {
            let request = self.clients.http(None)?.get(url);
            send("health switch", deadline, request).await
        };
        match query.await {
            Ok(response) if response.status == expected => {
                Verified::yes(format!("{}, and the endpoint answers {expected}", self.describe(Some(self.params.on))))
            }
            Ok(response) => Verified::NotYet {
                evidence: format!(
                    "the endpoint answers {}, not {expected}; is its directory another one?",
                    response.status
                ),
            },
            Err(failure) => failure.into_verified(),
        }
    }
}

fn read_failure(error: SwitchError) -> Failure {
    match error {
        SwitchError::Corrupt { .. } => Failure::refused(error.to_string()),
        SwitchError::File { .. } | SwitchError::Fenced { .. } => Failure::retryable(error.to_string()),
    }
}

impl Action for SetSwitch {
    async fn observe(&self, context: &ActionContext) -> Observed {
        match self.read_setting(context, call_deadline(context, READ_TIMEOUT)).await {
            Err(failure) => failure.into_observed(),
            Ok((_, Some(reason))) => Observed::Impossible { reason },
            Ok((current, None)) => {
                let evidence = self.describe(current.as_ref().map(|setting| setting.on));
                let done = current.as_ref().is_some_and(|setting| {
                    setting.on == self.params.on && (setting.epoch == context.epoch.0 || context.run.is_none())
                });
                if done {
                    Observed::Done { evidence }
                } else {
                    Observed::NotDone { evidence, before: json!({ "on": current.map(|setting| setting.on) }) }
                }
            }
        }
    }

    async fn apply(&self, context: &ActionContext, _before: &Value) -> Result<Applied, Denied> {
        self.write(context, self.params.on).await
    }

    async fn verify(&self, context: &ActionContext) -> Verified {
        let deadline = call_deadline(context, READ_TIMEOUT);
        match self.read_setting(context, deadline).await {
            Err(failure) => failure.into_verified(),
            Ok((_, Some(reason))) => Verified::Failed { reason },
            Ok((Some(setting), None)) if setting.on == self.params.on => match &self.params.url {
                Some(url) => self.verify_endpoint(url, deadline).await,
                None => Verified::yes(self.describe(Some(setting.on))),
            },
            Ok((current, None)) => Verified::NotYet { evidence: self.describe(current.map(|setting| setting.on)) },
        }
    }

    /// A switch that was never set serves its listener's default, which is not known here. In that case the undo sets
    /// the opposite of the step's value.
    async fn compensate(&self, context: &ActionContext, before: &Value) -> Result<Applied, Denied> {
        let Some(before) = before.get("on") else {
            return Ok(Failure::refused("it is not known what stood before").into_not_sent());
        };
        self.write(context, before.as_bool().unwrap_or(!self.params.on)).await
    }
}
