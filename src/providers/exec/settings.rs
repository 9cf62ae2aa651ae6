//! Parameters of `exec.run`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::observer::{Observer, Question};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::trust::FilePurpose;
use crate::sdk::config::validators::validate_nonzero;
use crate::sdk::config::values::secret::SecretText;
use crate::sdk::config::{secret_validators, trust};
use crate::sdk::sanitize::redact::redact;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Repeat, ResourceKind, Syntax, Touch};

/// `exec.run` runs a program on this host, without a shell. Done when its exit code is one of `success`. It cannot be
/// undone. A program that changes something has at most 30 seconds, unless it is a `job`.
///
/// With another exit code the step fails, or the program is tried again if there is `observe` or `idempotent = true`.
/// If a signal or the time limit ended it, the outcome is unknown: `observe` then checks it, or `idempotent = true`
/// repeats the program. Otherwise the run stops and needs you.
///
/// The environment contains only the variables of `env`, `PATH`, `FAILOVERD_RUN`, `FAILOVERD_STEP`, `FAILOVERD_EPOCH`
/// and `FAILOVERD_ATTEMPT`. The program can pass on the epoch, and use run and step as an idempotency key.
///
/// At the time limit the program gets SIGTERM, then SIGKILL, together with everything that it started. What a failed
/// program left running is ended too. What a successful one left running continues, unless it is a job. If an earlier
/// attempt of the step still runs, the step waits for it and does not start another.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExecRun {
    /// Absolute path of the program, and its arguments. Everybody on the host can read them, so put secrets into `env`.
    pub argv: Vec<String>,
    /// Runs the program as a job (default: false). A job may run until the `timeout` of its step, survives a restart of
    /// the daemon, and shows its output in `failoverd runs`. If it fails, the step fails at once, and only
    /// `failoverd step retry` starts it again. Only a job has outputs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub job: bool,
    /// Environment variables. Use a secret reference for a secret value: `{ file = "…" }`. The default `PATH` is
    /// `/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin`.
    #[serde(default)]
    pub env: BTreeMap<String, SecretText>,
    /// Working directory (default: `/`).
    pub directory: Option<PathBuf>,
    /// User that runs the program: a name from `/etc/passwd`, or a number (default: the user of failoverd). The program
    /// gets the primary group of this user and no other groups.
    pub user: Option<String>,
    /// Text for the standard input (default: none).
    pub stdin: Option<String>,
    /// Number of bytes that are kept of standard output, and of standard error (default: 65536, minimum: 4096). Of a
    /// longer output, the end is kept. For a job, the size at which its log is rotated (default: 4 MiB).
    pub output_limit: Option<u32>,
    /// Time limit for one execution (default: 20s). With `effect = "verify"`, the `timeout` of the step limits all
    /// executions together. Not for a job.
    pub time_limit: Option<HumanDuration>,
    /// Exit codes that mean success (default: 0).
    #[serde(default)]
    pub success: Vec<u8>,
    /// Program that checks whether the change was made, and its arguments. Exit code 0 means yes, 1 means no, and any
    /// other that it is unknown. It runs with the same environment, directory and user.
    ///
    /// For a step that starts or stops a process, put `running` or `stopped` before a command that asks for its status.
    /// Exit code 0 then means that it runs, and 1 to 3 that it does not. Readiness runs that command, and the step's
    /// program may take until the `timeout` of the step.
    pub observe: Option<Vec<String>>,
    /// Whether the program can safely run twice (default: false).
    #[serde(default)]
    pub idempotent: bool,
    /// Kind of change, for the guards: `call` (default), `notify`, `fence`, `route`, or `verify` for a program that
    /// changes nothing. That one is repeated until it succeeds, unless it is a job.
    #[serde(default)]
    pub effect: ExecEffect,
}

/// What kind of change an `exec.run` is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ExecEffect {
    /// Anything.
    #[default]
    Call,
    /// Notifies people; its failure never fails a run.
    Notify,
    /// Stops the old primary; every promotion of the plan has to come after it.
    Fence,
    /// Moves traffic.
    Route,
    /// Changes nothing.
    Verify,
}

/// Maximum share of an apply's 30 seconds that a program may use.
const MAX_APPLY_TIME: HumanDuration = HumanDuration::secs(25);

/// Minimum value of `output_limit`.
const MIN_OUTPUT_BYTES: u32 = 4096;

impl RequiredPermissions for ExecRun {
    const NEEDS: &'static [Requirement<Self>] =
        &[Requirement::manual("the right to execute the program; `user` needs root")];
}

