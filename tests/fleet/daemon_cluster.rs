//! A cluster of three daemons with shared state: a three-node etcd cluster, a `World` to fail over, and a fault proxy
//! on every connection from a daemon to etcd or to another daemon.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use failoverd::api::client::Client;
use failoverd::store::read_journal;
use kernel::model::{Health, JournalRecord};
use kernel::report::view::{MembershipView, StatusView};

use super::inject::netns::NamespacedNetwork;
use super::inject::proxy::{Endpoint, Mode, Proxy};
use super::process::{Failoverd, ProcessOutput, RunningProcess};
use super::servers::etcd::Etcd;
use super::world::World;
use super::{eventually, port};

pub const MEMBER_NAMES: [&str; 3] = ["a", "b", "c"];
/// The TTL of the leader lease.
pub const LEASE_TTL: Duration = Duration::from_secs(4);
/// Timeout for every wait, long enough for a loaded machine.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A (from, to) replacement in the text of `demo.toml`.
pub type Edit = (&'static str, &'static str);

const FAST_TIMINGS: &[Edit] = &[
    ("startup_grace = \"1s\"", "startup_grace = \"300ms\"\ntilt_for = \"200ms\""),
    (
        "interval = \"200ms\"\ntimeout = \"500ms\"\nfall = 3\nrise = 2",
        "interval = \"800ms\"\nfast_interval = \"400ms\"\ntimeout = \"2s\"\nfall = 2\nrise = 1",
    ),
    ("confirm_for = \"1s\"", "confirm_for = \"300ms\""),
    ("for = \"500ms\"", "for = \"100ms\""),
    // If another member saw the primary up after the latest observation of the standby, zero loss cannot be proven. The
    // next leader's observation may be slightly older, so allow some loss.
    ("rpo = \"0s\"", "rpo = \"30s\""),
];

/// A running daemon and its control client.
pub struct Member {
    pub process: RunningProcess,
    pub client: Client,
}

/// The daemons, their etcd cluster, and the environment that they protect.
pub struct DaemonCluster {
    pub world: World,
    pub etcd: Etcd,
    binary: PathBuf,
    /// Proxies to etcd, indexed by daemon and then by etcd member.
    etcd_proxies: Vec<Vec<Proxy>>,
    /// The proxy in front of each daemon, through which its peers fetch its votes.
    peer_proxies: Vec<Proxy>,
    ports: Vec<u16>,
    pub members: [Option<Member>; 3],
    /// Extra environment variables, for one member or (`None`) for all.
    env: Vec<(Option<usize>, String, String)>,
    /// Set if each daemon runs in its own network namespace.
    netns: Option<NamespacedNetwork>,
}

impl DaemonCluster {
    /// Starts everything except the daemons.
    pub async fn prepare(binary: impl Into<PathBuf>, kube: super::kube::Kube, edits: &[Edit]) -> Result<Self> {
        Self::prepare_with_etcd(Etcd::start(3), binary, kube, edits).await
    }

    /// Like `prepare`, on the given etcd cluster.
    pub async fn prepare_with_etcd(
        etcd: impl Future<Output = Result<Etcd>>,
        binary: impl Into<PathBuf>,
        kube: super::kube::Kube,
        edits: &[Edit],
    ) -> Result<Self> {
        Self::prepare_inner(None, etcd, binary, kube, edits).await
    }

    /// Like `prepare`, with network namespaces so that packets between the daemons and the store can be dropped.
    /// Requires root.
    pub async fn prepare_namespaced(
        binary: impl Into<PathBuf>,
        kube: super::kube::Kube,
        edits: &[Edit],
    ) -> Result<Self> {
        let netns = NamespacedNetwork::start(3).await?;
        let mut this = Self::prepare_inner(Some(netns), Etcd::start(3), binary, kube, edits).await?;
        let mut contents: Vec<String> = this.world.env().into_iter().map(|(_, value)| value).collect();
        contents.push(std::fs::read_to_string(this.world.kube.kubeconfig())?);
        contents.extend(this.peer_proxies.iter().map(|proxy| proxy.addr().to_string()));
        for index in 0..3 {
            this.netns.as_mut().context("it is there")?.open_gateways(index, &contents).await?;
        }
        Ok(this)
    }

