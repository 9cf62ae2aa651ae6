//! Notices that the journal is not the only account of a service: its targets hold epochs that the journal did not
//! grant, or the mark of another daemon.
//!
//! Both are recorded. Otherwise a restart during a partition would forget the other daemon, and the runs of other
//! services would count past the epoch.

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::service_state::Control;
use crate::decide::regions::stored::{Direction, active_directions, placement, store_roles};
use crate::detect::detector::Detector;
use crate::journal::state::ledger::Ledger;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{
    Epoch, Importance, JournalEntry, NoticeKind, Now, RegionName, Role, ScenarioSettings, ServiceName, ServiceRoles,
};
use crate::notify::context::Emitter;
use crate::wording::ServiceFact;

/// The number of epochs that are skipped beyond the highest one read. Later runs of the lost journal may have left
/// theirs in targets that no probe reads, such as compute.
const EPOCH_MARGIN: u64 = 10_000;

/// No journal counts this far, so a higher epoch is damage and is never adopted.
pub(crate) const MAX_EPOCH: Epoch = Epoch(1 << 50);

pub(crate) fn control(ledger: &Ledger, service: &ServiceName) -> Control {
    if other_daemon(ledger, service).is_some() {
        Control::OtherDaemon
    } else if unknown_epoch(ledger, service).is_some() {
        Control::UnknownEpoch
    } else {
        Control::Ours
    }
}

pub(crate) fn other_daemon<'a>(ledger: &'a Ledger, service: &ServiceName) -> Option<&'a str> {
    ledger.roles.get(service)?.other_daemons.values().next().map(String::as_str)
}

pub(crate) fn unknown_epoch(ledger: &Ledger, service: &ServiceName) -> Option<Epoch> {
    ledger.roles.get(service)?.unknown_epoch
}

/// Records the epochs and marks that the targets of a direction show now.
pub(crate) fn track_control(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) {
    let observed = Observed::new(cx.inputs(), now, direction);
    let epochs = held_epochs(cx.inputs(), now, direction);
    let unknown = epochs.filter(|epoch| is_unknown(cx.journal.ledger(), direction.service(), *epoch)).max();
    let marks = [
        (&direction.pair.from, read_mark(observed.sources(), now)),
        (&direction.pair.to, read_mark(observed.targets(), now)),
    ];
    for (region, mark) in marks {
        record_mark(cx, now, direction, region, mark);
    }
    if let Some(epoch) = unknown {
        record_epoch(cx, now, direction.service(), epoch);
    }
}

/// Returns the epochs that the databases, their agents and the traffic of a direction last reported.
fn held_epochs<'a>(inputs: Inputs<'a>, now: Now, direction: Direction<'a>) -> impl Iterator<Item = Epoch> {
    let agents = direction.pair.reprotect_when.iter().flat_map(|when| when.subjects());
    let agents = agents.filter_map(move |subject| inputs.monitor.detector(&subject.probe));
    Observed::new(inputs, now, direction).evidence().chain(agents).filter_map(Detector::epoch)
}

/// Drops the records that nothing else would end: the mark in a region that was removed from the configuration, and an
/// epoch that cannot be adopted, once an operator has removed it from its target.
pub(crate) fn forget_removed(cx: &mut DecideContext<'_>, now: Now, directions: &[Direction<'_>]) {
    let Some(&first) = directions.first() else { return };
    let roles = cx.journal.ledger().roles.get(first.service());
    let Some((roles, configured)) = roles.zip(placement(cx.settings, first.service())) else { return };
    let is_repaired = roles.unknown_epoch > Some(MAX_EPOCH)
        && directions.iter().all(|direction| held_epochs(cx.inputs(), now, *direction).all(|epoch| epoch <= MAX_EPOCH));
    if roles.other_daemons.keys().any(|region| !configured.regions.contains(region)) {
        first
            .update_roles(cx, now, |roles| roles.other_daemons.retain(|region, _| configured.regions.contains(region)));
    }
    if is_repaired {
        first.update_roles(cx, now, |roles| roles.unknown_epoch = None);
    }
}

/// What the databases of a region say about other daemons.
enum Mark {
    Of(String),
    None,
    /// One does not answer. A partition hides the other daemon just when it would act.
    Unknown,
}

fn read_mark<'a>(databases: impl Iterator<Item = &'a Detector>, now: Now) -> Mark {
    let mut mark = Mark::None;
    for database in databases {
        if is_caused(Harm::MarksIgnored) {
            break;
        }
        if !database.has_current_facts(now.mono) {
            mark = Mark::Unknown;
        } else if let Some(name) = database.other_daemon() {
            return Mark::Of(name.to_owned());
        }
    }
    mark
}