impl Parameters for ExecRun {
    metadata!(messages = &["/stdin"]);

    fn makes(&self) -> bool {
        !self.controls_process()
    }

    fn effect(&self) -> EffectKind {
        match self.effect {
            ExecEffect::Call if self.controls_process() => EffectKind::Scale,
            ExecEffect::Call => EffectKind::Call,
            ExecEffect::Notify => EffectKind::Notify,
            ExecEffect::Fence => EffectKind::Fence,
            ExecEffect::Route => EffectKind::Route,
            ExecEffect::Verify => EffectKind::Verify,
        }
    }

    fn repeat(&self) -> Repeat {
        if self.observe.is_some() || self.effect == ExecEffect::Verify {
            Repeat::ByObservation
        } else if self.idempotent {
            Repeat::AtLeastOnce
        } else {
            Repeat::Never
        }
    }

    fn target(&self) -> String {
        redact(&self.argv.join(" "), &[])
    }

    fn touches(&self) -> Vec<Touch> {
        let changes = self.effect != ExecEffect::Verify;
        changes.then(|| Touch::new(ResourceKind::Program, [self.target()])).into_iter().collect()
    }

    fn estimate(&self) -> HumanDuration {
        HumanDuration::secs(if self.job { 300 } else { 5 })
    }

    fn works(&self) -> bool {
        self.job || self.controls_process()
    }

    fn outputs(&self) -> &'static [Output] {
        if self.job { Self::OUTPUTS } else { &[] }
    }

    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        let (argv, index) = self.word_at(pointer)?;
        let (option, before) = argv.get(..index)?.split_last()?;
        let is_script = before.iter().any(|word| is_shell(word)) && option.starts_with('-') && option.ends_with('c');
        (is_script || remote_command_index(argv).is_some_and(|first| first <= index)).then_some(Syntax::Shell)
    }

    fn is_joined_by_program(&self, pointer: &str) -> bool {
        self.word_at(pointer).is_some_and(|(argv, index)| remote_command_index(argv).is_some_and(|first| first < index))
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        check_command(report, &at.key("argv"), &self.argv);
        if let Some(observer) = self.observer() {
            check_command(report, &at.key("observe"), observer.argv);
        }
        for (name, value) in &self.env {
            secret_validators::validate_variable(report, &at.key("env"), name, value);
        }
        self.check_limits(at, report);
        self.check_contradictions(at, report);
        if let Some(directory) = self.directory.as_deref() {
            if !directory.is_absolute() {
                let fix = "write the whole path, starting with `/`";
                report.error("not_absolute", &at.key("directory"), "this is not an absolute path", fix);
            } else if report.inspects() && !directory.is_dir() {
                let message = format!("there is no directory {} here", directory.display());
                report.warn("file_not_readable", &at.key("directory"), message, "create it");
            }
        }
    }
}

impl ExecRun {
    /// The outputs of a job.
    pub const OUTPUTS: &'static [Output] = &[
        Output { name: "last_line", meaning: "the last line that the job wrote", sample: "sample" },
        Output { name: "log", meaning: "the path of the job's log", sample: "/var/lib/failoverd/sample" },
    ];

    /// Returns the command that a JSON pointer leads into, and the index in it.
    fn word_at(&self, pointer: &str) -> Option<(&[String], usize)> {
        let (list, index) = pointer.rsplit_once('/')?;
        let argv = match list {
            "/argv" => &self.argv,
            "/observe" => self.observe.as_ref()?,
            _ => return None,
        };
        Some((argv, index.parse().ok()?))
    }

    pub(super) fn observer(&self) -> Option<Observer<'_>> {
        self.observe.as_deref().map(Observer::parse)
    }

    /// True for a step that starts or stops a process.
    pub(super) fn controls_process(&self) -> bool {
        self.observer().is_some_and(|observer| observer.question != Question::Done)
    }

    fn check_limits(&self, at: &Path, report: &mut Report<'_>) {
        validate_nonzero(report, &at.key("time_limit"), self.time_limit);
        if self.job && self.time_limit.is_some() {
            let fix = "write it as the `timeout` of the step";
            report.error("contradiction", &at.key("time_limit"), "a job runs until its step times out", fix);
        } else if self.effect != ExecEffect::Verify
            && !self.works()
            && self.time_limit.is_some_and(|limit| limit > MAX_APPLY_TIME)
        {
            report.warn(
                "longer_than_apply",
                &at.key("time_limit"),
                format!("an apply is given up after 30s, and the program is killed after {MAX_APPLY_TIME} of it"),
                "write `job = true` in its place, and give the step a `timeout`",
            );
        }
        if self.output_limit.is_some_and(|limit| limit < MIN_OUTPUT_BYTES) {
            let message = format!("this is less than {MIN_OUTPUT_BYTES} bytes");
            report.error("too_small", &at.key("output_limit"), message, "write 4096 or more, or leave it out");
        }
    }

    fn check_contradictions(&self, at: &Path, report: &mut Report<'_>) {
        if self.effect != ExecEffect::Verify {
            return;
        }
        for (key, is_set) in [("observe", self.observe.is_some()), ("idempotent", self.idempotent)] {
            if is_set {
                let message = format!("a read-only program needs no `{key}`");
                report.error("contradiction", &at.key(key), message, "leave it out");
            }
        }
    }
}

