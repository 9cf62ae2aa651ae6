//! The command line, as it is parsed, with the role that each verb needs.

use clap::{Arg, CommandFactory};

use super::super::args::{Cli, ModeArg};
use super::super::pages::{Rows, Section};
use super::Page;
use kernel::Command;
use kernel::event::rights::rule_of;
use kernel::model::access::Role;

/// What a verb asks the daemon for.
enum Asks {
    /// It needs no daemon, or can do without.
    Nothing,
    View,
    Gives(Vec<Command>),
}

/// By the verb's full name.
fn asks(verb: &str) -> Asks {
    let incident = || "INC-20261221-001".into();
    let mode = |mode: ModeArg| Command::Mode { mode: mode.mode() };
    let given = match verb {
        "approve" => Command::Approve { incident: incident(), plan_hash: None, epoch: None, allow_data_loss: None },
        "deny" => Command::Deny { incident: incident() },
        "ack" => Command::Ack { incident: incident() },
        "declare" => Command::Declare {
            severity: kernel::model::Severity("P1".into()),
            what: "A key has leaked".into(),
            since: None,
            public: false,
        },
        "close" => Command::Close { incident: incident(), note: None },
        "abort" => Command::Abort { run: None, all: false },
        "pause" => Command::Pause,
        "resume" => Command::Resume,
        "mode" => {
            return Asks::Gives(
                [ModeArg::Approve, ModeArg::AlertOnly, ModeArg::Auto, ModeArg::Config].map(mode).into(),
            );
        }
        "failover" => Command::Failover { scenario: "shop".into(), allow_data_loss: None },
        "failback" => Command::Failback { scenario: "shop".into(), discard: false },
        "execute" => Command::Execute {
            plan: "failover".into(),
            parameters: kernel::model::Given::default(),
            kind: kernel::model::RunKind::default(),
            allow_data_loss: None,
            incident: None,
            anyway: false,
        },
        "drill" => Command::Drill { plan: "failover".into(), target: None },
        "grade" => return Asks::Gives(vec![super::api::grade()]),
        "token create" => Command::TokenCreate {
            name: "ci".into(),
            role: Role::Viewer,
            expires: kernel::model::HumanDuration::secs(3600),
            hash: "…".into(),
        },
        "token revoke" => Command::TokenRevoke { name: "ci".into() },
        "hand-over" => Command::HandOver { to: None },
        "follow-up done" => Command::DutyDone { incident: incident(), duty: "post-mortem".into(), note: None },
        "step retry" => Command::StepRetry { run: None, all: false, step: "promote".into() },
        "step skip" => Command::StepSkip { run: None, step: "promote".into() },
        "step approve" => Command::StepApprove { run: None, step: "cutover".into() },
        "step done" => Command::StepDone { run: None, step: "call-bank".into(), note: None },
        "init" | "run" | "witness" | "certs init" | "certs issue" | "certs show" | "audit verify" | "audit list"
        | "check" | "schema" | "actions" | "probes" | "iam" | "rbac" | "plan" | "backtest" | "replay"
        | "completions" | "man" | "cluster init" | "cluster check" => {
            return Asks::Nothing;
        }
        _ => return Asks::View,
    };
    Asks::Gives(vec![given])
}

/// Every command that a verb gives, for the page of the API too.
pub(super) fn given() -> Vec<Command> {
    let verbs = verbs();
    verbs
        .iter()
        .flat_map(|(name, _)| match asks(name) {
            Asks::Gives(commands) => commands,
            Asks::Nothing | Asks::View => Vec::new(),
        })
        .collect()
}

fn role(verb: &str) -> String {
    match asks(verb) {
        Asks::Nothing => String::new(),
        Asks::View if verb == "token list" => format!("Role: {}.", Role::Operator),
        Asks::View => format!("Role: {}.", Role::Viewer),
        Asks::Gives(commands) => {
            let Some(rule) = commands.first().map(rule_of) else { return String::new() };
            match rule.approver_if {
                "" => format!("Role: {}.", rule.least),
                when => format!("Role: {}, or {} where {when}.", rule.least, Role::Approver),
            }
        }
    }
}

/// Those that can be typed, by their full names, in the order of the help text.
fn verbs() -> Vec<(String, clap::Command)> {
    let mut all = Vec::new();
    let mut cli = Cli::command();
    cli.build();
    for verb in cli.get_subcommands().filter(|verb| !verb.is_hide_set()) {
        if verb.has_subcommands() {
            let parts =
                verb.get_subcommands().map(|part| (format!("{} {}", verb.get_name(), part.get_name()), part.clone()));
            all.extend(parts);
        } else {
            all.push((verb.get_name().to_owned(), verb.clone()));
        }
    }
    all
}

/// How it is written: `--state[=FILE]`, `-y, --yes`, `<PLAN>`.
fn written(arg: &Arg) -> String {
    let values: Vec<String> = arg.get_value_names().into_iter().flatten().map(ToString::to_string).collect();
    let takes = arg.get_action().takes_values();
    if arg.is_positional() {
        let name = values.join(" ");
        return if arg.is_required_set() { format!("<{name}>") } else { format!("[{name}]") };
    }
    let mut text = arg.get_short().map(|short| format!("-{short}, ")).unwrap_or_default();
    text.push_str(&format!("--{}", arg.get_long().unwrap_or_default()));
    if takes {
        let optional = arg.get_num_args().is_some_and(|many| many.min_values() == 0);
        text.push_str(&if optional { format!("[={}]", values.join(" ")) } else { format!(" {}", values.join(" ")) });
    }
    text
}

