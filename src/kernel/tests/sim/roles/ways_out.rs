//! Fixed sequences in which a second fault leaves a way to a writable service, and those in which it must not be taken.

use failoverd_kernel::Command;
use failoverd_kernel::model::{HumanDuration, Mode, OnNoAnswer};

use super::cases::{A, B, C, SHOP};
use super::commands::recommended_commands;
use super::setup::{Setup, Standby};
use super::simulation::Simulation;
use super::switchover;
use super::world::Partition;

impl Simulation {
    /// Waits for a notice that contains `text`, and carries out the first command after it.
    #[track_caller]
    fn follow_advice(&mut self, text: &str) {
        self.expect(60, |sim| sim.has_notice(text));
        let advice = self.notices.iter().rev().find_map(|notice| Some(notice.subject.split_once(text)?.1));
        let command = recommended_commands(advice.expect("a notice")).remove(0);
        let result = self.command(command);
        assert!(result.is_ok(), "{result:?}\n{}", self.trace());
    }
}

/// Returns a switchover whose target was lost just after its promotion.
fn switchover_without_target(setup: Setup) -> Simulation {
    let mut sim = Simulation::new(setup);
    sim.reload(|settings| settings.services.iter_mut().for_each(|service| service.after.clear()));
    sim.command(switchover(SHOP, B)).expect("started");
    sim.expect(10, |sim| sim.world.is_writable(SHOP, B));
    sim.world.is_up[B] = false;
    sim
}

#[test]
fn third_region_takes_over_without_a_cool_down_and_the_abandoned_target_rejoins() {
    let mut sim = Simulation::new(Setup { regions: 3, standby: Standby::Running, ..Setup::default() });
    sim.reload(|settings| (settings.cool_down, settings.failover_limit) = (HumanDuration::secs(3_600), 1));
    sim.world.is_up[A] = false;
    sim.expect(20, |sim| sim.world.is_writable(SHOP, B));
    sim.world.is_up[B] = false;
    sim.expect(30, |sim| sim.world.serves(SHOP, C));
    sim.world.restart(B);
    sim.expect(5, |sim| !sim.world.is_writable(SHOP, B));
    sim.world.restart(A);
    sim.reload(|_| {});
    sim.expect_protected(C);
    assert_eq!((sim.missing_writes(SHOP), sim.ledger().incidents.values().count()), (0, 1));
}

#[test]
fn fence_is_lifted_whenever_the_daemon_crashes() {
    for ticks in (0..70).step_by(3) {
        let mut sim = switchover_without_target(Setup::default());
        (0..ticks).for_each(|_| sim.tick());
        sim.crash();
        sim.expect(40, |sim| sim.world.serves(SHOP, A));
        sim.world.restart(B);
        sim.expect_protected(A);
        assert_eq!(sim.missing_writes(SHOP), 0);
    }
}

#[test]
fn services_of_a_shared_database_return_together() {
    let mut sim = switchover_without_target(Setup { services: 2, shares_database: true, ..Setup::default() });
    sim.expect(40, |sim| sim.world.serves(SHOP, A) && sim.world.serves(1, A));
    sim.world.restart(B);
    sim.expect_protected(A);
    sim.world.restart_held(A);
    sim.expect_protected(A);
    assert_eq!(sim.runs_of("reinstate"), 2);
}

#[test]
fn target_that_clients_may_have_found_is_given_up_only_by_an_operator() {
    for advice in [Some("To stay in a, without the writes that only b has"), Some("To run in c"), None] {
        let mut sim = switchover_without_target(Setup { regions: 3, has_traffic_probes: false, ..Setup::default() });
        sim.run_for(90);
        assert!(!sim.is_serving(), "{}", sim.trace());
        for scenario in ["shop@a", "shop@c"] {
            let result = sim.command(Command::Failover { scenario: scenario.into(), allow_data_loss: None });
            assert!(result.is_err_and(|refusal| refusal.message.contains("b may have writes")));
        }
        if let Some(advice) = advice {
            sim.follow_advice(advice);
        } else {
            sim.command(Command::Abort { run: None, all: false }).expect("abandoned");
        }
        sim.expect(20, Simulation::is_serving);
        sim.world.restart(B);
        sim.expect(90, Simulation::is_protected);
    }
}

