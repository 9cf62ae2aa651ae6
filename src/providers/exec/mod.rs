//! Actions and probes that run local programs.

mod job;
mod observer;
mod part;
mod perfdata;
pub(crate) mod probe;
mod probe_settings;
mod run;
mod settings;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub(crate) use part::ProcessPart;
pub use probe_settings::ExecProbe;
pub use settings::{ExecEffect, ExecRun};

actions! {
    /// Programs of this host.
    ExecAction {
        /// Runs a program on this host.
        Run(ExecRun) = "exec.run",
    }
}

/// Builds an `exec.*` action.
pub(crate) fn build(action: ExecAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
    match action {
        ExecAction::Run(params) if params.job => job::Job::new(params, clients).map(|action| Box::new(action) as _),
        ExecAction::Run(params) => run::Run::new(params).map(|action| Box::new(action) as _),
    }
}
