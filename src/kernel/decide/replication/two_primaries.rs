//! Detects split brain: two servers of one database both accept writes and increasingly diverge.

use std::time::Duration;

use crate::decide::condition::is_dormant;
use crate::decide::context::{DecideContext, Inputs};
use crate::decide::placement::action::Action;
use crate::decide::placement::conflict::Conflict;
use crate::decide::placement::observe::assess;
use crate::decide::placement::service_state::{ACTIVE, RegionId};
use crate::decide::placement::work::StandbyWork;
use crate::decide::policy::effective_mode;
use crate::decide::regions::stored::{Direction, active_directions};
use crate::detect::detector::Detector;
use crate::detect::replication::lineage::same_cluster;
use crate::model::indexes::ScenarioIndex;
use crate::model::{
    EffectKind, Health, Importance, Mode, MonoTime, NoticeKind, Now, ProbeName, Role, ScenarioSettings,
};
use crate::notify::context::Emitter;
use crate::wording::OutageFact;

/// The time after which an inconclusive result is evaluated again. An unchanged observation wakes nothing.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The time that a run gets to fence one of the two before they are reported. It may be waiting for evidence.
const TIME_TO_FENCE: Duration = Duration::from_secs(3);

/// The pairs in which both servers accept writes, or `None` if that is unknown.
type SplitPairs = Option<Vec<(ProbeName, ProbeName)>>;

/// True if `promoted` has only just stopped being a replica, and `former` has not been observed since. Its role may
/// then be from before a switchover, in which a database such as Aurora demotes it first.
fn may_have_swapped(former: &Detector, promoted: &Detector) -> bool {
    // The attempt after the last one that found a replica has found the primary. Allow for one that failed.
    let promoted_by = promoted.replica_at.map(|at| at + promoted.settings.interval.get().saturating_mul(2));
    former.attempted_at() < promoted.attempted_at().min(promoted_by)
}

fn last_accepted_writes(server: &Detector) -> bool {
    server.facts.as_ref().is_some_and(|facts| facts.role == Some(Role::Primary) && facts.read_only != Some(true))
}

/// True if both servers of a pair accepted writes at their last answers, and neither is known to be down.
fn may_have_two_primaries(inputs: Inputs<'_>, scenario: &ScenarioSettings) -> bool {
    let may_accept_writes = |server: Option<&Detector>| {
        server.is_some_and(|server| last_accepted_writes(server) && server.health() != Some(Health::Down))
    };
    let monitor = inputs.monitor;
    scenario.replication.iter().any(|pair| {
        may_accept_writes(monitor.detector(&pair.standby)) && may_accept_writes(monitor.primary_of(scenario, pair))
    })
}

/// Returns the same database in the regions that come before the scenario's target. Two of those may take writes while
/// the active region does not.
fn earlier_standbys<'a>(
    inputs: Inputs<'a>,
    scenario: &'a ScenarioSettings,
    position: usize,
) -> impl Iterator<Item = &'a Detector> {
    let directions = active_directions(inputs.settings, inputs, &scenario.service).into_iter();
    let earlier =
        directions.take_while(move |other| scenario.regions.is_some() && other.scenario.name != scenario.name);
    earlier.filter_map(move |other| inputs.monitor.detector(&other.scenario.replication.get(position)?.standby))
}