#[test]
fn page_after_a_lost_state_offers_the_region_that_serves() {
    for serving in [B, C] {
        let mut sim = Simulation::new(Setup { regions: 3, ..Setup::default() });
        sim.command(switchover(SHOP, serving)).expect("started");
        sim.expect_protected(serving);
        sim.world.promote(SHOP, A);
        sim.restore_state(&[]);
        sim.follow_advice("older than the servers");
        sim.expect_protected(serving);
    }
}

#[test]
fn page_after_a_lost_state_offers_to_stay_where_the_clients_are() {
    let mut sim = Simulation::new(Setup { regions: 3, ..Setup::default() });
    for region in [B, A] {
        sim.command(switchover(SHOP, region)).expect("started");
        sim.expect_protected(region);
    }
    sim.world.promote(SHOP, C);
    sim.restore_state(&[]);
    sim.follow_advice("older than the servers");
    sim.expect_protected(A);
    assert_eq!(sim.missing_writes(SHOP), 0);
}

#[test]
fn hold_ends_while_the_standby_is_away_and_pages_nobody() {
    for mode in [Mode::Auto, Mode::Approve] {
        let mut sim = Simulation::new(Setup { mode, ..Setup::default() });
        sim.world.is_up[B] = false;
        for _ in 0..5 {
            sim.run_for(10);
            sim.world.restart_held(A);
            sim.expect(3, Simulation::is_serving);
        }
        assert_eq!(sim.pages("run "), 0, "{}", sim.trace());
    }
}

#[test]
fn hold_stays_if_another_region_may_have_more() {
    let faults: [fn(&mut Simulation); 3] = [
        |sim| sim.world.restore_disk(SHOP, A),
        |sim| {
            (sim.world.is_up[B], sim.world.hanging) = (false, Some("route"));
            sim.run_for(6);
        },
        |sim| {
            sim.world.move_by_hand(SHOP, B);
            sim.run_for(1);
            sim.world.is_up[B] = false;
        },
    ];
    for (index, fault) in faults.into_iter().enumerate() {
        let mut sim = Simulation::new(Setup { mode: Mode::Approve, traffic_interval_secs: 5, ..Setup::default() });
        fault(&mut sim);
        sim.world.restart_held(A);
        assert!(!sim.run_until(60, |sim| sim.world.is_writable(SHOP, A)), "fault {index}: {}", sim.trace());
    }
}

#[test]
fn hold_ends_if_no_other_region_can_have_more() {
    let faults: [fn(&mut Simulation); 3] = [
        |sim| sim.world.hanging = Some("route"),
        |sim| sim.world.services[SHOP].traffic = B,
        |sim| {
            sim.world.promote(SHOP, B);
            sim.run_for(2);
            sim.world.is_up[B] = false;
        },
    ];
    for fault in faults {
        let mut sim = Simulation::new(Setup { traffic_interval_secs: 5, ..Setup::default() });
        fault(&mut sim);
        sim.world.restart_held(A);
        sim.expect(30, |sim| sim.world.serves(SHOP, A));
        assert_eq!(sim.missing_writes(SHOP), 0);
    }
}

#[test]
fn hold_stays_if_neither_state_nor_probe_knows_the_other_region() {
    let mut sim = Simulation::new(Setup { has_traffic_probes: false, ..Setup::default() });
    sim.world.is_up[B] = false;
    sim.world.restart_held(A);
    sim.restore_state(&[]);
    assert!(!sim.run_until(40, Simulation::is_serving), "{}", sim.trace());
    sim.follow_advice("To stay in a, without the writes that only b has");
    sim.expect(5, Simulation::is_serving);
}

