//! A test environment for an example configuration.
//!
//! The configuration is the example's own text, with its external addresses replaced. Each replacement must match, and
//! any remaining external address is rejected. An overlay in `conf.d` speeds up the probes and sets the daemon's file
//! paths.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use failoverd::api::client::Client;
use kernel::model::{Decision, Health, RunResult, StopReason};
use kernel::report::view::{RunView, StandbyState, StatusView, StepStateView, StepView};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use fleet::kube::Kube;
use fleet::process::{Failoverd, ProcessOutput, RunningProcess};
use fleet::{eventually, scratch_dir};

/// The reason with which the daemon aborts a run after it got no CPU for a moment.
const STALLED: &str = "the loop stalled before the first change";
/// Upper bound for any wait in these tests on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(100);
/// The directories in which the examples keep their secrets and state.
const EXAMPLE_DIRS: [&str; 2] = ["/etc/failoverd/", "/var/lib/failoverd/"];

/// The files of an example that are played. Staging is left out.
const FILES: [&str; 2] = ["failoverd.toml", "conf.d/runbook.toml"];

/// An example, its files, and the daemon that runs it.
pub struct ExampleEnv {
    /// The text of each of `FILES`.
    texts: Vec<String>,
    env: Vec<(String, String)>,
    is_fast: bool,
    anchor: Option<TcpSink>,
    /// The newest run that the test has seen finish.
    last_run: Option<String>,
    dir: TempDir,
}

/// A TCP listener that accepts every connection until it is dropped. A listener that never accepts fills its backlog
/// after a thousand connections and then appears unreachable.
pub struct TcpSink {
    address: String,
    accept_task: JoinHandle<()>,
}

impl TcpSink {
    /// Binds a listener on loopback.
    pub async fn bind() -> Result<Self> {
        Self::bind_at("127.0.0.1:0").await
    }

    /// Binds a listener at `host:port`.
    pub async fn bind_at(address: &str) -> Result<Self> {
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?.to_string();
        let accept_task = tokio::spawn(async move { while listener.accept().await.is_ok() {} });
        Ok(Self { address, accept_task })
    }

    /// Returns `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }
}

impl Drop for TcpSink {
    fn drop(&mut self) {
        self.accept_task.abort();
    }
}

/// A successful run, and the steps at which it prompted an operator.
pub struct FinishedRun {
    pub run: RunView,
    /// The steps that waited for an operator.
    pub prompted: BTreeSet<String>,
}

