//! The command line: the list of subcommands. Their options are defined next to their code, in [`super::commands`].

use clap::{Arg, ArgAction, ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};

use super::commands::changes::{diff, random, test};
use super::commands::cluster;
use super::commands::history::{audit, backtest, grade, matrix, replay, report, scorecard};
use super::commands::operate::services::{pause, reprotect, switchover};
use super::commands::operate::{approve, declare, drill, execute, failover, follow_up, mode, readiness, step};
use super::commands::setup::{certs, init, man, notify, permissions, token};
use super::{help, options};
use kernel::model::HumanDuration;

#[doc(hidden)]
pub use self::CliCommand as Verb;
#[doc(hidden)]
pub use crate::compat::cli::args::*;

/// Watches a primary region, decides by quorum and recovery objectives, and runs the disaster-recovery plan.
#[derive(Clone, Debug, Parser)]
#[command(name = "failoverd", version = env!("FAILOVERD_BUILD_VERSION"), help_template = help::TEMPLATE, after_help = help::AFTER_HELP, max_term_width = 100, disable_help_subcommand = true)]
pub struct Cli {
    /// What every verb takes.
    #[command(flatten)]
    pub global: options::Global,
    /// What to do.
    #[command(subcommand)]
    pub verb: CliCommand,
}

impl Cli {
    /// Parses the arguments of this process, with the released verbs only.
    #[doc(hidden)]
    pub fn from_arguments() -> Self {
        Self::from_matches(&read_arguments(Self::command()))
    }

    fn from_matches(matches: &ArgMatches) -> Self {
        let mut cli = Self::from_arg_matches(matches).unwrap_or_else(|error| error.exit());
        if let Some(status) = matches.subcommand_matches("status")
            && let Some(service) = status.get_one::<String>("service")
        {
            cli.verb = CliCommand::ServiceStatus { service: service.clone(), all: status.get_flag("all") };
        }
        if let CliCommand::Failover(failover::FailoverArgs { scenario: Some(service), .. }) = &mut cli.verb
            && let Some(region) = matches.subcommand_matches("failover").and_then(|own| own.get_one::<String>("to"))
        {
            if service.contains('@') {
                let message = format!("`{service}` names a region already; leave out `--to`\n");
                clap::Error::raw(clap::error::ErrorKind::ArgumentConflict, message).exit();
            }
            *service = format!("{service}@{region}");
        }
        cli
    }
}

/// Exits after a mistake, and after `--help` or `--help-all`.
fn read_arguments(mut command: clap::Command) -> ArgMatches {
    if std::env::args_os().any(|argument| argument == "--help-all") {
        let flag = Arg::new("help-all").long("help-all").action(ArgAction::HelpShort).hide(true);
        command = command.help_template(help::FULL_TEMPLATE).arg(flag);
    }
    help::with_examples(command, "").get_matches()
}

/// The whole command line.
#[doc(hidden)]
pub struct CommandLine {
    pub global: options::Global,
    pub verb: AnyVerb,
}

// A new verb is a variant here. So is a released verb with a new flag: its variant flattens the released arguments, and
// takes the place of the one in `CliCommand`.
#[doc(hidden)]
#[derive(Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process has one")]
pub enum AnyVerb {
    #[command(skip)]
    Released(CliCommand),
    /// Run the tests of a configuration in virtual time
    ///
    /// A test file says what happens when, and what is expected. With `--random`, the events are drawn, and a referee
    /// judges them by what customers would see. Neither needs a secret, a network or a daemon. The exit code is 1 if a
    /// test fails or a history is wrong, and 2 if a file has errors.
    #[command(after_help = test::EXAMPLE)]
    Test(random::TestOrRandomArgs),
    /// Run the daemon
    Run {
        /// Run in alert-only mode, whatever the configuration says: alert, but never run a plan
        #[arg(long)]
        alert_only: bool,
        /// Keep the last accepted configuration in this file, and start from it, with a page, if the own one is invalid
        #[arg(long, value_name = "FILE")]
        keep_config: Option<std::path::PathBuf>,
    },
    /// Bring deleted rows or a dropped table back from a service's backup
    ///
    /// It restores a copy as of TIME, and shows for each table the rows that are missing, changed and new. It then asks,
    /// inserts the missing rows in one transaction, and removes the copy. Later writes stay. Without `--table` it only
    /// shows the differences, so that you can look for the right time. A time without a zone is in that of this machine.
    Restore(super::commands::operate::restore::RestoreArgs),
    /// Show whether each plan could run, as of the daemon's last check
    Readiness {
        #[command(flatten)]
        args: readiness::ReadinessArgs,
        /// Show every check, also of the plans that are ready
        #[arg(long, short)]
        verbose: bool,
    },
}

