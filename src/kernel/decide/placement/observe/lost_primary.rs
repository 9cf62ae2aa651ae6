//! A standby's application may fail only because the primary database is lost. It is then judged by its health before
//! that loss (S18). The plan still waits for its health before it moves traffic.

use crate::decide::context::Inputs;
use crate::decide::placement::observe::servers::Observed;
use crate::decide::placement::service_state::Database;
use crate::decide::regions::stored::{Direction, active_directions};
use crate::detect::detector::Detector;
use crate::model::{Health, MonoTime, Now, ProbeName, ScenarioSettings};
use crate::plan::application::application_probes;
use crate::plan::application::standby_needs_writer;
use crate::plan::fall_budget;

/// True if the standby's application, which `probe` checks, was healthy until a primary database was lost, and still
/// answers or is known to need that database.
pub(crate) fn fails_for_lost_primary(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    probe: &ProbeName,
) -> bool {
    let Some(application) = inputs.monitor.detector(probe) else { return false };
    let healthy_at = healthy_at(inputs, now, scenario, application);
    let (Some(healthy_at), Some(failing_since)) = (healthy_at, application.failing_since()) else { return false };
    let has_failed_with = |primary: &Detector| {
        let uncertainty = application.settings.interval.get() + fall_budget(&primary.settings);
        lost_after(inputs, now, scenario, primary).is_some_and(|at| at <= healthy_at + uncertainty)
    };
    let mut primaries = scenario.replication.iter().filter_map(|pair| inputs.monitor.detector(pair.primary.as_ref()?));
    primaries.any(has_failed_with)
        && (application.fails_with_answer() || standby_needs_writer(inputs.settings, scenario))
        && !does_other_standby_pass(inputs, now, scenario, failing_since + fall_budget(&application.settings))
}

/// Returns the last time at which a standby's check has passed, also before the daemon restarted.
fn healthy_at(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, check: &Detector) -> Option<MonoTime> {
    check.last_up.or_else(|| {
        let failure = inputs.ledger.roles.get(&scenario.service)?.first_failure.as_ref()?;
        let recorded = *failure.healthy_at.get(&check.settings.name)?;
        (recorded <= now.wall).then(|| now.mono_of(recorded))
    })
}

/// True if the check in the direction's `to` has missed an attempt that the check of another standby has passed.
///
/// Checks that need the primary all fail with it. One that failed before the others may have a fault of its own, although
/// the difference is too small to rule its region out.
pub(super) fn has_failed_first(
    inputs: Inputs<'_>,
    now: Now,
    directions: &[Direction<'_>],
    direction: Direction<'_>,
) -> bool {
    let checks = |own: Direction<'_>| {
        application_probes(inputs.settings, own.scenario).into_iter().filter_map(|probe| inputs.monitor.detector(probe))
    };
    let passed_at = |check: &Detector| healthy_at(inputs, now, direction.scenario, check);
    let others = directions.iter().filter(|other| other.index != direction.index);
    let Some(other_passed_at) = others.flat_map(|other| checks(*other)).filter_map(passed_at).max() else {
        return false;
    };
    checks(direction)
        .any(|check| passed_at(check).is_none_or(|at| at + check.settings.interval.get() <= other_passed_at))
}

/// True if the check of another standby has passed after this time. It lacks the same primary, so the check does not
/// need that, and a standby that fails has a fault of its own.
///
/// A region with a primary of its own, as after a test, is no evidence, even if a restart has left that read-only: its
/// application has what the others lack. Nor is one that has yet to rejoin evidence against a true standby, since its
/// database does not follow the lost primary.
fn does_other_standby_pass(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, after: MonoTime) -> bool {
    let directions = active_directions(inputs.settings, inputs, &scenario.service);
    let is_own = |direction: &&Direction<'_>| direction.scenario.name == scenario.name;
    let follows = |direction: &Direction<'_>| direction.pending(inputs.ledger).is_none();
    let is_true_standby = directions.iter().find(is_own).is_some_and(follows);
    let others = directions.iter().filter(|other| !is_own(other) && (follows(other) || !is_true_standby));
    let has_own_primary = |database: Database| database.takes_writes() || database == Database::Fenced;
    let others = others.filter(|other| !has_own_primary(Observed::new(inputs, now, **other).target()));
    let probes = others.flat_map(|other| application_probes(inputs.settings, other.scenario));
    let mut detectors = probes.filter_map(|probe| inputs.monitor.detector(probe));
    detectors.any(|other| other.health() == Some(Health::Up) && other.last_up > Some(after))
}

/// Returns the last time at which a primary that is now lost is known to have worked.
fn lost_after(inputs: Inputs<'_>, now: Now, scenario: &ScenarioSettings, primary: &Detector) -> Option<MonoTime> {
    let outage_start = || inputs.monitor.outage_start(&scenario.when, now.mono);
    match primary.health()? {
        Health::Down if primary.local_failover.is_none() => primary.last_up,
        // A provider's API calls a database available for some time after its clients have lost it.
        Health::Down => primary.last_up.min(outage_start()),
        Health::Unknown if primary.is_api_silent() => primary.last_up.min(outage_start()),
        Health::Unknown | Health::Up => None,
    }
}