/// Returns the pairs in which both servers accepted writes when last observed. Observations from before `since` are
/// inconclusive.
fn two_primaries(inputs: Inputs<'_>, scenario: &ScenarioSettings, since: MonoTime, now: MonoTime) -> SplitPairs {
    let monitor = inputs.monitor;
    let observed_at = |detector: &Detector| detector.latest.as_ref().map(|latest| latest.started);
    // Do not use the vote's age, because the vote may expire while a returning server is rising.
    let accepts_writes = |detector: &Detector| detector.has_current_facts(now) && last_accepted_writes(detector);
    let (mut is_conclusive, mut pairs) = (true, Vec::new());
    for (position, pair) in scenario.replication.iter().enumerate() {
        let standby = monitor.detector(&pair.standby);
        let (Some(standby), Some(mut primary)) = (standby, monitor.primary_of(scenario, pair)) else { continue };
        if accepts_writes(standby) && !accepts_writes(primary) {
            primary =
                earlier_standbys(inputs, scenario, position).find(|other| accepts_writes(other)).unwrap_or(primary);
        }
        if observed_at(standby).min(observed_at(primary)) < Some(since) {
            is_conclusive = false;
        } else if accepts_writes(standby) && accepts_writes(primary) && same_cluster(primary, standby) {
            if may_have_swapped(primary, standby) || may_have_swapped(standby, primary) {
                is_conclusive = false;
            } else {
                pairs.push((primary.settings.name.clone(), pair.standby.clone()));
            }
        }
    }
    (is_conclusive || !pairs.is_empty()).then_some(pairs)
}

/// Returns the pairs with two primaries. Observations from before a fence, or before the end of a run, are ignored.
pub(crate) fn split_pairs(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings) -> SplitPairs {
    if scenario.replication.is_empty() || scenario.watches_after.is_some() || is_dormant(inputs.ledger, scenario) {
        return Some(Vec::new());
    }
    if let Some(run) = inputs.ledger.active_run_of(&scenario.service) {
        let fences = || run.steps_with(EffectKind::Fence).map(|index| &run.steps[index]);
        let is_advancing = !run.is_parked()
            && (scenario.regions.is_none() || now.wall.since(run.started) < TIME_TO_FENCE)
            && run.paused.is_none()
            && inputs.ledger.paused.is_none()
            && effective_mode(inputs.settings, inputs.ledger, scenario) != Mode::AlertOnly;
        // A manual run that is about to fence one of them is the remedy.
        let is_of_third_region = run.is_reprotect() && run.scenario != scenario.name;
        if run.purpose.is_manual() && is_advancing && !is_of_third_region && fences().any(|fence| !fence.is_finished())
        {
            return None;
        }
        let since = fences().filter_map(|fence| fence.changed).fold(run.started, Ord::max);
        return two_primaries(inputs, scenario, now.mono_of(since), now.mono);
    }
    // Fast path: there is almost always one primary, and the end time of the last run is then not needed.
    if two_primaries(inputs, scenario, MonoTime::ZERO, now.mono).is_some_and(|pairs| pairs.is_empty()) {
        return Some(Vec::new());
    }
    let ended = inputs.times.since_run(&scenario.service, now.mono);
    let since = ended.map_or(MonoTime::ZERO, |ago| now.mono.minus(ago));
    two_primaries(inputs, scenario, since, now.mono)
}

