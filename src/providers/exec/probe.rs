//! Runs a monitoring plugin and interprets its exit code, first line and performance data.
//!
//! <https://www.monitoring-plugins.org/doc/guidelines.html>

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::ExecProbe;
use super::observer::{Observer, Question};
use super::perfdata::parse_perfdata;
use super::run::describe_ending;
use super::settings::check_command;
use crate::sdk::clients::Redactor;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::{SecretText, secret_validators};
use crate::sdk::failure::one_line;
use crate::sdk::hex::sha256_prefix;
use crate::sdk::host::process::{DEFAULT_PATH, ExecOutput, Program, Retain, Termination, run};
use crate::sdk::probe::causes::{LOCAL, degraded, down, unknown};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::stage::{Stage, in_stage};
use crate::sdk::prober::{ProbeBuildError, ProbeContext, read_secret};
use crate::sdk::sanitize::redact::redact;
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters};
use model::detection::facts::PROCESS_RUNNING;
use model::{Cause, CauseKind, HumanDuration, Measurement, ProbeFacts, ProbeObservation, Symptom};

/// Maximum number of bytes retained per output stream.
const MAX_OUTPUT_BYTES: usize = 64 * 1024;

/// See [`ExecProbe`].
pub(crate) struct Exec {
    command: Vec<String>,
    environment: BTreeMap<String, SecretText>,
    timeout: Duration,
    marker: String,
}

impl Exec {
    /// Creates the probe.
    ///
    /// # Errors
    /// Fails unless the command starts with an absolute path.
    pub(crate) fn new(config: &ExecProbe, context: &ProbeContext) -> Result<Self, ProbeBuildError> {
        match program_of(&config.command).first() {
            None => return Err(ProbeBuildError::new("command", "names no program")),
            Some(path) if !path.starts_with('/') => {
                return Err(ProbeBuildError::new("command", format!("`{path}` is not an absolute path")));
            }
            Some(_) => {}
        }
        let digest = sha256_prefix(config.command.join("\0"), 8);
        Ok(Self {
            command: config.command.clone(),
            environment: config.environment.clone(),
            timeout: context.timeout,
            marker: format!("probe/{digest}"),
        })
    }

    /// Prepares the program. Secrets are registered with the redactor before any output can arrive.
    async fn prepare(&self, redactor: &mut Redactor) -> Result<Program, ProbeError> {
        let mut env = BTreeMap::from([("PATH".to_owned(), DEFAULT_PATH.to_owned())]);
        for (name, value) in &self.environment {
            let text = read_secret(value).await?;
            if matches!(value, SecretText::Reference(_)) {
                redactor.hide(&text);
            }
            if text.contains('\0') {
                let text = format!("the variable {name} holds a NUL character");
                return Err(ProbeError::local(CauseKind::LocalCredentials, text));
            }
            env.insert(name.clone(), text);
        }
        Ok(Program {
            argv: program_of(&self.command).to_vec(),
            env,
            directory: PathBuf::from("/"),
            ids: None,
            stdin: None,
            output_limit: MAX_OUTPUT_BYTES,
            keep: Retain::Beginning,
            grace: Duration::ZERO,
            mark: self.marker.clone(),
        })
    }

    async fn check(&self) -> Result<ProbeObservation, ProbeError> {
        let started = Instant::now();
        let mut redactor = Redactor::default();
        let program = self.prepare(&mut redactor).await?;
        // Whatever the exit code, kill every process that the plugin left running.
        let result = in_stage(Stage::Program, run(&program, &[], started + self.timeout)).await;
        let process =
            result.map_err(|failure| ProbeError::local(CauseKind::LocalResource, redactor.clean(&failure.reason)))?;
        if has_failed_to_fork(&process) {
            let reason = format!("{} could not start a process: this host is at a limit", program.argv[0]);
            return Err(ProbeError::local(CauseKind::LocalResource, reason));
        }
        Ok(match status_command(&self.command) {
            Some(status) => interpret_status(status, &process, &redactor, started.elapsed()),
            None => interpret(&self.command[0], &process, &redactor, started.elapsed()),
        })
    }
}

/// True if a shell has given up for want of a process. dash and BusyBox then exit with 2, which also means CRITICAL.
fn has_failed_to_fork(process: &ExecOutput) -> bool {
    let errors = process.err.text();
    let messages = [": Cannot fork", ": can't fork", ": fork: Resource temporarily", ": fork: Cannot allocate"];
    process.ending != Termination::Code(0) && messages.iter().any(|message| errors.contains(message))
}

/// Returns the command if it asks whether a process runs.
fn status_command(command: &[String]) -> Option<Observer<'_>> {
    Some(Observer::parse(command)).filter(|observer| observer.question == Question::Running)
}

fn program_of(command: &[String]) -> &[String] {
    status_command(command).map_or(command, |status| status.argv)
}