    async fn prepare_inner(
        netns: Option<NamespacedNetwork>,
        etcd: impl Future<Output = Result<Etcd>>,
        binary: impl Into<PathBuf>,
        kube: super::kube::Kube,
        edits: &[Edit],
    ) -> Result<Self> {
        let (world, etcd) = tokio::join!(World::start(kube), etcd);
        let (world, etcd) = (world?, etcd?);
        for delay in ["rds_promote", "route53_insync"] {
            world.moto.set_delay(delay, Duration::from_millis(100)).await?;
        }
        world.inbox().await?;
        let (mut etcd_proxies, mut peer_proxies, mut ports) = (Vec::new(), Vec::new(), Vec::new());
        for index in 0..3 {
            let mut daemon_proxies = Vec::new();
            for node in 0..3 {
                let listen = match &netns {
                    None => Endpoint::local(None, port()?),
                    Some(netns) => netns.store_endpoint(port()?)?,
                };
                daemon_proxies.push(Proxy::between(listen, Endpoint::local(None, etcd.port(node))).await?);
            }
            etcd_proxies.push(daemon_proxies);
            let listen_port = port()?;
            let target = match &netns {
                None => Endpoint::local(None, listen_port),
                Some(netns) => netns.member_endpoint(index, listen_port)?,
            };
            peer_proxies.push(Proxy::between(Endpoint::local(None, port()?), target).await?);
            ports.push(listen_port);
        }
        let (binary, members) = (binary.into(), [None, None, None]);
        let this = Self { world, etcd, binary, etcd_proxies, peer_proxies, ports, members, env: Vec::new(), netns };
        this.configure(edits)?;
        let cert_dir = this.dir().display().to_string();
        this.run_subcommand(&["certs", "init", "--folder", &cert_dir]).await?;
        for name in MEMBER_NAMES {
            let domain = format!("zone-{name}");
            let issue = ["certs", "issue", name, "--domain", &domain, "--host", "127.0.0.1", "--folder", &cert_dir];
            this.run_subcommand(&issue).await?;
        }
        Ok(this)
    }

    /// Starts all three daemons and waits until one leads and all probes are up.
    pub async fn start(binary: impl Into<PathBuf>, kube: super::kube::Kube, edits: &[Edit]) -> Result<Self> {
        let mut this = Self::prepare(binary, kube, edits).await?;
        (0..3).try_for_each(|index| this.start_member(index, None))?;
        this.wait_until_settled().await?;
        Ok(this)
    }

    /// Returns the namespaced network, or an error if the daemons share the host's network.
    pub fn netns(&self) -> Result<&NamespacedNetwork> {
        self.netns.as_ref().context("its daemons share the network of the machine")
    }

    async fn run_subcommand(&self, args: &[&str]) -> Result<ProcessOutput> {
        let output = Failoverd::new(&self.binary).args(args).run(Duration::from_secs(30)).await?;
        ensure!(output.status.success(), "{args:?}: {output:?}");
        Ok(output)
    }

    pub fn dir(&self) -> &Path {
        self.world.dir()
    }

    /// Regenerates the configuration from `demo.toml` with these edits.
    pub fn configure(&self, edits: &[Edit]) -> Result<()> {
        let mut text = std::fs::read_to_string(World::config_path())?;
        for (from, to) in FAST_TIMINGS.iter().chain(edits) {
            ensure!(text.matches(from).count() == 1, "{from:?} does not stand in the configuration exactly once");
            text = text.replace(from, to);
        }
        let members: Vec<String> = MEMBER_NAMES
            .iter()
            .enumerate()
            .map(|(index, name)| {
                let (proxy_port, listen_port) = (self.peer_proxies[index].port(), self.ports[index]);
                format!(
                    "[members.{name}]\ndomain = \"zone-{name}\"\nurl = \"https://127.0.0.1:{proxy_port}\"\nlisten = \"127.0.0.1:{listen_port}\"\n"
                )
            })
            .collect();
        let dir = self.dir().display();
        text.push_str(&format!(
            "\n[quorum]\nvantages = 2\n[etcd]\nttl = \"{}s\"\n[vantage_tls]\nca_file = \"{dir}/ca.pem\"\n\
             certificate_file = \"{dir}/none.pem\"\nkey_file = \"{dir}/none.key\"\n{}",
            LEASE_TTL.as_secs(),
            members.join("")
        ));
        std::fs::write(self.dir().join("failoverd.toml"), text).context("writing the configuration")
    }

    /// Sets an environment variable for every process started from now on.
    pub fn set_env(&mut self, name: &str, value: &str) {
        self.env.push((None, name.to_owned(), value.to_owned()));
    }

