//! A failover from a lost primary: it neither waits for that server, nor gives up its writes once it is back.

use super::*;

const ENDING: &str = "the database in a is back";

/// Returns a service whose active region is lost, with a minute of writes that its standby lacks.
fn lost_with_stale_standby() -> Case {
    let mut case = Case::new(Setup { mode: Mode::Approve, ..Setup::default() });
    case.database(SHOP, B, "stops replicating");
    case.run_for(60);
    case.lose(A);
    case.expect(30, |case| case.pages("--allow-data-loss") == 1);
    case
}

#[test]
fn accepted_loss_is_not_carried_out_once_the_database_is_back() {
    for (is_promoted, is_fenced, is_application_back) in
        [(false, false, false), (false, true, false), (false, true, true), (true, true, true)]
    {
        println!("promoted: {is_promoted}, fenced: {is_fenced}, application: {is_application_back}");
        let mut case = lost_with_stale_standby();
        if !is_promoted {
            case.step("promote", "hangs");
        }
        case.step("grow", "has no effect");
        case.obey_page();
        case.run_for(2);
        assert_eq!(case.is_writable(SHOP, B), is_promoted);
        case.bring_back(A);
        if !is_application_back {
            case.break_health(A);
        }
        // Its agent keeps it read-only.
        if is_fenced {
            case.restart_held(A);
        }
        case.expect(5, |case| case.has_notice(ENDING));
        case.repair_calls();
        case.repair_health(A);
        case.expect(15, |case| case.serves(SHOP, A));
        case.run_for(60);
        assert!(case.serves(SHOP, A) && case.missing_writes(SHOP) == 0, "{}", case.trace());
    }
}

#[test]
fn loss_that_is_accepted_again_is_carried_out() {
    let mut case = lost_with_stale_standby();
    case.step("promote", "hangs");
    case.obey_page();
    case.run_for(2);
    case.bring_back(A);
    case.break_health(A);
    case.expect(5, |case| case.has_notice(ENDING));
    case.repair_calls();
    case.run_for(10);
    case.command(fail_over_to_b()).expect("started");
    case.expect(30, |case| case.serves(SHOP, B));
}

#[test]
fn approval_that_waits_accepts_its_loss_only_while_the_database_is_lost() {
    let mut case = lost_with_stale_standby();
    case.command(Command::Pause).expect("paused");
    let (incident, allow_data_loss) = (case.incident(), Some(HumanDuration::secs(3_600)));
    case.command(Command::Approve { incident, plan_hash: None, epoch: None, allow_data_loss }).expect("approved");
    case.run_for(2);
    case.bring_back(A);
    case.break_health(A);
    case.run_for(5);
    case.command(Command::Resume).expect("resumed");
    case.run_for(30);
    assert!(case.is_writable(SHOP, A) && case.runs_of("") == 0, "{}", case.trace());
    case.lose(A);
    case.expect(40, |case| case.serves(SHOP, B));
}

#[test]
fn promotion_does_not_wait_for_a_fence_that_cannot_arrive() {
    let mut case = Case::new(Setup::default());
    case.lose(A);
    case.expect(20, |case| case.runs_of("failover") == 1);
    case.expect(2, |case| case.is_writable(SHOP, B));
}