impl ExampleEnv {
    /// Loads the example in `config/examples/NAME`.
    pub fn load(name: &str) -> Result<Self> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("config/examples").join(name);
        let read = |file| std::fs::read_to_string(folder.join(file)).with_context(|| format!("{name}/{file}"));
        let texts = FILES.into_iter().map(read).collect::<Result<_>>()?;
        let dir = scratch_dir("stage")?;
        for example_dir in EXAMPLE_DIRS {
            std::fs::create_dir_all(relocate(dir.path(), example_dir))?;
        }
        Ok(Self { texts, env: Vec::new(), is_fast: false, anchor: None, last_run: None, dir })
    }

    /// Replaces every occurrence of `from`. Fails if there is none.
    pub fn replace(&mut self, from: &str, to: &str) -> Result<()> {
        ensure!(self.texts.iter().any(|text| text.contains(from)), "{from:?} is not in the example");
        self.texts.iter_mut().for_each(|text| *text = text.replace(from, to));
        Ok(())
    }

    /// Replaces the PagerDuty receiver, which is unavailable here, with an SNS topic.
    pub fn replace_pagerduty(&mut self, topic: &str) -> Result<()> {
        let route = "pagerduty = { routing_key = { file = \"/etc/failoverd/pagerduty.key\" } }";
        self.replace(route, &format!("sns = {{ topic = \"{topic}\" }}"))
    }

    /// Writes a file that the example reads at `path`, relocated into this environment's directory.
    pub fn write_file(&self, path: &str, contents: &str) -> Result<PathBuf> {
        ensure!(self.texts.iter().any(|text| text.contains(path)), "{path:?} is not in the example");
        let local_path = self.path(path);
        std::fs::create_dir_all(local_path.parent().context("it is in a folder")?)?;
        std::fs::write(&local_path, contents).with_context(|| local_path.display().to_string())?;
        std::fs::set_permissions(&local_path, std::fs::Permissions::from_mode(0o600))?;
        Ok(local_path)
    }

    /// Returns the location of one of the example's paths in this environment.
    pub fn path(&self, path: &str) -> PathBuf {
        relocate(self.dir.path(), path)
    }

    /// Adds environment variables for all processes.
    pub fn env(&mut self, variables: impl IntoIterator<Item = (String, String)>) {
        self.env.extend(variables);
    }

    /// Writes a kubeconfig that maps the example's contexts to these clusters.
    pub fn kubeconfig(&mut self, contexts: &[(&str, &Kube)]) -> Result<()> {
        let (mut clusters, mut users, mut context_entries) = (Vec::new(), Vec::new(), Vec::new());
        for (context, kube) in contexts {
            let config: Value = serde_json::to_value(::kube::config::Kubeconfig::read_from(kube.kubeconfig())?)?;
            clusters.push(json!({ "name": context, "cluster": config["clusters"][0]["cluster"] }));
            // kube's serialization omits secrets, so the token is added here.
            let token = fleet::kube::ADMIN.1;
            users.push(json!({ "name": context, "user": { "token": token } }));
            context_entries.push(json!({ "name": context, "context": { "cluster": context, "user": context } }));
        }
        let document = json!({ "apiVersion": "v1", "kind": "Config", "clusters": clusters, "users": users,
            "contexts": context_entries, "current-context": contexts.first().context("a context")?.0 });
        let path = self.dir.path().join("kubeconfig");
        std::fs::write(&path, document.to_string())?;
        self.env.push(("KUBECONFIG".into(), path.display().to_string()));
        Ok(())
    }

    /// Shortens probe intervals and the times that a probe must stay up.
    pub fn speed_up(&mut self) {
        self.is_fast = true;
    }

    /// Writes the configuration. It must contain no external address, and `check` must pass.
    pub async fn write_config(&mut self) -> Result<()> {
        for example_dir in EXAMPLE_DIRS {
            let local_dir = relocate(self.dir.path(), example_dir).display().to_string();
            self.texts.iter_mut().for_each(|text| *text = text.replace(example_dir, &local_dir));
        }
        let trees: Vec<toml::Table> = self.texts.iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
        let mut external = Vec::new();
        for (name, value) in trees.iter().flatten() {
            // Anchors are replaced with a local listener below.
            if name != "anchors" {
                collect_external_addresses(name, value, &mut external);
            }
        }
        ensure!(external.is_empty(), "the example still points outside: {external:#?}");
        let parts = self.dir.path().join("conf.d");
        std::fs::create_dir_all(&parts)?;
        for (file, text) in FILES.iter().zip(&self.texts) {
            std::fs::write(self.dir.path().join(file), text)?;
        }
        // The overlay addresses steps by name, and `expand` shows the names of generated tables and of steps in lists.
        let expanded: toml::Table = self.run_ok(&["expand"]).await?.parse()?;
        let overlay = self.overlay(&expanded).await?;
        std::fs::write(parts.join("stage.toml"), overlay)?;
        self.run_ok(&["check"]).await.map(drop)
    }

    async fn overlay(&mut self, tree: &toml::Table) -> Result<String> {
        let dir = self.dir.path().display();
        let mut text = format!(
            "[daemon]\nstate = \"sqlite:{dir}/state.db\"\nsocket = \"{dir}/failoverd.sock\"\n\
             [metrics]\nlisten = \"\"\n\
             [policy]\nstartup_grace = \"1ms\"\ncool_down = \"1ms\"\nfailover_limit = 100\ntilt_for = \"200ms\"\n\
             [policy.flap_damping]\nenabled = false\n",
        );
        if tree.contains_key("anchors") {
            let sink = TcpSink::bind().await?;
            let _ = writeln!(text, "[anchors]\ntcp = [\"{}\"]", sink.address());
            self.anchor = Some(sink);
        }
        if self.is_fast {
            text += "[defaults.probe]\ninterval = \"400ms\"\nfast_interval = \"200ms\"\ntimeout = \"3s\"\nfall = 2\nrise = 1\n";
            shorten_waits(tree, &mut text);
        }
        disable_side_effects(tree, &mut text);
        Ok(text)
    }

    /// Returns the path of the configuration file.
    pub fn config(&self) -> PathBuf {
        self.dir.path().join("failoverd.toml")
    }

    /// Builds the command line of a subcommand.
    pub fn command(&self, args: &[&str]) -> Failoverd {
        let binary = env!("CARGO_BIN_EXE_failoverd");
        let command = Failoverd::new(binary).args(args).arg("--config").arg(self.config());
        command.envs(self.env.clone())
    }

    /// Runs a subcommand to completion.
    pub async fn run(&self, args: &[&str]) -> Result<ProcessOutput> {
        self.command(args).run(TIMEOUT).await
    }

    /// Runs a subcommand that must succeed, and returns its output.
    pub async fn run_ok(&self, args: &[&str]) -> Result<String> {
        let output = self.run(args).await?;
        ensure!(output.status.success(), "failoverd {args:?}: {}\n{}{}", output.status, output.stdout, output.stderr);
        Ok(output.stdout)
    }

    /// Dry-runs a plan. It must find no step that would fail.
    pub async fn dry_run(&self, plan: &str, parameters: &[(&str, &str)]) -> Result<String> {
        let values = set_flags(parameters);
        let values: Vec<&str> = values.iter().map(|text| &**text).collect();
        self.run_ok(&[&["plan", plan], &values[..]].concat()).await
    }

    /// Returns a client of the daemon.
    pub fn client(&self) -> Result<Client> {
        Ok(Client::new(&self.dir.path().join("failoverd.sock"))?)
    }

    /// Starts the daemon, and waits until all probes are up.
    pub async fn start(&self) -> Result<RunningProcess> {
        self.start_with(&[]).await
    }

    /// Starts the daemon, and waits until the probes in `down` are down and all others are up.
    pub async fn start_with(&self, down: &[&str]) -> Result<RunningProcess> {
        let mut daemon = self.command(&["run"]).start()?;
        let client = self.client()?;
        daemon
            .wait_ready(TIMEOUT, "the daemon to see everything", async || {
                for probe in client.status().await?.probes {
                    let expected = if down.contains(&probe.name.as_str()) { Health::Down } else { Health::Up };
                    ensure!(probe.health == expected, "{} is {} {}", probe.name, probe.health, probe.why);
                }
                Ok(())
            })
            .await?;
        Ok(daemon)
    }

    /// Waits until the status satisfies `predicate`.
    pub async fn wait_for_status(
        &self,
        description: &str,
        predicate: impl Fn(&StatusView) -> bool,
    ) -> Result<StatusView> {
        let client = self.client()?;
        eventually(TIMEOUT, description, async || {
            let status = client.status().await?;
            ensure!(predicate(&status), "{status:#?}");
            Ok(status)
        })
        .await
    }

    /// Waits until a service runs in `region`, and its other region is a standby.
    pub async fn wait_for_standby(&self, service: &str, region: &str) -> Result<()> {
        let has_standby = |status: &StatusView| {
            status.placement(&service.into()).is_some_and(|placement| {
                placement.active.as_str() == region && placement.standbys[0].state == StandbyState::Ready
            })
        };
        self.wait_for_status("a standby", has_standby).await.map(drop)
    }

    /// Runs a plan manually, responds to its prompts, and waits for it to succeed.
    pub async fn execute(&mut self, plan: &str, parameters: &[(&str, &str)]) -> Result<FinishedRun> {
        self.execute_with(plan, parameters, &[]).await
    }

    /// Runs a plan manually with extra arguments, such as `--graceful` or `--allow-data-loss 5m`.
    pub async fn execute_with(
        &mut self,
        plan: &str,
        parameters: &[(&str, &str)],
        extra_args: &[&str],
    ) -> Result<FinishedRun> {
        let values = set_flags(parameters);
        let values: Vec<&str> = values.iter().map(|text| &**text).collect();
        let arguments = [&["execute", plan, "--yes"], &values[..], extra_args].concat();
        eventually(TIMEOUT, "the command to be taken", async || {
            let output = self.run(&arguments).await?;
            let report = format!("failoverd {arguments:?}: {}\n{}{}", output.status, output.stdout, output.stderr);
            // On a loaded machine the event loop may stall, and the daemon then refuses this command.
            ensure!(!output.stderr.contains("failoverd: tilt until"), "{report}");
            Ok(output.status.success().then_some(()).ok_or(report))
        })
        .await?
        .map_err(anyhow::Error::msg)?;
        let finished = self.wait_for_next_run().await?;
        ensure!(finished.run.plan.as_str() == plan, "the run is of {}", finished.run.plan);
        Ok(finished)
    }

    /// Approves the scenario's request and waits for its run to succeed. On a loaded machine the event loop may stall;
    /// the daemon then correctly aborts the run before its first change and requests approval again.
    pub async fn approve(&mut self, scenario: &str) -> Result<FinishedRun> {
        for _ in 0..5 {
            match self.approve_once(scenario).await {
                Err(reason) if reason.to_string().contains(STALLED) => {}
                other => return other,
            }
        }
        bail!("five runs of {scenario} were given up: the machine is too loaded for this test")
    }

    async fn approve_once(&mut self, scenario: &str) -> Result<FinishedRun> {
        let client = self.client()?;
        let description = format!("the question of {scenario}");
        let incident = eventually(TIMEOUT, &description, async || {
            let status = client.status().await?;
            let view = status
                .scenarios
                .iter()
                .find(|candidate| candidate.name.as_str() == scenario)
                .context("no such scenario")?;
            ensure!(
                matches!(view.decision, Some(Decision::AskApproval { .. })),
                "{:?} {:#?}",
                view.decision,
                view.guards
            );
            view.incident.clone().context("no incident")
        })
        .await?;
        // The parts of an outage fail one after another, so a narrower scenario may have asked too.
        self.run_ok(&["approve", incident.as_str(), "--yes"]).await?;
        self.wait_for_next_run().await
    }

    /// Waits for a run that the daemon starts by itself. One that a stall aborts is followed by another.
    pub async fn wait_for_run(&mut self) -> Result<FinishedRun> {
        for _ in 0..5 {
            match self.wait_for_next_run().await {
                Err(reason) if reason.to_string().contains(STALLED) => {}
                other => return other,
            }
        }
        bail!("five runs were given up: the machine is too loaded for this test")
    }

    /// Waits for the next run to succeed, and responds to its prompts.
    async fn wait_for_next_run(&mut self) -> Result<FinishedRun> {
        let client = self.client()?;
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        let mut prompted = BTreeSet::new();
        let run = loop {
            // The daemon fences, rejoins and resizes the other region of a service by itself.
            let is_background =
                |run: &RunView| ["@", "-fence-", "-reprotect-"].iter().any(|part| run.plan.as_str().contains(part));
            let newest = client.runs().await?.into_iter().find(|run| !is_background(run));
            let newest = newest.filter(|run| self.last_run.as_deref() != Some(run.id.as_str()));
            if let Some(run) = newest.clone().filter(|run| run.ended.is_some()) {
                break run;
            }
            for step in newest.iter().flat_map(|run| &run.steps) {
                self.respond(step.name.as_str(), &step.kind, step.state, &mut prompted).await?;
                // A standby that misses its probes for a few seconds stops the run, which then continues by itself.
                let may_resume = step.stopped_by == Some(StopReason::TargetDown);
                let is_prompt = matches!(&*step.kind, "approval" | "task");
                let stuck = step.state == StepStateView::Parked && !is_prompt && !may_resume;
                ensure!(!stuck, "{} is parked: {}\n{newest:#?}", step.name, step.detail);
            }
            ensure!(tokio::time::Instant::now() < deadline, "no end of the run: {newest:#?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        };
        self.last_run = Some(run.id.to_string());
        ensure!(run.result == Some(RunResult::Done), "the run ended otherwise: {run:#?}");
        Ok(FinishedRun { run, prompted })
    }

    async fn respond(
        &self,
        step: &str,
        kind: &str,
        state: StepStateView,
        prompted: &mut BTreeSet<String>,
    ) -> Result<()> {
        if state.is_terminal() || state == StepStateView::Pending || prompted.contains(step) {
            return Ok(());
        }
        let args: &[&str] = match kind {
            "approval" => &["step", "approve", step],
            "task" => &["step", "done", step, "--note", "the test did it"],
            _ => return Ok(()),
        };
        // The step may not have reached its prompt yet. The response is then repeated later.
        if self.run(args).await?.status.success() {
            prompted.insert(step.to_owned());
        }
        Ok(())
    }
}

impl FinishedRun {
    /// Returns the state of each step that is not done. A task left to operators counts as `Parked`, even if the run
    /// finished before the task became ready.
    pub fn not_done(&self) -> BTreeMap<&str, StepStateView> {
        let is_not_done = |state| !matches!(state, StepStateView::Done | StepStateView::AlreadyDone);
        let reported_state =
            |step: &StepView| if step.state == StepStateView::Pending { StepStateView::Parked } else { step.state };
        let steps = self.run.steps.iter().filter(|step| is_not_done(step.state));
        steps.map(|step| (step.name.as_str(), reported_state(step))).collect()
    }

    /// Returns a step's detail text.
    pub fn detail(&self, step: &str) -> Result<&str> {
        let matching = self.run.steps.iter().find(|candidate| candidate.name.as_str() == step);
        Ok(&matching.with_context(|| format!("there is no step {step}"))?.detail)
    }
}

fn relocate(dir: &Path, path: &str) -> PathBuf {
    dir.join(path.trim_start_matches('/'))
}

fn set_flags(parameters: &[(&str, &str)]) -> Vec<String> {
    parameters.iter().flat_map(|(name, value)| ["--set".to_owned(), format!("{name}={value}")]).collect()
}

/// Collects the addresses that are not on loopback.
fn collect_external_addresses(key_path: &str, value: &toml::Value, external: &mut Vec<String>) {
    match value {
        toml::Value::Table(table) => {
            for (key, value) in table {
                collect_external_addresses(&format!("{key_path}.{key}"), value, external);
            }
        }
        toml::Value::Array(values) => {
            values.iter().for_each(|value| collect_external_addresses(key_path, value, external))
        }
        toml::Value::String(text) => {
            let host = text.split_once("://").map(|(_, rest)| rest.rsplit_once('@').map_or(rest, |(_, host)| host));
            let is_loopback = |host: &str| host.starts_with("127.0.0.1") || host.starts_with("localhost");
            let path = key_path.ends_with(".url") || key_path.ends_with(".address") || key_path.ends_with(".server");
            // An address in a message is only text.
            let is_message =
                ["message", "what", "description", "subject", "body"].iter().any(|key| key_path.ends_with(key));
            let bare = path && host.is_none() && !text.starts_with('/') && !is_loopback(text);
            if !is_message && (host.is_some_and(|host| !is_loopback(host)) || bare) {
                external.push(format!("{key_path} = {text:?}"));
            }
        }
        _ => {}
    }
}

/// Sends mail to the discard port, and keeps scheduled drills and plans from starting during a test.
fn disable_side_effects(tree: &toml::Table, text: &mut String) {
    let tables = |value: Option<&toml::Value>| value.and_then(toml::Value::as_table).cloned().unwrap_or_default();
    for (name, route) in tables(tree.get("notify")) {
        if route.get("email").is_some() {
            let _ = writeln!(text, "[notify.{name}.email]\nhost = \"127.0.0.1\"\nport = 9");
        }
    }
    for (plan, table) in tables(tree.get("plans")) {
        if table.get("schedule").is_some() {
            let _ = writeln!(text, "[plans.{plan}]\nschedule = \"0 0 29 2 *\"");
        }
        for (target, drill) in tables(table.get("drills")) {
            if drill.get("schedule").is_some() {
                let _ = writeln!(text, "[plans.{plan}.drills.{target}]\nschedule = \"0 0 29 2 *\"");
            }
        }
    }
}

/// Shortens the example's deliberate waits.
fn shorten_waits(tree: &toml::Table, text: &mut String) {
    let tables = |name: &str| {
        let table = tree.get(name).and_then(toml::Value::as_table).cloned().unwrap_or_default();
        table.into_iter().filter_map(|(key, value)| Some((key, value.as_table()?.clone())))
    };
    for (name, probe) in tables("probes") {
        // These share the rate limit of their API.
        let interval = if probe.contains_key("rds") || probe.contains_key("route") { "2s" } else { "400ms" };
        let interval_keys: Vec<&str> =
            ["interval", "fast_interval"].into_iter().filter(|key| probe.contains_key(*key)).collect();
        if !interval_keys.is_empty() {
            let _ = writeln!(text, "[probes.{name}]");
        }
        for key in interval_keys {
            let _ = writeln!(text, "{key} = \"{interval}\"");
        }
    }
    for (name, scenario) in tables("scenarios") {
        if scenario.contains_key("confirm_for") {
            let _ = writeln!(text, "[scenarios.{name}]\nconfirm_for = \"200ms\"");
            if scenario.contains_key("local_failover_first") {
                let _ = writeln!(text, "local_failover_first.grace = \"300ms\"");
            }
        }
    }
    for (plan, table) in tables("plans") {
        let steps = table.get("steps").and_then(toml::Value::as_table).cloned().unwrap_or_default();
        for (step, body) in steps {
            if body.get("verify").and_then(|verify| verify.get("probe")).and_then(|probe| probe.get("for")).is_some() {
                let _ = writeln!(text, "[plans.{plan}.steps.{step}.verify.probe]\nfor = \"100ms\"");
            }
            // These steps address a dead region and retry until their timeout.
            if body.get("fence").and_then(toml::Value::as_str) == Some("best-effort") || step == "stop-old-master" {
                let _ = writeln!(text, "[plans.{plan}.steps.{step}]\ntimeout = \"6s\"\nestimate = \"1s\"");
            }
            if body.get("wait").is_some() {
                let _ = writeln!(text, "[plans.{plan}.steps.{step}]\nwait = \"100ms\"");
            }
        }
    }
}

/// Fails unless every step is done, except `others`, which must be in the given states.
pub fn assert_done_except(finished: &FinishedRun, others: &[(&str, StepStateView)]) -> Result<()> {
    let expected: BTreeMap<&str, StepStateView> = others.iter().copied().collect();
    if finished.not_done() != expected {
        bail!("{:?}, not {expected:?}\n{:#?}", finished.not_done(), finished.run);
    }
    Ok(())
}
