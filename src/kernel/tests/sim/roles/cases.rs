//! Fixed sequences of events for services with several regions.

use failoverd_kernel::Command;
use failoverd_kernel::model::*;
use failoverd_kernel::report::incident::{ChainLink, Report};
use failoverd_kernel::report::protection::Reason;

use super::setup::Setup;
use super::simulation::Simulation;
use super::{evacuate, switchover};

pub(super) const SHOP: usize = 0;
pub(super) const A: usize = 0;
pub(super) const B: usize = 1;
pub(super) const C: usize = 2;

fn three_regions() -> Setup {
    Setup { regions: 3, ..Setup::default() }
}

fn reprotect(discard: bool) -> Command {
    Command::Reprotect { service: "shop".into(), region: None, discard }
}

impl Simulation {
    #[track_caller]
    pub(super) fn expect(&mut self, seconds: u64, is_met: impl Fn(&Self) -> bool) {
        assert!(self.run_until(seconds, is_met), "not within {seconds} s:\n{}", self.trace());
        assert_eq!(self.violation, None, "{}", self.trace());
    }

    #[track_caller]
    pub(super) fn expect_protected(&mut self, region: usize) {
        self.expect(90, |sim| sim.world.services[SHOP].traffic == region && sim.is_protected());
    }

    /// Loses a region, and waits until the failover to another has ended.
    #[track_caller]
    fn fail_over(&mut self, from: usize, to: usize) {
        self.world.is_up[from] = false;
        self.expect(40, |sim| sim.world.services[SHOP].traffic == to && sim.ledger().open_incidents().next().is_none());
    }

    pub(super) fn pages(&self, text: &str) -> usize {
        self.notices
            .iter()
            .filter(|notice| notice.importance == Importance::Page && notice.subject.contains(text))
            .count()
    }

    pub(super) fn has_notice(&self, text: &str) -> bool {
        self.notices.iter().any(|notice| notice.subject.contains(text))
    }

    pub(super) fn runs_of(&self, purpose: &str) -> usize {
        self.ledger().runs.values().filter(|run| run.plan.name.as_str().contains(purpose)).count()
    }

    pub(super) fn reason(&self) -> Option<Reason> {
        self.status().protection[SHOP].reason()
    }

    pub(super) fn incident(&self) -> IncidentId {
        self.ledger().incidents.values().next_back().expect("an incident").id.clone()
    }

    pub(super) fn approve(&mut self) {
        let incident = self.incident();
        self.command(Command::Approve { incident, plan_hash: None, epoch: None, allow_data_loss: None })
            .expect("approved");
    }
}

#[test]
fn regions_are_lost_in_turn_and_roles_survive_crashes() {
    for is_cluster in [false, true] {
        let mut sim = Simulation::new(Setup { is_cluster, ..Setup::default() });
        for (from, to) in [(A, B), (B, A), (A, B)] {
            sim.fail_over(from, to);
            assert_eq!(sim.reason(), Some(Reason::NoStandby));
            sim.crash();
            assert_eq!(sim.active(SHOP), to);
            sim.run_for(5);
            sim.world.restart(from);
            sim.expect(2, |sim| !sim.world.is_writable(SHOP, from));
            sim.expect_protected(to);
        }
        assert_eq!((sim.missing_writes(SHOP), sim.runs_of("reprotect")), (0, 3));
        // Each loss counts as an outage of the service.
        assert!(sim.ledger().incidents.values().all(|incident| incident.left_by.is_none()));
        assert!(sim.status().moved.is_empty());
    }
}

#[test]
fn stranded_writes_are_in_the_page_and_the_report() {
    let mut sim = Simulation::new(Setup::default());
    sim.fail_over(A, B);
    sim.world.restart(A);
    sim.expect_protected(B);
    let sentence = "Writes that only a had: 1 writes, saved to the archive";
    assert_eq!(sim.pages(sentence), 1, "{}", sim.trace());
    let chain = |record: &JournalRecord| ChainLink::new(record.clone(), String::new());
    let journal: Vec<ChainLink> = sim.records.iter().map(chain).collect();
    let report = Report::from_links(&journal, &sim.incident()).expect("a valid journal").expect("a report");
    assert!(report.summary.iter().any(|line| line.contains(sentence)), "{:?}", report.summary);
    assert!(report.timeline.iter().any(|(_, line)| line.starts_with("measured: ")), "{:?}", report.timeline);
    sim.fail_over(B, A);
    let copies = sim.engine().saved_copies();
    assert!(matches!(&copies[..], [copy] if copy.place == "the archive" && copy.region.as_str() == "a"), "{copies:?}");
}