#[test]
fn operators_fence_is_lifted_only_on_command() {
    let mut sim = switchover_without_target(Setup::default());
    sim.expect(40, Simulation::is_serving);
    sim.run_for(10);
    sim.world.server_mut(SHOP, A).is_fenced = true;
    sim.notices.clear();
    assert!(!sim.run_until(40, Simulation::is_serving));
    sim.follow_advice("To stay in a, which loses nothing");
    sim.expect(5, Simulation::is_serving);
}

#[test]
fn hold_that_cannot_be_lifted_is_tried_three_times() {
    let mut sim = Simulation::new(Setup::default());
    (sim.world.is_up[B], sim.world.refused) = (false, Some("promote"));
    sim.world.restart_held(A);
    sim.run_for(120);
    assert_eq!(sim.runs_of("reinstate"), 3);
    sim.world.refused = None;
    sim.follow_advice("To stay in a");
    sim.expect(5, Simulation::is_serving);
}

#[test]
fn operator_takes_back_traffic_that_was_sent_to_a_standby() {
    let mut sim = Simulation::new(Setup::default());
    sim.world.services[SHOP].traffic = B;
    sim.follow_advice("To stay in a");
    sim.expect_protected(A);
}

#[test]
fn failover_is_undone_when_the_primary_returns_before_the_promotion() {
    let mut sim = Simulation::new(Setup { standby: Standby::Running, ..Setup::default() });
    (sim.world.is_up[A], sim.world.hanging) = (false, Some("promote"));
    sim.run_for(12);
    sim.world.restart(A);
    sim.expect_protected(A);
    assert!(sim.has_notice("superseded, because a serves again"), "{}", sim.trace());
}

#[test]
fn old_side_rejoins_and_takes_over_when_the_application_fails_in_the_new_one() {
    let mut sim = Simulation::new(Setup { standby: Standby::Running, ..Setup::default() });
    sim.world.hanging = Some("follow");
    sim.command(switchover(SHOP, B)).expect("started");
    sim.expect(10, |sim| sim.runs_of("reprotect") == 1);
    sim.world.is_broken[B] = true;
    sim.run_for(25);
    sim.world.hanging = None;
    sim.expect(40, |sim| sim.world.serves(SHOP, A));
    assert_eq!(sim.missing_writes(SHOP), 0);
}

#[test]
fn operator_reprotects_while_only_the_application_fails_and_loses_nothing() {
    for outage_secs in [20, 900] {
        let mut sim = Simulation::new(Setup { standby: Standby::Running, mode: Mode::Approve, ..Setup::default() });
        sim.world.is_up[A] = false;
        sim.run_for(30);
        sim.approve();
        sim.expect(30, |sim| sim.world.serves(SHOP, B));
        sim.world.restart(A);
        sim.run_for(30);
        let (lost_before, reprotects) = (sim.missing_writes(SHOP), sim.runs_of("reprotect"));
        sim.world.is_broken[B] = true;
        sim.run_for(outage_secs);
        // The page names this way before the one that gives up all writes since the failover.
        sim.follow_advice("replication lag unknown");
        sim.run_for(30);
        sim.approve();
        sim.expect(40, |sim| sim.world.serves(SHOP, A));
        assert_eq!((reprotects, sim.runs_of("switchover")), (0, 1), "{}", sim.trace());
        assert!(sim.missing_writes(SHOP) <= lost_before);
    }
}

#[test]
fn cool_down_asks_in_every_mode_and_silence_does_not_overrule_it() {
    for mode in [Mode::Auto, Mode::Approve] {
        let mut sim = Simulation::new(Setup::default());
        sim.world.is_up[A] = false;
        sim.run_for(20);
        sim.world.restart(A);
        sim.expect_protected(B);
        sim.reload(|settings| {
            (settings.mode, settings.cool_down) = (mode, HumanDuration::secs(3_600));
            for scenario in &mut settings.scenarios {
                (scenario.on_no_answer, scenario.rto) = (OnNoAnswer::Failover, HumanDuration::secs(60));
            }
        });
        sim.world.is_up[B] = false;
        assert!(!sim.run_until(90, Simulation::is_serving));
        assert_eq!((sim.pages("No answer: nothing is done"), sim.status().requests.len()), (1, 1), "{}", sim.trace());
        sim.follow_advice("An approval overrules: cool-down");
        sim.expect(20, Simulation::is_serving);
    }
}

