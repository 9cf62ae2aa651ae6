//! The distance that a proxy adds, and a count of the round trips over it.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// What a proxy does to all data, whatever its mode.
#[derive(Clone, Default)]
pub struct Line {
    pub round_trip: Duration,
    pub counter: Option<Arc<RoundTrips>>,
}

/// Numbers requests by the answers that they have waited for, on any connection. Those that are sent together share a
/// number, so the count does not depend on the speed of the machine.
#[derive(Default)]
pub struct RoundTrips {
    answered: AtomicU32,
    requests: Mutex<Vec<(u32, String)>>,
}

impl RoundTrips {
    /// Returns the number of the newest request that has its answer.
    pub fn answered(&self) -> u32 {
        self.answered.load(Ordering::SeqCst)
    }

    /// Returns the number of the newest request that contains `text`.
    pub fn number_of(&self, text: &str) -> Option<u32> {
        let requests = self.requests.lock().expect("no proxy panics");
        requests.iter().rfind(|(_, request)| request.contains(text)).map(|(number, _)| *number)
    }

    pub(super) fn record_request(&self, bytes: &[u8]) -> u32 {
        let number = self.answered() + 1;
        self.requests.lock().expect("no proxy panics").push((number, String::from_utf8_lossy(bytes).into_owned()));
        number
    }

    pub(super) fn record_answer(&self, number: u32) {
        self.answered.fetch_max(number, Ordering::SeqCst);
    }
}

/// Data on its way. It is empty at the end of the stream.
pub(super) struct Chunk {
    pub(super) bytes: Vec<u8>,
    pub(super) sent: Instant,
    /// The number of the request that it is, or that it answers.
    pub(super) number: u32,
}

/// Reads `from` into `chunks`, so that one chunk's delay does not add to that of the next. An error closes the channel.
pub(super) async fn read_chunks(
    mut from: impl AsyncRead + Unpin,
    chunks: mpsc::Sender<Chunk>,
    number_for: impl Fn(&[u8]) -> u32,
) {
    let mut buffer = vec![0; 16 * 1024];
    while let Ok(length) = from.read(&mut buffer).await {
        let bytes = buffer[..length].to_vec();
        if chunks.send(Chunk { number: number_for(&bytes), bytes, sent: Instant::now() }).await.is_err() || length == 0
        {
            return;
        }
    }
}
