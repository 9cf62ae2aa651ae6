//! The five claims that make up a service's protection, each with its evidence.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::{RegionName, ServiceName, WallTime};
use crate::report::backup::BackupView;

/// A claim about the loss of a service's active region, with everything in it.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
pub enum Claim {
    /// The probes and vantages that survive would meet the condition, with a quorum.
    #[strum(to_string = "It would notice")]
    WouldNotice,
    /// A receiver that reaches people survives.
    #[strum(to_string = "Somebody would hear")]
    WouldBeHeard,
    /// A daemon survives and may send each request of the plan, and no guard objects.
    #[strum(to_string = "It could act")]
    CouldAct,
    /// The standby has the primary's data within the RPO, and would take writes.
    #[strum(to_string = "The data is there")]
    HasData,
    /// Both sides were described and compared.
    #[strum(to_string = "The standby is like the primary")]
    IsAlike,
}

#[doc(hidden)]
impl Claim {
    pub const ALL: [Self; 5] = [Self::WouldNotice, Self::WouldBeHeard, Self::CouldAct, Self::HasData, Self::IsAlike];
}

/// What the evidence says about a claim, the worst last.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "lowercase")]
pub enum ClaimState {
    /// It was seen to work.
    Proved,
    /// There is no evidence either way. The service is still protected.
    #[strum(to_string = "not proved")]
    NotProved,
    /// The failover would fail, or clients would fail after it. The service is unprotected.
    Broken,
}

/// One claim of one service.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClaimView {
    pub claim: Claim,
    pub state: ClaimState,
    /// The evidence, or the problem and its remedy.
    pub evidence: String,
    /// The time at which the evidence was collected.
    pub at: WallTime,
    /// What else the claim rests on, such as each difference between the sides.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub details: Vec<String>,
}

/// The claims of a service. One is broken exactly if the service is unprotected.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceClaims {
    pub service: ServiceName,
    pub claims: Vec<ClaimView>,
    /// The standbys in which clients would fail.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unlike: Vec<RegionName>,
    /// The backup of a service that has a database. It is no claim, and does not change whether the service is protected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupView>,
}

#[doc(hidden)]
impl ServiceClaims {
    /// Returns the claims of a service, from a list that is sorted by service.
    pub fn find<'a>(all: &'a [Self], service: &str) -> Option<&'a Self> {
        all.binary_search_by(|own| own.service.as_str().cmp(service)).ok().map(|index| &all[index])
    }

    /// Returns the claims that are not proved. There are none for an unprotected service, which has worse news.
    pub fn unproved(&self) -> impl Iterator<Item = &ClaimView> {
        let is_protected = self.claims.iter().all(|own| own.state != ClaimState::Broken);
        self.claims.iter().filter(move |own| is_protected && own.state == ClaimState::NotProved)
    }

    /// Returns the sentence for a service that is protected, with a claim that is not proved.
    pub fn describe_unproved(&self) -> Option<String> {
        Some(format!("{} is protected, not proved: {}", self.service, self.unproved().next()?.evidence))
    }
}
