//! Determines whose data a region holds, and records the evidence that would not last.

use std::collections::BTreeSet;

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::observe::servers::{Observed, is_empty};
use crate::decide::placement::observe::source_data::has_source_lost_data_in_move;
use crate::decide::placement::service_state::{Data, Database};
use crate::decide::regions::stored::Direction;
use crate::detect::detector::Detector;
use crate::detect::replication::lineage::{UnknownLoss, has_lost_log_of, same_cluster, was_replaced_beside};
use crate::detect::replication::setback::SetbackKind;
use crate::journal::state::run::RunLedger;
use crate::model::response::service_roles::PendingReason;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{Epoch, Importance, Now, RegionName, Role, ServiceRoles};
use crate::wording::ServiceFact;

pub(super) fn data(inputs: Inputs<'_>, observed: Observed<'_>, direction: Direction<'_>) -> Data {
    let is_foreign = |(source, target): (&Detector, &Detector)| {
        let (standby, primary) = (target.settings.name.clone(), source.settings.name.clone());
        let reason = inputs.monitor.unless_restored(direction.scenario, UnknownLoss::OtherCluster { standby, primary });
        matches!(reason, UnknownLoss::OtherCluster { .. })
    };
    let is_emptied = |(source, target): (&Detector, &Detector)| is_empty(target) && !is_empty(source);
    let has_true_copy = inputs
        .ledger
        .roles
        .get(direction.service())
        .is_some_and(|roles| !roles.fuller_copies.is_subset(&roles.test_copies));
    if is_fuller_copy(inputs, direction) {
        if has_true_copy && direction.is_test_copy(inputs.ledger) { Data::Tested } else { Data::AheadOfActive }
    } else if observed.pairs().filter(|(source, target)| !same_cluster(source, target)).any(is_foreign) {
        Data::Foreign
    } else if observed.pairs().next().is_some() && observed.pairs().all(is_emptied) {
        Data::Empty
    } else if direction.is_test_copy(inputs.ledger) {
        Data::Tested
    } else {
        Data::Service
    }
}

/// Records the identities of the active databases, once the journal has anything to say about the service. A fence
/// leaves its epoch on any server, so only these show afterwards which of two clusters is the service's.
pub(crate) fn track_identities(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let (Some(&first), inputs) = (directions.first(), cx.inputs()) else { return };
    let Some(roles) = inputs.ledger.roles.get(first.service()).filter(|roles| roles.fuller_copies.is_empty()) else {
        return;
    };
    let observed = Observed::new(inputs, now, first);
    let identities: BTreeSet<String> = observed.sources().filter_map(|source| source.cluster.clone()).collect();
    if identities == roles.identities || identities.is_empty() || observed.source() != Database::Writable {
        return;
    }
    // A standby that follows confirms a new identity, as after an upgrade or a restore.
    let is_confirmed = directions.iter().any(|direction| Observed::new(inputs, now, *direction).target_follows());
    if is_confirmed || roles.identities.is_empty() {
        first.update_roles(cx, now, |roles| roles.identities = identities);
    }
}

/// Records which of the active databases without an identity hold an epoch. MySQL keeps it in a table, so a server that loses
/// it has lost its data. Nothing else may show that before the other regions have been rejoined.
pub(crate) fn track_servers_with_epoch(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let (Some(&first), inputs) = (directions.first(), cx.inputs()) else { return };
    let Some(roles) = inputs.ledger.roles.get(first.service()) else { return };
    // A standby that follows confirms a server without one, as after a restore.
    let is_confirmed = || {
        roles.fuller_copies.is_empty()
            && directions.iter().any(|direction| Observed::new(inputs, now, *direction).target_follows())
    };
    let has_epoch = |server: &&Detector| match server.epoch() {
        Some(Epoch(0)) => roles.servers_with_epoch.contains(&server.settings.name) && !is_confirmed(),
        Some(_) => server.has_only_positions(),
        None => roles.servers_with_epoch.contains(&server.settings.name),
    };
    let observed = Observed::new(inputs, now, first);
    let servers: BTreeSet<_> =
        observed.sources().filter(has_epoch).map(|server| server.settings.name.clone()).collect();
    if servers != roles.servers_with_epoch && observed.source() == Database::Writable {
        first.update_roles(cx, now, |roles| roles.servers_with_epoch = servers);
    }
}

/// True if a primary without an identity has lost what it had at its promotion. Every other region may then have more.
fn has_lost_promoted_data(roles: &ServiceRoles, primary: &Detector) -> bool {
    let has_lost_epoch = primary.epoch() == Some(Epoch(0)) && roles.servers_with_epoch.contains(&primary.settings.name);
    // A promotion by hand leaves no epoch.
    let has_gone_back = primary.setback.is_some() && primary.has_lost_replayed_data();
    primary.has_only_positions() && (has_lost_epoch || has_gone_back)
}

