//! The arguments of `failoverd backtest`.

use std::path::PathBuf;

use clap::Args;

/// `failoverd backtest`.
#[derive(Clone, Debug, Args)]
#[command(group = clap::ArgGroup::new("source").required(true).args(["history", "csv", "prometheus"]))]
pub struct Backtest {
    /// Replay what the daemon of this configuration recorded [default file: the one beside its state]
    #[arg(long, value_name = "FILE", require_equals = true)]
    pub history: Option<Option<PathBuf>>,
    /// Replay checks from a CSV file: `time,probe,health[,latency_ms][,cause]`
    #[arg(long, value_name = "FILE")]
    pub csv: Option<PathBuf>,
    /// Replay checks from this Prometheus server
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
