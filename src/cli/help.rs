//! The text of `failoverd --help`. clap cannot group subcommands, so their list is written here.

use clap::builder::{Resettable, StyledStr};

/// The template of `--help`: the commands that take declared services through an outage and back.
pub(super) const TEMPLATE: &str = "\
{about-with-newline}
{usage-heading} {usage}

Start here:
  init         Write a first configuration
  check        Check the configuration, and show the timing of each service
  run          Run the daemon
  status       Show what has failed, what is being done, and what you can do
  services     Show where each service runs, and whether it is protected
  reload       Load the changed configuration, and show the result
  pause        Stop acting during maintenance, until `resume`

In an outage:
  explain      Show why no failover happens now, and what would change that
  ack          Say that you have the page, so that it is not escalated
  approve      Approve a failover, after you have seen what it costs
  deny         Deny a failover
  failover     Fail a service over now, or retry its failover
  step         Retry or skip the step at which a run has stopped

Afterwards:
  reprotect    Make a region that has returned a standby again
  failback     Bring a service back to its first region without losing a write
  switchover   Move a service to any of its regions without losing a write

`failoverd --help-all` lists all commands.

Options:
{options}{after-help}";

/// The template of `--help-all`, with all subcommands grouped by task.
pub(super) const FULL_TEMPLATE: &str = "\
{about-with-newline}
{usage-heading} {usage}

Set up:
  init         Write a first configuration
  check        Check the configuration, and show the timing of each service
  run          Run the daemon
  test         Run the tests of a configuration in virtual time
  diff         Describe what a change of the configuration does
  reload       Load the changed configuration, and show the result
  plan         Dry run: show what each step of a plan would find now
  notify       Test the receivers of notices
  expand       Print the configuration with services and templates expanded
  actions      List the actions that a step can run
  probes       List the kinds of probes
  iam          Print the IAM policies that the configuration needs
  rbac         Print the RBAC manifests that the configuration needs
  token        Create, list and revoke API tokens
  agent        Run the agent on a database machine
  schema       Print the JSON Schema of the configuration
  completions  Print the completion script for a shell
  man          Print the man pages

Every day:
  status       Show what has failed, and what is being done about it
  services     Show where each service runs, and whether it is protected
  readiness    Show whether each plan could run
  drill        Rehearse a plan on stand-ins
  switchover   Move a service to another region without losing a write
  execute      Run a plan now, with parameters
  pause        Start nothing new, or start a maintenance window
  resume       End the pause or a maintenance window
  mode         Set the mode: alert-only, approve or auto
  notices      List the notices that were not delivered

In an incident:
  events       List the regional events, or show the services of one
  incidents    List the incidents, or show one with its timeline
  explain      Show why no failover happens now, and what would change that
  ack          Acknowledge a regional event or an incident
  approve      Approve a failover
  deny         Deny a failover
  failover     Fail a service over now, or retry its failover
  watch        Follow the status live
  runs         List the runs, or show one with its steps
  step         Retry, skip, approve or complete a step
  abort        Abort a run and undo its changes
  restore      Bring deleted rows or a dropped table back from a backup
  declare      Open an incident that no probe can detect
  close        Close an incident that was declared

Afterwards:
  reprotect    Make a region that has returned a standby again
  failback     Bring a service back to its first region
  report       Print the report of an incident
  follow-up    List or complete the follow-ups of incidents
  matrix       Compare measured recovery times with the objectives
  slo          Show the availability and the error budget of each service
  scorecard    Show what alert-only mode would have done
  grade        Grade what alert-only mode would have done
  backtest     Replay recorded checks, to compare detection settings
  replay       Replay an incident, and compare the decisions
  audit        Verify or list the records of the journal

Several daemons:
  cluster      Set up several daemons, or check them
  members      Show which daemon leads, and which ones are available
  hand-over    Make another daemon the leader
  witness      Run a witness, which probes from elsewhere and votes
  certs        Create and show the certificates of daemons and witnesses

Options:
{options}{after-help}";

/// The end of the help. The manual takes its table of exit codes from here.
pub(super) const AFTER_HELP: &str = "\
Exit codes:
  0  the command succeeded
  1  the command failed
  2  the configuration or the command line is wrong
  3  refused: by a guard, or because you lack the role
  4  the daemon cannot be reached
  5  readiness: a plan is not ready
  6  readiness: some checks could not be made

