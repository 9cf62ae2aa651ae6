//! Seeded fault tests of several services with shared targets and dependencies. The promises must hold through outages
//! and recoveries, failed or hanging calls, restarts, stalls and operator aborts.

use std::collections::{BTreeMap, BTreeSet};

use crate::support::rng::Rng;
use failoverd_kernel::journal::state::grants::Grants;
use failoverd_kernel::journal::state::ledger::Ledger;
use failoverd_kernel::journal::state::run::StepState;
use failoverd_kernel::model::*;
use failoverd_kernel::{Command, EngineEvent};

use crate::harness::{Harness, Reply};
use crate::settings::*;

const SEEDS: u64 = 20;
const NAMES: [&str; 5] = ["auth", "shop", "mail", "news", "data"];

/// Returns random settings. Each plan moves its own service, and the first three also change one shared zone.
fn random_settings(rng: &mut Rng) -> Settings {
    let (dependent, concurrency) = (rng.below(5) as usize, rng.below(3));
    service_settings(&NAMES, |s| {
        for plan in s.plans.iter_mut().take(3) {
            plan.steps.insert(0, step("zone", &[], EffectKind::Route));
        }
        for plan in &mut s.plans {
            plan.steps.iter_mut().for_each(|step| step.timeout = HumanDuration::secs(20));
        }
        // Depend only on earlier services, to avoid cycles.
        s.services[dependent].after = NAMES[..dependent].iter().take(2).map(|name| (*name).into()).collect();
        s.failovers_at_once = (concurrency > 0).then_some(concurrency as u32 + 1);
        s.failover_limit = 4;
    })
}

fn inject_fault(harness: &mut Harness, rng: &mut Rng) {
    let name = *rng.pick(&NAMES);
    match rng.below(10) {
        0..=2 => harness.fail_probes(&[name]),
        3 => harness.fail_probes(&NAMES),
        4 => harness.set_observation(name, up()),
        5 => {
            let step = if rng.below(2) == 0 { "zone".to_owned() } else { format!("promote-{name}") };
            let reply = match rng.below(4) {
                0 => Reply::Hang,
                1 => Reply::Return(refused(true)),
                2 => Reply::PerformAndReturn(unknown()),
                _ => Reply::Return(refused(false)),
            };
            harness.script_replies(&step, Phase::Apply, [reply]);
        }
        6 => harness.restart(usize::MAX),
        7 => {
            let run = harness.engine.ledger().active_runs().next().map(|run| run.id.clone());
            let _refused = harness.command(Command::Abort { all: run.is_none(), run });
        }
        8 => {
            let _refused =
                harness.command(Command::StepRetry { run: None, all: true, step: format!("promote-{name}").into() });
        }
        _ => harness.send_event(EngineEvent::Stalled { by: std::time::Duration::from_secs(2) }),
    }
}

/// Replays the journal and checks the invariants after each record.
fn check_invariants(seed: u64, harness: &Harness) {
    let (mut ledger, mut grants, mut granted) = (Ledger::default(), Grants::default(), BTreeSet::new());
    for record in &harness.durable {
        ledger.apply_record(record).unwrap_or_else(|illegal| panic!("seed {seed}: {illegal}"));
        grants.track(&record.entry);
        if let JournalEntry::RunStarted { epoch, .. } = &record.entry {
            assert!(granted.insert(*epoch), "seed {seed}: epoch {epoch} is granted twice");
        }
        let (mut services, mut changed) = (BTreeSet::new(), BTreeMap::new());
        for run in ledger.active_runs() {
            assert!(services.insert(&run.service), "seed {seed}, record {}: two runs of {}", record.seq, run.service);
            assert!(grants.may_call(run.epoch), "seed {seed}, record {}: {} may not call", record.seq, run.id);
            for (step, state) in run.plan.steps.iter().zip(&run.steps) {
                let is_open = matches!(state.state, StepState::Intended | StepState::Applied(_) | StepState::Undoing);
                let target = step.work.action().map(|spec| &spec.target).filter(|_| is_open);
                if let Some(other) = target.and_then(|target| changed.insert(target, &run.id)) {
                    panic!("seed {seed}, record {}: {other} and {} change {} at once", record.seq, run.id, step.name);
                }
            }
        }
    }
}

#[test]
fn runs_never_conflict_and_always_end_or_page() {
    let mut done = 0;
    for seed in 0..SEEDS {
        let mut rng = Rng::from_state(seed);
        let mut harness = Harness::settled(random_settings(&mut rng));
        for _ in 0..30 {
            inject_fault(&mut harness, &mut rng);
            harness.run_for(rng.below(12));
        }
        // Stop injecting faults. Any run that is still active must be waiting for an operator who was paged.
        harness.run_for(200);
        check_invariants(seed, &harness);
        for run in harness.engine.ledger().active_runs() {
            let was_paged = harness.notices.iter().any(|notice| notice.kind == NoticeKind::RunParked);
            assert!(was_paged, "seed {seed}: {} neither ended nor waits for anybody: {:?}", run.id, run.steps);
        }
        done += harness.runs().iter().filter(|run| run.ended.is_some_and(|(end, _)| end == RunResult::Done)).count();
    }
    assert!(done > SEEDS as usize, "{done} runs were done: too little happens to show anything");
}
