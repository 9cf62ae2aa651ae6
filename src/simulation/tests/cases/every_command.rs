//! Every command at every moment. Whether it is accepted or refused, the daemon does no harm and is never in doubt.

use fastrand::Rng;

use super::*;
use crate::cli::advice::read_command;
use crate::simulation::random::Search;
use crate::simulation::tests::sample_step;

fn pick<T: Clone>(rng: &mut Rng, items: &[T]) -> T {
    items[rng.usize(..items.len())].clone()
}

/// Returns one command of each kind. They name recent runs and incidents, including those that have ended.
fn every_command(case: &Case, rng: &mut Rng) -> Vec<Command> {
    [daemon_commands(rng), service_commands(case, rng), run_commands(case, rng), incident_commands(case, rng)].concat()
}

fn daemon_commands(rng: &mut Rng) -> Vec<Command> {
    vec![
        Command::Pause,
        Command::Resume,
        Command::Mode { mode: pick(rng, &[None, Some(Mode::Auto), Some(Mode::Approve), Some(Mode::AlertOnly)]) },
        Command::HandOver { to: None },
        Command::LeadWithoutCluster,
        Command::Declare { severity: Severity("P1".into()), what: "roles recorded".into(), since: None, public: false },
        Command::TokenCreate {
            name: "recorded".into(),
            role: access::Role::Viewer,
            expires: HumanDuration::secs(60),
            hash: "0".repeat(64),
            person: None,
            program: true,
        },
        Command::TokenRevoke { name: "recorded".into() },
        Command::SignIn,
        Command::SignOut { session: "session".into(), until: WallTime(0) },
        Command::Drill { plan: CHORES.into(), target: None },
        execute(CHORES),
    ]
}

fn service_commands(case: &Case, rng: &mut Rng) -> Vec<Command> {
    let index = rng.usize(..case.setup.services);
    let service = ServiceName::from(SERVICES[index]);
    let mut regions = REGIONS[..case.setup.regions].to_vec();
    let from = regions.remove(rng.usize(..regions.len()));
    let to = pick(rng, &regions);
    let scenario: ScenarioName = format!("{service}-{from}-to-{to}").as_str().into();
    let plan = pick(rng, &case.engine().settings().plans).name;
    vec![
        start_maintenance(index, 20),
        Command::EndMaintenance {
            scope: MaintenanceScope { services: [service.clone()].into(), ..MaintenanceScope::default() },
        },
        execute(plan.as_str()),
        Command::Failover {
            scenario: if rng.bool() { scenario.clone() } else { format!("{service}@{to}").as_str().into() },
            allow_data_loss: (rng.u8(..10) < 3).then_some(HumanDuration::secs(3_600)),
        },
        Command::Failback { scenario, discard: false },
        Command::Switchover { service: Some(service.clone()), region: None, except: Vec::new(), to: Some(to.into()) },
        Command::Switchover { service: None, region: Some(from.into()), except: Vec::new(), to: None },
        Command::Reprotect { service, region: rng.bool().then(|| to.into()), discard: rng.u8(..10) < 2 },
    ]
}

fn run_commands(case: &Case, rng: &mut Rng) -> Vec<Command> {
    let Some(chosen) = case.ledger().runs.newest(None).take(pick(rng, &[1, 1, 2, 3])).last() else { return Vec::new() };
    let (id, step) = (chosen.id.clone(), pick(rng, &chosen.plan.steps).name);
    let (run, steps) = (Some(id.clone()), vec![StepRef { run: id.clone(), step: step.clone() }]);
    vec![
        Command::PauseRun { run: id.clone() },
        Command::ResumeRun { run: id.clone() },
        Command::ResumeRuns { runs: vec![id.clone(), id] },
        Command::Abort { run: run.clone(), all: rng.u8(..10) < 3 },
        Command::StepRetry { run: run.clone(), all: rng.u8(..10) < 3, step: step.clone() },
        Command::StepSkip { run: run.clone(), step: step.clone() },
        Command::StepApprove { run: run.clone(), step: step.clone() },
        Command::StepDone { run, step, note: None },
        Command::RetrySteps { steps: steps.clone() },
        Command::SkipSteps { steps: steps.clone() },
        Command::ApproveSteps { steps },
    ]
}

