//! Decides from consecutive reads of a server's marks which daemons are alive.

use std::cmp::Reverse;
use std::time::Instant;

use super::mark::Mark;

/// One advance is not enough: the last heartbeat of a dead daemon can arrive late.
const ADVANCES_TO_RISE: u32 = 2;
/// Counted in reads, so that no mark expires while the server cannot be reached. It outlasts a login that times out.
const READS_TO_FALL: u32 = 12;
const MAX_PEERS: usize = 32;

/// The other daemons that have a mark on one server.
#[derive(Default)]
pub(super) struct Peers {
    peers: Vec<Peer>,
    read_at: Option<Instant>,
}

struct Peer {
    newest: Mark,
    advances: u32,
    reads_since_advance: u32,
}

impl Peers {
    /// Records one read. Behind a pooler, it also has earlier marks of the same daemon.
    pub(super) fn record(&mut self, mut marks: Vec<Mark>) {
        self.read_at = Some(Instant::now());
        self.peers.iter_mut().for_each(|peer| peer.reads_since_advance += 1);
        marks.sort_by_key(|mark| Reverse(mark.heartbeat));
        for mark in marks {
            let has_room = self.peers.len() < MAX_PEERS;
            let is_same = |peer: &&mut Peer| peer.newest.journal == mark.journal && peer.newest.name == mark.name;
            match self.peers.iter_mut().find(is_same) {
                Some(peer) if mark.heartbeat > peer.newest.heartbeat => {
                    *peer = Peer { newest: mark, advances: peer.advances.saturating_add(1), reads_since_advance: 0 };
                }
                None if has_room => self.peers.push(Peer { newest: mark, advances: 0, reads_since_advance: 0 }),
                Some(_) | None => {}
            }
        }
        self.peers.retain(|peer| peer.reads_since_advance < READS_TO_FALL);
    }

    pub(super) fn read_at(&self) -> Option<Instant> {
        self.read_at
    }

    /// Returns the names of the daemons that are alive.
    pub(super) fn alive(&self) -> impl Iterator<Item = &str> {
        self.peers.iter().filter(|peer| peer.advances >= ADVANCES_TO_RISE).map(|peer| peer.newest.name.as_str())
    }
}
