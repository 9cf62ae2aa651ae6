//! The command-line arguments.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};

pub use super::args_backtest::Backtest;
use super::args_declare::Declare;
pub use super::args_records::{Audit, FollowUpCommand, ReplayArgs, ReportArgs};
use super::args_region::RegionArgs;
use super::commands::history::scorecard::{GradeArgs, ScorecardArgs};
use super::commands::setup::permissions::{IamArgs, RbacArgs};
use kernel::model::{HumanDuration, Mode};

#[doc(hidden)]
pub use crate::compat::cli::args::*;

/// The default path of the configuration file.
pub const DEFAULT_CONFIG: &str = "/etc/failoverd/failoverd.toml";

const AFTER_HELP: &str = "\
Exit codes:
  0  the command succeeded
  1  the command failed
  2  the configuration or the command line is wrong
  3  refused: by a guard, or because you lack the role
  4  the daemon cannot be reached
  5  readiness: a plan is not ready
  6  readiness: some checks could not be made

During an incident:
  failoverd status               what has failed, and what is being done about it
  failoverd explain              why no failover happens now, what would change that, and when
  failoverd approve              approve the failover that waits for an answer
  failoverd watch                follow a run live";

/// Watches a primary region, decides by quorum and recovery objectives, and runs the disaster-recovery plan.
#[derive(Clone, Debug, Parser)]
#[command(name = "failoverd", version, after_help = AFTER_HELP, max_term_width = 100, disable_help_subcommand = true)]
pub struct Cli {
    /// What every verb takes.
    #[command(flatten)]
    pub global: Global,
    /// What to do.
    #[command(subcommand)]
    pub verb: CliCommand,
}

/// What every verb takes.
#[derive(Clone, Debug, Args)]
pub struct Global {
    /// Configuration file [default: /etc/failoverd/failoverd.toml]
    #[arg(long, short, global = true, value_name = "FILE", env = "FAILOVERD_CONFIG", hide_env_values = true)]
    pub config: Option<PathBuf>,
    /// Socket of the daemon [default: that of the configuration, else /run/failoverd/failoverd.sock]
    #[arg(long, global = true, value_name = "PATH", env = "FAILOVERD_SOCKET", hide_env_values = true)]
    pub socket: Option<PathBuf>,
    /// URL of a daemon on another host, in place of the socket. The token is read from `FAILOVERD_TOKEN`
    #[arg(long, global = true, value_name = "URL", env = "FAILOVERD_REMOTE", hide_env_values = true)]
    pub remote: Option<String>,
    /// Print JSON
    #[arg(long, global = true)]
    pub json: bool,
}