    /// Like `set_env`, for one member.
    pub fn set_member_env(&mut self, index: usize, name: &str, value: &str) {
        self.env.push((Some(index), name.to_owned(), value.to_owned()));
    }

    /// Returns the path of a member's local database.
    pub fn local_db(&self, index: usize) -> PathBuf {
        self.dir().join(format!("{}.db", MEMBER_NAMES[index]))
    }

    /// Builds a subcommand as it would run on a member's host.
    pub fn command(&self, index: usize, args: &[&str]) -> Failoverd {
        let dir = self.dir();
        let member_file = |kind: &str| dir.join(format!("{}.{kind}", MEMBER_NAMES[index])).display().to_string();
        let etcd_proxies: Vec<String> = self.etcd_proxies[index].iter().map(|proxy| proxy.addr().to_string()).collect();
        let program = match self.netns.as_ref().map(|netns| netns.command_prefix(index)) {
            None => Failoverd::new(&self.binary),
            Some(prefix) => Failoverd::new("nsenter").args(prefix.expect("it is one of them")).arg(&self.binary),
        };
        let env = self.env.iter().filter(|(owner, ..)| owner.is_none_or(|owner| owner == index));
        program
            .args(args)
            .arg("--config")
            .arg(dir.join("failoverd.toml"))
            .envs(self.world.env())
            .env("FAILOVERD__DAEMON__NAME", MEMBER_NAMES[index])
            .env("FAILOVERD__DAEMON__STATE", format!("etcd://{}/shop", etcd_proxies.join(",")))
            .env("FAILOVERD__DAEMON__SOCKET", member_file("sock"))
            .env("FAILOVERD__ETCD__LOCAL", self.local_db(index))
            .env("FAILOVERD__VANTAGE_TLS__CERTIFICATE_FILE", member_file("pem"))
            .env("FAILOVERD__VANTAGE_TLS__KEY_FILE", member_file("key"))
            .env("FAILOVERD__READINESS__EVERY", "0s")
            .envs(env.map(|(_, name, value)| (name, value)))
    }

    /// Starts a member's daemon. If `crash_at` is set, it exits at that crash point.
    pub fn start_member(&mut self, index: usize, crash_at: Option<&str>) -> Result<()> {
        let crash_at = crash_at.map(|point| (failoverd::store::crash::VARIABLE, point));
        let running = self.command(index, &["run"]).envs(crash_at).start()?;
        let client = Client::new(&self.dir().join(format!("{}.sock", MEMBER_NAMES[index])))?;
        self.members[index] = Some(Member { process: running, client });
        Ok(())
    }

    pub fn member(&mut self, index: usize) -> &mut Member {
        self.members[index].as_mut().expect("it runs")
    }

    /// Kills a member with SIGKILL.
    pub fn kill9(&mut self, index: usize) {
        if let Some(mut member) = self.members[index].take() {
            member.process.kill9();
        }
    }

    /// Sets the mode of all links from a member to the etcd cluster.
    pub async fn set_etcd_links(&self, index: usize, mode: Mode) -> Result<()> {
        for proxy in &self.etcd_proxies[index] {
            proxy.set(mode).await?;
        }
        Ok(())
    }

    /// Sets the mode of the link from a member to one etcd node.
    pub async fn set_etcd_link(&self, index: usize, node: usize, mode: Mode) -> Result<()> {
        self.etcd_proxies[index][node].set(mode).await
    }

    /// Sets the mode of the link on which peers fetch a member's votes.
    pub async fn set_peer_link(&self, index: usize, mode: Mode) -> Result<()> {
        self.peer_proxies[index].set(mode).await
    }

    /// Waits until a member's status passes `check`.
    pub async fn wait_for_status(
        &mut self,
        index: usize,
        description: &str,
        mut check: impl FnMut(&StatusView) -> Result<()>,
    ) -> Result<StatusView> {
        let Member { process: running, client } = self.member(index);
        running
            .wait_ready(WAIT_TIMEOUT, &format!("{description} at {}", MEMBER_NAMES[index]), async || {
                let status = client.status().await?;
                check(&status)?;
                Ok(status)
            })
            .await
    }

    /// Waits until exactly one running member leads and all running members agree. Returns the leader's index.
    pub async fn wait_for_leader(&mut self) -> Result<usize> {
        self.wait_for_leader_among(&[0, 1, 2]).await
    }