fn arguments<'a>(of: impl Iterator<Item = &'a Arg>) -> Rows {
    let row = |arg: &Arg| {
        let mut about = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
        let given: Vec<String> = arg.get_default_values().iter().map(|value| value.to_string_lossy().into()).collect();
        if !given.is_empty() && arg.get_action().takes_values() {
            about.push_str(&format!(" [default: {}]", given.join(" ")));
        }
        let values: Vec<String> = arg
            .get_possible_values()
            .iter()
            .map(|value| match value.get_help() {
                Some(help) => format!("`{}`: {help}", value.get_name()),
                None => format!("`{}`", value.get_name()),
            })
            .collect();
        if !values.is_empty() && arg.get_action().takes_values() {
            about.push_str(&format!("\n\n{}", values.join("; ")));
        }
        vec![format!("`{}`", written(arg)), about]
    };
    Rows { columns: vec!["argument", "meaning"], rows: of.map(row).collect() }
}

/// Each verb that changes something, with its rule.
fn who_may() -> Vec<Vec<String>> {
    let row = |(name, _): (String, clap::Command)| {
        let Asks::Gives(commands) = asks(&name) else { return None };
        let rule = rule_of(commands.first()?);
        Some([format!("`{name}`"), rule.least.to_string(), rule.approver_if.into(), rule.persons_if.into()].into())
    };
    let calls_outside = vec!["`readiness --now`".into(), Role::Operator.to_string(), String::new(), String::new()];
    verbs().into_iter().filter_map(row).chain([calls_outside]).collect()
}

pub(super) fn page() -> Page {
    let cli = Cli::command();
    let after = cli.get_after_help().map(ToString::to_string).unwrap_or_default();
    let code = |line: &str| {
        let (code, means) = line.trim().split_once("  ")?;
        code.parse::<u8>().ok().map(|code| vec![format!("`{code}`"), means.trim().to_owned()])
    };
    let mut sections = vec![
        Section {
            title: "Every command".into(),
            tables: vec![arguments(cli.get_arguments().filter(|arg| arg.is_global_set()))],
            ..Section::default()
        },
        Section {
            title: "Who may".into(),
            text:
                "Several persons are as many as `approvals` says. All that is not here only shows, and needs a viewer."
                    .into(),
            tables: vec![Rows {
                columns: vec!["command", "least role", "an approver, where", "several persons, where"],
                rows: who_may(),
            }],
        },
        Section {
            title: "Exit codes".into(),
            tables: vec![Rows { columns: vec!["code", "meaning"], rows: after.lines().filter_map(code).collect() }],
            ..Section::default()
        },
        Section {
            title: "Signals".into(),
            text: "The daemon takes these signals:".into(),
            tables: vec![Rows {
                columns: vec!["signal", "effect"],
                rows: SIGNALS
                    .iter()
                    .map(|(signal, effect)| vec![format!("`{signal}`"), (*effect).to_owned()])
                    .collect(),
            }],
        },
    ];
    sections.extend(verbs().into_iter().map(|(name, verb)| {
        let about = verb.get_long_about().or(verb.get_about()).map(ToString::to_string).unwrap_or_default();
        let end = if about.ends_with(['.', '?', '!']) { "" } else { "." };
        let own = arguments(verb.get_arguments().filter(|arg| !arg.is_global_set() && arg.get_id() != "help"));
        Section::new(format!("`failoverd {name}`"), format!("{about}{end} {}", role(&name)).trim().into(), vec![own])
    }));
    Page {
        file: "commands",
        man: ("failoverd", "1"),
        title: "Commands",
        about: "`failoverd VERB --help` prints the same.\n\n\
                A command that asks the daemon needs a role. Root and the daemon's own user have every role; others have what \
                `[control]` gives them as `viewers`, `operators` or `approvers`, each a user or an `@group`. A role includes \
                those before it. Every command is journaled, also a refused one (at most \
                20 a minute of one user's who lacks the role)."
            .into(),
        sections,
    }
}

const SIGNALS: [(&str, &str); 4] = [
    (
        "HUP",
        "Reload the configuration. An invalid one changes nothing. A running plan is never changed, and a probe whose target \
         is the same keeps its state.",
    ),
    ("USR1", "Carry out `daemon.manual_scenario`, with the same guards as `failover`."),
    ("USR2", "Pause, or resume."),
    ("TERM, INT", "Finish the call that is under way, then exit. The next start continues the run."),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verb_that_moves_the_service_needs_an_approver() {
        for verb in ["failover", "approve", "step skip", "drill"] {
            assert_eq!(role(verb), "Role: approver.", "{verb}");
        }
        assert_eq!(role("mode"), "Role: operator, or approver where the mode is freer than the one in force.");
        assert_eq!(role("check"), "");
        assert_eq!(role("status"), "Role: viewer.");
    }

    #[test]
    fn arguments_are_written_as_they_are_typed() {
        let verbs = verbs();
        let of = |verb: &str| {
            let (_, found) = verbs.iter().find(|(name, _)| name == verb).unwrap();
            found.get_arguments().map(written).collect::<Vec<_>>()
        };
        assert!(of("report").contains(&"--state[=FILE]".to_owned()), "{:?}", of("report"));
        assert!(of("approve").contains(&"-y, --yes".to_owned()));
        assert!(of("execute").contains(&"<PLAN>".to_owned()));
        assert!(of("plan").contains(&"[NAME]".to_owned()));
    }
}
