//! What is wrong or unusual about a target, more exactly than its cause says.

use serde::{Deserialize, Serialize};

/// A state that a probe has found on its target. A new kind of failure is a variant here, beside the nearest
/// `CauseKind`: that enum is released, and witnesses of earlier releases could not read a new one.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Symptom {
    /// The provider reboots, patches, fails over or recovers the primary.
    Repairing,
    /// A primary refuses writes only because it has restarted, and waits for its role to be confirmed.
    Held,
    /// The PostgreSQL agent has set that hold. It is only shown.
    HeldByAgent,
    /// A standby fails to replicate, although nobody has stopped it.
    ReplicationBroken,
    /// A standby holds other writes than its primary at the same positions.
    Diverged,
    /// The server's manager overwrites the former primary after a promotion, whatever the daemon does.
    PromotionIsFinal,
    /// Commits hang for want of disk or memory, and not of a standby.
    StorageFull,
    /// The process does not run.
    Stopped,
    /// The target accepted a new connection, and then gave no answer in time. Nothing else is known of it.
    Hangs,
    /// The primary refuses logins because its operator restarts it on purpose.
    Restarting,
}