/// Validates a command line: the program must have an absolute path, and no argument should contain a secret.
pub(crate) fn check_command(report: &mut Report<'_>, at: &Path, argv: &[String]) {
    let Some((path, arguments)) = argv.split_first() else {
        report.error("empty", at, "this names no program", "write the program's absolute path, then its arguments");
        return;
    };
    if argv.iter().any(|argument| argument.contains('\0')) {
        report.error("bad_argument", at, "an argument cannot hold a NUL character", "leave it out");
    }
    if !path.starts_with('/') {
        report.error(
            "not_absolute",
            &at.index(0),
            format!("`{path}` is not an absolute path, and PATH is not searched for it"),
            format!("write where it is (`command -v {path}`)"),
        );
        return;
    }
    for (index, argument) in argv.iter().enumerate() {
        if may_hold_secret(argument) {
            report.hide(&at.index(index));
            report.warn(
                "plain_secret",
                &at.index(index),
                "this looks like a secret, which everybody on the host could read in the list of processes",
                "pass it in the environment, by reference; then change the secret: it was readable",
            );
        }
    }
    if is_shell(path)
        && arguments
            .iter()
            .any(|argument| argument.starts_with('-') && !argument.starts_with("--") && argument.contains('c'))
    {
        report.warn(
            "through_a_shell",
            at,
            "a text that a shell reads is split, expanded and quoted by its rules, and a part that fails does not stop it",
            "put it into a script of its own (with `set -eu`), and name that here",
        );
    }
    if report.inspects() {
        check_executable(report, &at.index(0), path);
        if let Some(index) = script_index(argv) {
            check_script(report, &at.index(index), &argv[index]);
        }
    }
}

/// A guess. The name of a variable, as in `DB_PASSWORD="$PW"`, is no secret.
fn may_hold_secret(argument: &str) -> bool {
    let argument = argument.replace("PGPASSWORD", "PASSWORD");
    let masked = redact(&argument, &[]);
    let pairs: Vec<_> = argument.bytes().zip(masked.bytes()).map(|(byte, shown)| (byte, byte != shown)).collect();
    pairs.windows(2).any(|pair| matches!(pair, [(_, false), (first, true)] if *first != b'$'))
}

/// Returns the index of the first word that ssh hands to the remote shell. <https://man.openbsd.org/ssh>
fn remote_command_index(argv: &[String]) -> Option<usize> {
    const OPTIONS_WITH_VALUE: &str = "BbcDEeFIiJLlmOoPpQRSWw";
    let mut index = 1 + argv.iter().position(|word| word.rsplit('/').next() == Some("ssh"))?;
    let mut has_host = false;
    loop {
        match argv.get(index)?.strip_prefix('-') {
            Some(letters)
                if letters.find(|c| OPTIONS_WITH_VALUE.contains(c)).is_some_and(|at| at + 1 == letters.len()) =>
            {
                index += 1
            }
            Some(_) => {}
            None if has_host => return Some(index),
            None => has_host = true,
        }
        index += 1;
    }
}

/// Interpreters that read a script file, each with the options that take inline code instead.
const INTERPRETERS: [(&str, &[&str]); 7] = [
    ("python", &["-c", "-m"]),
    ("perl", &["-e", "-E"]),
    ("ruby", &["-e"]),
    ("node", &["-e", "-p", "--eval", "--print"]),
    ("php", &["-r"]),
    ("pwsh", &["-c", "-Command"]),
    ("env", &["-S"]),
];

