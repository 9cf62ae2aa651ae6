//! `exec.run`.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::{ExecEffect, ExecRun};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Failure, FailureKind, Redactor};
use crate::sdk::config::SecretText;
use crate::sdk::failure::{WriteFailure, one_line};
use crate::sdk::hex::sha256_prefix;
use crate::sdk::host::process::{
    CapturedOutput, DEFAULT_PATH, ExecOutput, Program, Retain, TERMINATION_GRACE, Termination, execute,
    find_marked_processes, lookup_user, run,
};
use crate::sdk::readiness::{NOT_PROVED, PROVED_BY};
use crate::sdk::sanitize::redact::redact;
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// Default number of bytes retained per output stream.
const DEFAULT_OUTPUT_BYTES: u32 = 64 * 1024;

/// Maximum length of the output excerpt in a message, in characters.
const MAX_EXCERPT_CHARS: usize = 200;

/// Runs a program. An earlier attempt of the same step that is still running is detected through `/proc`, by an
/// environment variable that all of its descendants inherit.
pub(super) struct Run {
    params: ExecRun,
}

/// The result of one execution, with a one-line summary.
struct Execution {
    ending: Termination,
    success: bool,
    has_output: bool,
    summary: String,
}

impl Run {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails unless each command starts with an absolute path.
    pub(super) fn new(params: ExecRun) -> Result<Self, ParameterError> {
        for argv in commands(&params) {
            match argv.first() {
                None => return Err(ParameterError::Constraint("no program is named")),
                Some(path) if !path.starts_with('/') => return Err(ParameterError::invalid(path, "an absolute path")),
                Some(_) => {}
            }
        }
        Ok(Self { params })
    }

    /// Returns the process marker, which is the same for all attempts of a step and unique to that step.
    fn marker(&self, context: &ActionContext, argv: &[String]) -> String {
        let digest = sha256_prefix(argv.join("\0"), 8);
        let run = context.run.as_ref().map_or("dry", |run| run.as_str());
        format!("{run}/{}/{digest}", context.step)
    }

    /// Prepares a program. Secrets are read now and registered with the redactor before any output can arrive.
    pub(super) fn prepare(
        &self,
        context: &ActionContext,
        argv: &[String],
        redactor: &mut Redactor,
    ) -> Result<Program, Failure> {
        let mut env = std::collections::BTreeMap::from([
            ("PATH".to_owned(), DEFAULT_PATH.to_owned()),
            ("FAILOVERD_STEP".to_owned(), context.step.to_string()),
            ("FAILOVERD_EPOCH".to_owned(), context.epoch.to_string()),
            ("FAILOVERD_ATTEMPT".to_owned(), context.attempt.to_string()),
        ]);
        if let Some(run) = &context.run {
            env.insert("FAILOVERD_RUN".into(), run.to_string());
        }
        for (name, value) in &self.params.env {
            let text = value.read().map_err(|error| Failure::new(FailureKind::Denied, error.to_string()))?;
            if matches!(value, SecretText::Reference(_)) {
                redactor.hide(&text);
            }
            if text.contains('\0') {
                return Err(Failure::refused(format!("the variable {name} holds a NUL character")));
            }
            env.insert(name.clone(), text);
        }
        let ids = self.params.user.as_deref().map(resolve_user).transpose()?;
        Ok(Program {
            argv: argv.to_vec(),
            env,
            directory: self.params.directory.clone().unwrap_or_else(|| PathBuf::from("/")),
            ids,
            stdin: self.params.stdin.clone(),
            output_limit: usize::try_from(self.params.output_limit.unwrap_or(DEFAULT_OUTPUT_BYTES))
                .unwrap_or(usize::MAX),
            keep: Retain::End,
            grace: TERMINATION_GRACE,
            mark: self.marker(context, argv),
        })
    }

    /// Runs a program that makes no changes.
    async fn run_read_only(
        &self,
        context: &ActionContext,
        argv: &[String],
        success_codes: &[u8],
        deadline: Instant,
    ) -> Result<Execution, Failure> {
        let mut redactor = Redactor::default();
        let result = async {
            let mut program = self.prepare(context, argv, &mut redactor)?;
            // Use a distinct marker so that this is not mistaken for a mutating execution.
            program.mark = format!("look/{}", program.mark);
            run(&program, success_codes, deadline).await
        };
        let result = result.await;
        result
            .map(|process| summarize(&argv[0], &process, success_codes, &redactor))
            .map_err(|failure| redact_failure(failure, &redactor))
    }

    /// Runs the `observe` program to check whether the change was made. Returns `None` if there is no such program.
    pub(super) async fn run_observer(&self, context: &ActionContext) -> Result<Option<(bool, String)>, Failure> {
        Ok(self.execute_observer(context).await?.map(|(is_in_effect, execution)| (is_in_effect, execution.summary)))
    }

