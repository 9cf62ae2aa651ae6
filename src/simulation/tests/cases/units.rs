//! Services that move together: the choices of each count what the others would meet.

use super::*;

/// Two services with databases of their own, behind one record.
fn one_record(setup: Setup) -> Case {
    let mut case = Case::new(Setup { services: 2, shares_traffic: true, ..setup });
    case.reload(|settings| settings.services.iter_mut().for_each(|service| service.after.clear()));
    case
}

/// Makes the application of `store` count as healthy, so that only `shop` has an outage.
fn spare_store(settings: &mut Settings) {
    for scenario in settings.scenarios.iter_mut().filter(|scenario| scenario.service.as_str() == "store") {
        let Condition::Any(parts) = &mut scenario.when else { unreachable!() };
        parts.remove(0);
    }
}

#[test]
fn unit_moves_to_the_region_that_has_the_writes_of_every_member() {
    let mut case = one_record(Setup { regions: 3, ..Setup::default() });
    case.database(STORE, B, "stops replicating");
    case.run_for(30);
    case.lose(A);
    case.expect(40, |case| case.serves(SHOP, C) && case.serves(STORE, C));
}

#[test]
fn loss_of_another_member_is_named_and_the_offered_command_accepts_it() {
    for mode in [Mode::Auto, Mode::Approve] {
        let mut case = one_record(Setup { mode, ..Setup::default() });
        case.reload(spare_store);
        case.database(STORE, B, "stops replicating");
        case.run_for(30);
        case.break_health(A);
        case.expect(20, |case| case.pages("store-postgres-b") > 0);
        let plain = Command::Failover { scenario: "shop@b".into(), allow_data_loss: None };
        assert!(
            case.command(plain).is_err_and(|refusal| refusal.message.contains("store-postgres-b")),
            "{}",
            case.trace()
        );
        case.follow_advice("To accept losing");
        case.expect(40, |case| case.serves(SHOP, B) && case.serves(STORE, B));
    }
}

#[test]
fn region_that_is_vetoed_for_a_member_is_neither_asked_for_nor_offered() {
    let mut case = one_record(Setup { mode: Mode::Approve, ..Setup::default() });
    case.reload(|settings| {
        spare_store(settings);
        let scenario = settings.scenarios.iter_mut().find(|scenario| scenario.name.as_str() == "store-a-to-b");
        let scenario = scenario.expect("a scenario");
        scenario.unless = scenario.requires.clone();
    });
    case.break_health(A);
    case.expect(20, |case| case.pages("store shares the traffic and would move too") == 1);
    assert_eq!(case.pages("failoverd approve") + case.pages("failoverd failover"), 0, "{}", case.trace());
}

#[test]
fn switchover_goes_back_if_the_database_of_another_member_does_not_catch_up() {
    let mut case = one_record(Setup::default());
    case.command(switchover(SHOP, B)).expect("started");
    case.database(STORE, B, "stops replicating");
    assert!(!case.run_until(60, |case| case.traffic(STORE) == B), "{}", case.trace());
    assert!(case.serves(SHOP, A) && case.serves(STORE, A), "{}", case.trace());
    assert_eq!((case.missing_writes(SHOP), case.missing_writes(STORE)), (0, 0));
}

#[test]
fn request_for_approval_names_the_other_choices() {
    let mut case = Case::new(Setup { regions: 3, mode: Mode::Approve, ..Setup::default() });
    case.lose(A);
    case.expect(20, |case| case.notices().iter().any(|notice| notice.body.contains("or else: To run in c")));
}
