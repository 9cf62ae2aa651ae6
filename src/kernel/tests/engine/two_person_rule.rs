//! The two-person rule, for approvals and manual commands and for every authentication method.

use std::assert_matches;

use crate::commands::{approve_with_loss, failover, failover_with_loss};
use failoverd_kernel::Command;
use failoverd_kernel::model::*;

use crate::harness::Harness;
use crate::settings::*;

fn two_approvers(mode: Mode) -> Settings {
    settings_with(|s| {
        s.scenarios[0].approvals = 2;
        s.scenarios[0].mode = mode;
    })
}

#[test]
fn same_approver_counts_once_across_auth_methods() {
    let mut harness = Harness::in_outage(two_approvers(Mode::Approve), 20);
    for by in ["ann (uid 1000)", "ann (signed link)", "ann"] {
        let answer = harness.command_by(by, approve_with_loss(&harness, None)).unwrap();
        assert!(answer.run.is_none() && answer.text.contains("1 of 2 approvals"), "{}", answer.text);
    }
    harness.run_for(5);
    assert_eq!(harness.decision(), "ask_approval");
    assert_eq!(harness.notices_of(NoticeKind::ApprovalAsked).len(), 1, "half an answer is no reason to ask anew");
    let view = harness.engine.incidents().remove(0).approval.expect("it still waits");
    assert_eq!((view.needed, view.given), (2, vec!["ann".to_owned()]));
    let answer = harness.command_by("bob (uid 1001)", approve_with_loss(&harness, None)).unwrap();
    assert!(answer.run.is_some(), "{}", answer.text);
    let Purpose::Approved { by, .. } = &harness.latest_run().purpose else {
        panic!("{:?}", harness.latest_run().purpose)
    };
    assert_eq!(by, "ann and bob (uid 1001)");
}

#[test]
fn first_approval_survives_restart() {
    let mut harness = Harness::in_outage(two_approvers(Mode::Approve), 20);
    harness.command_by("ann", approve_with_loss(&harness, None)).unwrap();
    harness.restart(usize::MAX);
    harness.run_for(30);
    assert!(harness.runs().is_empty());
    harness.command_by("bob", approve_with_loss(&harness, None)).unwrap();
    harness.run_for(1);
    assert_eq!(harness.result(), Some(RunResult::Done));
}

#[test]
fn first_approval_expires() {
    let mut harness = Harness::in_outage(two_approvers(Mode::Approve), 20);
    harness.command_by("ann", approve_with_loss(&harness, None)).unwrap();
    harness.run_for(610);
    harness.command_by("bob", approve_with_loss(&harness, None)).unwrap();
    harness.run_for(1);
    assert!(harness.runs().is_empty(), "ann said so more than ten minutes ago");
    harness.command_by("ann", approve_with_loss(&harness, None)).unwrap();
    assert_eq!(harness.runs().len(), 1);
}

#[test]
fn denial_cancels_earlier_approval() {
    let mut harness = Harness::in_outage(two_approvers(Mode::Approve), 20);
    harness.command_by("ann", approve_with_loss(&harness, None)).unwrap();
    harness.command_by("cid", Command::Deny { incident: harness.incident() }).unwrap();
    assert_eq!(harness.decision(), "hold:denied");
    harness.command_by("bob", approve_with_loss(&harness, None)).unwrap();
    assert!(harness.runs().is_empty(), "of two that count only bob's is left");
    harness.command_by("ann", approve_with_loss(&harness, None)).unwrap();
    assert_eq!(harness.runs().len(), 1);
}

#[test]
fn accepted_loss_is_minimum_of_both_approvals() {
    let mut harness = Harness::settled(two_approvers(Mode::Approve));
    harness.set_observation("standby", lagging(std::time::Duration::from_secs(100)));
    harness.run_for(5);
    harness.start_outage();
    harness.run_for(30);
    harness.command_by("ann", approve_with_loss(&harness, Some(500))).unwrap();
    harness.command_by("bob", approve_with_loss(&harness, None)).unwrap();
    assert_eq!(harness.decision(), "hold:lag_above_rpo", "bob allowed nothing");
    harness.command_by("bob", approve_with_loss(&harness, Some(110))).unwrap();
    let Purpose::Approved { allow_data_loss, .. } = &harness.latest_run().purpose else {
        panic!("{:?}", harness.latest_run().purpose)
    };
    assert_eq!(*allow_data_loss, Some(std::time::Duration::from_secs(110)));
    let recorded_loss = harness.durable.iter().rev().find_map(|record| match &record.entry {
        JournalEntry::ApprovalAnswered { predicted, .. } => predicted.clone(),
        _ => None,
    });
    assert!(
        recorded_loss.is_some_and(|loss| loss.time > Some(HumanDuration::secs(99))),
        "what was shown is written down"
    );
}