#[test]
fn broken_standby_is_rebuilt_three_times_a_day_and_ever_later() {
    let mut sim = Simulation::new(Setup::default());
    for (rebuilds, wait) in [(1, 30), (2, 60), (3, 120)] {
        sim.world.server_mut(SHOP, B).is_too_far_behind = true;
        assert!(!sim.run_until(wait - 3, |sim| sim.runs_of("reprotect") == rebuilds));
        sim.expect_protected(A);
    }
    sim.world.server_mut(SHOP, B).is_too_far_behind = true;
    sim.run_for(300);
    assert_eq!(sim.runs_of("reprotect"), 3);
}

#[test]
fn standby_that_a_person_stopped_is_not_rebuilt_even_after_a_restart() {
    let mut sim = Simulation::new(Setup::default());
    (sim.world.is_up[B], sim.world.server_mut(SHOP, B).is_cut_off) = (false, true);
    sim.run_for(10);
    sim.world.restart(B);
    sim.run_for(120);
    assert_eq!(sim.runs_of(""), 0);
}

#[test]
fn reprotect_without_progress_pages_once() {
    let mut sim = Simulation::new(Setup::default());
    sim.reload(|settings| {
        let steps = settings.plans.iter_mut().flat_map(|plan| &mut plan.steps);
        steps.for_each(|step| step.timeout = HumanDuration::secs(86_400));
    });
    sim.world.hanging = Some("follow");
    sim.command(switchover(SHOP, B)).expect("started");
    assert!(!sim.run_until(590, |sim| sim.pages("") > 0));
    sim.run_for(60);
    assert_eq!(sim.pages("makes no progress"), 1);
    sim.follow_advice("To stop it");
}

#[test]
fn third_region_with_stranded_writes_is_no_sign_that_the_new_primary_lost_data() {
    for has_twin_timeline in [false, true] {
        let mut sim = Simulation::new(Setup { regions: 3, ..Setup::default() });
        (sim.world.counts_keys, sim.world.is_up[C]) = (false, false);
        sim.run_for(5);
        sim.world.partition = Some(Partition::Region(A));
        sim.expect(30, |sim| sim.world.serves(SHOP, B));
        // It gets the stranded writes before the old primary is rebuilt, and then has a longer log than the new one.
        sim.world.server_mut(SHOP, C).log = sim.world.server(SHOP, A).log.clone();
        if has_twin_timeline {
            sim.world.server_mut(SHOP, C).history = sim.world.server(SHOP, B).history;
        }
        (sim.world.hanging, sim.world.is_up[C]) = (Some("follow"), true);
        sim.run_for(20);
        assert_eq!(sim.pages("has data that it lacks"), 0, "{}", sim.trace());
        (sim.world.hanging, sim.world.partition) = (None, None);
        sim.expect_protected(B);
        assert_eq!(sim.missing_writes(SHOP), 0);
    }
}

#[test]
fn page_about_a_forgotten_switchover_first_offers_the_way_that_loses_nothing() {
    let mut sim = Simulation::new(Setup::default());
    let backup = sim.records.clone();
    sim.world.hanging = Some("promote");
    sim.command(switchover(SHOP, B)).expect("started");
    sim.expect(10, |sim| !sim.world.is_writable(SHOP, A));
    sim.restore_state(&backup);
    sim.world.hanging = None;
    sim.follow_advice("the state is older than the servers");
    sim.expect(30, |sim| sim.world.serves(SHOP, A));
}

