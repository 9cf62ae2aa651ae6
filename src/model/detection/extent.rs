//! The extent of an outage, and the scenario chosen for it.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::{ProbeName, RegionName, ScenarioName, ZoneName};
use crate::serde_helpers::is_zero;

/// Maximum number of names printed on one line.
const MAX_DISPLAYED_NAMES: usize = 8;

/// Maximum number of probe names stored for a zone or region outage, and for probes without a verdict. Each of possibly
/// a thousand incidents stores these lists.
#[doc(hidden)]
pub const MAX_STORED_NAMES: usize = 100;

/// The extent of an outage according to the verdicts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Extent {
    /// The scope: individual services, a zone or a region.
    pub reach: Reach,
    /// The probes that are down.
    pub down: Vec<ProbeName>,
    /// Number of further probes that are down in the failed zone or region.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub more: usize,
    /// Probes in the same region or zone that have no verdict. They are reported but do not count as down.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unclear: Vec<ProbeName>,
    /// Number of further probes without a verdict.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub more_unclear: usize,
}

/// The largest unit that is entirely down.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Reach {
    /// Individual services only.
    #[default]
    Services,
    /// A zone.
    Zone {
        /// The failed zone.
        zone: ZoneName,
        /// The zone's region.
        region: Option<RegionName>,
    },
    /// A region.
    Region {
        /// The failed region.
        region: RegionName,
    },
}

impl Reach {
    /// Returns a rank that increases with the scope.
    fn width(&self) -> u8 {
        match self {
            Self::Services => 0,
            Self::Zone { .. } => 1,
            Self::Region { .. } => 2,
        }
    }
}

impl Extent {
    /// Returns true if this extent has a wider scope than `previous`, or includes new probes. A wider scope counts only
    /// if it covers all probes that were down before.
    pub fn is_wider(&self, previous: &Self) -> bool {
        let covers = previous.down.iter().all(|probe| self.down.contains(probe));
        let has_new_probes = self.down.iter().any(|probe| !previous.down.contains(probe));
        has_new_probes || (covers && self.reach.width() > previous.reach.width())
    }

    /// Merges this extent with `previous`. The scope falls back to individual services if this extent does not cover
    /// all of `previous`.
    #[must_use]
    pub fn merge(mut self, previous: &Self) -> Self {
        if previous.down.iter().any(|probe| !self.down.contains(probe)) || self.reach == Reach::Services {
            let current = std::mem::replace(&mut self.down, previous.down.clone());
            self.down.extend(current.into_iter().filter(|probe| !previous.down.contains(probe)));
            self.reach = Reach::Services;
            self.more = 0;
        }
        self
    }

    /// Returns a short description: `region us-east-1`, `zone us-east-1a` or `api, db`.
    pub fn brief(&self) -> String {
        match &self.reach {
            Reach::Services => format_names(&self.down),
            Reach::Zone { zone, .. } => format!("zone {zone}"),
            Reach::Region { region } => format!("region {region}"),
        }
    }
}

impl fmt::Display for Extent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.reach {
            Reach::Services => write!(f, "{} down", format_names(&self.down))?,
            Reach::Zone { .. } | Reach::Region { .. } => {
                write!(f, "{} down ({})", self.brief(), format_names_with_omitted(&self.down, self.more))?;
            }
        }
        if !self.unclear.is_empty() {
            write!(f, "; unknown: {}", format_names_with_omitted(&self.unclear, self.more_unclear))?;
        }
        Ok(())
    }
}

/// The reason for preferring one scenario over another that is met at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
pub enum Preference {
    /// Its condition covers more of the probes that are down.
    #[strum(to_string = "explains more of what is down")]
    ExplainsMore,
    /// It covers as many, and its condition names fewer probes as down.
    #[strum(to_string = "explains as much and is more specific")]
    MoreSpecific,
    /// It is equally specific, and is more severe or listed first.
    #[strum(to_string = "explains as much, is as specific and comes first")]
    ComesFirst,
}

/// The choice of one scenario among those that are met, with the reasons.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Choice {
    /// The probes that the scenario's condition requires to be down and that are down.
    pub explains: Vec<ProbeName>,
    /// True if `explains` includes every down probe that any of the met scenarios requires to be down.
    pub all: bool,
    /// The scenarios that defer to the chosen one.
    pub over: Vec<(ScenarioName, Preference)>,
}

impl fmt::Display for Choice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let coverage = if self.all { "all that is down" } else { "most of what is down" };
        write!(f, "it explains {coverage} ({})", format_names(&self.explains))?;
        for (index, (scenario, reason)) in self.over.iter().enumerate() {
            let separator = if index == 0 { "; chosen over " } else { ", " };
            write!(f, "{separator}{scenario} (it {reason})")?;
        }
        Ok(())
    }
}

/// Formats probe names on one line, truncating long lists.
#[doc(hidden)]
pub fn format_names(probes: &[ProbeName]) -> String {
    format_names_with_omitted(probes, 0)
}

fn format_names_with_omitted(probes: &[ProbeName], omitted: usize) -> String {
    let displayed: Vec<&str> = probes.iter().take(MAX_DISPLAYED_NAMES).map(ProbeName::as_str).collect();
    let remaining = probes.len().saturating_sub(MAX_DISPLAYED_NAMES) + omitted;
    let suffix = if remaining > 0 { format!(" and {remaining} more") } else { String::new() };
    format!("{}{suffix}", displayed.join(", "))
}
