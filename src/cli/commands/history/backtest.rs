//! `failoverd backtest`: replays recorded history through the configured detection settings and variants of them.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::backtest::history::History;
use crate::backtest::report::{Advice, Job, Report, run};
use crate::backtest::sweep::Sweep;
use crate::backtest::{
    BacktestError, active_regions, labels, page, parse_timestamp, source_csv, source_daemon, source_prometheus,
};
use crate::cli::context::{load_options, load_or_report, now};
use crate::cli::exit::{Exit, Failure, print, print_json};
use crate::cli::options::Global;
use crate::cli::progress::progress_bar;
use crate::cli::render::Style;
use crate::cli::render::history::backtest::render_backtest;
use crate::config::{LoadOptions, Loaded};
use crate::store;
use crate::store::{history_path, read_history};
use providers::prometheus::client::Server;
use providers::sdk::clients::{Clients, Failure as ClientFailure};
use providers::sdk::config::text_file;

/// `failoverd backtest`.
#[derive(Clone, Debug, Args)]
#[command(group = clap::ArgGroup::new("source").required(true).args(["history", "csv", "prometheus"]))]
pub struct BacktestArgs {
    /// Replay what the daemon of this configuration recorded [default file: the one beside its state]
    #[arg(long, value_name = "FILE", require_equals = true)]
    pub history: Option<Option<PathBuf>>,
    /// Replay probe results from a CSV file: `time,probe,health[,latency_ms][,cause]`
    #[arg(long, value_name = "FILE")]
    pub csv: Option<PathBuf>,
    /// Replay probe results from this Prometheus server
    #[arg(long, value_name = "URL", requires = "from")]
    pub prometheus: Option<String>,
    /// Query for the history of a probe: 1 is up, 0 is down; can be repeated [default: failoverd_probe_health]
    #[arg(long, value_name = "PROBE=QUERY", requires = "prometheus")]
    pub metric: Vec<String>,
    /// File with a bearer token for Prometheus
    #[arg(long, value_name = "FILE", requires = "prometheus")]
    pub token_file: Option<PathBuf>,
    /// Certificate authorities that verify the certificate of Prometheus [default: the system's]
    #[arg(long, value_name = "FILE", requires = "prometheus")]
    pub ca_file: Option<PathBuf>,
    /// Start of the period to replay: RFC 3339, or seconds since 1970
    #[arg(long, value_name = "TIME")]
    pub from: Option<String>,
    /// End of the period to replay
    #[arg(long, value_name = "TIME")]
    pub to: Option<String>,
    /// CSV file with the real outages: `from,to,scenario[,note]`
    #[arg(long, value_name = "FILE")]
    pub outages: Option<PathBuf>,
    /// Other settings to try, for example fall=2..6,interval=1s..10s,confirm_for=10s|30s
    #[arg(long, value_name = "WHAT")]
    pub sweep: Option<String>,
    /// Replay each setting with this many different start times of the probes, and show the worst result
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub phases: u32,
    /// Write an HTML page with timelines to this file
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
}

impl From<BacktestError> for Failure {
    fn from(error: BacktestError) -> Self {
        match error {
            BacktestError::Given(message) => Self::new(Exit::Usage, "input", message),
            BacktestError::Failed(message) => Self::new(Exit::Failed, "source", message),
        }
    }
}

/// Runs `failoverd backtest`.
///
/// # Errors
/// Returns a [`Failure`], with exit code 1 if outages are labelled and no variant handles all of them.
pub async fn backtest(global: &Global, args: &BacktestArgs) -> Result<(), Failure> {
    // A backtest contacts no target, so neither targets nor secrets are inspected.
    let options = LoadOptions { further: None, ..load_options(global, false) };
    let loaded = load_or_report(global, &options)?;
    let sweep = args.sweep.as_deref().map(|text| Sweep::parse(text, &loaded.file)).transpose()?.unwrap_or_default();
    let outages = args.outages.as_deref().map(|path| labels::read(path, &loaded.settings)).transpose()?;
    let mut notes = Vec::new();
    let mut history = load_history(args, &loaded, global.json, &mut notes).await?;
    add_moves(&mut history, &loaded, &mut notes);
    let variants = sweep.variants(&loaded.file);
    let bar =
        progress_bar(global.json, Some(variants.len() + 1), "{spinner} replayed {pos} of {len} settings, {elapsed}");
    let job = Job {
        options: &options,
        settings: &loaded.settings,
        history: &history,
        labels: outages.map(|outages| labels::filter_to_history(outages, &history)),
        variants,
        phases: args.phases,
        notes,
    };
    let report = run(job, &|| bar.inc(1))?;
    bar.finish_and_clear();
    if let Some(path) = &args.html {
        std::fs::write(path, page::render(&report, &history)).map_err(|error| {
            Failure::new(Exit::Failed, "output", format!("{}: the page cannot be written: {error}", path.display()))
        })?;
    }
    if global.json {
        print_json(&report)?;
    } else {
        print(&render_backtest(&report, &Style::detect()))?;
    }
    exit_status(&report)
}

