//! A daemon's role in a cluster, and the reasons for stepping down.

use serde::{Deserialize, Serialize};

use super::{Term, VantageId};

#[doc(hidden)]
pub use crate::compat::paths::membership::*;

/// An engine's role in a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Membership {
    /// The daemon is not part of a cluster.
    #[default]
    Alone,
    /// Another member leads, or there is no leader yet.
    Follows {
        /// The leader, if known.
        leader: Option<VantageId>,
    },
    /// The daemon runs standalone on an operator's command, and starts only what operators request.
    Apart,
    /// The daemon is the leader.
    Leads {
        /// The leadership term.
        term: Term,
    },
}

/// The reason that a member stepped down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "snake_case")]
pub enum StepDownReason {
    /// An operator requested the handover.
    #[display("it was handed over")]
    ByHand,
    /// The member ran standalone, and the cluster is available again.
    #[display("the cluster is back")]
    Rejoins,
    /// None of the member's own probes is conclusive any more.
    #[display("all of its probes are unknown, and another member may see more")]
    Blind,
    /// The member is no longer allowed or able to write.
    #[display("{why}")]
    Lost {
        /// The reason for losing leadership.
        why: String,
    },
}
