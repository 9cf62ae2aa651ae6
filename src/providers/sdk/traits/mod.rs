//! The traits through which the daemon observes and changes external systems.
//!
//! Adapters (`probes`, `actions`, `notify`, `state`) implement them, `daemon` wires them together, and tests replace
//! them with doubles.

use std::future::ready;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use serde_json::Value;

mod any;

pub use any::{AnyAction, AnyNotifier, AnyProbe};

use kernel::model::{
    Applied, Epoch, Finding, IncidentId, Notice, Observation, Observed, Record, RunId, StepName, Verified,
};

/// A repeated check of one endpoint.
pub trait Probe: Send + Sync {
    /// Checks the endpoint once. The caller enforces the probe's timeout by dropping the future, so implementations
    /// must be cancel-safe.
    fn attempt(&self) -> impl Future<Output = Observation> + Send;

    /// Returns true if an attempt is cheap and self-contained: it handles a bounded number of bytes and needs no other
    /// task or thread. Such attempts run on the scheduler thread, which avoids a thread switch. All others run
    /// elsewhere so that they cannot delay other probes.
    fn is_light(&self) -> bool {
        false
    }
}

/// The reason that an external call is not allowed now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// A newer run of the same service, or another leader, was granted a higher epoch.
    #[error("epoch {ours} was overtaken by epoch {highest}")]
    Overtaken {
        /// The caller's epoch.
        ours: Epoch,
        /// The highest epoch granted.
        highest: Epoch,
    },
    /// The lease has expired or is too close to expiry.
    #[error("the lease is over or within its margin")]
    LeaseOver,
    /// The state store does not respond.
    #[error("the state store is in doubt: {0}")]
    StoreInDoubt(String),
}

/// Decides whether an external call is allowed (S3). Consulted immediately before each change.
pub trait Authority: Send + Sync {
    /// Checks that a call may be made under `epoch` now.
    ///
    /// # Errors
    /// Returns [`Denied`] if the epoch was overtaken, the lease has expired, or the store is in doubt.
    fn permit(&self, epoch: Epoch) -> Result<(), Denied>;
}

/// The context of the step that an action executes.
#[derive(Clone)]
pub struct ActionContext {
    /// The run; `None` in a dry run.
    pub run: Option<RunId>,
    /// The step.
    pub step: StepName,
    /// The epoch of the call. It is written to the target if the target can store it.
    pub epoch: Epoch,
    /// The attempt number, starting at 1.
    pub attempt: u32,
    /// The deadline of this phase.
    pub deadline: Instant,
    /// The authority that [`ActionContext::permit`] consults.
    pub authority: Arc<dyn Authority>,
}

impl ActionContext {
    /// Checks that a change is allowed. Call this immediately before each call that changes an external system.
    ///
    /// # Errors
    /// Returns [`Denied`], which the action must return unchanged.
    pub fn permit(&self) -> Result<(), Denied> {
        self.authority.permit(self.epoch)
    }

    /// Returns the time remaining until the deadline.
    pub fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// The context for checking a step's readiness without executing it.
#[derive(Clone)]
pub struct ReadyContext {
    /// A dry-run context, which permits no changes.
    pub context: ActionContext,
    /// A one-line description of the step's target.
    pub subject: String,
    /// The thresholds for readiness.
    pub limits: ReadyLimits,
}

/// The thresholds that a resource must meet to count as ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadyLimits {
    /// Minimum remaining validity of a certificate.
    pub certificate_left: Duration,
    /// Maximum age of a backup, unless the step sets its own.
    pub backup_age: Duration,
    /// The ports on which the targets of DNS records are expected to serve. One of them is enough.
    pub ports: Vec<u16>,
}

/// Observes, applies, verifies and undoes one kind of change.
///
/// Every future may be dropped at its deadline. An error whose effect is uncertain is [`Applied::Unknown`], never
/// `Refused`.
pub trait Action: Send + Sync {
    /// Checks whether the change is already in place. Read-only.
    fn observe(&self, context: &ActionContext) -> impl Future<Output = Observed> + Send;

    /// Makes the change, after calling [`ActionContext::permit`].
    ///
    /// # Errors
    /// Returns [`Denied`] if the permit was refused. Nothing was changed.
    fn apply(&self, context: &ActionContext, before: &Value) -> impl Future<Output = Result<Applied, Denied>> + Send;