/// What to do.
#[derive(Clone, Debug, Subcommand)]
pub enum CliCommand {
    /// Write a first configuration, from your answers or from what is there
    Init(super::commands::setup::init::InitArgs),
    /// Run the daemon
    Run {
        /// Run in alert-only mode, whatever the configuration says: alert, but never run a plan
        #[arg(long)]
        alert_only: bool,
    },
    /// Run a witness: it runs the same probes from another failure domain, and votes
    Witness {
        /// Name of the witness in `[witnesses]`
        name: String,
    },
    /// Create and show the certificates of vantages (daemons and witnesses)
    #[command(subcommand)]
    Certs(Certs),
    /// Create, list and revoke API tokens
    #[command(subcommand)]
    Token(super::commands::operate::token::TokenCommand),
    /// Verify or list the records of the journal
    #[command(subcommand)]
    Audit(Audit),
    /// Check the configuration, and show the timing of each scenario
    Check {
        /// Skip the files and environment variables that the configuration names, if they are on another machine
        #[arg(long)]
        no_inspect: bool,
        /// Say in sentences what would happen in each outage
        #[arg(long)]
        explain: bool,
    },
    /// Print the JSON Schema of the configuration
    Schema,
    /// List the actions that a step can run, or describe one
    Actions {
        /// Action to describe
        #[arg(conflicts_with = "permissions")]
        name: Option<String>,
        /// Show the permissions that each action needs, as a table
        #[arg(long)]
        permissions: bool,
    },
    /// List the kinds of probes, or describe one with the causes that it reports
    Probes {
        /// Kind to describe
        kind: Option<String>,
    },
    /// Print the IAM policies that the configuration needs, with no other permissions
    Iam(IamArgs),
    /// Print the RBAC manifests that the configuration needs, with no other permissions
    Rbac(RbacArgs),
    /// Dry run: show what each step of a plan would find now, without changing anything
    Plan {
        /// Name of the plan; optional if there is only one
        #[arg(conflicts_with = "region")]
        name: Option<String>,
        /// The plans of a whole region
        #[command(flatten)]
        of: RegionArgs,
        /// Value for a parameter of the plan; can be repeated
        #[arg(long, value_name = "NAME=VALUE", value_parser = parse_key_value)]
        set: Vec<(String, String)>,
        /// Time limit for the dry run
        #[arg(long, value_name = "TIME", default_value = "15s")]
        within: HumanDuration,
    },
    /// Show whether each plan could be carried out, as of the daemon's last check
    Readiness(Readiness),
    /// Show an overview: what has failed, and what is being done about it
    Status {
        /// Also list what is well, however much it is
        #[arg(long)]
        all: bool,
    },
    /// Follow the status live, or print one line for each change if there is no terminal
    Watch {
        /// Exit when the active run ends; if none is active, wait for the next one
        #[arg(long)]
        until_run_ends: bool,
    },
    /// List the incidents, or show one with its timeline
    Incidents {
        /// Incident to show
        id: Option<String>,
        /// Show the newest N [default: 100 at a terminal, otherwise all]
        #[arg(long, value_name = "N", conflicts_with = "id")]
        limit: Option<usize>,
    },
    /// Show why no failover happens now, what would change that, and when
    Explain {
        /// Show only this scenario
        scenario: Option<String>,
    },
    /// Approve a failover: shows the plan first, and approves only that plan
    Approve(Approve),
    /// Deny a failover
    Deny {
        /// Incident to deny; optional if only one waits for approval
        #[arg(conflicts_with = "region")]
        incident: Option<String>,
        /// Answer for a whole region
        #[command(flatten)]
        of: RegionArgs,
    },
    /// Acknowledge an incident
    Ack {
        /// Incident to acknowledge; optional if only one is open
        incident: Option<String>,
    },
    /// Open an incident for something that no probe can see, such as a leaked key
    Declare(Declare),
    /// Close an incident that was declared
    Close {
        /// Incident to close; optional if only one is open
        incident: Option<String>,
        /// Note for the journal and the report
        #[arg(long)]
        note: Option<String>,
    },
    /// Abort a run and undo its changes; after the point of no return, only give up one that a guard stopped
    Abort {
        /// Run to abort [default: the active one]
        run: Option<String>,
        /// Abort all runs that can be aborted
        #[arg(long, conflicts_with = "run")]
        all: bool,
    },
    /// Pause: start no new runs and no new steps
    Pause {
        /// Pause only this run: start none of its further steps
        #[arg(long)]
        run: Option<String>,
    },
    /// End the pause
    Resume {
        /// End the pause of this run only
        #[arg(long)]
        run: Option<String>,
    },
    /// Set the mode, which overrides the configuration until it is set again
    Mode {
        /// New mode
        mode: ModeArg,
    },
    /// Run the plan of a scenario now
    Failover(Failover),
    /// Move a service back to its region, with the scenario's `failback` plan
    Failback(Failback),
    /// Run a plan now, with parameters
    Execute(Execute),
    /// Run a drill of a plan on stand-ins, or list all drills
    Drill(DrillArgs),
    /// Show the recovery-time matrix: objectives, measured times and the last drill of each scenario
    Matrix(MatrixArgs),
    /// Show what alert-only mode would have done, and how people graded it
    Scorecard(ScorecardArgs),
    /// Grade what alert-only mode would have done in an incident
    Grade(GradeArgs),
    /// Show the availability and the error budget of each service
    Slo,
    /// List the runs, or show one with its steps
    Runs {
        /// Run to show
        id: Option<String>,
        /// Show the newest N [default: 100 at a terminal, otherwise all]
        #[arg(long, value_name = "N", conflicts_with = "id")]
        limit: Option<usize>,
    },
    /// List the follow-ups that incidents left for people, or mark one as done
    #[command(subcommand, alias = "duty")]
    FollowUp(FollowUpCommand),
    /// List the notices that were not delivered, and why
    Notices,
    /// Set up several daemons, or check them
    #[command(subcommand)]
    Cluster(super::cluster::ClusterCommand),
    /// Show which of several daemons leads, and which ones are available
    Members,
    /// Make another of several daemons the leader, before you upgrade or stop this one
    HandOver {
        /// Name of the new leader [default: the first one that takes over]
        to: Option<String>,
    },
    /// Retry, skip, approve or complete a step that waits for a person
    #[command(subcommand)]
    Step(StepCommand),
    /// Replay recorded checks, to compare detection settings
    Backtest(Backtest),
    /// Print the report of an incident as Markdown, HTML or JSON
    Report(ReportArgs),
    /// Replay the recorded inputs of an incident, and check that the decisions are the same
    Replay(ReplayArgs),
    /// Print the completion script for a shell
    Completions {
        /// Name of the shell
        shell: clap_complete::Shell,
    },
    /// Print a man page, or write all of them: commands, configuration, actions, probes, metrics and the API
    Man(ManArgs),
}

