//! The command-line interface, for operators and (with `--json`) for programs. It makes no decisions: a subcommand
//! reads a view or sends a command.
//!
//! [`args`] lists the subcommands, and [`dispatch`] calls their code in [`commands`]. They share [`options`], the
//! configuration and the daemon's client in [`context`], the failures and exit codes in [`exit`], and the text output
//! in [`render`]. `manual` generates the man pages and the reference.

pub(crate) mod advice;
pub mod args;
mod build_check;
pub mod commands;
pub mod context;
pub mod exit;
mod help;
pub(crate) mod manual;
pub mod options;
mod past_time;
mod progress;
mod reference;
mod remote;
pub mod render;
mod service_names;

use self::args::{CliCommand, CommandLine};
use self::commands::operate::step::StepCommand;
use self::commands::operate::watch::Until;
use self::context::Context;
use self::exit::{Exit, Failure, print, print_json, print_verbatim};
use self::options::Global;
use self::service_names::Wanted;
use crate::agent::{self, AgentError};
use kernel::OperatorCommand;

#[doc(hidden)]
pub use crate::compat::cli::*;

/// Runs `failoverd test`.
#[doc(hidden)]
pub fn test(global: &Global, args: &commands::changes::random::TestOrRandomArgs) -> Result<(), Failure> {
    match args.random {
        Some(count) => commands::changes::random::run(global, count, args.seed, advice::read_command),
        None => commands::changes::test::run(global, &args.files, advice::read_command),
    }
}

/// Executes every subcommand except `run` and `witness`.
///
/// # Errors
/// Returns a [`Failure`] with the exit code documented in the help text.
pub async fn dispatch(global: &Global, subcommand: &CliCommand) -> Result<(), Failure> {
    if is_order(subcommand) {
        context::check_daemon_is_known(global)?;
    }
    let mut subcommand = subcommand.clone();
    if let Some((name, wanted)) = id_argument(&mut subcommand) {
        let resolved = service_names::resolve(global, name, wanted).await;
        // Without an outage, a command may wait for its second approver.
        if resolved.is_err()
            && let CliCommand::Deny { incident: Some(service), .. } = &subcommand
        {
            let denial = OperatorCommand::DenyOrders { service: Some(service.as_str().into()) };
            return Context::new(global)?.submit(denial).await.map(drop);
        }
        resolved?;
    }
    let subcommand = &subcommand;
    match subcommand {
        CliCommand::Run { .. } | CliCommand::Witness { .. } => {
            Err(Failure::new(Exit::Failed, "internal", "this command is not handled here"))
        }
        CliCommand::Agent { check } => run_agent(global, *check).await,
        CliCommand::SuperviseJob => providers::sdk::host::jobs::supervise()
            .map_err(|error| Failure::new(Exit::Failed, "job", format!("cannot supervise the job: {error}"))),
        CliCommand::Certs(subcommand) => commands::setup::certs::run(subcommand, global.json),
        CliCommand::Cluster(subcommand) => commands::cluster::run(global, subcommand).await,
        CliCommand::Audit(subcommand) => commands::history::audit::run(global, subcommand),
        CliCommand::Init(args) => commands::setup::init::run(global, args).await,
        CliCommand::Check { what_if: true, .. } => commands::changes::what_if::run(global),
        CliCommand::Test(args) => commands::changes::test::run(global, args, advice::read_command),
        CliCommand::Diff(args) => commands::changes::diff::run(global, args),
        CliCommand::Check { no_inspect, explain, .. } => commands::setup::check::check(global, !no_inspect, *explain),
        CliCommand::Expand => commands::setup::expand::run(global),
        CliCommand::Notify(subcommand) => commands::setup::notify::notify(global, subcommand).await,
        CliCommand::Schema => print_json(&crate::config::schema()),
        CliCommand::Actions { permissions: true, .. } => commands::setup::actions::print_permissions(global.json),
        CliCommand::Actions { name, .. } => commands::setup::actions::run(global.json, name.as_deref()),
        CliCommand::Probes { kind } => commands::setup::probes::run(global.json, kind.as_deref()),
        CliCommand::Iam(args) => commands::setup::permissions::iam(global, args),
        CliCommand::Rbac(args) => commands::setup::permissions::rbac(global, args),
        CliCommand::Plan { of: scope, within: timeout, .. } if scope.region.is_some() => {
            commands::operate::region::plan(global, scope, timeout.get()).await
        }
        CliCommand::Plan { name, within: timeout, set, .. } => {
            commands::setup::dry_run::plan(global, name.as_deref(), timeout.get(), set).await
        }
        CliCommand::Completions { shell } => print_completions(*shell),
        CliCommand::Man(args) => manual::run(args),
        CliCommand::Readiness(args) => commands::operate::readiness::readiness(global, args).await,
        CliCommand::Backtest(args) => commands::history::backtest::backtest(global, args).await,
        CliCommand::Matrix(args) => commands::history::matrix::matrix(global, args).await,
        CliCommand::Scorecard(args) => commands::history::scorecard::scorecard(global, args).await,
        CliCommand::Report(args) => commands::history::report::report(global, args).await,
        CliCommand::Replay(args) => commands::history::replay::run(global, args),
        _ => dispatch_to_daemon(&Context::new(global)?, subcommand).await,
    }
}

