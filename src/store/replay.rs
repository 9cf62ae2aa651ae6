//! Replays a journal while it is being read. The caller's thread reads and verifies records, and a second thread
//! applies them. Both take about equally long.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{Builder, JoinHandle};

use kernel::journal::state::ledger::{IllegalRecord, Ledger};
use kernel::model::{JournalRecord, WallTime};

/// Number of records sent to the replay thread at a time.
const BATCH_SIZE: usize = 1_024;
/// Maximum number of batches waiting to be applied.
const MAX_QUEUED_BATCHES: usize = 4;

/// The result of a replay.
#[derive(Debug, Default)]
pub struct Replayed {
    /// The durable state.
    pub ledger: Ledger,
    /// Time of the last record.
    pub last: Option<WallTime>,
    /// The first illegal record. The ledger ends just before it.
    pub illegal: Option<IllegalRecord>,
}

/// A replay in progress on a background thread.
pub struct Replay {
    batch: Vec<JournalRecord>,
    sender: SyncSender<Vec<JournalRecord>>,
    thread: JoinHandle<Replayed>,
}

impl Replay {
    /// Starts a replay from the ledger of earlier records and the time of the last of them.
    ///
    /// # Errors
    /// Returns an error if the thread cannot be spawned.
    pub fn start((ledger, last): (Ledger, Option<WallTime>)) -> std::io::Result<Self> {
        let (sender, receiver) = sync_channel(MAX_QUEUED_BATCHES);
        let replayed = Replayed { ledger, last, illegal: None };
        let thread = Builder::new().name("replay".into()).spawn(move || apply(replayed, &receiver))?;
        Ok(Self { batch: Vec::with_capacity(BATCH_SIZE), sender, thread })
    }

    /// Queues the next record.
    #[doc(hidden)]
    pub fn enqueue(&mut self, record: JournalRecord) {
        self.batch.push(record);
        if self.batch.len() == BATCH_SIZE {
            self.flush();
        }
    }

    fn flush(&mut self) {
        // Sending fails only if the thread has panicked, which `finish` propagates.
        let _disconnected = self.sender.send(std::mem::replace(&mut self.batch, Vec::with_capacity(BATCH_SIZE)));
    }

    /// Waits until all queued records are applied and returns the result.
    pub fn finish(mut self) -> Replayed {
        self.flush();
        drop(self.sender);
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

fn apply(mut replayed: Replayed, records: &Receiver<Vec<JournalRecord>>) -> Replayed {
    for record in records.iter().flatten() {
        if replayed.illegal.is_none() {
            replayed.illegal = replayed.ledger.apply_record(&record).err();
            replayed.last = Some(record.at);
        }
    }
    replayed
}
