//! The `route` probe of a health switch.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use super::HealthSwitchSet;
use super::client::{DEFAULT_DIRECTORY, is_valid_name, read};
use crate::sdk::action::phases::run_blocking;
use crate::sdk::failure::Failure;
use crate::sdk::probe::traffic::{ReadTraffic, Traffic};
use crate::sdk::traits::ParameterError;

/// Reads a switch from its file, so that it needs no running daemon.
pub(crate) struct SwitchReader {
    directory: PathBuf,
    name: String,
    is_initially_on: bool,
    /// True once the file has been found.
    was_set: AtomicBool,
}

impl SwitchReader {
    /// `initial` is the setting that the switch has until it is first set. The configuration fills it in.
    pub(crate) fn new(initial: HealthSwitchSet) -> Result<Self, ParameterError> {
        if !is_valid_name(&initial.name) {
            return Err(ParameterError::invalid(initial.name, "the name of a switch"));
        }
        let directory = initial.directory.unwrap_or_else(|| DEFAULT_DIRECTORY.into());
        Ok(Self { directory, name: initial.name, is_initially_on: initial.on, was_set: false.into() })
    }
}

impl ReadTraffic for SwitchReader {
    async fn read_traffic(&self, deadline: Instant) -> Result<Traffic, Failure> {
        let (directory, name) = (self.directory.clone(), self.name.clone());
        match run_blocking(deadline, move || read(&directory, &name)).await? {
            Ok(Some(setting)) => {
                self.was_set.store(true, Ordering::Relaxed);
                Ok(Traffic { is_routed: setting.on, epoch: Some(setting.epoch), targets: Vec::new(), ttl: None })
            }
            // The daemon goes on serving the last setting, and not the initial one.
            Ok(None) if self.was_set.load(Ordering::Relaxed) => {
                Err(Failure::refused(format!("the file of the health switch {} is gone", self.name)))
            }
            Ok(None) => Ok(Traffic { is_routed: self.is_initially_on, epoch: Some(0), targets: Vec::new(), ttl: None }),
            Err(error) => Err(Failure::refused(error.to_string())),
        }
    }
}
