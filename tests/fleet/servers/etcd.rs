//! An etcd cluster whose members can each be killed, frozen or partitioned.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::certificates::Certificates;
use crate::child::{Proc, command, run};
use crate::{START_TIMEOUT, http_client, port, scratch_dir};

struct Node {
    client_port: u16,
    peer_port: u16,
    server: Option<Proc>,
    dir: TempDir,
}

/// A running etcd cluster.
pub struct Etcd {
    nodes: Vec<Node>,
    security: Option<Security>,
}

/// Settings of a cluster that requires TLS, a client certificate from its CA and a password.
struct Security {
    cert_dir: TempDir,
    /// The unauthenticated health port of each member.
    health_ports: Vec<u16>,
}

/// Name and password of the daemon's etcd user, which is restricted to its prefix.
pub const USER: (&str, &str) = ("shop", "canary-etcd-password");
/// Credentials of the administrator.
const ROOT_CREDENTIALS: &str = "root:canary-etcd-root";

impl Etcd {
    /// Starts `count` members and waits until each reports a healthy quorum.
    pub async fn start(count: usize) -> Result<Self> {
        let node = || Ok(Node { client_port: port()?, peer_port: port()?, server: None, dir: scratch_dir("etcd")? });
        let mut this = Self { nodes: (0..count).map(|_| node()).collect::<Result<_>>()?, security: None };
        this.launch_all().await?;
        Ok(this)
    }

    async fn launch_all(&mut self) -> Result<()> {
        (0..self.nodes.len()).try_for_each(|index| self.launch(index))?;
        for index in 0..self.nodes.len() {
            self.wait_healthy(index).await?;
        }
        Ok(())
    }

    /// Starts a cluster with TLS and authentication. [`USER`] may access the keys under `prefix`.
    pub async fn start_secured(count: usize, prefix: &str) -> Result<Self> {
        let cert_dir = scratch_dir("etcd-tls")?;
        let certificates = Certificates::create_in(cert_dir.path())?;
        for name in ["server", "client"] {
            certificates.issue(name, "etcd")?;
        }
        let health_ports = (0..count).map(|_| port()).collect::<Result<_>>()?;
        let node = || Ok(Node { client_port: port()?, peer_port: port()?, server: None, dir: scratch_dir("etcd")? });
        let nodes = (0..count).map(|_| node()).collect::<Result<_>>()?;
        let mut this = Self { nodes, security: Some(Security { cert_dir, health_ports }) };
        this.launch_all().await?;
        let (name, password) = USER;
        let setup_commands = [
            vec!["user", "add", ROOT_CREDENTIALS],
            vec!["user", "grant-role", "root", "root"],
            vec!["role", "add", name],
            vec!["role", "grant-permission", name, "--prefix=true", "readwrite", prefix],
            vec!["user", "add", name, "--new-user-password", password],
            vec!["user", "grant-role", name, name],
            vec!["auth", "enable"],
        ];
        for arguments in setup_commands {
            this.ctl_as(None, &arguments).await?;
        }
        Ok(this)
    }

    /// Returns the CA certificate, client certificate and client key of a cluster from [`Etcd::start_secured`].
    pub fn tls_files(&self) -> Option<[PathBuf; 3]> {
        let cert_dir = self.security.as_ref()?.cert_dir.path();
        Some(["ca.pem", "client.pem", "client.key"].map(|file| cert_dir.join(file)))
    }

    fn peers(&self) -> Vec<String> {
        self.nodes
            .iter()
            .enumerate()
            .map(|(index, node)| format!("n{index}=http://127.0.0.1:{}", node.peer_port))
            .collect()
    }

    /// Replaces all members with new ones restored from this snapshot.
    pub async fn restore(&mut self, snapshot: &str) -> Result<()> {
        (0..self.nodes.len()).for_each(|index| self.kill9(index));
        for (index, node) in self.nodes.iter().enumerate() {
            let data = node.dir.path().join("data");
            std::fs::remove_dir_all(&data)?;
            let mut restore = command("etcdctl");
            restore.args(["snapshot", "restore", snapshot, "--name", &format!("n{index}"), "--data-dir"]).arg(data);
            restore.args([
                "--initial-cluster",
                &self.peers().join(","),
                "--initial-advertise-peer-urls",
                &format!("http://127.0.0.1:{}", node.peer_port),
            ]);
            run(restore, START_TIMEOUT).await?;
        }
        self.launch_all().await
    }

    fn launch(&mut self, index: usize) -> Result<()> {
        let peers = self.peers();
        let node = &mut self.nodes[index];
        let mut etcd = command("etcd");
        let scheme = if self.security.is_some() { "https" } else { "http" };
        let client = format!("{scheme}://127.0.0.1:{}", node.client_port);
        let peer = format!("http://127.0.0.1:{}", node.peer_port);
        if let Some(Security { cert_dir, health_ports }) = &self.security {
            let file = |name: &str| cert_dir.path().join(name).display().to_string();
            etcd.args(["--client-cert-auth", "--trusted-ca-file", &file("ca.pem")])
                .args(["--cert-file", &file("server.pem"), "--key-file", &file("server.key")])
                .args(["--listen-metrics-urls", &format!("http://127.0.0.1:{}", health_ports[index])]);
        }
        etcd.args(["--name", &format!("n{index}"), "--data-dir", &node.dir.path().join("data").display().to_string()])
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", &peers.join(","), "--initial-cluster-state", "new"])
            .args([
                "--heartbeat-interval",
                "50",
                "--election-timeout",
                "500",
                "--logger",
                "zap",
                "--log-level",
                "error",
            ]);
        node.server = Some(Proc::start("etcd", etcd, &node.dir.path().join("log"))?);
        Ok(())
    }