/// True if a database shows the other daemon now, and not only at its last answer.
pub(crate) fn is_other_daemon_alive(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    let observed = Observed::new(inputs, now, direction);
    matches!(read_mark(observed.sources().chain(observed.targets()), now), Mark::Of(_))
}

fn record_mark(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>, region: &RegionName, mark: Mark) {
    let stored = cx.journal.ledger().roles.get(direction.service());
    let is_stored = stored.is_some_and(|roles| roles.other_daemons.contains_key(region));
    match mark {
        Mark::Of(name) if !is_stored => direction.update_roles(cx, now, |roles| {
            roles.other_daemons.insert(region.clone(), name);
        }),
        Mark::None if is_stored => direction.update_roles(cx, now, |roles| {
            roles.other_daemons.remove(region);
        }),
        _ => {}
    }
}

fn is_unknown(ledger: &Ledger, service: &ServiceName, epoch: Epoch) -> bool {
    let adopted = || ledger.roles.get(service).and_then(|roles| roles.adopted_epoch);
    !ledger.has_granted(epoch) && Some(epoch) > adopted() && !is_caused(Harm::EpochsIgnored)
}

/// Records that a target of the service holds this epoch, unless the journal knows it.
pub(crate) fn record_epoch(cx: &mut DecideContext<'_>, now: Now, service: &ServiceName, epoch: Epoch) {
    let ledger = cx.journal.ledger();
    if is_unknown(ledger, service, epoch)
        && Some(epoch) > unknown_epoch(ledger, service)
        && let Some(direction) = active_directions(cx.settings, cx.inputs(), service).first()
    {
        direction.update_roles(cx, now, |roles| roles.unknown_epoch = Some(epoch));
    }
}

/// True if the journal can continue above this epoch.
pub(crate) fn can_adopt(inputs: Inputs<'_>, epoch: Epoch) -> bool {
    epoch <= inputs.ledger.epoch || (epoch <= MAX_EPOCH && inputs.status.can_skip_epochs())
}

#[must_use]
fn continue_above(cx: &mut DecideContext<'_>, now: Now, epoch: Epoch) -> bool {
    if epoch <= cx.journal.ledger().epoch {
        return true;
    }
    can_adopt(cx.inputs(), epoch)
        && cx.commit(now, JournalEntry::EpochsSkipped { through: Epoch(epoch.0 + EPOCH_MARGIN) })
}

/// Makes this journal the account of the service again, on evidence or on an operator's word.
#[must_use]
pub(crate) fn take_control(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>) -> bool {
    if control(cx.journal.ledger(), direction.service()) == Control::Ours {
        return true;
    }
    let mut roles = ServiceRoles { other_daemons: Default::default(), ..direction.roles(cx.journal.ledger()) };
    if let Some(epoch) = roles.unknown_epoch.take() {
        if !continue_above(cx, now, epoch) {
            return false;
        }
        roles.adopted_epoch = Some(cx.journal.ledger().epoch);
        // What the old journal was about to do may have been done, and undone, since.
        (roles.request, roles.shared_move) = (None, None);
    }
    store_roles(cx, now, direction.service(), roles)
}

/// Returns the highest epoch in the databases of a scenario without `from` and `to`, if the journal has not reached it.
pub(crate) fn epoch_ahead(inputs: Inputs<'_>, scenario: &ScenarioSettings) -> Option<Epoch> {
    let probes = scenario.replication.iter().flat_map(|pair| pair.primary.iter().chain([&pair.standby]));
    let highest = probes.filter_map(|probe| inputs.monitor.detector(probe)?.epoch()).max();
    highest.filter(|epoch| *epoch > inputs.ledger.epoch)
}

/// Adopts that epoch if every database has the role that the configuration gives it. They would refuse the failover.
pub(crate) fn adopt_scenario_epoch(cx: &mut DecideContext<'_>, now: Now, scenario: &ScenarioSettings) {
    let Some(epoch) = epoch_ahead(cx.inputs(), scenario) else { return };
    let has_role = |detector: Option<&Detector>, role: Role| {
        detector.is_some_and(|detector| detector.has_current_facts(now.mono) && detector.role() == Some(role))
    };
    let is_as_configured = scenario.replication.iter().all(|pair| {
        has_role(cx.monitor.primary_of(scenario, pair), Role::Primary)
            && has_role(cx.monitor.detector(&pair.standby), Role::Replica)
    });
    let is_idle = cx.journal.ledger().active_run_of(&scenario.service).is_none();
    if is_as_configured && is_idle && scenario.watches_after.is_none() && continue_above(cx, now, epoch) {
        let subject = ServiceFact::EpochAdopted { epoch: epoch.0 }.of(scenario.label());
        cx.notify(now, NoticeKind::Daemon, Importance::Info, None, subject);
    }
}
