//! The command-line interface, for operators and (with `--json`) for programs. It makes no decisions: a subcommand
//! reads a view or sends a command.
//!
//! [`args`] lists the subcommands, and [`dispatch`] calls their code in [`commands`]. They share [`options`], the
//! configuration and the daemon's client in [`context`], the failures and exit codes in [`exit`], and the text output
//! in [`render`]. `manual` generates the man pages and the reference.

pub mod args;
mod build_check;
pub mod commands;
pub mod context;
pub mod exit;
pub(crate) mod manual;
pub mod options;
mod progress;
mod reference;
mod remote;
pub mod render;

use clap::CommandFactory;

use self::args::{Cli, CliCommand};
use self::commands::operate::watch::Until;
use self::context::Context;
use self::exit::{Exit, Failure, print, print_json};
use self::options::Global;
use kernel::Command;

#[doc(hidden)]
pub use crate::compat::cli::*;

/// Executes every subcommand except `run` and `witness`.
///
/// # Errors
/// Returns a [`Failure`] with the exit code documented in the help text.
pub async fn dispatch(global: &Global, subcommand: &CliCommand) -> Result<(), Failure> {
    match subcommand {
        CliCommand::Run { .. } | CliCommand::Witness { .. } => {
            Err(Failure::new(Exit::Failed, "internal", "this verb is not carried out here"))
        }
        CliCommand::Certs(subcommand) => commands::setup::certs::run(subcommand, global.json),
        CliCommand::Cluster(subcommand) => commands::cluster::run(global, subcommand).await,
        CliCommand::Audit(subcommand) => commands::history::audit::run(global, subcommand),
        CliCommand::Init(args) => commands::setup::init::run(global, args).await,
        CliCommand::Check { no_inspect, explain } => commands::setup::check::check(global, !no_inspect, *explain),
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

/// Executes the subcommands that connect to the daemon.
async fn dispatch_to_daemon(context: &Context, subcommand: &CliCommand) -> Result<(), Failure> {
    let send = async |command| context.send_command(command).await.map(drop);
    match subcommand {
        CliCommand::Status { all } => context.status(*all).await,
        CliCommand::Watch { until_run_ends } => {
            context.watch(if *until_run_ends { Until::NextRunEnds } else { Until::Stopped }).await
        }
        CliCommand::Incidents { id, limit } => context.incidents(id.as_deref(), *limit).await,
        CliCommand::Explain { scenario } => context.explain(scenario.as_deref()).await,
        CliCommand::Runs { id, limit } => context.runs(id.as_deref(), *limit).await,
        CliCommand::Approve(args) if args.of.region.is_some() => context.respond_for_region(&args.of, Some(args)).await,
        CliCommand::Approve(args) => context.approve(args).await,
        CliCommand::Deny { of: scope, .. } if scope.region.is_some() => context.respond_for_region(scope, None).await,
        CliCommand::Deny { incident, .. } => context.deny(incident.as_deref()).await,
        CliCommand::Ack { incident } => context.ack(incident.as_deref()).await,
        CliCommand::Declare(args) => context.declare(args).await,
        CliCommand::Close { incident, note } => context.close(incident.as_deref(), note.clone()).await,
        CliCommand::Failover(args) if args.of.region.is_some() => context.failover_region(args).await,
        CliCommand::Failover(args) => context.failover(args).await,
        CliCommand::Failback(args) if args.of.region.is_some() => context.failback_region(args).await,
        CliCommand::Failback(args) => context.failback(args).await,
        CliCommand::Execute(args) => context.execute(args).await,
        CliCommand::Drill(args) if args.of.region.is_some() => context.drill_region(args).await,
        CliCommand::Drill(args) => context.drill(args).await,
        CliCommand::Step(subcommand) => context.step(subcommand).await,
        CliCommand::FollowUp(subcommand) => context.follow_up(subcommand).await,
        CliCommand::Token(subcommand) => context.token(subcommand).await,
        CliCommand::Notices => context.notices().await,
        CliCommand::Members => context.members().await,
        CliCommand::HandOver { to } => context.hand_over(to.as_deref()).await,
        CliCommand::Slo => context.slo().await,
        CliCommand::Grade(args) => context.grade(args).await,
        CliCommand::Abort { run, all } => send(Command::Abort { run: run.as_deref().map(Into::into), all: *all }).await,
        CliCommand::Pause { run: None } => send(Command::Pause).await,
        CliCommand::Pause { run: Some(run) } => send(Command::PauseRun { run: run.as_str().into() }).await,
        CliCommand::Resume { run: None } => send(Command::Resume).await,
        CliCommand::Resume { run: Some(run) } => send(Command::ResumeRun { run: run.as_str().into() }).await,
        CliCommand::Mode { mode } => send(Command::Mode { mode: mode.mode() }).await,
        CliCommand::Run { .. }
        | CliCommand::Witness { .. }
        | CliCommand::Init(_)
        | CliCommand::Certs(_)
        | CliCommand::Cluster(_)
        | CliCommand::Audit(_)
        | CliCommand::Check { .. }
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
        | CliCommand::Man(_) => Err(Failure::new(Exit::Failed, "internal", "this verb does not talk to the daemon")),
    }
}

fn print_completions(shell: clap_complete::Shell) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "failoverd", &mut script);
    print(&String::from_utf8_lossy(&script))
}