fn incident_commands(case: &Case, rng: &mut Rng) -> Vec<Command> {
    let Some(chosen) = case.ledger().incidents.newest(None).take(pick(rng, &[1, 1, 2])).last() else {
        return Vec::new();
    };
    let (incident, event) = (|| chosen.id.clone(), || EventName::of(&chosen.id));
    let questions = chosen.asked.iter().map(|asked| (incident(), asked.plan_hash.clone(), asked.epoch)).collect();
    vec![
        Command::Ack { incident: incident() },
        Command::Approve { incident: incident(), plan_hash: None, epoch: None, allow_data_loss: None },
        Command::Deny { incident: incident() },
        Command::AnswerMany { approve: rng.bool(), questions },
        Command::AckEvent { event: event() },
        Command::ApproveEvent {
            event: event(),
            version: None,
            except: Vec::new(),
            allow_data_loss: None,
            allow_unknown_loss: false,
            overrule_denial: rng.bool(),
        },
        Command::DenyEvent { event: event(), except: Vec::new() },
        Command::Close { incident: incident(), note: None },
        Command::Grade { incident: incident(), grade: Grade::Right, note: None },
        Command::DutyDone { incident: incident(), duty: "report".into(), note: None },
    ]
}

/// Number of steps of time in the history that [`play_until`] plays.
const MOMENTS: u64 = 130;
const ROUNDS: u64 = 10;

/// Plays a failover, the return of the lost region, and a switchover back, up to `moment`.
fn play_until(moment: u64) -> Case {
    let mut case = Case::new(Setup::default());
    for tick in 0..moment {
        match tick {
            0 => case.lose(A),
            65 => case.restart(A),
            110 => drop(case.command(switchover(SHOP, A)).expect("a standby by now")),
            _ => {}
        }
        case.tick();
    }
    case
}

#[test]
fn no_command_at_any_moment_causes_doubt_or_harm() {
    // Each round sends all commands at each moment, in another order.
    for seed in 0..ROUNDS * MOMENTS / sample_step() {
        let (mut case, mut rng) = (play_until(seed % MOMENTS), Rng::with_seed(seed));
        let mut commands = every_command(&case, &mut rng);
        rng.shuffle(&mut commands);
        commands.into_iter().for_each(|command| drop(case.command(command)));
        case.command(Command::Resume).expect("always possible");
        case.run_for(10);
        assert_eq!(case.violation(), None, "seed {seed}\n{}", case.trace());
    }
}

/// After such commands a service may well be down. But the daemon itself must still do no harm.
#[test]
fn no_command_among_random_faults_causes_doubt_or_harm() {
    use Breach::{
        ActsBesideOtherDaemon, ForbiddenStart, FullerCopyOverwritten, NeedlessStop, ServingSideDemoted, StateInDoubt,
    };
    for seed in 0..60 / sample_step() {
        let mut rng = Rng::with_seed(seed);
        let setup =
            Setup { regions: rng.usize(2..=3), services: rng.usize(1..=2), shares_database: true, ..Setup::default() };
        let (script, _) = Search::new(setup.model(), read_command).unwrap().draw(seed).unwrap();
        let mut case = Case::new(setup);
        for event in script.events.iter().filter(|event| !event.action.is_property()) {
            case.given(&event.text);
            (0..rng.u32(1..120)).for_each(|_| case.tick());
            let commands = if rng.bool() { case.newest_advice() } else { every_command(&case, &mut rng) };
            let count = commands.len().div_ceil(4);
            rng.choose_multiple(commands, count).into_iter().for_each(|command| drop(case.command(command)));
        }
        case.run_for(50);
        let deeds = [
            StateInDoubt,
            ForbiddenStart,
            ActsBesideOtherDaemon,
            NeedlessStop,
            ServingSideDemoted,
            FullerCopyOverwritten,
        ];
        assert!(
            case.findings().iter().all(|finding| !deeds.contains(&finding.breach)),
            "seed {seed}\n{}",
            case.trace()
        );
    }
}
