//! Entry point: parses the command line and dispatches to the subcommand.

#![forbid(unsafe_code)]

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use failoverd::cli::args::{AnyVerb, CliCommand, CommandLine};
use failoverd::cli::context::load_options;
use failoverd::cli::exit::{Exit, Failure};
use failoverd::cli::options::Global;
use failoverd::daemon::{KeptConfig, RunOptions, StartError};
use failoverd::{cli, config, daemon};

/// Loading a configuration with ten thousand probes briefly takes 100 MB. glibc would retain that memory until the
/// daemon exits. jemalloc returns it from a background thread, even while the allocating thread is idle.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Time allowed at shutdown for tasks that are still running.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

fn main() -> ExitCode {
    daemon::catch_early_signals();
    // All clients share one TLS provider. An error means that the same provider is already installed.
    let _installed = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let cli = CommandLine::from_arguments();
    let is_lasting = matches!(
        cli.verb,
        AnyVerb::Run { .. } | AnyVerb::Released(CliCommand::Witness { .. } | CliCommand::Agent { .. })
    );
    if is_lasting && let Some(exit) = daemon::supervise_as_process_one() {
        let failure = |error| Failure::new(Exit::Failed, "runtime", format!("cannot start as process 1: {error}"));
        return exit.unwrap_or_else(|error| failure(error).report(cli.global.json));
    }
    let result = match &cli.verb {
        AnyVerb::Run { alert_only, keep_config } => {
            run(&cli.global, Mode::Daemon { alert_only: *alert_only }, keep_config.clone())
        }
        AnyVerb::Released(CliCommand::Witness { name }) => run(&cli.global, Mode::Witness { name }, None),
        AnyVerb::Test(args) => cli::test(&cli.global, args),
        AnyVerb::Readiness { args, verbose } => {
            block_on(cli::commands::operate::readiness::show(&cli.global, args, *verbose))
        }
        AnyVerb::Restore(args) => block_on(cli::commands::operate::restore::restore(&cli.global, args)),
        AnyVerb::Released(subcommand) => block_on(cli::dispatch(&cli.global, subcommand)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(cli.global.json),
    }
}

fn block_on(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    build_runtime(tokio::runtime::Builder::new_current_thread())?.block_on(command)
}

fn build_runtime(mut builder: tokio::runtime::Builder) -> Result<tokio::runtime::Runtime, Failure> {
    let startup_error = |error| Failure::new(Exit::Failed, "runtime", format!("cannot start: {error}"));
    builder.enable_all().build().map_err(startup_error)
}

/// The kind of long-running process to start.
enum Mode<'a> {
    Daemon { alert_only: bool },
    Witness { name: &'a str },
}

/// Runs the daemon or witness on two worker threads: one for the event loop, one for tasks that must not wait for it.
fn run(global: &Global, mode: Mode<'_>, keep_config: Option<PathBuf>) -> Result<(), Failure> {
    #[cfg(crash_points)]
    if let Ok(name) = std::env::var("FAILOVERD_BREAKS_RULE") {
        kernel::model::sabotage::cause_in_process(&name)
            .map_err(|error| Failure::new(Exit::Usage, "usage", format!("FAILOVERD_BREAKS_RULE: {error}")))?;
    }
    let user = Some(rustix::process::geteuid().as_raw());
    let load_opts = config::LoadOptions { user, ..load_options(global, true) };
    // Diagnostics go where the log goes, because that is what the operator of a daemon reads.
    let config_error = |diagnostics: providers::sdk::config::Diagnostics| {
        let rendered = diagnostics.render(false);
        Failure::new(
            Exit::Usage,
            "configuration",
            format!("the configuration is invalid, nothing was started\n{rendered}"),
        )
    };
    let (loaded, kept) = KeptConfig::load(keep_config, &load_opts).map_err(config_error)?;
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(2);
    let runtime = build_runtime(builder)?;
    let result = match mode {
        Mode::Daemon { alert_only } => {
            let options = RunOptions { load: load_opts, socket: global.socket.clone(), alert_only };
            runtime.block_on(daemon::run_keeping(loaded, options, kept))
        }
        Mode::Witness { name } => runtime.block_on(daemon::run_witness(loaded, load_opts, name)),
    };
    // The store closes cleanly with the tasks that hold it. A task that hangs, such as a kubeconfig credential helper,
    // must not block shutdown.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    result.map_err(|error| {
        let exit = if error.exit_code() == 2 { Exit::Usage } else { Exit::Failed };
        match error {
            StartError::Told { .. } => Failure::silent(exit),
            error => Failure::new(exit, "daemon", error.to_string()),
        }
    })
}