/// Pages once per pair for each occurrence of two primaries. Returns the old primary until its fence has been
/// started.
pub(crate) fn notify_two_primaries(
    cx: &mut DecideContext<'_>,
    now: Now,
    index: ScenarioIndex,
    scenario: &ScenarioSettings,
) -> Option<ProbeName> {
    // A probe that misses an answer must not resolve the page, which its next answer would send again.
    let is_unresolved = cx.notifier.scenario(index).has_two_primaries
        && !is_dormant(cx.journal.ledger(), scenario)
        && may_have_two_primaries(cx.inputs(), scenario);
    let Some(pairs) = split_pairs(cx.inputs(), now, scenario).filter(|pairs| !pairs.is_empty() || !is_unresolved)
    else {
        // During a run, every observation is evaluated.
        if cx.journal.ledger().active_run_of(&scenario.service).is_none() {
            let wake = &mut cx.decider.scenarios[index].wake;
            *wake = wake.iter().copied().chain([now.mono + RECHECK_INTERVAL]).min();
        }
        return None;
    };
    if !pairs.is_empty() && is_reported_as_conflict(cx.inputs(), now, index, &pairs) {
        cx.notifier.scenario_mut(index).has_two_primaries = true;
        return None;
    }
    let notices = cx.notifier.scenario_mut(index);
    if scenario.regions.is_some() && is_dormant(cx.journal.ledger(), scenario) {
        // The scenario of the opposite direction reports these servers now.
        (notices.has_two_primaries, notices.is_fence_started) = (false, false);
        notices.second_primaries.clear();
        return None;
    }
    let unreported = pairs.iter().find(|(old, _)| !notices.second_primaries.contains(old)).cloned();
    if unreported.is_none() && pairs.is_empty() != notices.has_two_primaries {
        if notices.is_fence_started {
            return None;
        }
        return pairs.into_iter().next().map(|(old, _)| old);
    }
    notices.is_fence_started &= !pairs.is_empty();
    notices.has_two_primaries = !pairs.is_empty();
    notices.second_primaries.retain(|_| !pairs.is_empty());
    notices.second_primaries.extend(unreported.iter().map(|(old, _)| old.clone()));
    let (reported, is_fence_started) = (unreported, notices.is_fence_started);
    let (importance, fact) = match &reported {
        Some((first, second)) => (Importance::Page, describe_pair(cx.inputs(), now, index, first, second)),
        None => (Importance::Info, OutageFact::OnePrimary),
    };
    let about = Some((scenario.name.clone(), scenario.severity.clone()));
    let subject = fact.of(scenario);
    cx.notify_of_scenario(now, NoticeKind::TwoPrimaries, importance, about, subject);
    if is_fence_started { None } else { reported.map(|(old, _)| old) }
}

/// Asks people to fence one of two primaries only if the daemon does not. They might choose the other.
fn describe_pair<'a>(
    inputs: Inputs<'_>,
    now: Now,
    index: ScenarioIndex,
    first: &'a ProbeName,
    second: &'a ProbeName,
) -> OutageFact<'a> {
    match Direction::at(inputs.settings, index).and_then(|direction| side_to_be_fenced(inputs, now, direction)) {
        Some(ACTIVE) => OutageFact::OldPrimaryReturned { active: second, returned: first },
        Some(_) => OutageFact::OldPrimaryReturned { active: first, returned: second },
        None => OutageFact::TwoPrimaries { first, second },
    }
}

fn side_to_be_fenced(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<RegionId> {
    let assessment = assess(inputs.settings, inputs, now, direction.service())?;
    let (member, work, target) = (&assessment.member, assessment.required_work(), assessment.target_of(direction)?);
    let may_act = effective_mode(inputs.settings, inputs.ledger, direction.scenario) != Mode::AlertOnly;
    if !may_act || direction.pair.fence.is_none() || member.is_in_window {
        return None;
    }
    let is_left =
        work.action == Action::FenceOldSide && member.current_move().is_some_and(|current| current.to == target);
    if is_left { Some(ACTIVE) } else { work.standby_work.contains(&(target, StandbyWork::Fence)).then_some(target) }
}

/// True if the page about the service's conflict names the two primaries, together with the choices. A copy under test
/// is no news when the service fails or moves.
fn is_reported_as_conflict(
    inputs: Inputs<'_>,
    now: Now,
    index: ScenarioIndex,
    pairs: &[(ProbeName, ProbeName)],
) -> bool {
    let direction = Direction::at(inputs.settings, index);
    let Some(assessment) = direction.and_then(|direction| assess(inputs.settings, inputs, now, direction.service()))
    else {
        return false;
    };
    let member = &assessment.member;
    let is_under_test = |probe: &ProbeName| {
        let tested = member.others().filter(|id| member.is_proven_test(*id));
        tested.flat_map(|id| &assessment.direction(id).scenario.replication).any(|pair| pair.standby == *probe)
    };
    pairs.iter().all(|(first, second)| is_under_test(first) || is_under_test(second))
        || (member.run.is_none() && matches!(assessment.required_work().conflict, Some((Conflict::TwoWritable, _))))
}