#[test]
fn manual_failover_needs_two_people_and_takes_the_smaller_loss() {
    let failover = |loss: Option<u64>| failover_with_loss(REGIONAL, loss);
    let mut harness = Harness::settled(two_approvers(Mode::Auto));
    let answer = harness.command_by("ann", failover(None)).unwrap();
    assert!(answer.run.is_none() && answer.text.contains("1 of 2 approvers"), "{}", answer.text);
    assert_eq!(harness.notices_of(NoticeKind::ApprovalAsked).len(), 1, "the second is asked");
    assert!(harness.command_by("ann", failover(None)).unwrap().run.is_none());
    assert_eq!(harness.command_by("signal SIGUSR1", failover(None)).unwrap_err().code, "guard");
    let answer = harness.command_by("bob", failover(Some(9))).unwrap();
    assert!(answer.run.is_some(), "{}", answer.text);
    let Purpose::Manual { by, allow_data_loss: None } = &harness.latest_run().purpose else {
        panic!("{:?}", harness.latest_run().purpose)
    };
    assert_eq!(by.to_string(), "ann and bob");
}

#[test]
fn pending_manual_command_expires_after_ten_minutes() {
    let mut harness = Harness::settled(two_approvers(Mode::Auto));
    harness.command_by("ann", failover(REGIONAL)).unwrap();
    harness.run_for(601);
    assert!(harness.command_by("bob", failover(REGIONAL)).unwrap().run.is_none());
}

#[test]
fn one_of_two_approvals_counts_as_no_answer() {
    let mut harness = Harness::in_outage(
        settings_with(|s| {
            *s = two_approvers(Mode::Approve);
            s.scenarios[0].rto = HumanDuration::secs(120);
        }),
        20,
    );
    harness.command_by("ann", approve_with_loss(&harness, None)).unwrap();
    harness.run_for(120);
    assert_eq!(harness.decision(), "hold:no_answer");
    assert!(harness.runs().is_empty());
}

#[test]
fn approval_for_stale_epoch_is_refused() {
    let mut harness = Harness::in_outage(two_approvers(Mode::Approve), 20);
    let approve_epoch = |epoch| Command::Approve {
        incident: "INC-20260105-001".into(),
        plan_hash: None,
        epoch: Some(Epoch(epoch)),
        allow_data_loss: None,
    };
    assert_eq!(harness.command_by("ann", approve_epoch(0)).unwrap_err().code, "guard");
    harness.command_by("ann", approve_epoch(1)).unwrap();
}

#[test]
fn request_states_cost_of_waiting_and_of_failing_over() {
    let mut harness = Harness::settled(two_approvers(Mode::Approve));
    let primary_facts = |offset, transaction| ProbeFacts {
        role: Some(Role::Primary),
        offset: Some(offset),
        transaction: Some(transaction),
        ..ProbeFacts::default()
    };
    for second in 0..10 {
        harness.set_observation("db", up_with(primary_facts(1_000_000 + second * 2_000, 500 + second * 4)));
        harness.set_observation("standby", standby_at(1_000_000 + second * 2_000 - 3_000, 500 + second * 4 - 6, 1_000));
        harness.run_for(1);
    }
    harness.start_outage();
    harness.run_for(20);
    let request = &harness.notices_of(NoticeKind::ApprovalAsked)[0];
    assert!(
        request.body.starts_with("waiting: down for 12 s; 14 min 48 s are left of the RTO of 15 min;"),
        "{}",
        request.body
    );
    let acting = request.body.lines().nth(1).expect("two lines");
    assert!(acting.starts_with("failing over: down for about 40 s more; loses 3 s ("), "{acting}");
    // The standby lacked 3 kB at the last observation. One more second of writes at the earlier rate is added.
    assert!(acting.contains("(5.0 kB, 10 transactions) of writes, where the RPO is 1 min"), "{acting}");
    assert_eq!(request.approval.as_ref().map(|request| request.epoch), Some(Epoch(1)));
}

/// Creates an approver's token as root, and returns the identity of its holder.
fn create_token(harness: &mut Harness, person: Option<&str>, digit: &str) -> String {
    let (hash, program) = (digit.repeat(64), person.is_none());
    let command = Command::TokenCreate {
        name: "laptop".into(),
        role: access::Role::Approver,
        expires: HumanDuration::secs(60),
        hash: hash.clone(),
        person: person.map(str::to_owned),
        program,
    };
    harness.command_by("root (uid 0)", command).unwrap();
    let credential = access::Credential { is_program: program, token: Some(&hash), ..Default::default() };
    credential.identity(&harness.engine.ledger().tokens["laptop"].identity())
}

fn approve_as(harness: &mut Harness, by: &str) {
    let command = approve_with_loss(harness, None);
    harness.command_by(by, command).unwrap();
}

fn revoke_token(harness: &mut Harness) {
    harness.command_by("root (uid 0)", Command::TokenRevoke { name: "laptop".into() }).unwrap();
}

