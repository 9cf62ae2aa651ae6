//! `exec.run` with `job = true`: the apply starts the job, and the verification follows it to its end.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::run::{Run, describe_ending};
use super::{ExecEffect, ExecRun};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline, run_blocking, sanitize_output};
use crate::sdk::clients::{Clients, Failure, Redactor};
use crate::sdk::config::SecretText;
use crate::sdk::host::jobs::directory::{Ending, JobResult, JobState};
use crate::sdk::host::jobs::supervisor::Request;
use crate::sdk::host::jobs::{JobId, Jobs, log};
use crate::sdk::host::process::Termination;
use crate::sdk::traits::{ActionContext, ActionResult, ParameterError, ReadyContext, TryAction};
use model::text::with_output;
use model::{Applied, Aspect, Finding, Observed, Outputs, Verified};

/// Default size at which the log is rotated.
const DEFAULT_OUTPUT_BYTES: u32 = 4 << 20;

/// A job ends this long before its step times out, so that the step reports the job's own end.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(1);

/// Runs a program as a job.
pub(super) struct Job {
    run: Run,
    params: ExecRun,
    clients: Arc<Clients>,
}

/// The state of a step's last attempt, each with its description.
enum Attempt {
    /// The step has made no attempt.
    None,
    Running(String),
    Succeeded(String, Outputs),
    Failed(String),
    /// The job has ended, and nobody knows how far it came.
    Lost(String),
    /// The job may be running on another host.
    Missing(String),
}

impl Job {
    pub(super) fn new(params: ExecRun, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        Ok(Self { run: Run::new(params.clone())?, params, clients })
    }

    fn jobs(&self) -> Result<Arc<Jobs>, Failure> {
        self.clients.jobs().cloned().ok_or_else(|| Failure::refused("a job needs the state directory of a daemon"))
    }

    /// True if a job that was lost may be started again without an operator.
    fn is_repeatable(&self) -> bool {
        self.params.idempotent || self.params.observe.is_some() || self.params.effect == ExecEffect::Verify
    }

    /// Reads the files of the step's last attempt.
    async fn read_attempt(&self, context: &ActionContext) -> Result<Attempt, Failure> {
        let Some(id) = job_id(context) else { return Ok(Attempt::None) };
        let directory = self.jobs()?.directory(&id);
        let (program, log_path) = (&self.params.argv[0], directory.log_path());
        let read = move || directory.state().map(|state| (state, log::tail(&directory.log_path())));
        let (state, tail) = run_blocking(call_deadline(context, READ_TIMEOUT), read).await?.map_err(|error| {
            Failure::retryable(format!("the state of the job cannot be read beside {}: {error}", log_path.display()))
        })?;
        let last_line = tail.last().map_or("", String::as_str);
        let describe = |text: &str| with_output(&format!("{program} {text} (output: {})", log_path.display()), &tail);
        Ok(match state {
            JobState::Running => Attempt::Running(describe("is running")),
            JobState::Lost => Attempt::Lost(describe(
                "was interrupted: its host or container was restarted, or its supervisor was killed",
            )),
            JobState::Missing => Attempt::Missing(format!(
                "this host has no record of the job {program}. If another member started it, it may still run there: \
                 `failoverd hand-over` to that member and retry the step to follow it. A retry here starts it again"
            )),
            JobState::Ended(result) => {
                let text = describe(&describe_result(result, last_line));
                let is_success = |code: &u8| result.ending == Ending::Code(i32::from(*code));
                if self.run.success_codes().iter().any(is_success) {
                    let outputs = [("last_line", last_line), ("log", &*log_path.to_string_lossy())]
                        .map(|(name, value)| (name.to_owned(), sanitize_output(value)));
                    Attempt::Succeeded(text, outputs.into())
                } else {
                    Attempt::Failed(text)
                }
            }
        })
    }

    /// Returns the state of the last attempt. Unless the job is running, the `observe` program has the last word.
    async fn assess(&self, context: &ActionContext) -> Result<Attempt, Failure> {
        let attempt = self.read_attempt(context).await?;
        if matches!(attempt, Attempt::Running(_)) {
            return Ok(attempt);
        }
        Ok(match (self.run.run_observer(context).await, attempt) {
            (Ok(Some((true, _))), attempt @ Attempt::Succeeded(..)) => attempt,
            (Ok(Some((true, evidence))), _) => Attempt::Succeeded(evidence, Outputs::new()),
            (Ok(Some((false, evidence))), Attempt::Succeeded(text, _)) => {
                Attempt::Failed(format!("`observe` does not find the change: {evidence}; {text}"))
            }
            (Ok(_), attempt) | (Err(_), attempt @ (Attempt::Failed(_) | Attempt::Missing(_))) => attempt,
            (Err(failure), _) => return Err(failure),
        })
    }