#[test]
fn standby_that_restarts_for_a_promotion_by_hand_is_not_fenced() {
    let mut sim = Simulation::new(Setup { mode: Mode::Approve, has_traffic_probes: false, ..Setup::default() });
    sim.world.is_up[A] = false;
    sim.run_for(10);
    sim.world.is_up[B] = false;
    sim.run_for(10);
    sim.world.restart(B);
    sim.world.promote(SHOP, B);
    sim.world.services[SHOP].traffic = B;
    sim.run_for(10);
    sim.world.restart(A);
    sim.run_for(60);
    assert!(sim.world.is_writable(SHOP, B), "{}", sim.trace());
    assert_eq!(sim.reason(), Some(Reason::RoleConflict), "{}", sim.trace());
}

#[test]
fn parked_reprotect_gives_way_to_the_third_region() {
    let mut sim = Simulation::new(three_regions());
    sim.world.can_save = false;
    sim.world.is_up[A] = false;
    sim.expect(40, |sim| sim.world.is_writable(SHOP, B));
    sim.world.is_up[C] = false;
    sim.fail_over(A, B);
    sim.world.restart(A);
    sim.expect(60, |sim| sim.pages("is stopped") > 0);
    sim.world.restart(C);
    sim.expect(60, |sim| sim.world.is_streaming(SHOP, C));
}

#[test]
fn writes_that_cannot_be_saved_wait_for_discard() {
    let mut sim = Simulation::new(Setup::default());
    sim.world.can_save = false;
    sim.fail_over(A, B);
    sim.world.restart(A);
    sim.run_for(60);
    assert_eq!((sim.pages("reprotect shop --discard"), sim.reason()), (1, Some(Reason::RunStopped)));
    assert!(!sim.world.is_writable(SHOP, A) && !sim.world.only_in(SHOP, A, B).is_empty());
    sim.command(reprotect(true)).expect("started");
    sim.expect_protected(B);
}

#[test]
fn mode_approve_fences_at_once_and_reprotects_on_command() {
    let mut sim = Simulation::new(Setup { mode: Mode::Approve, ..Setup::default() });
    sim.world.is_up[A] = false;
    sim.run_for(10);
    sim.approve();
    sim.fail_over(A, B);
    assert!(sim.command(reprotect(false)).is_err_and(|refusal| refusal.message.contains("a is down")));
    sim.world.restart(A);
    sim.run_for(60);
    assert!(!sim.world.is_writable(SHOP, A));
    assert_eq!((sim.runs_of("reprotect"), sim.reason()), (0, Some(Reason::NeedsReprotect)));
    sim.command(reprotect(false)).expect("started");
    sim.expect_protected(B);
    // A switchover covers the reprotect that follows it.
    sim.command(switchover(SHOP, A)).expect("started");
    sim.expect_protected(A);
}

#[test]
fn reprotect_is_retried_five_times_and_then_pages() {
    let mut sim = Simulation::new(Setup::default());
    sim.fail_over(A, B);
    sim.world.hanging = Some("follow");
    sim.world.restart(A);
    sim.run_for(30);
    sim.crash();
    sim.run_for(300);
    assert_eq!((sim.runs_of("reprotect"), sim.pages("in 5 attempts")), (5, 1), "{}", sim.trace());
    assert!(!sim.world.is_writable(SHOP, A));
    sim.world.hanging = None;
    sim.command(reprotect(false)).expect("started");
    sim.expect_protected(B);
}

#[test]
fn aborted_reprotect_keeps_the_fence_and_does_not_start_again() {
    let mut sim = Simulation::new(Setup::default());
    sim.world.hanging = Some("follow");
    sim.command(switchover(SHOP, B)).expect("started");
    sim.expect(20, |sim| sim.runs_of("reprotect") == 1);
    sim.command(Command::Abort { run: None, all: false }).expect("aborted");
    sim.run_for(60);
    assert!(sim.runs_of("reprotect") == 1 && !sim.world.is_writable(SHOP, A));
}

