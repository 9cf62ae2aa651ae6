//! Three daemons that protect a declared service together: a three-node etcd cluster, the service's two regions, and a
//! fault proxy on every connection from a daemon to etcd or to another daemon.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use failoverd::store::read_journal;
use fleet::certificates::Certificates;
use fleet::daemon::{Daemon, WAIT_TIMEOUT, describe_run};
use fleet::inject::netns::NamespacedNetwork;
use fleet::inject::proxy::{Endpoint, Mode, Proxy};
use fleet::process::Failoverd;
use fleet::servers::etcd::Etcd;
use fleet::two_way::Regions;
use fleet::two_way::database::Fault;
use fleet::two_way::regions::POLICY;
use fleet::{eventually, port};
use kernel::model::{JournalRecord, RunResult};
use kernel::report::view::{MembershipView, RunView, StatusView};

use crate::fixture::{Edit, edited};

const BINARY: &str = env!("CARGO_BIN_EXE_failoverd");
pub const MEMBER_NAMES: [&str; 3] = ["a", "b", "c"];
/// The TTL of the leader lease.
const LEASE_TTL: Duration = Duration::from_secs(4);

/// Three daemons probe each target, so each does it less often than one alone.
const PROBES: &str = r#"[defaults.probe]
interval = "800ms"
fast_interval = "400ms"
timeout = "2s"
fall = 2
rise = 1
"#;

/// The daemons, their etcd cluster, and the regions that they protect.
pub struct DaemonCluster {
    pub members: [Option<Daemon>; 3],
    /// The program of each member, from its next start on.
    pub binaries: [PathBuf; 3],
    pub regions: Regions,
    pub etcd: Etcd,
    /// The authority of the certificates with which the members fetch each other's votes.
    pub certificates: Certificates,
    /// Proxies to etcd, indexed by daemon and then by etcd member.
    etcd_proxies: Vec<Vec<Proxy>>,
    /// The proxy in front of each daemon, through which its peers fetch its votes.
    peer_proxies: Vec<Proxy>,
    ports: Vec<u16>,
    /// Extra environment variables, for one member or (`None`) for all.
    env: Vec<(Option<usize>, String, String)>,
    /// Set if each daemon runs in its own network namespace.
    netns: Option<NamespacedNetwork>,
    /// It applies from the next `configure`.
    pub lease_ttl: Duration,
}

impl DaemonCluster {
    /// Starts everything except the daemons. With `netns`, packets between them and the store can be dropped, which
    /// requires root.
    pub async fn prepare(mut regions: Regions, etcd: Etcd, netns: Option<NamespacedNetwork>) -> Result<Self> {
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
        let certificates = Certificates::create_in(regions.dir())?;
        for name in MEMBER_NAMES {
            certificates.issue(name, &format!("zone-{name}"))?;
        }
        regions.start_clients();
        let (members, env) = ([None, None, None], Vec::new());
        let mut this = Self {
            members,
            binaries: [BINARY; 3].map(PathBuf::from),
            regions,
            etcd,
            certificates,
            etcd_proxies,
            peer_proxies,
            ports,
            env,
            netns,
            lease_ttl: LEASE_TTL,
        };
        this.configure(&[])?;
        this.open_gateways().await?;
        Ok(this)
    }

    /// Lets each daemon in a namespace reach the addresses of its configuration.
    async fn open_gateways(&mut self) -> Result<()> {
        let Some(netns) = &mut self.netns else { return Ok(()) };
        let Regions { layout, .. } = &self.regions;
        let mut contents: Vec<String> = self.regions.env().into_iter().map(|(_, value)| value).collect();
        contents.extend([layout.declaration.clone(), layout.chat.clone()]);
        contents.extend(self.peer_proxies.iter().map(|proxy| proxy.addr().to_string()));
        for index in 0..3 {
            netns.open_gateways(index, &contents).await?;
        }
        Ok(())
    }