/// Returns the identities of the databases in the direction's `to`, for the record of a move that has arrived there.
///
/// They cannot wait for the next evaluation. The old primary may have been created anew and fenced during the move. It then
/// has the newer epoch, and would pass for the service's database (right.toml: "an empty former primary").
pub(crate) fn target_identities(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> BTreeSet<String> {
    Observed::new(inputs, now, direction).targets().filter_map(|target| target.cluster.clone()).collect()
}

/// True if the direction's `to` is recorded to have data that the active region has lost.
pub(crate) fn is_fuller_copy(inputs: Inputs<'_>, direction: Direction<'_>) -> bool {
    inputs.ledger.roles.get(direction.service()).is_some_and(|roles| roles.fuller_copies.contains(&direction.pair.to))
}

/// Returns the regions of `directions` whose standbys have a part of the log that the primaries in `promoted.to` lack.
pub(crate) fn standbys_ahead_of(
    inputs: Inputs<'_>,
    now: Now,
    directions: &[Direction<'_>],
    promoted: Direction<'_>,
) -> BTreeSet<RegionName> {
    let is_ahead = |other: &&Direction<'_>| {
        let (primaries, standbys) = (Observed::new(inputs, now, promoted), Observed::new(inputs, now, **other));
        primaries.targets().zip(standbys.targets()).any(|(primary, standby)| has_lost_log_of(primary, standby))
    };
    directions.iter().filter(is_ahead).map(|other| other.pair.to.clone()).collect()
}

/// Records that the direction's `to` has data that the active region has lost, until it replicates again. The evidence
/// does not last: new writes soon take the active database past its former position.
pub(crate) fn track_fuller_copy(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    let (inputs, region) = (cx.inputs(), &direction.pair.to);
    let observed = Observed::new(inputs, now, direction);
    let (is_recorded, follows) = (is_fuller_copy(inputs, direction), observed.target_follows());
    if is_recorded && (follows || observed.targets().all(is_empty)) {
        direction.update_roles(cx, now, |roles| {
            roles.fuller_copies.remove(region);
        });
    } else if !is_recorded
        && !follows
        && (has_lost_data(inputs, now, direction) || has_source_lost_data_in_move(inputs, now, direction))
    {
        direction.update_roles(cx, now, |roles| {
            roles.fuller_copies.insert(region.clone());
        });
    }
}

/// Which of the active region's databases have lost data.
pub(crate) enum LostData {
    /// Only stores of keys, beside a relational database that is whole.
    OfCache,
    OfMainDatabase,
    /// Nothing shows any more which, or nothing shows which matters most.
    Unclear,
}

/// The direction's `to` must be a fuller copy.
pub(crate) fn lost_data(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> LostData {
    let (lost, count) = (sources_with_lost_data(inputs, now, direction), direction.scenario.replication.len());
    if count == 1 || lost.len() == count || !lost.iter().copied().all(Detector::has_keys) {
        LostData::OfMainDatabase
    } else if lost.is_empty() || Observed::new(inputs, now, direction).sources().all(Detector::has_keys) {
        LostData::Unclear
    } else {
        LostData::OfCache
    }
}

/// True if the probes show now that the direction's `to` has data which the active region has lost.
pub(super) fn has_lost_data(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    !sources_with_lost_data(inputs, now, direction).is_empty()
}

fn sources_with_lost_data<'a>(inputs: Inputs<'a>, now: Now, direction: Direction<'a>) -> Vec<&'a Detector> {
    let observed = Observed::new(inputs, now, direction);
    // A return has put the active databases back once it has promoted them, however long its application then takes.
    let has_returned = |run: &RunLedger| run.is_reinstatement() && run.promotions().all(|step| run.is_done(step));
    let run = inputs.ledger.active_run_of(direction.service());
    let is_moving = run.is_some_and(|run| run.may_have_promoted() && !has_returned(run));
    if is_moving || !observed.source().answers() || is_caused(Harm::SetbackIgnored) {
        return Vec::new();
    }
    // After a failover, the other regions are expected to have writes that the active one lacks.
    let was_standby = direction.pending(inputs.ledger).is_none_or(|pending| pending.reason == PendingReason::Lost);
    let roles = inputs.ledger.roles.get(direction.service());
    let recorded = roles.map(|roles| &roles.identities);
    let is_among = |server: &Detector, identities: &BTreeSet<String>| {
        server.cluster.as_ref().is_some_and(|identity| identities.contains(identity))
    };
    let lost = observed.pairs().filter(|(_, target)| !is_empty(target)).filter(|(source, target)| {
        let is_copy = was_standby || has_gone_back_in_shared_history(source, target);
        let is_original = match recorded {
            Some(identities) if is_among(source, identities) || is_among(target, identities) => {
                !is_among(source, identities)
            }
            _ if target.setback.as_ref().is_some_and(|setback| setback.kind == SetbackKind::Replaced) => false,
            // A newly made server holds no epoch, until it is fenced.
            _ => target.role() == Some(Role::Replica) || target.epoch() > source.epoch(),
        };
        let has_lost_log = is_copy && same_cluster(source, target) && has_lost_log_of(source, target);
        was_replaced_beside(source, target, is_original)
            || has_lost_log
            || (!was_standby && roles.is_some_and(|roles| has_lost_promoted_data(roles, source)))
    });
    lost.map(|(source, _)| source).collect()
}

/// True if the primary was seen to go backwards, and the standby has replicated from it since its promotion, whatever
/// the journal says. The name of the history alone proves nothing: a former primary that restarts may begin a timeline
/// with the same number, and pass it on to a third region.
fn has_gone_back_in_shared_history(primary: &Detector, standby: &Detector) -> bool {
    let history = standby.received.as_ref().and_then(|received| received.history.as_deref());
    primary.setback.is_some() && history.is_some() && history == primary.log_history.history()
}

/// Pages once when a database of the active region has returned without its data. A Redis replica copies that within
/// seconds, and nothing shows it afterwards.
pub(crate) fn report_replaced_database(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    for probe in direction.scenario.replication.iter().filter_map(|pair| pair.primary.as_ref()) {
        if cx.monitor.take_unreported_replacement(probe)
            && Observed::new(cx.inputs(), now, direction).source() == Database::Writable
        {
            let subject = ServiceFact::ReturnedEmpty { region: &direction.pair.from }.of(direction.service().as_str());
            direction.notify(cx, now, Importance::Page, subject);
        }
    }
}