    async fn execute_observer(&self, context: &ActionContext) -> Result<Option<(bool, Execution)>, Failure> {
        let Some(observer) = self.params.observer() else { return Ok(None) };
        let execution = self.run_read_only(context, observer.argv, &[0], call_deadline(context, READ_TIMEOUT)).await?;
        let answer = match execution.ending {
            Termination::Code(code) => observer.is_in_effect(code),
            Termination::Signal(_) | Termination::Killed => None,
        };
        match answer {
            Some(is_in_effect) => Ok(Some((is_in_effect, execution))),
            None => Err(Failure::unknown(format!("observe: {}", execution.summary))),
        }
    }

    /// Runs the status command of a process.
    ///
    /// Exit code 1 means "stopped" from `pgrep` or `test`, which then print nothing. A login without a shell and a `sudo`
    /// that wants a password end with it too, and say why. So with any output, that code proves nothing.
    async fn check_status(&self, context: &ActionContext) -> Finding {
        let subject = "the status of the process";
        match self.execute_observer(context).await {
            Err(failure) => Finding::not_ready(subject, Aspect::Exists, failure.reason),
            Ok(Some((_, Execution { ending: Termination::Code(0 | 3), .. } | Execution { has_output: false, .. }))) => {
                Finding::ready(subject, Aspect::Exists).with_measurement(PROVED_BY, "its `status` command")
            }
            Ok(execution) => {
                let summary = execution.map(|(_, own)| own.summary).unwrap_or_default();
                let reason = format!("`status` may not have run: {summary}; have it end with 3 for a stopped process");
                Finding::ready(subject, Aspect::Exists).with_measurement(NOT_PROVED, reason)
            }
        }
    }

    pub(super) fn success_codes(&self) -> &[u8] {
        if self.params.success.is_empty() { &[0] } else { &self.params.success }
    }

    fn execution_deadline(&self, context: &ActionContext) -> Instant {
        let default = if self.params.controls_process() { Duration::MAX } else { WRITE_TIMEOUT };
        call_deadline(context, self.params.time_limit.map_or(default, |limit| limit.get()))
    }

    /// Describes an attempt of this step that started before a crash and is still running, if there is one.
    fn running_attempt(&self, context: &ActionContext) -> Option<String> {
        context.run.as_ref()?;
        let pid = find_marked_processes(&self.marker(context, &self.params.argv)).into_iter().next()?;
        let pid = pid.as_raw_nonzero();
        Some(format!("an earlier attempt of this step still runs as process {pid}; waiting for it"))
    }

    fn to_applied(&self, execution: Execution) -> Applied {
        let Execution { ending, success: succeeded, summary: text, .. } = execution;
        match ending {
            Termination::Code(_) if succeeded => Applied::Accepted { evidence: text },
            // The change may have been made despite the exit code, so observe first.
            Termination::Code(_) if self.params.observe.is_some() => Applied::Unknown { reason: text },
            Termination::Code(_) => Applied::Refused { reason: text, again: self.params.idempotent },
            Termination::Signal(_) | Termination::Killed => Applied::Unknown { reason: text },
        }
    }
}

fn commands(params: &ExecRun) -> impl Iterator<Item = &[String]> {
    std::iter::once(&params.argv[..]).chain(params.observer().map(|observer| observer.argv))
}

fn check_program(path: &str) -> Finding {
    let finding = Finding::from_problem(path, Aspect::Exists, execution_error(path));
    match std::fs::metadata(path) {
        Ok(metadata) => finding.with("bytes", metadata.len()).with("mode", format!("{:o}", metadata.mode() & 0o7777)),
        Err(_) => finding,
    }
}

/// Returns the reason why failoverd cannot execute this path, if any.
fn execution_error(path: &str) -> Option<String> {
    match std::fs::metadata(path) {
        Err(error) => Some(format!("it cannot be inspected: {error}")),
        Ok(metadata) if !metadata.is_file() => Some("it is not a file".to_owned()),
        Ok(_) => rustix::fs::access(path, rustix::fs::Access::EXEC_OK)
            .err()
            .map(|error| format!("failoverd may not execute it: {error}")),
    }
}

fn resolve_user(user: &str) -> Result<(u32, u32), Failure> {
    if !rustix::process::geteuid().is_root() {
        return Err(Failure::refused(format!("failoverd does not run as root, and cannot become the user {user}")));
    }
    let passwd =
        std::fs::read_to_string("/etc/passwd").map_err(|error| Failure::refused(format!("/etc/passwd: {error}")))?;
    lookup_user(&passwd, user).ok_or_else(|| Failure::refused(format!("there is no user {user} in /etc/passwd")))
}

fn redact_failure(failure: Failure, redactor: &Redactor) -> Failure {
    Failure { reason: redactor.clean(&failure.reason), ..failure }
}

/// Summarizes the exit status and the tail of the output, preferring stderr on failure.
fn summarize(path: &str, process: &ExecOutput, success: &[u8], redactor: &Redactor) -> Execution {
    let succeeded = matches!(process.ending, Termination::Code(code) if success.iter().any(|expected| i32::from(*expected) == code));
    let (stdout, stderr) = (output_tail(&process.out, redactor), output_tail(&process.err, redactor));
    let excerpt = match (succeeded, stdout.is_empty(), stderr.is_empty()) {
        (true, false, _) | (false, false, true) => stdout,
        _ => stderr,
    };
    let exit = describe_ending(process.ending);
    let text = if excerpt.is_empty() { format!("{path} {exit}") } else { format!("{path} {exit}: {excerpt}") };
    Execution { ending: process.ending, success: succeeded, has_output: !excerpt.is_empty(), summary: text }
}

