//! Durability of runs. failoverd is killed in the middle of a move on real servers, and resumes from what it observes:
//! nothing is done twice, nothing is skipped, and no more is lost than without the crash.

mod crash_points;
mod hand_written;
pub mod moves;
mod restarts;

use std::path::Path;

use anyhow::{Result, ensure};
use async_trait::async_trait;
use failoverd::store::{SqliteState, audit, read_journal};
use fleet::daemon::Daemon;
use fleet::process::Failoverd;
use fleet::two_way::pairs::RedisPair;
use fleet::two_way::{Layout, Regions, TIMEOUT, Testbed};
use kernel::journal::state::ledger::Ledger;
use kernel::model::JournalEntry;
use providers::sdk::traits::Outbox;
use serde_json::Value;

use self::moves::Daemons;

const BINARY: &str = env!("CARGO_BIN_EXE_failoverd");

async fn start_on_redis() -> Result<Testbed> {
    let database = Box::new(RedisPair::start_durable().await?);
    Testbed::start_with(BINARY, database, Vec::new(), |layout: &Layout| layout.chat.clone()).await
}

#[async_trait(?Send)]
impl Daemons for Testbed {
    fn parts(&mut self) -> (&mut Daemon, &mut Regions) {
        (&mut self.daemon, &mut self.regions)
    }

    fn command(&self, arguments: &[&str]) -> Failoverd {
        Testbed::command(self, arguments)
    }

    async fn arm(&mut self, point: &str) -> Result<()> {
        self.daemon.shut_down().await?;
        self.restart_daemon(Some(point))
    }

    async fn replace(&mut self) -> Result<()> {
        if self.daemon.process.is_running() {
            self.daemon.process.terminate(TIMEOUT).await?;
        }
        self.restart_daemon(None)
    }

    fn may_be_unaware_of_the_outage(&self) -> Result<bool> {
        let journal = read_journal(&self.state_path())?;
        let entries = journal.iter().rev().map(|record| &record.entry);
        let mut own = entries.take_while(|entry| !matches!(entry, JournalEntry::DaemonStarted { .. }));
        Ok(!own.any(|entry| match entry {
            JournalEntry::IncidentOpened { replication, .. } | JournalEntry::ReplicationSeen { replication, .. } => {
                replication.iter().any(|evidence| evidence.down_since.is_some())
            }
            entry => matches!(entry, JournalEntry::RunStarted { .. }),
        }))
    }
}

/// Returns the subjects of the notices left in the outbox of a stopped daemon.
pub fn undelivered_subjects(state: &Path) -> Result<Vec<String>> {
    let (_journal, mut outbox, _authority) = SqliteState::open(state)?.split();
    let mut subjects = Vec::new();
    for route in outbox.waiting()? {
        let items = outbox.pending(&route, 1000)?.into_iter();
        subjects.extend(items.map(|item| format!("{route}: {}", item.notice.subject)));
    }
    Ok(subjects)
}

/// Checks the state of a daemon that has failed over and was shut down: its journal replays to one state, the audit
/// chain covers it, and no crash has lost a notice.
fn check_state_and_notices(state: &Path, notices: &[Value]) -> Result<()> {
    let records = read_journal(state)?;
    let replay = || anyhow::Ok(serde_json::to_vec(&Ledger::from_records(&records)?)?);
    ensure!(replay()? == replay()?, "the journal replays to two states");
    ensure!(audit(state)?.records == records.len() as u64, "the audit does not cover the journal");
    let undelivered = undelivered_subjects(state)?;
    ensure!(undelivered.is_empty(), "notices were left in the outbox: {undelivered:?}");
    for kind in ["incident_opened", "run_started", "run_ended"] {
        ensure!(notices.iter().any(|notice| notice["kind"] == kind), "nobody was told of {kind}: {notices:#?}");
    }
    Ok(())
}

/// Shuts the daemon down, and checks what it leaves.
async fn finish(mut testbed: Testbed) -> Result<()> {
    testbed.daemon.shut_down().await?;
    check_state_and_notices(&testbed.state_path(), &testbed.regions.notices())
}