    /// Checks once whether the change is externally visible. The executor polls this method.
    fn verify(&self, context: &ActionContext) -> impl Future<Output = Verified> + Send;

    /// Restores the previous state.
    ///
    /// # Errors
    /// Returns [`Denied`] if the permit was refused. Nothing was changed.
    fn compensate(
        &self,
        _context: &ActionContext,
        _before: &Value,
    ) -> impl Future<Output = Result<Applied, Denied>> + Send {
        ready(Ok(Applied::Refused { reason: "this action cannot be undone".into(), again: false }))
    }

    /// Checks that the resources exist and match the plan, so that the step could run. Read-only. Anything that cannot
    /// be checked is reported as unknown, never as ready.
    fn ready(&self, ready_context: &ReadyContext) -> impl Future<Output = Vec<Finding>> + Send {
        async { vec![Finding::from_observed(&ready_context.subject, self.observe(&ready_context.context).await)] }
    }

    /// Loads local prerequisites (CA certificates, configuration files, clients) ahead of time, so that a run does not
    /// wait for them. Called at startup and after a reload. Errors are ignored: they recur, and are reported, on first
    /// use.
    fn warm(&self) -> impl Future<Output = ()> + Send {
        ready(())
    }

    /// Records data that a run will need about a region that may be unreachable by then. The daemon calls this
    /// periodically.
    ///
    /// # Errors
    /// Returns a one-line reason.
    fn measure(&self) -> impl Future<Output = Result<(), String>> + Send {
        ready(Ok(()))
    }

    /// Returns the maximum interval between two `verify` calls.
    fn verify_interval(&self) -> Duration {
        Duration::from_millis(250)
    }

    /// Returns true if the executor may poll faster than that when completion is expected soon. This is safe only if
    /// each poll passes a client-side rate limit; otherwise it could overload the target or start a process every time.
    fn is_paced(&self) -> bool {
        false
    }
}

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

/// A durable, append-only log with a single writer.
pub trait Journal: Send {
    /// Checks that the journal is still writable. Called between writes, so that a lost store is detected before an
    /// incident needs it (S11).
    ///
    /// # Errors
    /// Returns [`JournalError::Write`] with the reason.
    fn sound(&self) -> Result<(), JournalError>;

    /// Returns the sequence number and checksum of the newest record, or `None` if the journal is empty.
    fn newest(&self) -> Option<(u64, String)>;

    /// Appends the records atomically and in order. They are on disk when this returns `Ok`.
    ///
    /// # Errors
    /// Returns [`JournalError::Write`], which must not be retried.
    fn append(&mut self, records: &[Record]) -> Result<(), JournalError>;

    /// Appends records and enqueues their notices, so that a crash cannot leave a record without its notice. A store
    /// that cannot write both atomically writes the notices first: a duplicate notice is better than a lost one.
    ///
    /// # Errors
    /// Returns [`JournalError::Write`], which must not be retried.
    fn append_and_tell(
        &mut self,
        records: &[Record],
        notices: &[AddressedNotice],
        outbox: &Mutex<dyn Outbox>,
    ) -> Result<(), JournalError> {
        let mut outbox = outbox.lock().unwrap_or_else(PoisonError::into_inner);
        notices.iter().try_for_each(|addressed| outbox.put(&addressed.routes, &addressed.notice))?;
        drop(outbox);
        self.append(records)
    }

    /// Stores records that another daemon wrote to the shared state, skipping those already present.
    ///
    /// # Errors
    /// Returns [`JournalError::Write`], which must not be retried.
    fn replicate(&mut self, records: &[Record]) -> Result<(), JournalError> {
        let newest_seq = self.newest().map_or(0, |(seq, _)| seq);
        let first_new = records.iter().position(|record| record.seq > newest_seq).unwrap_or(records.len());
        self.append(&records[first_new..])
    }

    /// Returns all records in order.
    ///
    /// # Errors
    /// Returns [`JournalError::Corrupt`] if a record before the tail is unreadable.
    fn replay(&mut self) -> Result<Vec<Record>, JournalError>;
}

/// A notice and its receivers.
#[derive(Clone, Debug, PartialEq)]
pub struct AddressedNotice {
    /// The receivers, as named in `[notify.ROUTE]`.
    pub routes: Vec<String>,
    /// The notice.
    pub notice: Notice,
}