#[test]
fn active_region_that_returns_as_a_standby_is_promoted_freely_only_if_it_has_everything() {
    for has_old_disk in [true, false] {
        let mut sim = Simulation::new(Setup::default());
        sim.run_for(60);
        if has_old_disk {
            sim.world.restore_disk(SHOP, A);
            // A disk from before the promotion has another history, so its lower position shows no loss by itself.
            sim.world.server_mut(SHOP, A).history += 100;
        }
        let server = sim.world.server_mut(SHOP, A);
        (server.source, server.is_cut_off) = (Some(B), true);
        sim.expect(60, |sim| sim.has_notice("To stay in a"));
        assert_eq!(sim.has_notice("which loses nothing"), !has_old_disk, "{}", sim.trace());
        let stay = recommended_commands("`failoverd failover shop@a`").remove(0);
        assert_eq!(sim.command(stay).is_err(), has_old_disk);
    }
}

#[test]
fn failover_that_finds_its_promotion_done_continues_on_an_operators_word() {
    let mut sim = Simulation::new(Setup::default());
    (sim.world.partition, sim.world.hanging) = (Some(Partition::Region(A)), Some("promote"));
    sim.run_for(20);
    sim.world.promote(SHOP, B);
    (sim.world.partition, sim.world.hanging) = (None, None);
    sim.follow_advice("that the promoted shop-db-b lacks");
    sim.expect_protected(B);
}

#[test]
fn failed_precheck_ends_a_failover_that_has_found_its_promotion_done() {
    let mut sim = Simulation::new(Setup::default());
    (sim.world.is_up[A], sim.world.hanging) = (false, Some("grow"));
    sim.expect(20, |sim| sim.runs_of("failover") == 1);
    sim.world.promote(SHOP, B);
    sim.run_for(12);
    sim.world.hanging = None;
    sim.world.restart(A);
    sim.expect(20, |sim| sim.has_notice("aborted: the primary answered the precheck"));
    sim.expect_protected(A);
    assert_eq!(sim.missing_writes(SHOP), 0);
}

#[test]
fn page_about_a_stopped_failover_first_offers_the_region_that_serves() {
    let mut sim = Simulation::new(Setup::default());
    (sim.world.partition, sim.world.unfinished) = (Some(Partition::Region(A)), Some("promote"));
    sim.expect(20, |sim| sim.world.is_writable(SHOP, B));
    sim.world.partition = None;
    sim.follow_advice("and needs you");
    assert!(sim.has_notice("superseded, because ann has chosen a"), "{}", sim.trace());
    sim.world.unfinished = None;
    sim.expect_protected(A);
    assert_eq!(sim.missing_writes(SHOP), 0);
}

#[test]
fn page_about_an_unhealthy_standby_names_the_loss_that_an_approval_must_accept() {
    let mut sim = Simulation::new(Setup { standby: Standby::Running, ..Setup::default() });
    (sim.world.is_broken[B], sim.world.server_mut(SHOP, B).is_cut_off) = (true, true);
    sim.run_for(60);
    sim.world.is_up[A] = false;
    sim.follow_advice("nothing healthy to fail over to");
    sim.world.is_broken[B] = false;
    sim.expect(20, |sim| sim.world.serves(SHOP, B));
}

#[test]
fn operators_choice_takes_back_traffic_that_no_probe_shows() {
    let mut sim = Simulation::new(Setup { has_traffic_probes: false, ..Setup::default() });
    sim.world.move_by_hand(SHOP, B);
    [A, B].into_iter().for_each(|region| sim.world.restart_held(region));
    sim.follow_advice("To stay in a");
    sim.expect(10, |sim| sim.world.serves(SHOP, A));
}

#[test]
fn page_about_a_full_disk_has_the_command_that_moves_the_service() {
    let mut sim = Simulation::new(Setup::default());
    sim.world.full_disk = Some(A);
    sim.expect(3, |sim| sim.pages("Make room there") == 1);
    sim.obey_page();
    sim.expect(30, |sim| sim.world.serves(SHOP, B));
}