/// `failoverd man`.
#[derive(Clone, Debug, Args)]
pub struct ManArgs {
    /// Page to print, for example failoverd.toml [default: failoverd]
    #[arg(conflicts_with = "out")]
    pub page: Option<String>,
    /// Use the Markdown pages of the reference instead of man pages
    #[arg(long)]
    pub markdown: bool,
    /// Write all pages to this folder
    #[arg(long, value_name = "FOLDER")]
    pub out: Option<PathBuf>,
}

/// `failoverd readiness`.
#[derive(Clone, Debug, Args)]
pub struct Readiness {
    /// Show only this plan
    pub plan: Option<String>,
    /// Make the daemon check now, and wait for the result (role: operator)
    #[arg(long, conflicts_with = "local")]
    pub now: bool,
    /// Check from this machine, with your own permissions and without a daemon
    #[arg(long)]
    pub local: bool,
    /// Maximum time to wait for the result
    #[arg(long, value_name = "TIME", default_value = "5m", requires = "now")]
    pub within: HumanDuration,
}

/// `failoverd approve`.
#[derive(Clone, Debug, Args)]
pub struct Approve {
    /// Incident to approve; optional if only one waits for approval
    #[arg(conflicts_with_all = ["step", "region"])]
    pub incident: Option<String>,
    /// Answer for a whole region
    #[command(flatten)]
    pub of: RegionArgs,
    /// Approve this step of a run instead
    #[arg(long, num_args = 2, value_names = ["RUN", "STEP"])]
    pub step: Option<Vec<String>>,
    /// Maximum data loss to accept, for example 30s
    #[arg(long, value_name = "TIME", conflicts_with = "step")]
    pub allow_data_loss: Option<HumanDuration>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
    /// Follow the run until it ends
    #[arg(long)]
    pub watch: bool,
}

