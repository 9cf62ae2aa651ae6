//! Tests the word "protected" (L4): a copy of the world loses the active region, and the service must be writable
//! elsewhere within its RTO.

use failoverd_kernel::Command;
use failoverd_kernel::model::{Decision, Importance, Mode, MonoTime, Now, WallTime};
use failoverd_kernel::report::protection::{Announcer, Reason};

use super::setup::{REGIONS, Setup, Standby};
use super::simulation::Simulation;
use crate::trace::{Violation, ensure};

/// The time that the daemon gets to notice a fault that came just before: the `fall` of its probes, and the RPO.
const NOTICE_SECS: u64 = 6;

/// Returns the active region of a service that is shown as protected.
fn protected_region(sim: &Simulation, service: usize) -> Option<usize> {
    sim.status().protection[service].unprotected.is_none().then(|| sim.active(service))
}

/// Checks the services that are shown as protected at about every fourth call. `sim` only gets the violation.
pub fn sample(sim: &mut Simulation) {
    if sim.violation.is_none() && sim.time.is_multiple_of(800) {
        sim.violation = (0..sim.setup.services).try_for_each(|service| check(sim, service)).err();
    }
}

fn check(sim: &Simulation, service: usize) -> Result<(), Violation> {
    // Only a readiness check sees an API that hangs, and the second daemon is not copied.
    if protected_region(sim, service).is_none() || sim.world.hanging.is_some() || sim.has_second_daemon() {
        return Ok(());
    }
    // Nothing shows a broken application in a standby that has no check, and those that need the service wait for it.
    let has_hidden_fault = sim.setup.standby == Standby::Unchecked && sim.world.is_broken.contains(&true);
    if has_hidden_fault && sim.settings().services.get(service).is_some_and(|own| !own.after.is_empty()) {
        return Ok(());
    }
    let mut copy = sim.fork();
    copy.run_for(NOTICE_SECS);
    let Some(lost) = protected_region(&copy, service) else { return Ok(()) };
    let status = copy.status();
    let has_daemon = sim.settings().domain.as_str() != REGIONS[lost];
    copy.world.is_up[lost] = false;
    let is_writable = |copy: &Simulation| copy.world.is_writable(service, copy.world.services[service].traffic);
    let is_back = has_daemon
        && (0..status.scenarios[0].rto.get().as_secs()).any(|_| {
            if status.mode == Mode::Approve {
                approve_all(&mut copy);
            }
            copy.run_until(1, is_writable)
        });
    ensure(is_back, "L4", || {
        let (name, lost) = (sim.setup.service_name(service), REGIONS[lost]);
        format!("{} ms: {name} is shown as protected, and does not survive {lost}:\n{}", sim.time, copy.trace())
    })
}

/// Approves what is asked, and accepts no loss beyond the RPO.
fn approve_all(sim: &mut Simulation) {
    let asking =
        sim.ledger().open_incidents().filter(|open| matches!(open.decision, Some(Decision::AskApproval { .. })));
    for incident in asking.map(|open| open.id.clone()).collect::<Vec<_>>() {
        drop(sim.command(Command::Approve { incident, plan_hash: None, epoch: None, allow_data_loss: None }));
    }
}

#[test]
fn check_finds_a_failover_that_would_fail() {
    let mut sim = Simulation::new(Setup::default());
    assert_eq!((protected_region(&sim, 0), check(&sim, 0)), (Some(0), Ok(())));
    sim.world.refused = Some("promote");
    assert!(check(&sim, 0).is_err());
}

#[test]
fn daemon_protects_only_from_outside_the_active_region() {
    for (domain, expected) in [("a", None), ("b", Some(0))] {
        let mut sim = Simulation::new(Setup::default());
        sim.reload(|settings| settings.domain = domain.into());
        assert_eq!((protected_region(&sim, 0), check(&sim, 0)), (expected, Ok(())));
    }
}

#[test]
fn outage_is_not_blamed_on_the_standby() {
    let mut sim = Simulation::new(Setup { mode: Mode::Approve, ..Setup::default() });
    sim.world.is_up[0] = false;
    assert!(!sim.run_until(20, |sim| protected_region(sim, 0).is_none()), "{}", sim.trace());
}

#[test]
fn service_is_no_better_protected_than_its_dependency() {
    let mut sim = Simulation::new(Setup { services: 2, ..Setup::default() });
    sim.world.server_mut(1, 1).is_cut_off = true;
    sim.run_for(10);
    assert!(sim.status().protection[0].to_string().contains("would wait for store"), "{}", sim.trace());
}

#[test]
fn running_reprotect_is_announced_as_unprotected() {
    let mut sim = Simulation::new(Setup::default());
    sim.world.is_up[0] = false;
    sim.run_for(30);
    (sim.world.is_up[0], sim.world.hanging) = (true, Some("follow"));
    assert!(
        sim.run_until(30, |sim| sim.ledger().active_runs().any(|run| run.plan.name.as_str().contains("reprotect")))
    );
    let (protection, mut announcer) = (sim.status().protection, Announcer::default());
    assert_eq!(protection[0].reason(), Some(Reason::NoStandby));
    let times = [0, 11].map(|seconds| Now { mono: MonoTime(seconds * 1_000_000_000), wall: WallTime(0) });
    let notices = times.map(|now| announcer.update(now, &protection, Importance::Info)).concat();
    assert_eq!(notices[0].subject, "shop is unprotected: a is being made a standby of b");
}
