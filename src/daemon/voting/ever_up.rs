//! Remembers which targets this vantage has ever observed up.
//!
//! A protocol or certificate error of a probe that has never been up points to its settings, so it is Unknown and not
//! Down. The record survives a restart, because a daemon that starts during an outage must still report it. It belongs
//! to the vantage and not to the journal: each vantage has its own trust store and its own path to the target.

use std::collections::HashSet;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use kernel::model::{Cause, CauseKind, ProbeObservation, ProbeSettings, TargetHash};
use providers::scheduler::SchedulerEvent;
use providers::sdk::host::private_file::replace;

/// Number of hexadecimal digits of a target's hash that identify it.
const KEY_DIGITS: usize = 16;
/// Number of targets that are no longer configured from which they are removed at startup.
const MAX_FORMER_TARGETS: usize = 10_000;
/// Number of characters of a cause that are kept, so that the remedy is not cut off.
const MAX_DETAIL_CHARS: usize = 160;

/// The targets that have been up. The default keeps them only in memory.
#[derive(Debug, Default)]
pub(crate) struct EverUp {
    targets: HashSet<u64>,
    /// A file with one key on each line.
    file: Option<PathBuf>,
    /// True once a failed write has been logged.
    has_warned: bool,
}

impl EverUp {
    /// Reads the record next to the state database. Without it, no target has been up.
    pub(crate) fn open(state: &Path, probes: &[ProbeSettings]) -> Self {
        let file = state.with_added_extension("ever-up");
        let text = std::fs::read(&file).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!("cannot read which probes have been up from {}: {error}", file.display());
            }
            Vec::new()
        });
        let mut targets: HashSet<u64> = String::from_utf8_lossy(&text).lines().filter_map(parse_key).collect();
        if targets.len() > probes.len() + MAX_FORMER_TARGETS {
            targets =
                probes.iter().filter_map(|probe| key(&probe.target)).filter(|key| targets.contains(key)).collect();
            // The longer file stays correct.
            let _best_effort = replace(&file, targets.iter().copied().map(line).collect::<String>().as_bytes());
        }
        Self { targets, file: Some(file), has_warned: false }
    }

    /// Records an Up result, and reclassifies an error that the probe's settings may cause.
    pub(crate) fn review(&mut self, event: &mut SchedulerEvent, probes: &[ProbeSettings]) {
        let SchedulerEvent::Report(report) = event else { return };
        // A report from before a reload may have the index of another probe.
        let probe = probes.get(report.index).filter(|probe| probe.name == report.probe);
        if let Some(probe) = probe.or_else(|| probes.iter().find(|probe| probe.name == report.probe)) {
            self.review_observation(&probe.target, &mut report.observation);
        }
    }

    fn review_observation(&mut self, target: &TargetHash, observation: &mut ProbeObservation) {
        let Some(key) = key(target) else { return };
        match observation {
            ProbeObservation::Up { .. } if self.targets.insert(key) => self.append(key),
            ProbeObservation::Down { cause, .. } if !self.targets.contains(&key) => {
                if let Some(unknown) = as_configuration_problem(cause) {
                    *observation = unknown;
                }
            }
            _ => {}
        }
    }

    /// The file is not synced: after a power failure, the newest targets are recorded again when they are next up.
    fn append(&mut self, key: u64) {
        let Some(path) = &self.file else { return };
        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(path);
        if let Err(error) = file.and_then(|mut file| file.write_all(line(key).as_bytes()))
            && !std::mem::replace(&mut self.has_warned, true)
        {
            tracing::warn!("cannot record which probes have been up in {}: {error}", path.display());
        }
    }
}

/// The cause keeps its kind, so that `causes` can still make it Down.
fn as_configuration_problem(cause: &Cause) -> Option<ProbeObservation> {
    let remedy = match cause.kind {
        CauseKind::Tls => "check the host name, `ca_file`, and that the port uses TLS",
        CauseKind::Protocol => "check the address, the port, and whether the server expects TLS",
        _ => return None,
    };
    let detail: String = cause.detail.chars().take(MAX_DETAIL_CHARS).collect();
    Some(ProbeObservation::unknown(cause.kind, format!("{detail}; the probe has never been up: {remedy}")))
}

fn key(target: &TargetHash) -> Option<u64> {
    parse_key(target.as_str())
}

fn parse_key(text: &str) -> Option<u64> {
    u64::from_str_radix(text.get(..KEY_DIGITS)?, 16).ok()
}

/// The line break comes first, so that a torn write does not spoil the next key.
fn line(key: u64) -> String {
    format!("\n{key:0KEY_DIGITS$x}")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use kernel::model::Health;

    fn review(record: &mut EverUp, target: char, mut observation: ProbeObservation) -> ProbeObservation {
        record.review_observation(&TargetHash::new(target.to_string().repeat(64)), &mut observation);
        observation
    }

    #[test]
    fn protocol_error_is_down_only_after_the_target_was_up_even_across_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let open = || EverUp::open(&dir.path().join("state.db"), &[]);
        let failed = |kind| ProbeObservation::down(kind, "x".repeat(300));
        let mut record = open();
        for kind in [CauseKind::Tls, CauseKind::Protocol] {
            let observation = review(&mut record, 'a', failed(kind));
            assert_eq!(observation.health(), Health::Unknown);
            assert!(observation.cause().unwrap().detail.ends_with("TLS"), "the remedy is whole: {observation:?}");
        }
        for kind in [CauseKind::ConnectionRefused, CauseKind::Timeout, CauseKind::HttpStatus] {
            assert_eq!(review(&mut record, 'a', failed(kind)).health(), Health::Down);
        }
        std::fs::write(dir.path().join("state.db.ever-up"), "\n0123").unwrap();
        review(&mut record, 'a', ProbeObservation::up(Duration::ZERO));
        for mut record in [record, open()] {
            assert_eq!(review(&mut record, 'a', failed(CauseKind::Tls)).health(), Health::Down);
            assert_eq!(review(&mut record, 'b', failed(CauseKind::Tls)).health(), Health::Unknown);
        }
    }
}