    fn request(&self, context: &ActionContext, jobs: &Jobs, id: &JobId) -> Result<Request, Failure> {
        let program = self.run.prepare(context, &self.params.argv, &mut Redactor::default())?;
        let secrets = self.params.env.iter().filter(|(_, value)| matches!(value, SecretText::Reference(_)));
        let remaining = context.remaining();
        Ok(Request {
            job: jobs.directory(id),
            argv: program.argv,
            env: program.env,
            secrets: secrets.map(|(name, _)| name.clone()).collect(),
            directory: program.directory,
            ids: program.ids,
            stdin: program.stdin,
            output_limit: self.params.output_limit.unwrap_or(DEFAULT_OUTPUT_BYTES).into(),
            time_limit: remaining - TIMEOUT_MARGIN.min(remaining / 4),
            guarded_disk: None,
        })
    }
}

/// Returns the ID of the job of the step's last attempt, if it has made one.
fn job_id(context: &ActionContext) -> Option<JobId> {
    let run = context.run.clone()?;
    if context.attempt == 0 {
        return None;
    }
    Some(JobId { run, step: context.step.clone(), attempt: context.attempt })
}

fn describe_result(result: JobResult, last_line: &str) -> String {
    let mut text = match result.ending {
        Ending::Code(code) => describe_ending(Termination::Code(code)),
        Ending::Signal(signal) => describe_ending(Termination::Signal(signal)),
        Ending::TimedOut => "did not end within the timeout of its step, and was terminated".to_owned(),
        Ending::Stopped => "was stopped by failoverd".to_owned(),
        Ending::DiskFull => "was stopped, because the disk was nearly full".to_owned(),
    };
    if result.unsaved_bytes > 0 {
        text = format!("{text}, and {} bytes of its output could not be saved", result.unsaved_bytes);
    }
    if last_line.is_empty() { text } else { format!("{text}: {last_line}") }
}

impl TryAction for Job {
    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let mut findings = self.run.try_ready(context).await?;
        if let Some(socket) = self.clients.jobs().and_then(|jobs| jobs.socket()).filter(|socket| !socket.exists()) {
            let reason = "it does not exist, so a restart of the daemon would end the job: start failoverd-job.socket, \
                          then restart the daemon";
            findings.push(Finding::unknown(socket.display().to_string(), Aspect::Exists, reason));
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let not_done = |evidence| Observed::NotDone { evidence, before: Value::Null };
        Ok(match self.assess(context).await? {
            Attempt::None if self.params.observe.is_some() => not_done("`observe` does not find the change".to_owned()),
            Attempt::None => Observed::Unobservable,
            Attempt::Running(evidence) => Observed::InProgress { evidence },
            Attempt::Succeeded(evidence, _) => Observed::Done { evidence },
            Attempt::Failed(reason) => Observed::Unsuccessful { reason, in_doubt: false },
            Attempt::Lost(evidence) if self.is_repeatable() => not_done(evidence),
            Attempt::Missing(evidence) if self.params.effect == ExecEffect::Verify => not_done(evidence),
            Attempt::Lost(reason) | Attempt::Missing(reason) => Observed::Unsuccessful { reason, in_doubt: true },
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let jobs = self.jobs()?;
        let id = job_id(context).ok_or_else(|| Failure::refused("a job can be started only in a run"))?;
        // The same job of a run that was just aborted may still be ending.
        jobs.wait_for_stopping(None).await;
        let (request, deadline) = (self.request(context, &jobs, &id)?, call_deadline(context, WRITE_TIMEOUT));
        let (program, log_path) = (&self.params.argv[0], request.job.log_path());
        let registry = Arc::clone(&jobs);
        run_blocking(deadline, move || registry.create(&id)).await?.map_err(|error| {
            Failure::refused(format!("{program} was not started: cannot prepare {}: {error}", log_path.display()))
        })?;
        let permit = context.acquire_permit()?;
        jobs.start(permit, &request, deadline).await?;
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        Ok(Applied::Accepted { evidence: format!("{program} was started on {host} (output: {})", log_path.display()) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        Ok(match self.assess(context).await? {
            Attempt::None => Verified::Lost { reason: "`observe` no longer finds the change".to_owned() },
            Attempt::Running(evidence) => Verified::NotYet { evidence },
            Attempt::Succeeded(evidence, outputs) => Verified::Yes { evidence, outputs },
            Attempt::Failed(reason) => Verified::Failed { reason },
            Attempt::Lost(reason) | Attempt::Missing(reason) => Verified::Lost { reason },
        })
    }
}
