//! Quorum tests with a daemon and two witnesses as real processes, over mutual TLS with certificates from
//! `failoverd certs`. Every link to the service or between vantages has its own proxy, so each can be cut separately.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use failoverd::api::client::Client;
use kernel::Command;
use kernel::model::{Decision, Health};
use kernel::report::view::{ProbeView, RunView, StatusView};
use tempfile::TempDir;

use fleet::inject::proxy::{Mode, Proxy};
use fleet::process::{Failoverd, ProcessOutput, RunningProcess};
use fleet::servers::http_app::HttpApp;
use fleet::{eventually, http_client, port, scratch_dir};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// A few probe intervals after all votes have arrived: enough for a false failover to start.
const QUIET_PERIOD: Duration = Duration::from_secs(3);

const BINARY: &str = env!("CARGO_BIN_EXE_failoverd");

/// A running daemon or witness.
struct Vantage {
    process: RunningProcess,
    /// The proxy through which this vantage probes the service.
    service_link: Proxy,
    metrics_port: u16,
}

struct Fixture {
    dir: TempDir,
    app: HttpApp,
    /// The daemon's proxy to each witness.
    witness_links: [Proxy; 2],
    daemon: Option<Vantage>,
    witnesses: Vec<Vantage>,
}

async fn run_failoverd(arguments: &[&str]) -> Result<ProcessOutput> {
    Failoverd::new(BINARY).args(arguments).run(WAIT_TIMEOUT).await
}

async fn run_certs(base_dir: &Path, arguments: &[&str]) -> Result<ProcessOutput> {
    let dir_arg = base_dir.display().to_string();
    let output = run_failoverd(&[&["certs"], arguments, &["--folder", &dir_arg]].concat()).await?;
    ensure!(output.status.success(), "{arguments:?}: {}", output.stderr);
    Ok(output)
}

/// Returns the configuration that all vantages share. The TLS paths are relative, so each vantage uses the files in its
/// own working directory.
fn render_config(base_dir: &Path, links: &[u16; 2], listen_ports: &[u16; 2]) -> String {
    format!(
        r#"
[daemon]
name = "shop"
failure_domain = "us-west-2"
mode = "auto"
state = "sqlite:{dir}/state.db"
socket = "{dir}/failoverd.sock"
shutdown_grace = "1s"
[policy]
startup_grace = "0s"
[quorum]
vantages = 2
[vantage_tls]
ca_file = "ca.pem"
certificate_file = "own.pem"
key_file = "own.key"
[witnesses.eu]
domain = "eu-central-1"
url = "https://127.0.0.1:{}"
listen = "127.0.0.1:{}"
[witnesses.ap]
domain = "ap-east-1"
url = "https://127.0.0.1:{}"
listen = "127.0.0.1:{}"
[regions.us-east-1]
role = "primary"
[probes.api]
region = "us-east-1"
interval = "100ms"
timeout = "500ms"
fall = 3
rise = 2
http = {{ url = {{ env = "API" }} }}
[scenarios.outage]
severity = "P0"
when = "api"
confirm_for = "300ms"
rto = "1h"
plan = "p"
[plans.p.steps.rest]
wait = "10ms"
"#,
        links[0],
        listen_ports[0],
        links[1],
        listen_ports[1],
        dir = base_dir.display(),
    )
}

impl Fixture {
    async fn start_default() -> Result<Self> {
        Self::start_with(str::to_owned, &["eu", "ap"]).await
    }

    /// Starts a daemon in the backup region and one witness in the primary region, with an anchor.
    async fn start_in_two_regions() -> Result<Self> {
        let two_regions = |config: &str| {
            let (before, rest) = config.split_once("[witnesses.ap]").unwrap_or_default();
            let (_, after) = rest.split_once("[regions.us-east-1]").unwrap_or_default();
            let before = before.replace("eu-central-1", "us-east-1");
            let anchor = rest.split_once("127.0.0.1:").and_then(|(_, port)| port.split_once('"')).unwrap_or_default().0;
            format!("{before}[anchors]\ntcp = [\"127.0.0.1:{anchor}\"]\n[regions.us-east-1]{after}")
        };
        Self::start_with(two_regions, &["eu"]).await
    }

