//! What a daemon is among several, and how it ends to lead.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Term, VantageId};

/// What a brain is among several.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Membership {
    /// There are no others.
    #[default]
    Alone,
    /// Another one decides, or nobody yet.
    Follows {
        /// Who, as far as is known.
        leader: Option<VantageId>,
    },
    /// It leads without the cluster, at a person's word, and starts only what people ask for.
    Apart,
    /// It decides.
    Leads {
        /// Its term.
        term: Term,
    },
}

/// Why a member leads no more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resigned {
    /// Somebody wanted it so.
    ByHand,
    /// It led without the cluster, which is back.
    Rejoins,
    /// It saw nothing any more of what it decides on.
    Blind,
    /// It may not, or cannot, write any more.
    Lost {
        /// Why.
        why: String,
    },
}

impl fmt::Display for Resigned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ByHand => f.write_str("it was handed over"),
            Self::Rejoins => f.write_str("the cluster is back"),
            Self::Blind => {
                f.write_str("none of its own probes comes to a conclusion any more, and those of another may")
            }
            Self::Lost { why } => f.write_str(why),
        }
    }
}