#[doc(hidden)]
impl CommandLine {
    /// Returns the definition of all verbs.
    pub(super) fn command() -> clap::Command {
        with_verbs::<AnyVerb>(Cli::command())
    }

    /// Parses the arguments of this process.
    pub fn from_arguments() -> Self {
        let matches = read_arguments(Self::command());
        let verb =
            AnyVerb::from_arg_matches(&matches).unwrap_or_else(|_| AnyVerb::Released(Cli::from_matches(&matches).verb));
        let global = options::Global::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
        Self { global, verb }
    }
}

/// Adds the verbs of `V`. Each replaces a verb of the same name.
fn with_verbs<V: Subcommand>(mut command: clap::Command) -> clap::Command {
    for verb in V::augment_subcommands(clap::Command::default()).get_subcommands() {
        command = match command.find_subcommand(verb.get_name()) {
            Some(_) => command.mut_subcommand(verb.get_name(), |_| verb.clone()),
            None => command.subcommand(verb),
        };
    }
    command
}

/// What to do.
#[derive(Clone, Debug, Subcommand)]
pub enum CliCommand {
    /// Write a first configuration: from your AWS account or Kubernetes cluster, or from a few questions
    ///
    /// The file is in mode alert-only. What was guessed, or could not be carried over, is listed in the output and at
    /// the top of the file. Secrets are not copied: they become references to files.
    ///
    /// With `--blackbox`, a module without a target, or one that is not valid on this host, is written as a comment.
    /// `oauth2` becomes an `http_sequence`. A CEL condition is carried over if it joins `==`, `startsWith`, `endsWith`,
    /// `contains` and `matches` with `&&`. A DNS module without `query_type` asks for A records. Not carried over:
    /// `fail_if_ssl`, `fail_if_not_ssl`, several required body patterns, redirects together with `oauth2`, HTTP/3,
    /// regular expressions over DNS records, DNS over TLS, the ICMP options `ttl`, `payload_size` and `dont_fragment`,
    /// a source address except for ICMP, and the probers `unix` and `websocket`.
    ///
    /// `--route53-health-checks` needs `route53:ListHealthChecks`. Each health check becomes an `http`, `tcp` or
    /// `cloudwatch_alarm` probe, and a calculated one becomes a scenario. Inverted, disabled and recovery control
    /// checks are only listed. Route 53 does not verify certificates, so HTTPS probes get `insecure_skip_verify`.
    Init(init::InitArgs),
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
    /// Run the agent on a PostgreSQL machine: it fences the server and makes it a standby again
    ///
    /// Its configuration file is /etc/failoverd-agent/agent.toml, unless `--config` names another.
    Agent {
        /// Only check the agent's configuration and certificates
        #[arg(long)]
        check: bool,
    },
    /// Run one job of `exec.run` for the daemon, which describes it on the standard input
    #[command(hide = true)]
    SuperviseJob,
    /// Create and show the certificates of vantages (daemons and witnesses)
    #[command(subcommand)]
    Certs(certs::CertsCommand),
    /// Create, list and revoke API tokens
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Verify or list the records of the journal
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Check the configuration, and show the timing of each scenario
    Check {
        /// Skip the files and environment variables that the configuration names, if they are on another machine
        #[arg(long)]
        no_inspect: bool,
        /// Describe in sentences what would happen in each outage
        #[arg(long)]
        explain: bool,
        /// Simulate the loss of each region, probe and dependency, and list what is not covered or moves needlessly
        #[arg(long, conflicts_with = "explain")]
        what_if: bool,
    },
    /// Run the tests of a configuration in virtual time
    ///
    /// A test file says what happens when, and what is expected. It needs no secret, no network and no daemon. The
    /// exit code is 1 if a test fails, and 2 if a file has errors.
    #[command(after_help = test::EXAMPLE)]
    Test(test::TestArgs),
    /// Describe what a change of the configuration does to protection, recovery times and permissions
    ///
    /// Each side is loaded with the `conf.d` beside it. `!` marks a change that may weaken protection, slow a recovery
    /// or widen access. Of a changed parameter only the key is shown, because its value may be a secret. The exit code
    /// is 2 if a side has errors. With `--json`, each change has `topic`, `risky` and `text`.
    Diff(diff::DiffArgs),
    /// Load the changed configuration, wait for the result, and describe the changes
    Reload,
    /// Print the configuration with its declared services and `[each]` expanded into probes, scenarios and plans
    ///
    /// The output includes `conf.d` and the environment's overrides, but not the defaults. No secret is read, and a
    /// plain value that looks like one is replaced with `*`.
    Expand,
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
    ///
    /// Route 53 records are limited by name, type and action, tags by key, and S3 objects by prefix. The records of one
    /// hosted zone share a statement, so that they can change in one batch; if their names are too long for it,
    /// `_failoverd.*` stands for the TXT records that store the epoch. Beyond IAM's limit of 6,144 characters, the
    /// policy continues in `failoverd-2`. A note warns if a role needs more than 10 policies.
    ///
    /// `ACCOUNT` in the output means that the configuration names no account, or several: set `--account`. A key of
    /// `--kms-key` can be used only through the service that it encrypts, and its own policy must allow the account.
    /// `--json` also prints the trust policies of assumed roles.
    Iam(permissions::IamArgs),
    /// Print the RBAC manifests that the configuration needs, with no other permissions
    ///
    /// Each kubeconfig context gets one Role for each namespace, and one ClusterRole. Rules name single objects, except
    /// for `list` and most of `create`, where Kubernetes does not allow that. The ClusterRole may read Argo CD
    /// Applications, Flux Kustomizations and HelmReleases in all namespaces, so that readiness can detect whether they
    /// would undo a step.
    Rbac(permissions::RbacArgs),
    /// Dry run: show what each step of a plan would find now, without changing anything
    Plan {
        /// Service, or name of a plan; optional if there is only one
        #[arg(conflicts_with = "region")]
        name: Option<String>,
        /// The plans of a whole region
        #[command(flatten)]
        of: options::RegionArgs,
        /// Value for a parameter of the plan; can be repeated
        #[arg(long, value_name = "NAME=VALUE", value_parser = options::parse_key_value)]
        set: Vec<(String, String)>,
        /// Time limit for the dry run
        #[arg(long, value_name = "TIME", default_value = "15s")]
        within: HumanDuration,
    },
    /// Show whether each plan could run, as of the daemon's last check
    Readiness(readiness::ReadinessArgs),
    /// Show an overview: what has failed, and what is being done about it
    #[command(arg = Arg::new("service").value_name("SERVICE").help("Show only this service, and what it waits for"))]
    Status {
        /// List everything, including what is healthy
        #[arg(long)]
        all: bool,
    },
    /// `status SERVICE`. [`Self::Status`] keeps the fields that earlier releases have published.
    #[command(skip)]
    #[doc(hidden)]
    ServiceStatus {
        /// The only service to show.
        service: String,
        /// As in [`Self::Status`].
        all: bool,
    },
    /// Show where each service runs, whether it is protected, and its predicted recovery time and data loss
    Services {
        /// Show only this service
        service: Option<String>,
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
    /// List the regional events, or show the services of one
    Events {
        /// Regional event to show, or one of its incidents
        name: Option<String>,
        /// Show the newest N, at most 100 [default: 20]
        #[arg(long, value_name = "N", conflicts_with = "name")]
        limit: Option<usize>,
    },
    /// Show why no failover happens now, what would change that, and when
    Explain {
        /// Show only this service or scenario
        scenario: Option<String>,
        /// Also list the guards that pass or do not apply
        #[arg(long)]
        all: bool,
    },
    /// Approve a failover: shows the plan first, and approves only that plan
    Approve(approve::ApproveArgs),
    /// Deny a failover; `failoverd approve` undoes that
    #[command(mut_arg("except", options::without_required_region))]
    Deny {
        /// Service, regional event or incident to deny; optional if only one waits for approval
        #[arg(conflicts_with = "region")]
        incident: Option<String>,
        /// Deny for a whole region
        #[command(flatten)]
        of: options::RegionArgs,
    },
    /// Acknowledge a regional event or an incident
    Ack {
        /// Service, regional event or incident to acknowledge; optional if only one is open
        incident: Option<String>,
    },
    /// Open an incident for something that no probe can see, such as a leaked key
    Declare(declare::DeclareArgs),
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
        /// Service or run to abort [default: the active one]
        run: Option<String>,
        /// Abort all runs that can be aborted
        #[arg(long, conflicts_with = "run")]
        all: bool,
    },
    /// Pause: start no new runs and no new steps; with --for, start a maintenance window
    Pause {
        /// Pause only this run: start none of its further steps
        #[arg(long)]
        run: Option<String>,
        /// The maintenance window.
        #[command(flatten)]
        window: pause::StartWindowArgs,
    },
    /// End the pause or a maintenance window
    Resume {
        /// End the pause of this run only
        #[arg(long)]
        run: Option<String>,
        /// End the pause of every run that was paused with --run
        #[arg(long, conflicts_with_all = ["run", "service", "probe"])]
        all_runs: bool,
        /// The maintenance window.
        #[command(flatten)]
        window: pause::EndWindowArgs,
    },
    /// Set the mode, which overrides the configuration until it is set again
    Mode {
        /// New mode
        mode: mode::ModeArg,
    },
    /// Fail a service over now, or retry its failover if a step has failed
    #[command(arg = Arg::new("to").long("to").value_name("REGION").conflicts_with("region").help("Region to make the primary; the same as SERVICE@REGION"))]
    Failover(failover::FailoverArgs),
    /// Bring a service back to its first region without losing a write
    ///
    /// That region is first made a standby, if it is none yet. The command waits for that, and then switches over. If
    /// you interrupt it, the service stays where it is, and you can repeat the command. For a scenario of your own, it
    /// runs the scenario's `failback` plan.
    Failback(failover::FailbackArgs),
    /// Move a service to another of its regions without losing a write
    Switchover(switchover::SwitchoverArgs),
    /// Make a region that has returned a standby of the active region again
    Reprotect(reprotect::ReprotectArgs),
    /// Run a plan now, with parameters
    Execute(execute::ExecuteArgs),
    /// Run a drill of a plan on stand-ins, or list all drills
    Drill(drill::DrillArgs),
    /// Show the recovery-time matrix: objectives, measured times and the last drill of each scenario
    ///
    /// The verdict is `meets`, `does not meet` (the last drill failed, the 95th percentile is above the RTO, or the
    /// loss is above the RPO), `no evidence`, `drill overdue` or `no plan`. LOSS is the largest loss of the scenario's
    /// runs, measured or else predicted; without runs, that of its drills. `4 drills, 43 s before` means that 43 s for
    /// detection and confirmation were added to the times of four drills.
    Matrix(matrix::MatrixArgs),
    /// Show what alert-only mode would have done, and how people graded it
    Scorecard(scorecard::ScorecardArgs),
    /// Grade what alert-only mode would have done in an incident
    Grade(grade::GradeArgs),
    /// Show the availability and the error budget of each service
    Slo,
    /// List the runs, or show one with its steps
    Runs {
        /// Run to show, or a service for its newest run
        id: Option<String>,
        /// Show the newest N [default: 100 at a terminal, otherwise all]
        #[arg(long, value_name = "N", conflicts_with = "id")]
        limit: Option<usize>,
    },
    /// List the follow-ups that incidents left for people, or mark one as done
    #[command(subcommand, alias = "duty")]
    FollowUp(follow_up::FollowUpCommand),
    /// Test the receivers of notices
    #[command(subcommand)]
    Notify(notify::NotifyCommand),
    /// List the notifications that were not delivered, and why
    Notices,
    /// Set up several daemons, or check them
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Show which of several daemons leads, and which ones are available
    Members,
    /// Make another of several daemons the leader, before you upgrade or stop this one
    HandOver {
        /// Name of the new leader [default: the first one that takes over]
        to: Option<String>,
    },
    /// Retry, skip, approve or complete a step that waits for a person
    #[command(subcommand)]
    Step(step::StepCommand),
    /// Replay probe results, to compare detection settings
    ///
    /// A CSV file has one row for each probe result, in any order, at most 10 million. `time` is RFC 3339 or seconds
    /// since 1970, and `health` is up, down, unknown, 1 or 0. A Prometheus query returns one series. The default,
    /// `failoverd_probe_health`, has only the verdicts. Prometheus repeats the last sample of a series without an end
    /// marker for up to five minutes.
    ///
    /// `--sweep` takes `fall`, `rise`, `interval`, `fast_interval`, `timeout`, `max_age` and `confirm_for`, for all or
    /// for one (`api.fall`), in at most 500 combinations. A range of durations is tried in the steps 1, 2, 3, 5, 10,
    /// 15, 20, 30 and 45 s. Settings that `check` rejects are left out.
    ///
    /// The replay assumes mode auto, that all vantages agreed, and that the RPO was met. A probe without results is up,
    /// and is unknown after a gap of three intervals. A failure without a cause and a latency took the whole timeout. A
    /// run takes as long as its critical path. Near a limit the result depends on when the probes start, so use
    /// `--phases` or leave a margin.
    ///
    /// CALLED OFF counts runs that the precheck would have aborted. DETECT and ACT are the times from the first failed
    /// result to the verdict and to the first change. `~` marks a setting that probes more often than was recorded. The
    /// exit code is 1 if no setting handles all of `--outages`.
    Backtest(backtest::BacktestArgs),
    /// Print the report of an incident as Markdown, HTML or JSON
    Report(report::ReportArgs),
    /// Replay the recorded inputs of an incident, and check that the decisions are the same
    ///
    /// Each result is compared byte for byte, and each record with the journal. The output names the first difference,
    /// missing inputs, a recording that was altered, and one of another version. The exit code is 1 unless the
    /// recording is complete and all results are the same. No daemon needs to run.
    Replay(replay::ReplayArgs),
    /// Print the completion script for a shell
    Completions {
        /// Name of the shell
        shell: clap_complete::Shell,
    },
    /// Print a man page, or write all of them: commands, configuration, actions, probes, metrics and the API
    Man(man::ManArgs),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clap_definition_is_valid() {
        CommandLine::command().debug_assert();
    }