    async fn start_with(change: impl Fn(&str) -> String, witnesses: &[&str]) -> Result<Self> {
        let base_dir = scratch_dir("eyes")?;
        let dir = base_dir.path();
        run_certs(dir, &["init"]).await?;
        let eu = if witnesses.len() == 1 { "us-east-1" } else { "eu-central-1" };
        for (name, domain) in [("shop", "us-west-2"), ("eu", eu), ("ap", "ap-east-1")] {
            run_certs(dir, &["issue", name, "--domain", domain, "--host", "127.0.0.1"]).await?;
            install_certificate(dir, name, name)?;
        }
        let listen_ports = [port()?, port()?];
        let links = [Proxy::to_port(listen_ports[0]).await?, Proxy::to_port(listen_ports[1]).await?];
        std::fs::write(
            dir.join("failoverd.toml"),
            change(&render_config(dir, &[links[0].port(), links[1].port()], &listen_ports)),
        )?;
        let app = HttpApp::start("us-east-1").await?;
        let mut fixture = Self { dir: base_dir, app, witness_links: links, daemon: None, witnesses: Vec::new() };
        for name in witnesses {
            let witness = fixture.start_vantage(&["witness", name], name).await?;
            fixture.witnesses.push(witness);
        }
        fixture.daemon = Some(fixture.start_vantage(&["run"], "shop").await?);
        Ok(fixture)
    }

    /// Starts a vantage with its own certificate, service proxy and metrics port.
    async fn start_vantage(&self, args: &[&str], name: &str) -> Result<Vantage> {
        let (service_link, metrics) = (Proxy::to_port(self.app.port()).await?, port()?);
        let process = Failoverd::new(BINARY)
            .args(args)
            .args(["--config", &self.dir.path().join("failoverd.toml").display().to_string()])
            .dir(self.home_dir(name))
            .env("API", format!("http://127.0.0.1:{}/health", service_link.port()))
            .env("FAILOVERD__METRICS__LISTEN", format!("127.0.0.1:{metrics}"))
            .env("FAILOVERD_LOG", "failoverd::daemon::sight_log=debug,info")
            .start()?;
        Ok(Vantage { process, service_link, metrics_port: metrics })
    }

    fn home_dir(&self, name: &str) -> PathBuf {
        self.dir.path().join(format!("home-{name}"))
    }

    fn client(&self) -> Result<Client> {
        Ok(Client::new(&self.dir.path().join("failoverd.sock"))?)
    }

    fn daemon(&mut self) -> Result<&mut Vantage> {
        self.daemon.as_mut().context("there is no daemon")
    }

    /// Waits until the daemon's view of the service satisfies `predicate`.
    async fn wait_for_probe(
        &mut self,
        description: &str,
        predicate: impl Fn(&ProbeView) -> bool,
    ) -> Result<StatusView> {
        let client = self.client()?;
        let daemon = self.daemon()?;
        daemon
            .process
            .wait_ready(WAIT_TIMEOUT, description, async || {
                let status = client.status().await?;
                let api = status.probes.first().context("no probe")?;
                ensure!(predicate(api), "{api:?}");
                Ok(status)
            })
            .await
    }

    async fn wait_all_up(&mut self) -> Result<()> {
        self.wait_for_probe("everybody to see it up", |api| api.health == Health::Up).await?;
        self.wait_for_metric("failoverd_witness_up{witness=\"ap\"} 1").await?;
        self.wait_for_metric("failoverd_witness_up{witness=\"eu\"} 1").await
    }

    async fn wait_for_metric(&self, line: &str) -> Result<()> {
        let daemon = self.daemon.as_ref().context("there is no daemon")?;
        let url = format!("http://127.0.0.1:{}/metrics", daemon.metrics_port);
        eventually(WAIT_TIMEOUT, line, async || {
            let text = http_client().get(&url).send().await?.text().await?;
            let related: Vec<&str> = text.lines().filter(|line| line.contains("witness")).collect();
            ensure!(text.contains(line), "{related:#?}");
            Ok(())
        })
        .await
    }

    /// Checks that no run starts during the quiet period.
    async fn assert_no_failover(&self) -> Result<()> {
        // The absence of an event can only be checked by waiting.
        tokio::time::sleep(QUIET_PERIOD).await;
        let runs = self.client()?.runs().await?;
        ensure!(runs.is_empty(), "it failed over: {runs:#?}");
        Ok(())
    }
}

/// Installs the certificate and key of `owner` as those of the vantage `name`.
fn install_certificate(base_dir: &Path, name: &str, owner: &str) -> Result<()> {
    let home = base_dir.join(format!("home-{name}"));
    std::fs::create_dir_all(&home)?;
    for (from, to) in [("ca.pem", "ca.pem"), (&format!("{owner}.pem"), "own.pem"), (&format!("{owner}.key"), "own.key")]
    {
        std::fs::copy(base_dir.join(from), home.join(to))?;
    }
    Ok(())
}