/// A process that is stopped is not down, because it may be meant to be.
fn interpret_status(
    status: Observer<'_>,
    process: &ExecOutput,
    redactor: &Redactor,
    latency: Duration,
) -> ProbeObservation {
    let runs = if let Termination::Code(code) = process.ending { status.is_in_effect(code) } else { None };
    let Some(runs) = runs else {
        let output = PluginOutput::new(&process.out.text(), &process.err.text(), redactor);
        return output.abnormal_exit(&status.argv[0], &describe_ending(process.ending));
    };
    let figure = Measurement { name: PROCESS_RUNNING.into(), value: f64::from(runs), unit: String::new() };
    let mut facts = ProbeFacts { measurements: vec![figure], ..ProbeFacts::default() };
    if !runs {
        facts.set(Symptom::Stopped);
    }
    ProbeObservation::Up { latency, facts: Some(Box::new(facts)), degraded: None }
}

const PLUGIN_CAUSES: &[CauseRow] = &[
    degraded(CauseKind::PluginWarning, "the plugin reported WARNING (exit code 1)"),
    down(CauseKind::PluginCritical, "the plugin reported CRITICAL (exit code 2)"),
    unknown(
        CauseKind::PluginUnknown,
        "the plugin reported UNKNOWN (exit code 3), ended with another code or by a signal, or exceeded `timeout`",
    ),
    unknown(
        CauseKind::LocalResource,
        "the plugin is missing or not executable, or the host has no free process, file descriptor or memory",
    ),
];

impl ProbeParameters for ExecProbe {
    const ABOUT: &'static str = "Runs a monitoring plugin.";
    const CAUSES: &'static [&'static [CauseRow]] = &[PLUGIN_CAUSES, LOCAL];

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        check_command(report, &at.key("command"), program_of(&self.command));
        for (name, value) in &self.environment {
            secret_validators::validate_variable(report, &at.key("environment"), name, value);
        }
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Exec::new(self, context)?))
    }
}

impl Prober for Exec {
    async fn attempt(&self) -> ProbeObservation {
        self.check().await.unwrap_or_else(ProbeObservation::from)
    }
}

/// Maps the plugin's exit status and output to an observation.
fn interpret(path: &str, process: &ExecOutput, redactor: &Redactor, latency: Duration) -> ProbeObservation {
    let output = PluginOutput::new(&process.out.text(), &process.err.text(), redactor);
    let facts = || (!output.facts.measurements.is_empty()).then(|| Box::new(output.facts.clone()));
    let detail = |status: &str| {
        if output.summary.is_empty() { format!("{path} {status}") } else { output.summary.clone() }
    };
    match process.ending {
        Termination::Code(0) => ProbeObservation::Up { latency, facts: facts(), degraded: None },
        Termination::Code(1) => {
            let cause = Cause::new(CauseKind::PluginWarning, detail("reports WARNING"));
            ProbeObservation::Up { latency, facts: facts(), degraded: Some(cause) }
        }
        Termination::Code(2) => {
            let cause = Cause::new(CauseKind::PluginCritical, detail("reports CRITICAL"));
            ProbeObservation::Down { cause, facts: facts() }
        }
        Termination::Code(3) => ProbeObservation::unknown(CauseKind::PluginUnknown, detail("reports UNKNOWN")),
        Termination::Code(code) => {
            output.abnormal_exit(path, &format!("ended with exit code {code}, which no plugin has"))
        }
        Termination::Signal(signal) => output.abnormal_exit(path, &format!("was ended by signal {signal}")),
        Termination::Killed => output.abnormal_exit(path, "did not end in time and was killed"),
    }
}

/// A plugin's output with secrets redacted.
struct PluginOutput {
    /// The first line, without performance data.
    summary: String,
    facts: ProbeFacts,
}

impl PluginOutput {
    fn new(stdout: &str, stderr: &str, redactor: &Redactor) -> Self {
        let clean = |text: &str| redact(&redactor.clean(text), &[]);
        let (stdout, stderr) = (clean(stdout), clean(stderr));
        let stream = if stdout.trim().is_empty() { &stderr } else { &stdout };
        let first = stream.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
        let line = one_line(first.split('|').next().unwrap_or_default());
        Self { summary: line, facts: ProbeFacts { measurements: parse_perfdata(&stdout), ..ProbeFacts::default() } }
    }

    fn abnormal_exit(&self, path: &str, exit: &str) -> ProbeObservation {
        let suffix = if self.summary.is_empty() { String::new() } else { format!(": {}", self.summary) };
        ProbeObservation::unknown(CauseKind::PluginUnknown, format!("{path} {exit}{suffix}"))
    }
}

/// Fuzzing entry point: parses plugin output as the probe does.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_output(text: &str) {
    let (stdout, stderr) = text.split_once('\0').unwrap_or((text, ""));
    let _observation = PluginOutput::new(stdout, stderr, &Redactor::default()).abnormal_exit("plugin", "ended");
}

#[cfg(test)]
mod tests;
