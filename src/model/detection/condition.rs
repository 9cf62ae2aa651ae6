//! Conditions over verdicts, in three-valued (Kleene) logic.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::health::Health;
use crate::ids::ProbeName;

/// A three-valued truth value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Truth {
    /// The condition is met.
    True,
    /// The condition is not met.
    False,
    /// The verdicts do not determine the result.
    Unknown,
}

impl Truth {
    /// Returns the Kleene negation.
    pub fn negate(self) -> Self {
        match self {
            Self::True => Self::False,
            Self::False => Self::True,
            Self::Unknown => Self::Unknown,
        }
    }
}

/// A leaf of a condition: a probe and its expected state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subject {
    pub probe: ProbeName,
    /// The state that makes the leaf true.
    pub is: ExpectedState,
}

/// The probe state that a leaf tests for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum ExpectedState {
    /// The verdict is Up, whether degraded or not.
    Up,
    /// The verdict is Down.
    Down,
    /// There is no verdict.
    Unknown,
    /// The verdict is Up, and a quorum reports the target as degraded (gray failure).
    Degraded,
}

impl From<Health> for ExpectedState {
    fn from(health: Health) -> Self {
        match health {
            Health::Up => Self::Up,
            Health::Down => Self::Down,
            Health::Unknown => Self::Unknown,
        }
    }
}

/// A condition with its weight in an `at_least`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Weighted {
    /// The weight; at least 1.
    pub weight: u32,
    pub condition: Condition,
}

/// A condition over probe verdicts. Group names are already expanded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// A probe is in a given state.
    Probe(Subject),
    /// All conditions are met.
    All(Vec<Condition>),
    /// At least one condition is met.
    Any(Vec<Condition>),
    /// The conditions that are met have a total weight of at least `weight`.
    AtLeast {
        /// The required total weight.
        weight: u32,
        /// The weighted conditions.
        of: Vec<Weighted>,
    },
    /// The inner condition is not met.
    Not(Box<Condition>),
}

impl Condition {
    /// Evaluates the condition, calling `leaf` for the truth of each subject.
    pub fn evaluate(&self, leaf: &mut impl FnMut(&Subject) -> Truth) -> Truth {
        match self {
            Self::Probe(subject) => leaf(subject),
            Self::All(parts) => parts.iter().fold(Truth::True, |truth, next| match (truth, next.evaluate(leaf)) {
                (Truth::False, _) | (_, Truth::False) => Truth::False,
                (Truth::Unknown, _) | (_, Truth::Unknown) => Truth::Unknown,
                (Truth::True, Truth::True) => Truth::True,
            }),
            Self::Any(parts) => parts.iter().fold(Truth::False, |truth, next| match (truth, next.evaluate(leaf)) {
                (Truth::True, _) | (_, Truth::True) => Truth::True,
                (Truth::Unknown, _) | (_, Truth::Unknown) => Truth::Unknown,
                (Truth::False, Truth::False) => Truth::False,
            }),
            Self::AtLeast { weight, of: parts } => {
                let (mut met_weight, mut possible_weight) = (0u32, 0u32);
                for part in parts {
                    match part.condition.evaluate(leaf) {
                        Truth::True => {
                            met_weight = met_weight.saturating_add(part.weight);
                            possible_weight = possible_weight.saturating_add(part.weight);
                        }
                        Truth::Unknown => possible_weight = possible_weight.saturating_add(part.weight),
                        Truth::False => {}
                    }
                }
                if met_weight >= *weight {
                    Truth::True
                } else if possible_weight >= *weight {
                    Truth::Unknown
                } else {
                    Truth::False
                }
            }
            Self::Not(inner) => inner.evaluate(leaf).negate(),
        }
    }

    /// Returns all subjects of the condition, in source order.
    pub fn subjects(&self) -> Vec<&Subject> {
        match self {
            Self::Probe(subject) => vec![subject],
            Self::All(parts) | Self::Any(parts) => parts.iter().flat_map(Self::subjects).collect(),
            Self::AtLeast { of: parts, .. } => parts.iter().flat_map(|part| part.condition.subjects()).collect(),
            Self::Not(inner) => inner.subjects(),
        }
    }
}

impl Condition {
    /// Returns the probes that the condition tests for Down, sorted by name and deduplicated.
    pub fn down_probes(&self) -> Vec<ProbeName> {
        let subjects = self.subjects();
        let down = subjects.iter().filter(|subject| subject.is == ExpectedState::Down);
        let mut probes: Vec<ProbeName> = down.map(|subject| subject.probe.clone()).collect();
        probes.sort_unstable();
        probes.dedup();
        probes
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let join = |f: &mut fmt::Formatter<'_>, parts: &[Condition]| -> fmt::Result {
            for (index, part) in parts.iter().enumerate() {
                if index > 0 {
                    f.write_str(", ")?;
                }
                write!(f, "{part}")?;
            }
            f.write_str(")")
        };
        match self {
            Self::Probe(subject) => write!(f, "{} is {}", subject.probe, subject.is),
            Self::All(parts) => {
                f.write_str("all of (")?;
                join(f, parts)
            }
            Self::Any(parts) => {
                f.write_str("any of (")?;
                join(f, parts)
            }
            Self::AtLeast { weight, of: parts } => {
                write!(f, "at least {weight} of (")?;
                for (index, part) in parts.iter().enumerate() {
                    if index > 0 {
                        f.write_str(", ")?;
                    }
                    if part.weight != 1 {
                        write!(f, "{}× ", part.weight)?;
                    }
                    write!(f, "{}", part.condition)?;
                }
                f.write_str(")")
            }
            Self::Not(inner) => match inner.as_ref() {
                Self::Probe(subject) => write!(f, "{} is not {}", subject.probe, subject.is),
                inner => write!(f, "not {inner}"),
            },
        }
    }
}