/// Returns the index of the script that an interpreter will read.
fn script_index(argv: &[String]) -> Option<usize> {
    let name = argv.first()?.rsplit('/').next()?;
    let interpreter = INTERPRETERS.iter().find(|(interpreter, _)| {
        name.strip_prefix(interpreter).is_some_and(|version| version.chars().all(|c| c.is_ascii_digit() || c == '.'))
    });
    let inline = match interpreter {
        Some((_, inline)) => *inline,
        None if is_shell(name) => &[],
        None => return None,
    };
    let is_inline = |option: &String| {
        let is_shell_command = is_shell(name) && !option.starts_with("--") && option.contains('c');
        is_shell_command || inline.contains(&option.as_str())
    };
    let index = 1 + argv[1..].iter().position(|argument| !argument.starts_with('-') || is_inline(argument))?;
    let is_file = argv[index].starts_with('/');
    // For `env NAME=value /opt/script` and `env python3 /opt/script`, take the first absolute path.
    if name == "env" {
        return (index..argv.len()).find(|index| argv[*index].starts_with('/'));
    }
    is_file.then_some(index)
}

/// Checks an interpreter's script. Write access to it gives as much control as write access to the program.
fn check_script(report: &mut Report<'_>, at: &Path, path: &str) {
    match std::fs::metadata(path) {
        Ok(metadata) if metadata.is_file() => {
            trust::validate(report, at, std::path::Path::new(path), FilePurpose::Decision)
        }
        Ok(_) => report.warn("program_not_there", at, format!("{path} is not a file"), "name the script"),
        Err(error) => {
            let message = format!("the script {path} cannot be inspected here: {error}");
            report.warn("program_not_there", at, message, "install it, readable for the user that failoverd runs as");
        }
    }
}

fn is_shell(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or_default();
    matches!(name, "sh" | "bash" | "dash" | "ash" | "zsh" | "ksh")
}

/// Checks that the program is executable. A missing program is only a warning, because `check` may run on another
/// machine.
fn check_executable(report: &mut Report<'_>, at: &Path, path: &str) {
    use std::os::unix::fs::PermissionsExt;
    let problem = match std::fs::metadata(path) {
        Err(error) => format!("{path} cannot be inspected here: {error}"),
        Ok(metadata) if !metadata.is_file() => format!("{path} is not a file"),
        Ok(metadata) if metadata.permissions().mode() & 0o111 == 0 => format!("{path} is not executable"),
        Ok(_) => {
            trust::validate(report, at, std::path::Path::new(path), FilePurpose::Decision);
            return;
        }
    };
    report.warn("program_not_there", at, problem, "install it, or `chmod +x` it, for the user that failoverd runs as");
}

#[cfg(test)]
mod tests {
    #[test]
    fn words_after_the_host_of_ssh_are_for_a_shell() {
        use super::*;
        let argv = ["/usr/bin/sudo", "ssh", "-tF", "config", "-p22", "app", "banner", "text"];
        let run: ExecRun = serde_json::from_value(serde_json::json!({ "argv": argv })).unwrap();
        let words_with =
            |test: &dyn Fn(&str) -> bool| Vec::from_iter((0..8).filter(|index| test(&format!("/argv/{index}"))));
        assert_eq!(words_with(&|pointer| run.syntax(pointer) == Some(Syntax::Shell)), [6, 7]);
        assert_eq!(words_with(&|pointer| run.is_joined_by_program(pointer)), [7]);
        assert!(Syntax::Shell.escape("ssh app banner ", "a; b").is_err(), "two shells would read it");
    }

    #[test]
    fn variable_is_no_secret() {
        for argument in ["DB_PASSWORD=\"$PW\" up", "URL=postgresql://app:$PW@db/shop up", "VAULT_TOKEN=$(cat file) up"]
        {
            assert!(!super::may_hold_secret(argument), "{argument}");
        }
        assert!(super::may_hold_secret("PGPASSWORD=Zx7Qm4 psql"));
    }

    #[test]
    fn finds_interpreter_script() {
        for (line, script) in [
            ("/usr/bin/python3.11 -u /opt/a.py /opt/b", Some("/opt/a.py")),
            ("/usr/bin/python3 -m json.tool /opt/a", None),
            ("/bin/bash -eu /opt/a.sh", Some("/opt/a.sh")),
            ("/bin/bash -euc /opt/a.sh", None),
            ("/usr/bin/perl -e 1 /opt/a", None),
            ("/usr/bin/env A=1 /usr/bin/python3 /opt/a.py", Some("/usr/bin/python3")),
            ("/usr/bin/nodejs-tool /opt/a", None),
            ("/opt/tool /opt/a", None),
            ("/bin/sh", None),
        ] {
            let argv: Vec<String> = line.split(' ').map(str::to_owned).collect();
            assert_eq!(super::script_index(&argv).map(|index| argv[index].as_str()), script, "{line}");
        }
    }
}