#[test]
fn reprotect_gives_way_to_a_failover() {
    let mut sim = Simulation::new(Setup::default());
    sim.fail_over(A, B);
    sim.world.hanging = Some("shrink");
    sim.world.restart(A);
    sim.expect(10, |sim| sim.world.is_streaming(SHOP, A));
    sim.run_for(2);
    sim.fail_over(B, A);
    assert!(sim.has_notice("the active region b is down"), "{}", sim.trace());
}

#[test]
fn stale_region_takes_over_only_on_an_operators_word() {
    for is_wiped in [false, true] {
        let mut sim = Simulation::new(Setup::default());
        sim.fail_over(A, B);
        sim.run_for(1);
        sim.world.is_up[B] = false;
        sim.world.restart(A);
        if is_wiped {
            sim.world.wipe(SHOP, A);
        }
        sim.run_for(60);
        assert_eq!(
            (sim.active(SHOP), sim.runs_of("reprotect"), sim.pages("--allow-data-loss")),
            (B, 0, 1),
            "{}",
            sim.trace()
        );
        assert!(!sim.world.is_writable(SHOP, A));
        let allow_data_loss = Some(HumanDuration::secs(3_600));
        sim.command(Command::Failover { scenario: "shop-b-to-a".into(), allow_data_loss }).expect("started");
        if is_wiped {
            // Traffic moves to an empty database only after a second confirmation.
            sim.expect(10, |sim| sim.reason() == Some(Reason::RunStopped));
            sim.command(Command::StepApprove { run: None, step: "promote".into() }).expect("approved");
        }
        sim.fail_over(B, A);
    }
}

#[test]
fn abandoned_failover_is_not_adopted() {
    let mut sim = Simulation::new(Setup { has_traffic_probes: false, ..Setup::default() });
    sim.world.hanging = Some("grow");
    sim.world.is_up[A] = false;
    sim.expect(20, |sim| sim.world.is_writable(SHOP, B));
    // The old primary takes more writes than the RPO allows before its fence works.
    sim.world.refused = Some("fence");
    sim.world.restart(A);
    sim.run_for(8);
    sim.world.hanging = None;
    sim.expect(15, |sim| sim.pages("Stay (`failoverd abort") == 1);
    sim.world.refused = None;
    sim.command(Command::Abort { run: None, all: false }).expect("given up");
    // It would otherwise count as promoted on purpose, and be left writable.
    sim.expect(10, |sim| !sim.world.is_writable(SHOP, B));
    assert_eq!(sim.active(SHOP), A);
}

#[test]
fn standby_that_returns_empty_is_rebuilt() {
    let mut sim = Simulation::new(Setup::default());
    sim.world.wipe(SHOP, B);
    sim.run_for(2);
    sim.expect_protected(A);
}

#[test]
fn empty_active_region_does_not_overwrite_the_last_copy() {
    let mut sim = Simulation::new(Setup::default());
    sim.fail_over(A, B);
    // No client writes to it after its restart.
    sim.world.wipe(SHOP, B);
    sim.world.services[SHOP].traffic = A;
    sim.reload(|settings| settings.services[SHOP].placement.as_mut().expect("regions").traffic_probes.clear());
    sim.world.services[SHOP].servers[A].is_fenced = true;
    sim.world.is_up[A] = true;
    sim.run_for(60);
    assert_eq!(sim.runs_of("reprotect"), 0);
    assert!(sim.command(reprotect(false)).is_err_and(|refusal| refusal.message.contains("is empty")));
}

#[test]
fn region_that_restarts_during_its_reprotect_is_fenced_again() {
    let mut sim = Simulation::new(Setup::default());
    sim.fail_over(A, B);
    sim.world.hanging = Some("follow");
    sim.world.restart(A);
    sim.expect(10, |sim| sim.runs_of("reprotect") == 1);
    sim.run_for(2);
    sim.world.is_up[A] = false;
    sim.run_for(2);
    sim.world.restart(A);
    sim.expect(3, |sim| !sim.world.is_writable(SHOP, A));
    sim.world.hanging = None;
    sim.expect_protected(B);
}