    /// Starts all three daemons, and waits until one leads and the service is protected. Returns the leader's index.
    pub async fn start(&mut self) -> Result<usize> {
        (0..3).try_for_each(|index| self.start_member(index, None))?;
        self.wait_until_settled().await
    }

    /// Kills the database and the application of the active region.
    pub async fn lose_region(&mut self) -> Result<()> {
        self.regions.lose_active(Fault::Kill).await
    }

    /// Returns the namespaced network, or an error if the daemons share the host's network.
    pub fn netns(&self) -> Result<&NamespacedNetwork> {
        self.netns.as_ref().context("its daemons share the network of the machine")
    }

    pub fn dir(&self) -> &Path {
        self.regions.dir()
    }

    /// Writes the configuration with these edits. Other services can be put in front of `[notify.chat]`.
    pub fn configure(&self, edits: &[Edit]) -> Result<()> {
        let Regions { layout, .. } = &self.regions;
        let text = format!("[daemon]\nmode = \"auto\"\n{POLICY}{PROBES}{}{}", layout.declaration, layout.chat);
        let mut text = edited(text, edits)?;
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
            self.lease_ttl.as_secs(),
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
            None => Failoverd::new(&self.binaries[index]),
            Some(prefix) => {
                Failoverd::new("nsenter").args(prefix.expect("it is one of them")).arg(&self.binaries[index])
            }
        };
        let env = self.env.iter().filter(|(owner, ..)| owner.is_none_or(|owner| owner == index));
        program
            .args(args)
            .arg("--config")
            .arg(dir.join("failoverd.toml"))
            .envs(self.regions.env())
            .env("FAILOVERD__DAEMON__NAME", MEMBER_NAMES[index])
            .env("FAILOVERD__DAEMON__STATE", format!("etcd://{}/shop", etcd_proxies.join(",")))
            .env("FAILOVERD__DAEMON__SOCKET", member_file("sock"))
            .env("FAILOVERD__ETCD__LOCAL", self.local_db(index))
            .env("FAILOVERD__VANTAGE_TLS__CERTIFICATE_FILE", member_file("pem"))
            .env("FAILOVERD__VANTAGE_TLS__KEY_FILE", member_file("key"))
            .envs(env.map(|(_, name, value)| (name, value)))
    }

    /// Starts a member's daemon. If `crash_at` is set, it exits at that crash point.
    pub fn start_member(&mut self, index: usize, crash_at: Option<&str>) -> Result<()> {
        let socket = self.dir().join(format!("{}.sock", MEMBER_NAMES[index]));
        self.members[index] = Some(Daemon::start(self.command(index, &["run"]), &socket, crash_at)?);
        Ok(())
    }

    pub fn member(&mut self, index: usize) -> &mut Daemon {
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
        check: impl FnMut(&StatusView) -> Result<()>,
    ) -> Result<StatusView> {
        self.member(index).wait_for_status(&format!("{description} at {}", MEMBER_NAMES[index]), check).await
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

    /// Waits until there is a leader, and the service is protected for every running member. Returns the leader's index.
    pub async fn wait_until_settled(&mut self) -> Result<usize> {
        let (leader, since, regions) = (self.wait_for_leader().await?, Instant::now(), &self.regions);
        for Daemon { process, client } in self.members.iter_mut().flatten() {
            let check = async || regions.check_protected(&client.status().await?, since).await;
            process.wait_ready(WAIT_TIMEOUT, "the service to be protected", check).await?;
        }
        Ok(leader)
    }

    /// Waits until this member reports the failover as done, and returns it.
    pub async fn wait_for_failover(&mut self, index: usize) -> Result<RunView> {
        let Daemon { process, client } = self.member(index);
        let is_done = async || {
            let run = client.runs().await?.into_iter().find(|run| run.plan.as_str().starts_with("shop-failover"));
            let run = run.context("there is no failover")?;
            ensure!(run.result == Some(RunResult::Done), "{}", describe_run(&run));
            Ok(run)
        };
        process.wait_ready(WAIT_TIMEOUT, &format!("the failover at {}", MEMBER_NAMES[index]), is_done).await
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