/// `failoverd failover`.
#[derive(Clone, Debug, Args)]
pub struct Failover {
    /// Scenario whose plan is run
    #[arg(required_unless_present = "region", conflicts_with = "region")]
    pub scenario: Option<String>,
    /// Fail over a whole region
    #[command(flatten)]
    pub of: RegionArgs,
    /// For a region that still works: run the steps that are meant for a planned failover
    #[arg(long, requires = "region")]
    pub graceful: bool,
    /// With several daemons: if etcd cannot be used, let this member lead without it
    #[arg(long)]
    pub without_cluster: bool,
    /// Maximum data loss to accept, for example 30s
    #[arg(long, value_name = "TIME")]
    pub allow_data_loss: Option<HumanDuration>,
    /// Do not ask for confirmation; required if there is no terminal
    #[arg(long, short)]
    pub yes: bool,
    /// Follow the run until it ends
    #[arg(long)]
    pub watch: bool,
}

/// `failoverd failback`.
#[derive(Clone, Debug, Args)]
pub struct Failback {
    /// Scenario whose service is moved back
    #[arg(required_unless_present = "region", conflicts_with = "region")]
    pub scenario: Option<String>,
    /// Bring a whole region back
    #[command(flatten)]
    pub of: RegionArgs,
    /// Discard the data that only the old primary has
    #[arg(long)]
    pub discard: bool,
    /// Do not ask for confirmation; required if there is no terminal
    #[arg(long, short)]
    pub yes: bool,
    /// Follow the run until it ends
    #[arg(long)]
    pub watch: bool,
}

/// `failoverd execute`.
#[derive(Clone, Debug, Args)]
pub struct Execute {
    /// Plan to run
    pub plan: String,
    /// Value for a parameter of the plan; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_key_value)]
    pub set: Vec<(String, String)>,
    /// Graceful run: the primary still answers, so also run the steps that drain and demote it
    #[arg(long)]
    pub graceful: bool,
    /// Run it although a step cannot be done now
    #[arg(long)]
    pub anyway: bool,
    /// Open incident that the run belongs to, for example one that was declared
    #[arg(long, value_name = "INCIDENT")]
    pub incident: Option<String>,
    /// Maximum data loss to accept, for example 30s
    #[arg(long, value_name = "TIME")]
    pub allow_data_loss: Option<HumanDuration>,
    /// Do not ask for confirmation; required if there is no terminal
    #[arg(long, short)]
    pub yes: bool,
    /// Follow the run until it ends
    #[arg(long)]
    pub watch: bool,
}

/// `failoverd drill`.
#[derive(Clone, Debug, Args)]
pub struct DrillArgs {
    /// Plan to rehearse
    #[arg(required_unless_present_any = ["list", "region"], conflicts_with_all = ["list", "region"])]
    pub plan: Option<String>,
    /// Rehearse a whole region
    #[command(flatten)]
    pub of: RegionArgs,
    /// Drill of the plan to run; optional if the plan has only one
    #[arg(long, value_name = "NAME", conflicts_with = "list")]
    pub target: Option<String>,
    /// List the drills, with the next date and the last result of each
    #[arg(long)]
    pub list: bool,
    /// Do not ask for confirmation; required if there is no terminal
    #[arg(long, short)]
    pub yes: bool,
    /// Follow the drill until it ends
    #[arg(long)]
    pub watch: bool,
}

/// `failoverd matrix`.
#[derive(Clone, Debug, Args)]
#[command(group = clap::ArgGroup::new("form").args(["markdown", "html"]))]
pub struct MatrixArgs {
    /// Print Markdown
    #[arg(long)]
    pub markdown: bool,
    /// Print an HTML page that needs no other files
    #[arg(long)]
    pub html: bool,
    /// Read a state file; the daemon need not run [default file: that of the configuration]
    #[arg(long, value_name = "FILE", require_equals = true)]
    pub state: Option<Option<PathBuf>>,
}

/// Parses `NAME=VALUE`.
fn parse_key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("write NAME=VALUE".into()),
    }
}