pub(super) fn describe_ending(ending: Termination) -> String {
    match ending {
        Termination::Code(code) => format!("ended with exit code {code}"),
        Termination::Signal(signal) => format!("was ended by signal {signal}"),
        Termination::Killed => "did not end in time and was killed".into(),
    }
}

/// Returns the tail of the output on one line. Secrets are redacted before truncation, so that no fragment of one
/// remains.
fn output_tail(captured: &CapturedOutput, redactor: &Redactor) -> String {
    let clean = redact(&redactor.clean(&captured.text()), &[]);
    let words: Vec<&str> =
        clean.split(|c: char| c.is_whitespace() || c.is_control()).filter(|w| !w.is_empty()).collect();
    let line = words.join(" ");
    let start = line.char_indices().rev().nth(MAX_EXCERPT_CHARS).map_or(0, |(index, _)| index);
    let ellipsis = if start > 0 || captured.dropped > 0 { "… " } else { "" };
    if line.is_empty() { line } else { format!("{ellipsis}{}", one_line(&line[start..])) }
}

impl TryAction for Run {
    /// Runs no program but a status command, because the cost of running any other every few minutes is unknown.
    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let mut findings: Vec<Finding> =
            commands(&self.params).filter_map(<[String]>::first).map(|path| check_program(path)).collect();
        findings.dedup();
        if self.params.controls_process() {
            findings.push(self.check_status(&ready.context).await);
        }
        if let Some(user) = self.params.user.as_deref() {
            let problem = resolve_user(user).err().map(|failure| failure.reason);
            findings.push(Finding::from_problem(format!("user {user}"), Aspect::Permitted, problem));
        }
        if let Some(dir) = self.params.directory.as_deref() {
            let problem = (!dir.is_dir()).then(|| "there is no such directory".to_owned());
            findings.push(Finding::from_problem(dir.display().to_string(), Aspect::Exists, problem));
        }
        for (name, value) in &self.params.env {
            if let Err(error) = value.read() {
                findings.push(Finding::not_ready(format!("variable {name}"), Aspect::Exists, error.to_string()));
            }
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        if self.params.effect == ExecEffect::Verify {
            if context.run.is_some() {
                return Ok(Observed::InProgress { evidence: "it is read-only; it is run until it succeeds".into() });
            }
            let deadline = call_deadline(context, READ_TIMEOUT);
            let Execution { success, summary: evidence, .. } =
                self.run_read_only(context, &self.params.argv, self.success_codes(), deadline).await?;
            return Ok(if success {
                Observed::Done { evidence }
            } else {
                Observed::NotDone { evidence, before: Value::Null }
            });
        }
        if let Some(reason) = self.running_attempt(context) {
            return Ok(Observed::Unknown { reason });
        }
        Ok(match self.run_observer(context).await? {
            None => Observed::Unobservable,
            Some((true, evidence)) => Observed::Done { evidence },
            Some((false, evidence)) => Observed::NotDone { evidence, before: Value::Null },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        if self.params.effect == ExecEffect::Verify {
            return Ok(Applied::Refused {
                reason: "it is read-only, and there is nothing to apply".into(),
                again: false,
            });
        }
        let deadline = self.execution_deadline(context);
        let mut redactor = Redactor::default();
        let prepared = self.prepare(context, &self.params.argv, &mut redactor);
        let redact = |failure| redact_failure(failure, &redactor);
        let program = prepared.map_err(redact)?;
        if let Some(reason) = self.running_attempt(context) {
            return Ok(Applied::Refused { reason, again: true });
        }
        let permit = context.acquire_permit()?;
        let result = execute(permit, &program, self.success_codes(), deadline).await;
        let process = result.map_err(|WriteFailure(failure)| WriteFailure(redact(failure)))?;
        Ok(self.to_applied(summarize(&self.params.argv[0], &process, self.success_codes(), &redactor)))
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        if self.params.effect == ExecEffect::Verify {
            let deadline = self.execution_deadline(context);
            return Ok(match self.run_read_only(context, &self.params.argv, self.success_codes(), deadline).await {
                Ok(Execution { success: true, summary: text, .. }) => Verified::yes(text),
                Ok(Execution { summary: text, .. }) => Verified::NotYet { evidence: text },
                Err(failure) if matches!(failure.kind, FailureKind::Refused | FailureKind::Denied) => {
                    Verified::Failed { reason: failure.reason }
                }
                Err(failure) => failure.into_verified(),
            });
        }
        Ok(match self.run_observer(context).await? {
            // `verify` is called only after a successful exit code.
            None => Verified::yes("it ended with success; there is nothing to verify"),
            Some((true, evidence)) => Verified::yes(evidence),
            Some((false, evidence)) => Verified::NotYet { evidence },
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