`failoverd COMMAND --help` shows the options of a command.";

/// The most common use of each command.
const EXAMPLES: &str = r#"
init --aws --primary-region us-east-1 --backup-region us-west-2
check
run --config failoverd.toml
test --random 100
diff failoverd.toml new.toml
reload
plan shop
notify test pager
expand
actions postgres.promote
probes http
iam --account 123456789012
rbac failoverd.toml --document=west
token create ci --role operator --expires 90d
token list
token revoke ci
agent --check
schema
completions bash
man --out man
status
services
readiness --now
drill shop --target staging --watch
switchover shop --to west --watch
execute rollback --set app=api
pause --service shop --for 30m --reason upgrade
resume --service shop
mode approve
notices
events
incidents --limit 5
explain shop
ack
approve shop --watch
deny shop
failover shop --watch
watch
runs --limit 5
step retry promote-postgres
step skip healthy
step approve cutover
step done call-bank
abort
restore shop --to 14:29 --table orders --table payments
declare P0 "A payment key has leaked" --since 20m
close --note "The key is replaced"
reprotect shop --watch
failback shop --watch
report shop
follow-up list
follow-up done INC-20270115-001 post-mortem
matrix --markdown
slo
scorecard
grade INC-20270115-001 right
backtest --history --sweep fall=2..4
replay INC-20270115-001
audit verify
audit list --last 20
cluster init --members a=10.0.1.5@east,b=10.0.2.5@west,c=10.0.3.5@north
cluster check
members
hand-over b
witness north
certs init
certs issue north --domain north --host witness.shop.example
certs show north.crt"#;

fn examples_of(command: &str) -> impl Iterator<Item = &'static str> {
    EXAMPLES
        .lines()
        .filter(move |line| line.strip_prefix(command).is_some_and(|rest| rest.is_empty() || rest.starts_with(' ')))
}

/// Lays out the help of each subcommand: its purpose, an example, its own options, the global ones, and then details.
/// `parent` is the start of its full name.
pub(super) fn with_examples(command: clap::Command, parent: &str) -> clap::Command {
    let apart = |arg: clap::Arg| if arg.is_global_set() { arg.help_heading("Global options") } else { arg };
    command.mut_args(apart).mut_subcommands(|verb| {
        let name = format!("{parent}{}", verb.get_name());
        let examples: String = examples_of(&name).map(|line| format!("  failoverd {line}\n")).collect();
        let long = verb.get_long_about().map(ToString::to_string).unwrap_or_default();
        let details = long.split_once("\n\n").map(|(_, details)| details.to_owned());
        let end: Vec<String> = details.into_iter().chain(verb.get_after_help().map(ToString::to_string)).collect();
        let verb = if long.is_empty() { verb } else { verb.after_long_help(end.join("\n\n")) };
        let template = format!(
            "{{about-with-newline}}\nExample:\n{examples}\n{{usage-heading}} {{usage}}\n\n{{all-args}}{{after-help}}"
        );
        let verb = verb.long_about(Resettable::<StyledStr>::Reset).help_template(template);
        with_examples(verb, &format!("{name} "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::CommandLine;

    #[test]
    fn each_command_has_an_example_that_it_accepts() {
        let cli = with_examples(CommandLine::command(), "");
        for verb in cli.get_subcommands().filter(|verb| !verb.is_hide_set()) {
            let own = verb.get_subcommands().map(|own| format!("{} {}", verb.get_name(), own.get_name()));
            for name in own.chain([verb.get_name().to_owned()]) {
                assert!(examples_of(&name).next().is_some(), "{name}");
            }
        }
        for example in EXAMPLES.trim().lines() {
            let words = example.split('"').enumerate().flat_map(|(index, text)| match index % 2 {
                0 => text.split_whitespace().collect(),
                _ => vec![text],
            });
            let parsed = cli.clone().try_get_matches_from(std::iter::once("failoverd").chain(words));
            parsed.unwrap_or_else(|error| panic!("{example}: {error}"));
        }
    }
}
