//! A running daemon, and its API as any other program sees it.

use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::Stream;
use kernel::model::{Decision, RunId};
use kernel::report::view::{RunView, ScenarioView, StatusView, StepStateView, StepView};
use kernel::{Answer, Command};
use rustix::process::Signal;
use serde::de::DeserializeOwned;

use crate::process::{Failoverd, RunningProcess};

/// Timeout for every wait, long enough for a loaded machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Longer than the daemon's own timeout, so that its message arrives.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The daemon needs no host name on its socket.
const ORIGIN: &str = "http://failoverd";

/// A client of a daemon's socket.
#[derive(Clone)]
pub struct Client(reqwest::Client);

impl Client {
    pub fn new(socket: &Path) -> Result<Self> {
        Ok(Self(reqwest::Client::builder().unix_socket(socket).no_proxy().tls_certs_only([]).build()?))
    }

    pub async fn status(&self) -> Result<StatusView> {
        self.get("/v1/status").await
    }

    /// Returns all scenarios with their guards.
    pub async fn explain(&self) -> Result<Vec<ScenarioView>> {
        self.get("/v1/explain").await
    }

    /// Returns the last 500 runs, newest first.
    pub async fn runs(&self) -> Result<Vec<RunView>> {
        self.get("/v1/runs?limit=500").await
    }

    pub async fn run(&self, id: &RunId) -> Result<RunView> {
        self.get(&format!("/v1/runs/{id}")).await
    }

    /// Sends a command. A refusal is an error.
    pub async fn command(&self, command: &Command) -> Result<Answer> {
        send(self.0.post(format!("{ORIGIN}/v1/command")).json(command)).await
    }

    /// Returns each new status, until the connection ends.
    pub async fn watch(&self) -> Result<impl Stream<Item = StatusView> + use<>> {
        let response = self.0.get(format!("{ORIGIN}/v1/watch")).send().await?.error_for_status()?;
        Ok(futures::stream::unfold((response, Vec::new()), async |(mut response, mut buffer)| {
            loop {
                if let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
                    let line: Vec<u8> = buffer.drain(..=end).collect();
                    return Some((serde_json::from_slice(&line).expect("a status"), (response, buffer)));
                }
                buffer.extend_from_slice(&response.chunk().await.ok()??);
            }
        }))
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        send(self.0.get(format!("{ORIGIN}{path}"))).await
    }
}

async fn send<T: DeserializeOwned>(request: reqwest::RequestBuilder) -> Result<T> {
    let response = request.timeout(REQUEST_TIMEOUT).send().await?;
    let (status, body) = (response.status(), response.text().await?);
    ensure!(status.is_success(), "{status}: {body}");
    serde_json::from_str(&body).context(body)
}

/// A daemon's process and its client.
pub struct Daemon {
    pub process: RunningProcess,
    pub client: Client,
}

impl Daemon {
    /// Starts `command`, which listens on `socket`. With `crash_at`, it kills or freezes itself at that crash point
    /// (`src/store/crash.rs`).
    pub fn start(command: Failoverd, socket: &Path, crash_at: Option<&str>) -> Result<Self> {
        let process = command.envs(crash_at.map(|point| ("FAILOVERD_CRASH_AT", point))).start()?;
        Ok(Self { process, client: Client::new(socket)? })
    }

    /// Waits until the status passes `check`, whose error describes what is missing.
    pub async fn wait_for_status(
        &mut self,
        description: &str,
        mut check: impl FnMut(&StatusView) -> Result<()>,
    ) -> Result<StatusView> {
        let client = &self.client;
        let passes = async || {
            let status = client.status().await?;
            check(&status)?;
            Ok(status)
        };
        self.process.wait_ready(WAIT_TIMEOUT, description, passes).await
    }

    /// Waits until the latest run satisfies `predicate`.
    pub async fn wait_for_run(
        &mut self,
        description: &str,
        mut predicate: impl FnMut(&RunView) -> bool,
    ) -> Result<RunView> {
        let client = &self.client;
        let passes = async || {
            let run = client.runs().await?.into_iter().next().context("there is no run")?;
            ensure!(predicate(&run), "{}", describe_run(&run));
            Ok(run)
        };
        self.process.wait_ready(WAIT_TIMEOUT, description, passes).await
    }

    /// Waits until the decision for the first scenario is a hold with this stable reason name.
    pub async fn wait_for_hold(&mut self, reason: &str) -> Result<()> {
        let client = &self.client;
        let holds = async || {
            let decision = client.explain().await?.into_iter().next().context("there is no scenario")?.decision;
            ensure!(matches!(&decision, Some(Decision::Hold(hold)) if hold.name() == reason), "it is {decision:?}");
            Ok(())
        };
        self.process.wait_ready(WAIT_TIMEOUT, &format!("a hold for {reason:?}"), holds).await
    }

    /// Sends SIGTERM and waits for a successful exit.
    pub async fn shut_down(&mut self) -> Result<()> {
        let status = self.process.terminate(WAIT_TIMEOUT).await?;
        ensure!(status.success(), "the daemon ended with {status}:\n{}", self.process.stderr());
        Ok(())
    }

    /// Waits until the daemon is killed by its crash point. Any other end is an error.
    pub async fn wait_for_crash(&mut self) -> Result<()> {
        let status = self.process.wait_exit(WAIT_TIMEOUT).await?;
        ensure!(status.signal() == Some(Signal::KILL.as_raw()), "it ended with {status}:\n{}", self.process.stderr());
        Ok(())
    }
}

/// Returns true if the run has finished or is waiting for an operator.
pub fn is_finished_or_stopped(run: &RunView) -> bool {
    run.ended.is_some() || stopped_step(run).is_some()
}

/// Returns the first step that failed and is waiting for an operator.
pub fn stopped_step(run: &RunView) -> Option<&StepView> {
    run.steps.iter().find(|step| step.state == StepStateView::Parked)
}

/// Returns the step with this name.
pub fn find_step<'a>(run: &'a RunView, name: &str) -> &'a StepView {
    run.steps.iter().find(|step| step.name.as_str() == name).unwrap_or_else(|| panic!("there is no step {name}"))
}

/// Formats a run as one line.
pub fn describe_run(run: &RunView) -> String {
    let steps: Vec<String> =
        run.steps.iter().map(|step| format!("{} {:?} {}", step.name, step.state, step.detail)).collect();
    let aborting = run.aborting_by.as_deref().unwrap_or_default();
    format!("{} {} {:?} {aborting}: {}", run.id, run.plan, run.result, steps.join("; "))
}