/// True if the subcommand has a daemon change something. The others only read, or use no daemon.
fn is_order(subcommand: &CliCommand) -> bool {
    use CliCommand::{
        Abort, Ack, Approve, Close, Declare, Deny, Drill, Execute, Failback, Failover, FollowUp, Grade, HandOver, Mode,
        Pause, Reload, Reprotect, Resume, Step, Switchover, Token,
    };
    match subcommand {
        FollowUp(commands::operate::follow_up::FollowUpCommand::List)
        | Token(commands::setup::token::TokenCommand::List) => false,
        Approve(_) | Deny { .. } | Ack { .. } | Declare(_) | Close { .. } | Grade(_) | FollowUp(_) => true,
        Failover(_) | Failback(_) | Switchover(_) | Reprotect(_) | Execute(_) | Drill(_) | Step(_) | Abort { .. } => {
            true
        }
        Pause { .. } | Resume { .. } | Mode { .. } | Reload | HandOver { .. } | Token(_) => true,
        _ => false,
    }
}

/// Returns the argument of a subcommand that names an incident or a run.
fn id_argument(subcommand: &mut CliCommand) -> Option<(&mut String, Wanted)> {
    Some(match subcommand {
        CliCommand::Approve(args) => (args.incident.as_mut()?, Wanted::OpenIncident),
        CliCommand::Deny { incident, .. } | CliCommand::Ack { incident } => (incident.as_mut()?, Wanted::OpenIncident),
        CliCommand::Incidents { id, .. } => (id.as_mut()?, Wanted::NewestIncident),
        CliCommand::Report(args) if args.state.is_none() => (&mut args.incident, Wanted::NewestIncident),
        CliCommand::Grade(args) => (&mut args.incident, Wanted::NewestIncident),
        CliCommand::Runs { id, .. } => (id.as_mut()?, Wanted::NewestRun),
        CliCommand::Abort { run, .. } | CliCommand::Pause { run, .. } | CliCommand::Resume { run, .. } => {
            (run.as_mut()?, Wanted::ActiveRun)
        }
        CliCommand::Step(
            StepCommand::Retry { of, .. } | StepCommand::Skip { of, .. } | StepCommand::Approve { of, .. },
        ) => (of.run.as_mut()?, Wanted::ActiveRun),
        _ => return None,
    })
}

