//! The purpose of a run in the earlier formats, which tell most purposes apart by the requester's text.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::{Value, json};

use crate::{Divergence, DrillTerms, PlanName, ProbeName, Purpose, Requester};

const DAEMON: &str = "failoverd";
const SCHEDULE: &str = "schedule";
const SHARED_DATABASE_PREFIX: &str = "failoverd, with the database of ";
const FAILBACK_POLICY: &str = "the policy";
const FENCE_LIFTER: &str = "failoverd, to lift its fence";
const TRAFFIC_RESTORER: &str = "failoverd, to send the traffic back";
const RESIZER: &str = "failoverd, to resize";
const SCHEDULER: &str = "failoverd, on schedule";
/// The end of the plan's name in a run that makes the active region the primary again.
const REINSTATEMENT_SUFFIX: &str = "@reinstate";

/// The cause of a run.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", remote = "Self")]
pub enum Trigger {
    Automatic,
    Approved {
        by: String,
        allow_data_loss: Option<Duration>,
        without_quorum: Option<String>,
    },
    NoAnswer,
    Manual {
        by: String,
        allow_data_loss: Option<Duration>,
    },
    Failback {
        by: String,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        discards: Vec<Divergence>,
        allow_data_loss: Option<Duration>,
    },
    TwoPrimaries {
        old: ProbeName,
    },
    Drill {
        by: String,
        terms: Box<DrillTerms>,
    },
    #[serde(skip)]
    Switchover {
        by: String,
    },
    #[serde(skip)]
    Reprotect {
        by: String,
    },
}

/// Switchovers and reprotects are stored as manual runs with a `purpose`.
impl Serialize for Trigger {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (by, purpose) = match self {
            Self::Switchover { by } => (by, "switchover"),
            Self::Reprotect { by } => (by, "reprotect"),
            other => return Self::serialize(other, serializer),
        };
        json!({ "manual": { "by": by, "purpose": purpose } }).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Trigger {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = Value::deserialize(deserializer)?;
        let trigger = Self::deserialize(&stored).map_err(de::Error::custom)?;
        Ok(match (trigger, stored["manual"]["purpose"].as_str()) {
            (Self::Manual { by, .. }, Some("switchover")) => Self::Switchover { by },
            (Self::Manual { by, .. }, Some("reprotect")) => Self::Reprotect { by },
            (trigger, _) => trigger,
        })
    }
}

impl Trigger {
    /// True for a run that only changes the compute of one region.
    pub fn is_resize(&self) -> bool {
        self.to_purpose() == Purpose::Resize
    }

    /// Returns true if the run was started without an outage, so the primary need not be down.
    pub fn is_manual(&self) -> bool {
        self.to_purpose().is_manual()
    }

    /// Returns the purpose of a run of this plan.
    #[doc(hidden)]
    pub fn decode(&self, plan: &PlanName) -> Purpose {
        let is_reinstatement = plan.as_str().ends_with(REINSTATEMENT_SUFFIX);
        match self.to_purpose() {
            Purpose::Manual { by, allow_data_loss } if is_reinstatement => {
                Purpose::Reinstate { by: by.to_string(), allow_data_loss }
            }
            // A service that followed such a run with its own failover copied the trigger.
            Purpose::LiftFence if !is_reinstatement => Purpose::Manual { by: Requester::Daemon, allow_data_loss: None },
            purpose => purpose,
        }
    }

    /// Returns the purpose as far as the trigger alone tells it.
    fn to_purpose(&self) -> Purpose {
        match self.clone() {
            Self::Automatic => Purpose::Automatic,
            Self::Approved { by, allow_data_loss, without_quorum } => {
                Purpose::Approved { by, allow_data_loss, without_quorum }
            }
            Self::NoAnswer => Purpose::NoAnswer,
            Self::Manual { by, .. } if by == FENCE_LIFTER => Purpose::LiftFence,
            Self::Manual { by, .. } if by == TRAFFIC_RESTORER => Purpose::RestoreTraffic,
            Self::Manual { by, .. } if by == SCHEDULER => Purpose::Scheduled,
            Self::Manual { by, allow_data_loss } => Purpose::Manual { by: decode_requester(by), allow_data_loss },
            Self::Failback { by, discards, allow_data_loss } => {
                let by = if by == FAILBACK_POLICY { Requester::Daemon } else { Requester::Operator { by } };
                Purpose::Failback { by, discards, allow_data_loss }
            }
            Self::TwoPrimaries { old } => Purpose::TwoPrimaries { old },
            Self::Drill { by, terms } => Purpose::Drill { by: decode_requester(by), terms },
            Self::Switchover { by } => Purpose::Switchover { by: decode_requester(by) },
            Self::Reprotect { by } if by == RESIZER => Purpose::Resize,
            Self::Reprotect { by } => Purpose::Reprotect { by: decode_requester(by) },
        }
    }
}

impl From<Purpose> for Trigger {
    fn from(purpose: Purpose) -> Self {
        let manual = |by: &str| Self::Manual { by: by.to_owned(), allow_data_loss: None };
        match purpose {
            Purpose::Automatic => Self::Automatic,
            Purpose::Approved { by, allow_data_loss, without_quorum } => {
                Self::Approved { by, allow_data_loss, without_quorum }
            }
            Purpose::NoAnswer => Self::NoAnswer,
            Purpose::Manual { by, allow_data_loss } => Self::Manual { by: encode_requester(by), allow_data_loss },
            Purpose::Failback { by, discards, allow_data_loss } => {
                let by = if by == Requester::Daemon { FAILBACK_POLICY.to_owned() } else { encode_requester(by) };
                Self::Failback { by, discards, allow_data_loss }
            }
            Purpose::TwoPrimaries { old } => Self::TwoPrimaries { old },
            Purpose::Drill { by, terms } => Self::Drill { by: encode_requester(by), terms },
            Purpose::Switchover { by } => Self::Switchover { by: encode_requester(by) },
            Purpose::Reprotect { by } => Self::Reprotect { by: encode_requester(by) },
            Purpose::Resize => Self::Reprotect { by: RESIZER.to_owned() },
            Purpose::LiftFence => manual(FENCE_LIFTER),
            Purpose::RestoreTraffic => manual(TRAFFIC_RESTORER),
            Purpose::Reinstate { by, allow_data_loss } => Self::Manual { by, allow_data_loss },
            Purpose::Scheduled => manual(SCHEDULER),
        }
    }
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_purpose().fmt(f)
    }
}

pub(super) fn decode_requester(by: String) -> Requester {
    match (by.as_str(), by.strip_prefix(SHARED_DATABASE_PREFIX)) {
        (DAEMON, _) => Requester::Daemon,
        (SCHEDULE, _) => Requester::Schedule,
        (_, Some(service)) => Requester::SharedDatabase { service: service.into() },
        (_, None) => Requester::Operator { by },
    }
}

pub(super) fn encode_requester(requester: Requester) -> String {
    match requester {
        Requester::Operator { by } => by,
        Requester::Daemon => DAEMON.to_owned(),
        Requester::Schedule => SCHEDULE.to_owned(),
        Requester::SharedDatabase { service } => format!("{SHARED_DATABASE_PREFIX}{service}"),
    }
}