/// `failoverd step`.
#[derive(Clone, Debug, Subcommand)]
pub enum StepCommand {
    /// Try a step again that is parked, or that waits for its target
    Retry {
        /// Which.
        #[command(flatten)]
        of: StepName,
        /// Retry the step in every run in which it is parked
        #[arg(long, conflicts_with = "run")]
        all: bool,
    },
    /// Continue the run without a step that is parked, or that waits for its target
    Skip(StepName),
    /// Approve a step that waits for approval, or overrule the guard that stopped it
    Approve {
        /// Which.
        #[command(flatten)]
        of: StepName,
        /// Do not ask
        #[arg(short, long)]
        yes: bool,
    },
    /// Mark a task as done, even if its run has already ended
    Done {
        /// Which.
        #[command(flatten)]
        of: StepName,
        /// Comment to record
        #[arg(long)]
        note: Option<String>,
    },
}

/// Which step.
#[derive(Clone, Debug, Args)]
pub struct StepName {
    /// Name of the step
    pub step: String,
    /// Run that the step belongs to [default: the active one]
    #[arg(long, value_name = "ID")]
    pub run: Option<String>,
}

/// What `failoverd mode` takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ModeArg {
    /// Fail over without asking
    Auto,
    /// Ask a person before a failover
    Approve,
    /// Alert, but never run a plan
    AlertOnly,
    /// Use the mode of the configuration
    Config,
}

impl ModeArg {
    /// Returns the mode, or `None` to use the configured one.
    pub fn mode(self) -> Option<Mode> {
        match self {
            Self::Auto => Some(Mode::Auto),
            Self::Approve => Some(Mode::Approve),
            Self::AlertOnly => Some(Mode::AlertOnly),
            Self::Config => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn clap_definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn parses_typical_command_lines() {
        let parse = |line: &str| Cli::try_parse_from(line.split(' '));
        assert!(parse("failoverd status --json").expect("good").global.json);
        let cli = parse("failoverd approve INC-1 --allow-data-loss 30s -y").expect("good");
        let CliCommand::Approve(approve) = cli.verb else { panic!("{:?}", cli.verb) };
        assert_eq!(approve.allow_data_loss, Some(HumanDuration::secs(30)));
        let cli = parse("failoverd approve --step RUN-1 cutover").expect("good");
        let CliCommand::Approve(approve) = cli.verb else { panic!("{:?}", cli.verb) };
        assert_eq!(approve.step, Some(vec!["RUN-1".into(), "cutover".into()]));
        assert!(parse("failoverd approve INC-1 --step RUN-1 cutover").is_err());
        assert!(parse("failoverd failover x --allow-data-loss 30").is_err(), "a number without its unit");
        let CliCommand::Mode { mode } = parse("failoverd mode config").expect("good").verb else {
            panic!("another verb")
        };
        assert_eq!(mode.mode(), None);
    }
}

/// `failoverd certs`.
#[derive(Clone, Debug, Subcommand)]
pub enum Certs {
    /// Create the certificate authority for all vantages
    Init {
        /// Folder for its certificate and key
        #[arg(long, value_name = "FOLDER", default_value = ".")]
        folder: PathBuf,
        /// Validity in days
        #[arg(long, value_name = "DAYS", default_value_t = 3650)]
        days: u16,
    },
    /// Create the certificate and the key of a vantage
    Issue {
        /// Name of the vantage: `daemon.name`, or the name of a witness
        name: String,
        /// Failure domain of the vantage, as in the configuration
        #[arg(long)]
        domain: String,
        /// Host name or address at which other vantages reach it; can be repeated
        #[arg(long = "host", value_name = "HOST")]
        hosts: Vec<String>,
        /// Folder of the certificate authority, and for the new certificate and key
        #[arg(long, value_name = "FOLDER", default_value = ".")]
        folder: PathBuf,
        /// Validity in days
        #[arg(long, value_name = "DAYS", default_value_t = 825)]
        days: u16,
    },
    /// Show the vantage, the failure domain and the remaining validity of a certificate
    Show {
        /// Certificate file
        file: PathBuf,
    },
}