/// Executes the subcommands that connect to the daemon.
async fn dispatch_to_daemon(context: &Context, subcommand: &CliCommand) -> Result<(), Failure> {
    use commands::cluster::members;
    use commands::history::{grade, slo};
    use commands::operate::{
        approve, declare, drill, events, execute, failover, follow_up, incidents, region, runs, services, status, step,
        watch,
    };
    use commands::setup::token;

    let send = async |command| context.submit(command).await.map(drop);
    match subcommand {
        CliCommand::Status { all } => status::status(context, *all).await,
        CliCommand::ServiceStatus { service, all } => status::service_status(context, service, *all).await,
        CliCommand::Watch { until_run_ends } => {
            watch::watch(context, if *until_run_ends { Until::NextRunEnds } else { Until::Stopped }).await
        }
        CliCommand::Incidents { id, limit } => incidents::incidents(context, id.as_deref(), *limit).await,
        CliCommand::Events { name, limit } => events::list::events(context, name.as_deref(), *limit).await,
        CliCommand::Explain { scenario, all } => status::explain(context, scenario.as_deref(), *all).await,
        CliCommand::Runs { id, limit } => runs::runs(context, id.as_deref(), *limit).await,
        CliCommand::Approve(args) if args.of.region.is_some() => {
            region::respond_for_region(context, &args.of, Some(args)).await
        }
        CliCommand::Approve(args) => approve::approve(context, args).await,
        CliCommand::Deny { of: scope, .. } if scope.region.is_some() => {
            region::respond_for_region(context, scope, None).await
        }
        CliCommand::Deny { incident, of: scope } => approve::deny(context, incident.as_deref(), &scope.except).await,
        CliCommand::Ack { incident } => incidents::ack(context, incident.as_deref()).await,
        CliCommand::Declare(args) => declare::declare(context, args).await,
        CliCommand::Close { incident, note } => declare::close(context, incident.as_deref(), note.clone()).await,
        CliCommand::Failover(args) if args.of.region.is_some() => region::failover_region(context, args).await,
        CliCommand::Failover(args) => failover::failover(context, args).await,
        CliCommand::Failback(args) => services::failback::failback(context, args).await,
        CliCommand::Services { service } => services::list::services(context, service.as_deref()).await,
        CliCommand::Switchover(args) => services::switchover::switchover(context, args).await,
        CliCommand::Reprotect(args) => services::reprotect::reprotect(context, args).await,
        CliCommand::Execute(args) => execute::execute(context, args).await,
        CliCommand::Drill(args) if args.of.region.is_some() => region::drill_region(context, args).await,
        CliCommand::Drill(args) => drill::drill(context, args).await,
        CliCommand::Step(subcommand) => step::step(context, subcommand).await,
        CliCommand::FollowUp(subcommand) => follow_up::follow_up(context, subcommand).await,
        CliCommand::Token(subcommand) => token::token(context, subcommand).await,
        CliCommand::Reload => commands::changes::reload::run(context).await,
        CliCommand::Notices => follow_up::notices(context).await,
        CliCommand::Members => members::members(context).await,
        CliCommand::HandOver { to } => members::hand_over(context, to.as_deref()).await,
        CliCommand::Slo => slo::slo(context).await,
        CliCommand::Grade(args) => grade::grade(context, args).await,
        CliCommand::Abort { run, all } => {
            send(OperatorCommand::Abort { run: run.as_deref().map(Into::into), all: *all }).await
        }
        CliCommand::Pause { run: None, window } => send(window.command()).await,
        CliCommand::Pause { run: Some(run), .. } => send(OperatorCommand::PauseRun { run: run.as_str().into() }).await,
        CliCommand::Resume { all_runs: true, .. } => events::stopped::resume_runs(context).await,
        CliCommand::Resume { run: None, window, .. } => send(window.command()).await,
        CliCommand::Resume { run: Some(run), .. } => {
            send(OperatorCommand::ResumeRun { run: run.as_str().into() }).await
        }
        CliCommand::Mode { mode } => send(OperatorCommand::Mode { mode: mode.mode() }).await,
        CliCommand::Run { .. }
        | CliCommand::Witness { .. }
        | CliCommand::Agent { .. }
        | CliCommand::SuperviseJob
        | CliCommand::Init(_)
        | CliCommand::Certs(_)
        | CliCommand::Cluster(_)
        | CliCommand::Audit(_)
        | CliCommand::Check { .. }
        | CliCommand::Test(_)
        | CliCommand::Diff(_)
        | CliCommand::Expand
        | CliCommand::Notify(_)
        | CliCommand::Schema
        | CliCommand::Actions { .. }
        | CliCommand::Probes { .. }
        | CliCommand::Iam(_)
        | CliCommand::Rbac(_)
        | CliCommand::Plan { .. }
        | CliCommand::Backtest(_)
        | CliCommand::Matrix(_)
        | CliCommand::Scorecard(_)
        | CliCommand::Readiness(_)
        | CliCommand::Report(_)
        | CliCommand::Replay(_)
        | CliCommand::Completions { .. }
        | CliCommand::Man(_) => Err(Failure::new(Exit::Failed, "internal", "this command does not use the daemon")),
    }
}

async fn run_agent(global: &Global, only_check: bool) -> Result<(), Failure> {
    let file = global.config.as_deref().unwrap_or(agent::DEFAULT_CONFIG.as_ref());
    let result = if only_check { agent::check(file) } else { agent::run(file).await };
    result.map_err(|error| match error {
        AgentError::State(_) | AgentError::System(..) => Failure::new(Exit::Failed, "agent", error.to_string()),
        error => Failure::new(Exit::Usage, "configuration", error.to_string()),
    })?;
    if only_check && !global.json { print(&format!("{} is valid\n", file.display())) } else { Ok(()) }
}

fn print_completions(shell: clap_complete::Shell) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut CommandLine::command(), "failoverd", &mut script);
    print_verbatim(&String::from_utf8_lossy(&script))
}
