//! The settings that only a restart can change.

use std::path::PathBuf;

use crate::config::raw::{ConsoleTls, Etcd, File, JournalTable};
use kernel::model::HumanDuration;

/// Settings that are fixed for the lifetime of the process.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct StartupSettings {
    state: String,
    socket: PathBuf,
    listen: Option<String>,
    switches_listen: Option<String>,
    switches_directory: PathBuf,
    history: (HumanDuration, u32),
    console: Option<(String, Option<ConsoleTls>)>,
    recording: (HumanDuration, u32),
    journal: JournalTable,
    etcd: Option<Etcd>,
    members: Vec<String>,
}

impl StartupSettings {
    pub(super) fn from_file(file: &File) -> Self {
        Self {
            state: file.daemon.state.clone(),
            socket: file.daemon.socket.clone(),
            listen: file.metrics.listen.clone(),
            switches_listen: file.health_switch.address().map(str::to_owned),
            switches_directory: file.health_switch.directory().to_owned(),
            history: (file.history.keep, file.history.max_size_mib),
            console: file.console.as_ref().map(|console| (console.listen.clone(), console.tls.clone())),
            recording: (file.recording.keep, file.recording.max_size_mib),
            journal: file.journal.clone(),
            etcd: file.etcd.clone(),
            members: file.members.keys().cloned().collect(),
        }
    }
}
