//! Durable storage: the journal's errors, and the trait of the outbox of notices.

use model::{AlertKey, IncidentId, Notice};

/// An error that makes the journal unusable.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// Another daemon holds the journal.
    #[error("{path} is held by {holder}; two daemons on one state would both act, so this one does not start")]
    Held {
        /// The location of the state store.
        path: String,
        /// The holder of the lock.
        holder: String,
    },
    /// The journal could not be opened or created.
    #[error("cannot open {path}: {reason}")]
    Open {
        /// The location of the state store.
        path: String,
        /// The cause and its remedy.
        reason: String,
    },
    /// A record before the tail is unreadable or inconsistent with the preceding records.
    #[error("{path}: record {seq} is corrupt: {reason}")]
    Corrupt {
        /// The location of the state store.
        path: String,
        /// The sequence number of the record.
        seq: u64,
        /// A description of the corruption.
        reason: String,
    },
    /// A write failed. It is never retried: the caller stops acting and exits.
    #[error("cannot write {path}: {reason}")]
    Write {
        /// The location of the state store.
        path: String,
        /// The cause of the failure.
        reason: String,
    },
}

/// A notice and its receivers.
#[derive(Clone, Debug, PartialEq)]
pub struct AddressedNotice {
    /// The receivers, as named in `[notify.ROUTE]`.
    pub routes: Vec<String>,
    /// What is to be delivered.
    pub notice: Notice,
}

/// A notice queued for one receiver.
#[derive(Clone, Debug, PartialEq)]
pub struct OutboxItem {
    /// The ID of the item in the outbox.
    pub id: i64,
    /// The receiver, as named in `[notify.ROUTE]`.
    pub route: String,
    /// What is to be delivered.
    pub notice: Notice,
    /// The number of delivery attempts so far.
    pub attempts: u32,
}

/// A notice that has not reached its receiver.
#[derive(Clone, Debug, PartialEq)]
pub struct Undelivered {
    /// The queued notice.
    pub item: OutboxItem,
    /// True if delivery is no longer retried.
    pub given_up: bool,
    /// True if the notice was also queued for the receiver's fallback.
    pub handed_over: bool,
    /// The reason that delivery failed.
    pub reason: Option<String>,
}

/// A durable queue of notices that await delivery.
pub trait Outbox: Send {
    /// Enqueues a notice for each of the receivers.
    fn put(&mut self, routes: &[String], notice: &Notice) -> Result<(), JournalError>;

    /// Returns the receivers that have pending notices.
    fn waiting(&mut self) -> Result<Vec<String>, JournalError>;

    /// Returns at most `limit` pending notices of one receiver, so that a receiver that is down cannot crowd out the
    /// others (L3). They are the oldest ones. Those that failed repeatedly come last, since the receiver may be
    /// rejecting only those.
    fn pending(&mut self, route: &str, limit: u32) -> Result<Vec<OutboxItem>, JournalError>;

    /// Records the result of a delivery attempt: delivered, failed (retried later) or given up.
    fn settle(&mut self, id: i64, result: Delivery) -> Result<(), JournalError>;

    /// Also enqueues a notice for the receiver `to`, because delivery to its own receiver fails. This happens at most
    /// once per item. Returns true if the notice was enqueued.
    fn hand_over(&mut self, item: &OutboxItem, to: &str, notice: &Notice) -> Result<bool, JournalError>;

    /// Returns at most `limit` undelivered notices, newest first, including those that were given up.
    fn undelivered(&mut self, limit: u32) -> Result<Vec<Undelivered>, JournalError>;

    /// Returns, per receiver, the number of retained notices that were given up.
    fn given_up(&mut self) -> Result<Vec<(String, u64)>, JournalError>;

    /// Returns the provider's thread ID for an incident at a receiver.
    fn thread(&mut self, route: &str, incident: &IncidentId) -> Result<Option<String>, JournalError>;

    /// Stores the provider's thread ID for an incident at a receiver.
    fn keep_thread(&mut self, route: &str, incident: &IncidentId, thread: &str) -> Result<(), JournalError>;

    /// Returns the alerts that may be open at a receiver, each as a notice that opens it.
    fn alerts(&mut self, _route: &str) -> Result<Vec<Notice>, JournalError> {
        Ok(Vec::new())
    }

    /// Stores that an alert may be open at a receiver, or with `None` that it is resolved there.
    fn set_alert(&mut self, _route: &str, _key: &AlertKey, _notice: Option<&Notice>) -> Result<(), JournalError> {
        Ok(())
    }

    /// Gives up the pending notices of a receiver that was removed, and returns their number.
    fn abandon(&mut self, route: &str, reason: &str) -> Result<usize, JournalError>;
}

/// The result of one delivery attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The receiver accepted the notice.
    Delivered,
    /// The attempt failed and will be retried.
    Failed {
        /// The cause of the failure.
        reason: String,
    },
    /// The notice is listed as undelivered and is not retried.
    GivenUp {
        /// The reason for giving up.
        reason: String,
    },
}