#[tokio::test]
async fn two_of_three_vantages_form_a_quorum() -> Result<()> {
    let mut fixture = Fixture::start_default().await?;
    fixture.wait_all_up().await?;
    // With one witness dead, the other and the daemon still form a quorum.
    fixture.witnesses[1].process.kill9();
    fixture.app.kill9();
    let client = fixture.client()?;
    fixture
        .daemon()?
        .process
        .wait_ready(WAIT_TIMEOUT, "the failover", async || {
            let runs = client.runs().await?;
            ensure!(runs.first().is_some_and(|run| run.ended.is_some()), "{runs:?}");
            Ok(())
        })
        .await?;
    let incident = client.incidents().await?.pop().context("no incident")?;
    ensure!(incident.closed.is_none(), "the outage goes on");
    // Each vantage logs its vote changes, and the daemon also logs verdict changes.
    let (daemon, witness) = (fixture.daemon()?.process.stderr(), fixture.witnesses[0].process.stderr());
    ensure!(daemon.contains(r#""vote":"down","verdict":"down","unix_us":"#), "{daemon}");
    ensure!(witness.contains(r#""vote":"down""#), "{witness}");
    fixture.wait_for_metric("failoverd_witness_up{witness=\"ap\"} 0").await
}

/// The region fails together with its witness. Only half of the quorum remains, so approval is requested.
#[tokio::test]
async fn witness_lost_with_its_region_requires_approval() -> Result<()> {
    let mut fixture = Fixture::start_in_two_regions().await?;
    fixture.wait_for_probe("both to see it up", |api| api.health == Health::Up).await?;
    fixture.wait_for_metric("failoverd_witness_up{witness=\"eu\"} 1").await?;
    fixture.witnesses[0].process.kill9();
    fixture.app.kill9();
    let client = fixture.client()?;
    let approval_requested = async || {
        let scenario = client.status().await?.scenarios.pop().context("no scenario")?;
        ensure!(matches!(scenario.decision, Some(Decision::AskApproval { .. })), "{:?}", scenario.decision);
        scenario.incident.context("no incident")
    };
    let incident = fixture.daemon()?.process.wait_ready(WAIT_TIMEOUT, "the question", approval_requested).await?;
    fixture.assert_no_failover().await?;
    let vantages = client.status().await?.vantages;
    ensure!(vantages.len() == 2 && !vantages[0].silent && vantages[1].silent, "{vantages:?}");
    client.command(&Command::Approve { incident, plan_hash: None, epoch: None, allow_data_loss: None }).await?;
    fixture
        .daemon()?
        .process
        .wait_ready(WAIT_TIMEOUT, "the failover", async || {
            let runs = client.runs().await?;
            let is_approved_run = |run: &RunView| run.ended.is_some() && run.trigger.contains("without a quorum");
            ensure!(runs.first().is_some_and(is_approved_run), "{runs:?}");
            Ok(())
        })
        .await
}

#[tokio::test]
async fn single_down_vote_does_not_fail_over() -> Result<()> {
    let mut fixture = Fixture::start_default().await?;
    fixture.wait_all_up().await?;
    // The daemon is cut off from the service.
    fixture.daemon()?.service_link.set(Mode::Blackhole).await?;
    fixture.wait_for_probe("our own vote against both others", |api| api.why.contains("timeout")).await?;
    fixture.assert_no_failover().await?;
    fixture.daemon()?.service_link.set(Mode::Pass).await?;
    // Next, a witness votes "down" although the service is up.
    fixture.witnesses[0].service_link.set(Mode::Refuse).await?;
    fixture.wait_for_probe("ours and the other's", |api| api.health == Health::Up && api.why.is_empty()).await?;
    fixture.assert_no_failover().await
}

#[tokio::test]
async fn isolated_daemon_does_not_fail_over() -> Result<()> {
    let mut fixture = Fixture::start_default().await?;
    fixture.wait_all_up().await?;
    // Cut both witness links: one loses the requests, the other only the responses.
    fixture.witness_links[0].set(Mode::Blackhole).await?;
    fixture.witness_links[1].set(Mode::DropResponses).await?;
    fixture.app.kill9();
    // Without anchors, a daemon that reaches no witness assumes that it is the one that is cut off.
    fixture
        .wait_for_probe("a vote that does not count", |api| {
            // A response in flight may arrive after the first failed check. The reason is then "too few votes".
            let isolated = ["no witness answers", "too few votes"].iter().any(|reason| api.why.starts_with(reason));
            api.health == Health::Unknown
                && isolated
                && api.why.contains("; no response from")
                && api.why.contains("connection_re")
        })
        .await?;
    fixture.assert_no_failover().await?;
    fixture.witness_links[0].set(Mode::Pass).await?;
    fixture
        .wait_for_probe("the quorum, once a witness is heard again", |api| api.health == Health::Down)
        .await
        .map(drop)
}

#[tokio::test]
async fn witness_with_wrong_or_untrusted_certificate_is_rejected() -> Result<()> {
    let mut fixture = Fixture::start_default().await?;
    fixture.wait_all_up().await?;
    // A renewed certificate is picked up without a reload.
    for file in ["eu.pem", "eu.key"] {
        std::fs::remove_file(fixture.dir.path().join(file))?;
    }
    run_certs(fixture.dir.path(), &["issue", "eu", "--domain", "eu-central-1", "--host", "127.0.0.1"]).await?;
    install_certificate(fixture.dir.path(), "eu", "eu")?;
    fixture.witnesses[0].process.wait_log(WAIT_TIMEOUT, "the certificates were renewed").await?;
    fixture.wait_for_metric("failoverd_witness_up{witness=\"eu\"} 1").await?;
    fixture.witnesses[0].process.kill9();
    install_certificate(fixture.dir.path(), "eu", "ap")?;
    let mut impostor = fixture.start_vantage(&["witness", "eu"], "eu").await?;
    let status = impostor.process.wait_exit(WAIT_TIMEOUT).await?;
    ensure!(status.code() == Some(2), "{status}");
    let stderr = impostor.process.stderr();
    ensure!(stderr.contains("the certificate of ap in ap-east-1") && stderr.contains("certs issue eu"), "{stderr}");
    // A certificate with the right names, signed by another CA.
    let other = scratch_dir("other")?;
    run_certs(other.path(), &["init"]).await?;
    run_certs(other.path(), &["issue", "eu", "--domain", "eu-central-1", "--host", "127.0.0.1"]).await?;
    install_certificate(other.path(), "eu", "eu")?;
    for file in ["ca.pem", "own.pem", "own.key"] {
        std::fs::copy(other.path().join("home-eu").join(file), fixture.home_dir("eu").join(file))?;
    }
    let _untrusted = fixture.start_vantage(&["witness", "eu"], "eu").await?;
    fixture.wait_for_metric("failoverd_witness_up{witness=\"eu\"} 0").await?;
    fixture.app.kill9();
    fixture.witnesses[1].process.kill9();
    fixture.wait_for_probe("no quorum", |api| api.health == Health::Unknown).await?;
    fixture.assert_no_failover().await
}

#[tokio::test]
async fn certs_show_identity_and_never_overwrite() -> Result<()> {
    let base_dir = scratch_dir("certs")?;
    let dir_arg = base_dir.path().display().to_string();
    let issue = ["certs", "issue", "eu", "--domain", "eu-central-1", "--host", "eu.example", "--folder", &dir_arg];
    let output = run_failoverd(&issue).await?;
    ensure!(!output.status.success() && output.stderr.contains("certs init"), "{output:?}");
    run_certs(base_dir.path(), &["init"]).await?;
    ensure!(run_failoverd(&issue).await?.status.success());
    let shown = run_failoverd(&["certs", "show", &base_dir.path().join("eu.pem").display().to_string()]).await?;
    ensure!(shown.stdout.starts_with("vantage eu in eu-central-1, valid for 82"), "{shown:?}");
    let key = base_dir.path().join("eu.key");
    let mode = std::os::unix::fs::PermissionsExt::mode(&std::fs::metadata(&key)?.permissions());
    ensure!(mode & 0o777 == 0o600, "{mode:o}");
    let before = std::fs::read(&key)?;
    let reissued = run_failoverd(&issue).await?;
    ensure!(!reissued.status.success() && reissued.stderr.contains("is there already"), "{reissued:?}");
    ensure!(std::fs::read(&key)? == before && !reissued.stderr.contains("PRIVATE"), "the key is as it was");
    let traversal = run_failoverd(&["certs", "issue", "../eu", "--domain", "d", "--folder", &dir_arg]).await?;
    ensure!(traversal.status.code() == Some(2) && traversal.stderr.contains("is not a name"), "{traversal:?}");
    Ok(())
}