    /// Like `wait_for_leader`, among the given members.
    pub async fn wait_for_leader_among(&mut self, indices: &[usize]) -> Result<usize> {
        let started = Instant::now();
        loop {
            let mut leading = Vec::new();
            let mut views = Vec::new();
            for index in indices.iter().copied().filter(|index| self.members[*index].is_some()).collect::<Vec<_>>() {
                let name = MEMBER_NAMES[index];
                let members = self.member(index).client.status().await.ok().and_then(|status| status.members);
                if members.as_ref().is_some_and(|members| members.term.is_some()) {
                    leading.push(index);
                }
                views.push((name, members.and_then(|members| members.leader)));
            }
            let agreed = |leader: usize| {
                views.iter().all(|(_, reported)| {
                    reported.as_ref().is_some_and(|reported| reported.as_str() == MEMBER_NAMES[leader])
                })
            };
            match leading[..] {
                [leader] if agreed(leader) => return Ok(leader),
                _ if started.elapsed() > WAIT_TIMEOUT => {
                    let log = |index: &usize| self.members[*index].as_ref().map(|member| member.process.stderr());
                    let logs: Vec<_> = indices.iter().filter_map(log).collect();
                    anyhow::bail!("nobody leads, or more than one: {leading:?}, {views:?}\n{}", logs.join("\n---\n"));
                }
                _ => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    }

    /// Waits until there is a leader and every running member sees the probes up. Returns the leader's index.
    pub async fn wait_until_settled(&mut self) -> Result<usize> {
        let leader = self.wait_for_leader().await?;
        let healthy = |status: &StatusView| {
            for probe in status.probes.iter().filter(|probe| probe.name.as_str() != "new-primary") {
                ensure!(probe.health == Health::Up, "{} is {}: {}", probe.name, probe.health, probe.why);
            }
            let grace = status.scenarios[0].guards.iter().find(|guard| guard.name == "startup_grace");
            ensure!(grace.is_none_or(|guard| guard.passes), "{grace:?}");
            Ok(())
        };
        for index in 0..3 {
            if self.members[index].is_some() {
                self.wait_for_status(index, "everything to be up", healthy).await?;
            }
        }
        Ok(leader)
    }

    /// Waits until this member reports the latest run as done, and the environment is in the failed-over state.
    pub async fn wait_for_failover(&mut self, index: usize) -> Result<()> {
        let Member { process: running, client } = self.member(index);
        running
            .wait_ready(WAIT_TIMEOUT, &format!("the run to be done, at {}", MEMBER_NAMES[index]), async || {
                let run = client.runs().await?.into_iter().next().context("there is no run")?;
                ensure!(run.ended.is_some(), "{run:?}");
                ensure!(format!("{:?}", run.result).contains("Done"), "{run:?}");
                Ok(())
            })
            .await?;
        let differences = eventually(WAIT_TIMEOUT, "the world to be as a failover leaves it", async || {
            let differences = self.world.differences().await?;
            ensure!(differences.is_empty(), "{differences:?}");
            Ok(differences)
        });
        differences.await.map(drop)
    }

    /// Returns a member's view of the cluster.
    pub async fn membership(&mut self, index: usize) -> Result<MembershipView> {
        self.member(index).client.status().await?.members.context("it is alone")
    }

    /// Returns the records in a member's local database.
    pub fn records(&self, index: usize) -> Result<Vec<JournalRecord>> {
        Ok(read_journal(&self.local_db(index))?)
    }

    /// Checks that every copy of the journal is a prefix of the longest one, and that the longest covers the journal in
    /// etcd. Returns the longest copy.
    pub async fn check_journals_agree(&self) -> Result<Vec<JournalRecord>> {
        let tail = self.etcd.value("/shop/tail").await?;
        let seq: usize = tail.split(' ').next().unwrap_or_default().parse().context("where the journal ends")?;
        let indices: Vec<usize> = (0..3).filter(|index| self.local_db(*index).exists()).collect();
        let copies = eventually(WAIT_TIMEOUT, "the copies of the journal to be whole", async || {
            let copies: Vec<Vec<JournalRecord>> =
                indices.iter().map(|index| self.records(*index)).collect::<Result<_>>()?;
            let longest = copies.iter().map(Vec::len).max().unwrap_or(0);
            ensure!(longest >= seq, "the longest has {longest} of {seq}");
            Ok(copies)
        })
        .await?;
        let longest = copies.iter().max_by_key(|copy| copy.len()).cloned().unwrap_or_default();
        for copy in &copies {
            ensure!(longest.starts_with(copy), "a copy of the journal is not the beginning of the others");
        }
        Ok(longest)
    }
}