/// A notice queued for one receiver.
#[derive(Clone, Debug, PartialEq)]
pub struct OutboxItem {
    /// The ID of the item in the outbox.
    pub id: i64,
    /// The receiver, as named in `[notify.ROUTE]`.
    pub route: String,
    /// The notice.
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
    ///
    /// # Errors
    /// Returns [`JournalError::Write`] if the write fails.
    fn put(&mut self, routes: &[String], notice: &Notice) -> Result<(), JournalError>;

    /// Returns the receivers that have pending notices.
    ///
    /// # Errors
    /// Returns [`JournalError`] if the outbox cannot be read.
    fn waiting(&mut self) -> Result<Vec<String>, JournalError>;

    /// Returns at most `limit` pending notices of one receiver, so that a receiver that is down cannot crowd out the
    /// others (L3). The oldest come first, except that notices that failed repeatedly come last, since the receiver may
    /// be rejecting only those.
    ///
    /// # Errors
    /// Returns [`JournalError`] if the outbox cannot be read.
    fn pending(&mut self, route: &str, limit: u32) -> Result<Vec<OutboxItem>, JournalError>;

    /// Records the result of a delivery attempt: delivered, failed (retried later) or given up.
    ///
    /// # Errors
    /// Returns [`JournalError::Write`] if the write fails.
    fn settle(&mut self, id: i64, result: Delivery) -> Result<(), JournalError>;

    /// Also enqueues a notice for the receiver `to`, because delivery to its own receiver fails. This happens at most
    /// once per item. Returns true if the notice was enqueued.
    ///
    /// # Errors
    /// Returns [`JournalError::Write`] if the write fails.
    fn hand_over(&mut self, item: &OutboxItem, to: &str, notice: &Notice) -> Result<bool, JournalError>;

    /// Returns at most `limit` undelivered notices, newest first, including those that were given up.
    ///
    /// # Errors
    /// Returns [`JournalError`] if the outbox cannot be read.
    fn undelivered(&mut self, limit: u32) -> Result<Vec<Undelivered>, JournalError>;

    /// Returns, per receiver, the number of retained notices that were given up.
    ///
    /// # Errors
    /// Returns [`JournalError`] if the outbox cannot be read.
    fn given_up(&mut self) -> Result<Vec<(String, u64)>, JournalError>;

    /// Returns the provider's thread ID for an incident at a receiver.
    ///
    /// # Errors
    /// Returns [`JournalError`] if the outbox cannot be read.
    fn thread(&mut self, route: &str, incident: &IncidentId) -> Result<Option<String>, JournalError>;

    /// Stores the provider's thread ID for an incident at a receiver.
    ///
    /// # Errors
    /// Returns [`JournalError::Write`] if the write fails.
    fn keep_thread(&mut self, route: &str, incident: &IncidentId, thread: &str) -> Result<(), JournalError>;

    /// Gives up the pending notices of a receiver that was removed, and returns their number.
    ///
    /// # Errors
    /// Returns [`JournalError::Write`] if the write fails.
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

/// Delivers notices to one receiver.
pub trait Notifier: Send + Sync {
    /// Delivers one notice. The caller enforces the timeout.
    ///
    /// # Errors
    /// Returns a one-line reason that contains no secret.
    fn deliver(&self, notice: &Notice) -> impl Future<Output = Result<(), String>> + Send;

    /// Returns true if the provider tracks its own incident for each of ours. It must then receive acknowledgements and
    /// resolutions, whatever their severity.
    fn follows_incidents(&self) -> bool {
        false
    }

    /// Provides the store that maps incidents to the provider's threads, if the provider has threads.
    fn keep_threads(&self, _threads: Arc<dyn Threads>) {}

    /// See [`Action::warm`].
    fn warm(&self) -> impl Future<Output = ()> + Send {
        ready(())
    }
}

/// Maps incidents to a provider's threads for one receiver. Durability is best effort: a lost thread is started again.
pub trait Threads: Send + Sync {
    /// Returns the thread ID of an incident.
    fn thread(&self, incident: &IncidentId) -> Option<String>;

    /// Stores the thread ID of an incident.
    fn keep(&self, incident: &IncidentId, thread: &str);
}
