//! The roles of a service in the earlier formats.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize};

use super::trigger::{decode_requester, encode_requester};
use crate::response::saved_copy::SavedCopy;
use crate::response::service_roles::{
    Consent, FirstFailure, PendingReason, PendingRegion, SharedMove, SwitchoverRequest,
};
use crate::serde_helpers::is_zero;
use crate::{Epoch, IncidentId, RegionName, RunId, ServiceName, ServiceRoles, WallTime};

#[serde_with::skip_serializing_none]
#[derive(Serialize, Deserialize)]
pub(super) struct StoredRoles {
    active: RegionName,
    moved_at: Option<WallTime>,
    moved_by: Option<RunId>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pending: BTreeMap<RegionName, StoredPending>,
    conflict: Option<String>,
    request: Option<StoredRequest>,
    scheduled_until: Option<WallTime>,
    unknown_epoch: Option<Epoch>,
    adopted_epoch: Option<Epoch>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    other_daemons: BTreeMap<RegionName, String>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    fuller_copies: BTreeSet<RegionName>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    test_copies: BTreeSet<RegionName>,
    /// Earlier releases ignore it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    identities: BTreeSet<String>,
    shared_move: Option<SharedMove>,
    asked_in_auto: Option<IncidentId>,
    fenced_by: Option<RunId>,
    #[serde(default, skip_serializing_if = "is_zero")]
    lifts: u32,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    rebuilds: Vec<WallTime>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    saved_copies: Vec<SavedCopy>,
    first_failure: Option<FirstFailure>,
}

impl From<StoredRoles> for ServiceRoles {
    fn from(stored: StoredRoles) -> Self {
        Self {
            active: stored.active,
            moved_at: stored.moved_at,
            moved_by: stored.moved_by,
            pending: stored.pending.into_iter().map(|(region, pending)| (region, pending.into())).collect(),
            conflict: stored.conflict,
            request: stored.request.map(Into::into),
            scheduled_until: stored.scheduled_until,
            unknown_epoch: stored.unknown_epoch,
            adopted_epoch: stored.adopted_epoch,
            other_daemons: stored.other_daemons,
            fuller_copies: stored.fuller_copies,
            test_copies: stored.test_copies,
            identities: stored.identities,
            shared_move: stored.shared_move,
            asked_in_auto: stored.asked_in_auto,
            fenced_by: stored.fenced_by,
            lifts: stored.lifts,
            rebuilds: stored.rebuilds,
            saved_copies: stored.saved_copies,
            first_failure: stored.first_failure,
            lagging: Vec::new(),
            shares_server_with: Default::default(),
            promoted_logs: Vec::new(),
            servers_with_epoch: BTreeSet::new(),
        }
    }
}

impl From<ServiceRoles> for StoredRoles {
    fn from(roles: ServiceRoles) -> Self {
        Self {
            active: roles.active,
            moved_at: roles.moved_at,
            moved_by: roles.moved_by,
            pending: roles.pending.into_iter().map(|(region, pending)| (region, pending.into())).collect(),
            conflict: roles.conflict,
            request: roles.request.map(Into::into),
            scheduled_until: roles.scheduled_until,
            unknown_epoch: roles.unknown_epoch,
            adopted_epoch: roles.adopted_epoch,
            other_daemons: roles.other_daemons,
            fuller_copies: roles.fuller_copies,
            test_copies: roles.test_copies,
            identities: roles.identities,
            shared_move: roles.shared_move,
            asked_in_auto: roles.asked_in_auto,
            fenced_by: roles.fenced_by,
            lifts: roles.lifts,
            rebuilds: roles.rebuilds,
            saved_copies: roles.saved_copies,
            first_failure: roles.first_failure,
        }
    }
}

/// An abandoned region is stored as a lost one with a mark, and the operators' consent as two flags.
#[serde_with::skip_serializing_none]
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredPending {
    reason: PendingReason,
    failover: Option<RunId>,
    is_stale: bool,
    needs_run: bool,
    is_authorized: bool,
    is_held: bool,
    is_away: bool,
    fences: u32,
    attempts: u32,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_abandoned: bool,
    /// Earlier releases ignore it.
    served_since: Option<WallTime>,
}

impl From<StoredPending> for PendingRegion {
    fn from(stored: StoredPending) -> Self {
        let StoredPending { failover, is_stale, needs_run, is_away, fences, attempts, served_since, .. } = stored;
        let reason = if stored.is_abandoned { PendingReason::Abandoned } else { stored.reason };
        let consent = if stored.is_authorized { Consent::Given } else { Consent::ByMode };
        let consent = if stored.is_held { consent.after_abort() } else { consent };
        Self { reason, failover, is_stale, needs_run, consent, is_away, fences, attempts, served_since }
    }
}

impl From<PendingRegion> for StoredPending {
    fn from(pending: PendingRegion) -> Self {
        let PendingRegion { reason, failover, is_stale, needs_run, consent, is_away, fences, attempts, served_since } =
            pending;
        let is_abandoned = reason == PendingReason::Abandoned;
        let reason = if is_abandoned { PendingReason::Lost } else { reason };
        let is_authorized = matches!(consent, Consent::Given | Consent::Withdrawn);
        let is_held = matches!(consent, Consent::Refused | Consent::Withdrawn);
        Self {
            reason,
            failover,
            is_stale,
            needs_run,
            is_authorized,
            is_held,
            is_away,
            fences,
            attempts,
            is_abandoned,
            served_since,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct StoredRequest {
    to: RegionName,
    by: String,
    at: WallTime,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    after: Vec<(ServiceName, RegionName)>,
}

impl From<StoredRequest> for SwitchoverRequest {
    fn from(StoredRequest { to, by, at, after }: StoredRequest) -> Self {
        Self { to, by: decode_requester(by), at, after }
    }
}

impl From<SwitchoverRequest> for StoredRequest {
    fn from(SwitchoverRequest { to, by, at, after }: SwitchoverRequest) -> Self {
        Self { to, by: encode_requester(by), at, after }
    }
}

/// Reads the roles in a snapshot of the ledger, which any release may have written.
#[doc(hidden)]
pub fn deserialize_roles<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<ServiceName, ServiceRoles>, D::Error> {
    /// Where the two forms differ, the earlier one lacks a key that the current one requires.
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum AnyRoles {
        Current(ServiceRoles),
        Earlier(StoredRoles),
    }
    let decode = |(service, roles)| match roles {
        AnyRoles::Current(roles) => (service, roles),
        AnyRoles::Earlier(stored) => (service, stored.into()),
    };
    Ok(BTreeMap::deserialize(deserializer)?.into_iter().map(decode).collect())
}