#[test]
fn service_without_a_database_shrinks_a_region_once_it_is_back() {
    let mut sim = Simulation::new(Setup { has_database: false, ..Setup::default() });
    sim.fail_over(A, B);
    sim.run_for(60);
    assert_eq!((sim.runs_of("reprotect"), sim.reason()), (0, Some(Reason::NoStandby)));
    sim.world.restart(A);
    sim.expect(10, |sim| sim.runs_of("reprotect") == 1 && sim.reason().is_none());
    sim.command(switchover(SHOP, A)).expect("started");
    sim.expect(10, |sim| sim.runs_of("reprotect") == 2 && sim.reason().is_none());
    sim.world.services[SHOP].traffic = B;
    sim.expect(15, |sim| sim.active(SHOP) == B);
}

#[test]
fn removed_active_region_pages_and_the_first_is_watched() {
    let mut sim = Simulation::new(three_regions());
    sim.command(switchover(SHOP, C)).expect("started");
    sim.expect_protected(C);
    sim.reload(|settings| *settings = Setup::default().settings(0));
    assert_eq!((sim.pages("no longer one of its regions"), sim.active(SHOP)), (1, A));
}

#[test]
fn switchovers_lose_nothing_and_page_nobody() {
    let mut sim = Simulation::new(three_regions());
    for to in [B, C, A, C] {
        sim.command(switchover(SHOP, to)).expect("started");
        sim.expect_protected(to);
    }
    assert!(sim.missing_writes(SHOP) == 0 && sim.world.services[SHOP].saved.is_empty());
    assert_eq!((sim.pages(""), sim.ledger().incidents.values().count()), (0, 0), "{}", sim.trace());
    assert!(sim.command(switchover(SHOP, C)).is_ok_and(|answer| answer.run.is_none()));
}

#[test]
fn switchover_undoes_itself_before_the_promotion() {
    let faults: [fn(&mut Simulation); 3] = [
        |sim| sim.world.hanging = Some("promote"),
        |sim| sim.world.is_up[B] = false,
        // The standby misses the last write, which is well within the RPO.
        |sim| {
            sim.world.services[SHOP].servers[B].is_cut_off = true;
            let last = sim.time + 1;
            sim.world.services[SHOP].servers[A].log.push(last);
        },
    ];
    for fault in faults {
        let mut sim = Simulation::new(Setup::default());
        sim.command(switchover(SHOP, B)).expect("started");
        sim.expect(10, |sim| !sim.world.is_writable(SHOP, A));
        fault(&mut sim);
        sim.expect(30, |sim| sim.pages("aborted") == 1);
        assert!(sim.world.is_writable(SHOP, A) && sim.active(SHOP) == A, "{}", sim.trace());
    }
}

#[test]
fn switchover_does_not_promote_if_the_source_dies_with_unseen_writes() {
    let mut sim = Simulation::new(Setup::default());
    sim.command(switchover(SHOP, B)).expect("started");
    sim.expect(10, |sim| !sim.world.is_writable(SHOP, A));
    sim.tick();
    sim.tick();
    sim.world.is_up[A] = false;
    sim.expect(60, |sim| sim.world.services[SHOP].traffic == B);
    assert!(sim.pages("aborted") == 1 && sim.runs_of("failover") == 1, "{}", sim.trace());
}

#[test]
fn commands_for_the_wrong_direction_are_refused() {
    let mut sim = Simulation::new(Setup::default());
    let execute = |plan: &str| Command::Execute {
        plan: plan.into(),
        parameters: Arguments::new(),
        kind: RunKind::Graceful,
        allow_data_loss: None,
        incident: None,
        anyway: true,
    };
    for (command, reason) in [
        (Command::Failover { scenario: "shop-b-to-a".into(), allow_data_loss: None }, "does not run in b"),
        (execute("shop-switchover-b-to-a"), "does not run in b"),
        (execute("shop-reprotect-b-to-a"), "overwrites a region"),
        (
            Command::Reprotect { service: "shop".into(), region: Some("a".into()), discard: true },
            "is the active region",
        ),
        (switchover(SHOP, C), "has no region c"),
        (evacuate(B), "no service with `regions` runs in b"),
    ] {
        let result = sim.command(command);
        assert!(result.as_ref().is_err_and(|refusal| refusal.message.contains(reason)), "{result:?}");
    }
    sim.world.services[SHOP].servers[B].is_cut_off = true;
    sim.run_for(2);
    assert!(sim.command(switchover(SHOP, B)).is_err_and(|refusal| refusal.message.contains("does not replicate")));
    sim.world.hanging = Some("route");
    sim.run_for(2);
    assert!(sim.command(switchover(SHOP, B)).is_err_and(|refusal| refusal.message.contains("traffic probe")));
}