/// Adds where each service ran, from the daemon's state.
fn add_moves(history: &mut History, loaded: &Loaded, notes: &mut Vec<String>) {
    if loaded.settings.scenarios.iter().all(|scenario| scenario.regions.is_none()) {
        return;
    }
    let Some(Ok(ledger)) = loaded.file.local_state().map(|path| store::read_ledger(&path)) else {
        notes
            .push("The daemon's state cannot be read: each service is assumed to have run in its first region.".into());
        return;
    };
    for (service, moves) in active_regions::moves(&ledger, &loaded.settings) {
        active_regions::record(history, &service, &moves);
    }
}

/// Fails if outages were labelled and no variant is recommended.
fn exit_status(report: &Report) -> Result<(), Failure> {
    match (&report.advice, &report.outages) {
        (Advice::None(_), Some(_)) => Err(Failure::silent(Exit::Failed)),
        _ => Ok(()),
    }
}

async fn load_history(
    args: &BacktestArgs,
    loaded: &Loaded,
    quiet: bool,
    notes: &mut Vec<String>,
) -> Result<History, Failure> {
    let time = |text: &Option<String>, flag: &str| {
        let result = text.as_deref().map(parse_timestamp).transpose();
        result.map_err(|error| Failure::usage(format!("{flag}: {error}")))
    };
    let window = (time(&args.from, "--from")?, time(&args.to, "--to")?);
    if let (Some(from), Some(to)) = window
        && from >= to
    {
        return Err(Failure::usage("--from is not before --to"));
    }
    if let Some(file) = &args.history {
        return load_daemon_history(file.as_deref(), loaded, window, notes);
    }
    if let Some(path) = &args.csv {
        return Ok(source_csv::open(path, &loaded.settings, window)?);
    }
    let Some(address) = &args.prometheus else {
        return Err(Failure::usage("name the source of the history: --history, --csv FILE or --prometheus URL"));
    };
    let from = window.0.ok_or_else(|| Failure::usage("--prometheus needs --from, and takes --to (default: now)"))?;
    let to = window.1.unwrap_or_else(|| now().0);
    let queries = source_prometheus::queries(&args.metric, &loaded.settings)?;
    let usage_error = |failure: ClientFailure| Failure::usage(failure.to_string());
    let client = Clients::new(&loaded.file.limits).http(args.ca_file.as_deref()).map_err(usage_error)?;
    let server = Server::new(client, address, read_token(args.token_file.as_deref())?).map_err(usage_error)?;
    if args.metric.is_empty() {
        notes.push(
            "failoverd_probe_health is the verdict after `fall` and `rise`, so it hides short failures. For single \
             checks, use --metric or --csv."
                .into(),
        );
    }
    let bar = progress_bar(quiet, None, "{spinner} fetched {pos} of {len} ranges from {msg}, {elapsed}");
    bar.set_message(server.host().to_owned());
    let progress = |done: u64, total: u64| {
        bar.set_length(total);
        bar.set_position(done);
    };
    let history = source_prometheus::fetch(&server, &queries, (from, to), &progress).await;
    bar.finish_and_clear();
    Ok(history?)
}

/// Loads the history that the daemon recorded.
fn load_daemon_history(
    file: Option<&Path>,
    loaded: &Loaded,
    window: source_csv::Window,
    notes: &mut Vec<String>,
) -> Result<History, Failure> {
    let default_path = || history_path(&loaded.file.local_state().unwrap_or_default());
    let path = file.map_or_else(default_path, Path::to_owned);
    let result = read_history(&path, window.0, window.1);
    let runs = result.map_err(|error| Failure::new(Exit::Failed, "source", error.to_string()))?;
    notes.push(
        "From the daemon's history: the health of a probe is exact; the latency of a single check is known within 5 \
         %, and its time within five minutes."
            .into(),
    );
    Ok(source_daemon::expand(&runs, &loaded.settings, window, notes)?)
}

fn read_token(path: Option<&Path>) -> Result<Option<String>, Failure> {
    let Some(path) = path else { return Ok(None) };
    let read_error = |message: String| Failure::usage(format!("--token-file {}: {message}", path.display()));
    let text = text_file::read(path).map_err(|error| read_error(error.to_string()))?;
    match text.trim() {
        "" => Err(read_error("the file is empty".into())),
        token if token.chars().all(|c| c.is_ascii_graphic()) => Ok(Some(token.to_owned())),
        _ => Err(read_error("there is more than one token in it".into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &[u8]) -> Result<Option<String>, Failure> {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("token");
        std::fs::write(&path, text).expect("written");
        read_token(Some(&path))
    }

    #[test]
    fn token_file_must_hold_one_token() {
        assert_eq!(read(b"  sesame.x_y-z==\n").expect("one"), Some("sesame.x_y-z==".into()));
        assert_eq!(read_token(None).expect("no file"), None);
        assert!(read(b" \n").expect_err("empty").message.contains("the file is empty"));
        let two = read(b"sesame\nopen").expect_err("two").message;
        assert!(two.contains("more than one token") && !two.contains("sesame"), "{two}");
        assert!(read(&[0xff, 0xfe]).is_err());
        let missing = read_token(Some(Path::new("/nowhere/token")));
        assert!(missing.expect_err("gone").message.starts_with("--token-file /nowhere/token: "));
    }
}