    /// Waits until this member reports a healthy quorum.
    pub async fn wait_healthy(&mut self, index: usize) -> Result<()> {
        let node = &mut self.nodes[index];
        let health_port = self.security.as_ref().map_or(node.client_port, |security| security.health_ports[index]);
        let url = format!("http://127.0.0.1:{health_port}/health");
        let server = node.server.as_mut().context("it does not run")?;
        server
            .wait_ready(START_TIMEOUT, "etcd to answer", async || {
                let text = http_client().get(&url).send().await?.text().await?;
                ensure!(text.contains("\"true\""), "{text}");
                Ok(())
            })
            .await
    }

    /// Returns the client port of a member.
    pub fn port(&self, index: usize) -> u16 {
        self.nodes[index].client_port
    }

    /// Returns the process id of a member.
    pub fn pid(&self, index: usize) -> Result<i32> {
        Ok(self.nodes[index].server.as_ref().context("it does not run")?.pid())
    }

    /// Returns the index of the Raft leader.
    pub async fn leader(&self) -> Result<usize> {
        let statuses = self.ctl(&["endpoint", "status", "-w", "json"]).await?;
        let statuses: Vec<serde_json::Value> = serde_json::from_str(&statuses)?;
        let is_leader =
            |status: &&serde_json::Value| status["Status"]["leader"] == status["Status"]["header"]["member_id"];
        let leader =
            statuses.iter().find(is_leader).and_then(|status| status["Endpoint"].as_str()).context("nobody leads")?;
        let serves_endpoint = |node: &Node| leader.ends_with(&format!(":{}", node.client_port));
        self.nodes.iter().position(serves_endpoint).context("it is none of ours")
    }

    /// Kills a member with SIGKILL.
    pub fn kill9(&mut self, index: usize) {
        if let Some(mut server) = self.nodes[index].server.take() {
            server.kill9();
        }
    }

    /// Restarts a member from its data directory and waits until it is healthy.
    pub async fn restart(&mut self, index: usize) -> Result<()> {
        self.launch(index)?;
        self.wait_healthy(index).await
    }

    /// Restarts a member without waiting, since it has no quorum on its own.
    pub fn relaunch(&mut self, index: usize) -> Result<()> {
        self.launch(index)
    }

    /// Sends a signal, such as SIGSTOP or SIGCONT, to a member.
    pub fn signal(&mut self, index: usize, signal: Signal) -> Result<()> {
        self.nodes[index].server.as_mut().context("it does not run")?.signal(signal)
    }

    /// Runs `etcdctl` against all members.
    pub async fn ctl(&self, arguments: &[&str]) -> Result<String> {
        self.ctl_as(self.security.as_ref().map(|_| ROOT_CREDENTIALS), arguments).await
    }

    async fn ctl_as(&self, user: Option<&str>, arguments: &[&str]) -> Result<String> {
        let endpoints: Vec<String> = self.nodes.iter().map(|node| format!("127.0.0.1:{}", node.client_port)).collect();
        let mut ctl = command("etcdctl");
        ctl.env("ETCDCTL_API", "3").args(["--endpoints", &endpoints.join(",")]).args(arguments);
        if let Some([authority, certificate, key]) = self.tls_files() {
            ctl.arg("--cacert").arg(authority).arg("--cert").arg(certificate).arg("--key").arg(key);
        }
        if let Some(user) = user {
            ctl.args(["--user", user]);
        }
        // The default timeout of 5 s is no longer than the disk stalls that tests inject.
        ctl.arg("--command-timeout=15s");
        run(ctl, Duration::from_secs(20)).await
    }

    /// Raises the NOSPACE alarm, so that the cluster rejects writes until `alarm disarm`.
    pub async fn exhaust_quota(&self) -> Result<()> {
        let post = |path: &str, body: serde_json::Value| {
            http_client().post(format!("http://127.0.0.1:{}/v3/maintenance/{path}", self.port(0))).json(&body).send()
        };
        let status: serde_json::Value = post("status", serde_json::json!({})).await?.json().await?;
        let alarm =
            serde_json::json!({ "action": "ACTIVATE", "alarm": "NOSPACE", "memberID": status["header"]["member_id"] });
        post("alarm", alarm).await?.error_for_status()?;
        Ok(())
    }

    /// Changes the password of [`USER`] and invalidates its auth tokens.
    pub async fn change_password(&self, password: &str) -> Result<()> {
        let name = USER.0;
        self.ctl(&["user", "delete", name]).await?;
        self.ctl(&["user", "add", name, "--new-user-password", password]).await?;
        self.ctl(&["user", "grant-role", name, name]).await.map(drop)
    }

    /// Returns the value of a key, or an empty string if the key does not exist.
    pub async fn value(&self, key: &str) -> Result<String> {
        Ok(self.ctl(&["get", key, "--print-value-only"]).await?.trim().to_owned())
    }
}