    #[test]
    fn added_verbs_join_and_replace_the_released_ones() {
        #[derive(Debug, PartialEq, Subcommand)]
        enum Added {
            Greet,
            Reload {
                #[arg(long)]
                gently: bool,
            },
        }
        let parse = |line: &str| {
            let matches = with_verbs::<Added>(Cli::command()).try_get_matches_from(line.split(' ')).unwrap();
            Added::from_arg_matches(&matches).ok()
        };
        assert_eq!(parse("failoverd greet --json"), Some(Added::Greet));
        assert_eq!(parse("failoverd reload --gently"), Some(Added::Reload { gently: true }));
        assert_eq!(parse("failoverd status"), None);
    }

    #[test]
    fn help_lists_each_subcommand_once_within_80_columns() {
        let [short, mut listed]: [Vec<&str>; 2] = [help::TEMPLATE, help::FULL_TEMPLATE]
            .map(|text| text.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).collect());
        assert_eq!(short.iter().filter(|name| listed.contains(name)).count(), 16);
        let cli = CommandLine::command();
        let visible = cli.get_subcommands().filter(|command| !command.is_hide_set());
        let mut defined: Vec<&str> = visible.map(clap::Command::get_name).collect();
        listed.sort_unstable();
        defined.sort_unstable();
        assert_eq!(listed, defined);
        assert!(
            [help::TEMPLATE, help::FULL_TEMPLATE, help::AFTER_HELP]
                .into_iter()
                .flat_map(str::lines)
                .all(|line| line.len() <= 80)
        );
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