#[test]
fn switchover_needs_as_many_approvers_as_a_failover() {
    for command in [switchover(SHOP, B), evacuate(A)] {
        let mut sim = Simulation::new(Setup { approvals: 2, ..Setup::default() });
        for _ in 0..2 {
            assert!(sim.command(command.clone()).is_ok_and(|answer| answer.text.contains("failoverd switchover ")));
        }
        assert_eq!(sim.runs_of("switchover"), 0);
        sim.command_by("bob", command).expect("started");
        sim.expect_protected(B);
    }
}

#[test]
fn region_moves_in_dependency_order_across_a_crash() {
    let mut sim = Simulation::new(Setup { services: 2, is_cluster: true, ..Setup::default() });
    sim.command(evacuate(A)).expect("accepted");
    sim.tick();
    sim.crash();
    sim.expect(20, |sim| sim.world.services[1].traffic == B);
    assert_eq!(sim.runs_of("shop-switchover"), 0);
    sim.expect_protected(B);

    sim.world.refused = Some("grow");
    sim.command(evacuate(B)).expect("accepted");
    sim.expect(20, |sim| sim.pages("it waits for store, which did not move") == 1);
    assert_eq!(sim.runs_of("shop-switchover"), 1);
}

#[test]
fn schedule_rotates_through_the_regions_once_per_time() {
    let mut sim = Simulation::new(Setup { schedule: Some("1,2,4 * * * *"), ..three_regions() });
    sim.expect(30, |sim| sim.has_notice("will be switched over to b"));
    sim.expect_protected(B);
    sim.crash();
    sim.expect_protected(C);
    assert_eq!(sim.runs_of("switchover"), 2);
    sim.time += 600_000;
    sim.crash();
    sim.run_for(10);
    assert!(sim.has_notice("was missed") && sim.runs_of("switchover") == 2, "{}", sim.trace());
}

#[test]
fn target_with_the_least_loss_is_chosen_and_the_others_follow() {
    for (behind, best) in [(B, C), (C, B)] {
        let mut sim = Simulation::new(three_regions());
        sim.world.services[SHOP].servers[behind].is_cut_off = true;
        sim.run_for(2);
        sim.fail_over(A, best);
        assert_eq!(sim.ledger().incidents.values().count(), 1);
        sim.expect(20, |sim| sim.world.is_streaming(SHOP, behind) && sim.reason().is_none());
        sim.world.restart(A);
        sim.expect_protected(best);
    }
}

#[test]
fn incident_passes_to_another_target_if_the_first_is_lost() {
    let mut sim = Simulation::new(Setup { mode: Mode::Approve, ..three_regions() });
    sim.world.is_up[A] = false;
    sim.expect(15, |sim| sim.pages("Fail over to b?") == 1);
    sim.world.is_up[B] = false;
    sim.expect(15, |sim| sim.pages("Fail over to c?") == 1);
    sim.approve();
    sim.fail_over(A, C);
    assert_eq!(sim.ledger().incidents.values().count(), 1);
}

#[test]
fn complete_move_by_hand_is_adopted() {
    let mut sim = Simulation::new(Setup { mode: Mode::AlertOnly, ..Setup::default() });
    sim.world.promote(SHOP, B);
    sim.world.follow(SHOP, A, B);
    sim.world.services[SHOP].traffic = B;
    sim.expect(15, |sim| sim.pages("was moved from a to b by hand") == 1);
    sim.command(Command::Mode { mode: Some(Mode::Auto) }).expect("set");
    sim.expect_protected(B);
    sim.fail_over(B, A);
}

#[test]
fn partial_move_by_hand_is_reported_and_left_alone() {
    let mut sim = Simulation::new(Setup::default());
    sim.world.promote(SHOP, B);
    sim.run_for(20);
    sim.crash();
    sim.run_for(20);
    assert_eq!((sim.pages("the database in b accepts writes"), sim.reason()), (1, Some(Reason::RoleConflict)));
    assert_eq!(sim.runs_of(""), 0);
    sim.command(reprotect(false)).expect("started");
    sim.expect_protected(A);

    sim.world.services[SHOP].traffic = B;
    sim.expect(15, |sim| sim.pages("traffic goes to b") == 1);
    sim.world.services[SHOP].traffic = A;
    sim.expect_protected(A);
}