#[test]
fn program_approves_only_where_one_approval_is_enough() {
    let mut harness = Harness::in_outage(two_approvers(Mode::Approve), 20);
    let program = create_token(&mut harness, None, "a");
    approve_as(&mut harness, "ann");
    for command in [approve_with_loss(&harness, None), failover(REGIONAL)] {
        let refusal = harness.command_by(&program, command).unwrap_err();
        assert!(refusal.message.contains("program's token"), "{refusal}");
    }
    assert!(harness.runs().is_empty());
    let mut harness = Harness::in_outage(settings_with(|s| s.scenarios[0].mode = Mode::Approve), 20);
    let program = create_token(&mut harness, None, "a");
    approve_as(&mut harness, &program);
    assert_eq!(harness.runs().len(), 1);
}

#[test]
fn personal_token_is_its_person() {
    let mut harness = Harness::in_outage(two_approvers(Mode::Approve), 20);
    let token = create_token(&mut harness, Some("ann"), "a");
    approve_as(&mut harness, "ann (signed link)");
    approve_as(&mut harness, &token);
    assert!(harness.runs().is_empty());
    approve_as(&mut harness, "bob");
    assert_matches!(&harness.latest_run().purpose, Purpose::Approved { by, .. } if by == "ann (token laptop) and bob");
}

#[test]
fn approval_of_revoked_token_does_not_count_after_restart_or_under_a_new_token_of_that_name() {
    let mut harness = Harness::in_outage(two_approvers(Mode::Approve), 20);
    let token = create_token(&mut harness, Some("ann"), "a");
    approve_as(&mut harness, &token);
    approve_as(&mut harness, "bob (signed link) [key old]");
    assert_eq!(harness.runs().len(), 1, "both count until they are revoked");

    let mut settings = two_approvers(Mode::Approve);
    settings.scenarios[0].approvals = 3;
    let mut harness = Harness::in_outage(settings, 20);
    let token = create_token(&mut harness, Some("ann"), "a");
    approve_as(&mut harness, &token);
    approve_as(&mut harness, "bob");
    revoke_token(&mut harness);
    create_token(&mut harness, Some("ann"), "b");
    harness.restart(usize::MAX);
    harness.run_for(30);
    approve_as(&mut harness, "cid");
    assert!(harness.runs().is_empty());
    assert_eq!(harness.engine.incidents().remove(0).approval.unwrap().given, ["bob", "cid"]);
}

#[test]
fn manual_command_of_revoked_or_expired_token_does_not_count() {
    for is_revoked in [true, false] {
        let mut harness = Harness::settled(two_approvers(Mode::Auto));
        let token = create_token(&mut harness, Some("ann"), "a");
        harness.command_by(&token, failover(REGIONAL)).unwrap();
        if is_revoked {
            revoke_token(&mut harness);
        } else {
            harness.run_for(61);
        }
        assert!(harness.command_by("bob", failover(REGIONAL)).unwrap().run.is_none());
        assert!(harness.command_by("cid", failover(REGIONAL)).unwrap().run.is_some());
    }
}

#[test]
fn new_console_key_cancels_approvals_by_link() {
    let with_key = |key: &str| Settings { console_key: Some(key.to_owned()), ..two_approvers(Mode::Approve) };
    let mut harness = Harness::in_outage(with_key("old"), 20);
    approve_as(&mut harness, "ann (signed link) [key old]");
    harness.reload(with_key("new"));
    approve_as(&mut harness, "bob (signed link) [key new]");
    assert!(harness.runs().is_empty());
    approve_as(&mut harness, "ann (signed link) [key new]");
    assert_eq!(harness.runs().len(), 1);
}

#[test]
fn change_of_address_makes_no_second_approver() {
    let mut harness = Harness::in_outage(two_approvers(Mode::Approve), 20);
    harness.command_by("ann@shop.example (oidc:sre) [subject 1]", Command::SignIn).unwrap();
    harness.restart(usize::MAX);
    harness.run_for(30);
    for by in
        ["ann (signed link)", "a.smith@shop.example (oidc:sre) [subject 1]", "as@shop.example (oidc:sre) [subject 1]"]
    {
        approve_as(&mut harness, by);
        assert!(harness.runs().is_empty(), "{by}");
    }
    approve_as(&mut harness, "bob@shop.example (oidc:sre) [subject 2]");
    assert_eq!(harness.runs().len(), 1);
}

#[test]
fn ended_session_survives_restart_until_it_would_have_expired() {
    let mut harness = Harness::settled(settings());
    for (session, until) in [("expired", WallTime(0)), ("valid", WallTime(4_000_000_000_000))] {
        harness.command_as("vic", access::Role::Viewer, Command::SignOut { session: session.into(), until }).unwrap();
    }
    harness.restart(usize::MAX);
    assert_eq!(harness.engine.ledger().sign_ins.signed_out.keys().collect::<Vec<_>>(), ["valid"]);
}

#[test]
fn approvals_with_different_losses_agree_on_the_smaller() {
    let mut harness = Harness::settled(two_approvers(Mode::Approve));
    let name = harness.engine.settings().scenarios[0].name.to_string();
    harness.command_by("ann", failover(&name)).unwrap();
    assert!(harness.command_by("eve", failover_with_loss(&name, Some(60))).unwrap().run.is_some());
    assert_matches!(harness.latest_run().purpose, Purpose::Manual { allow_data_loss: None, .. });
}
