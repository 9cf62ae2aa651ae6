//! Durable storage for the journal, the outbox and the authority to act.
//!
//! Contains the embedded store (SQLite, one daemon), its lock, the crash points that test its durability, and the
//! cluster store (etcd). The probe history and the recording of engine inputs are kept in separate files that may be
//! lost. This module does not interpret records.
//!
//! One process owns a store, through an OS lock. Every write is on disk before it is acknowledged. The first failed
//! write is also the last: it returns [`JournalError::Write`](providers::sdk::traits::JournalError) once, and every
//! later append and [`permit`](providers::sdk::traits::Authority::permit) is refused until a new process has read the
//! whole journal again (S2, S11, S12).

mod archive;
mod archiver;
mod chain;
pub mod crash;
pub mod etcd;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzz;
mod history;
mod inputs;
#[doc(hidden)]
pub mod journal;
mod lock;
mod outbox;
mod read;
mod replay;
mod reserve;
mod schema;
mod shared;
mod sqlite;

#[cfg(test)]
mod tests;

pub use archive::{SealedArchive, archive_path};
pub use archiver::Archiver;
pub use history::{HistoryError, HistoryFile, history_path, read_history};
pub use inputs::{Blocks, InputsError, InputsWriter, Segment, inputs_path, read_segments};
pub use outbox::SqliteOutbox;
pub use read::{
    Audit, audit, audit_against, read_chain, read_checksums, read_journal, read_last, read_ledger, read_span,
};
pub use replay::{Replay, Replayed};
pub(crate) use reserve::is_disk_full;
pub use sqlite::{LockedStore, SqliteAuthority, SqliteJournal, SqliteState};

#[doc(hidden)]
pub use crate::compat::records::reading::*;
