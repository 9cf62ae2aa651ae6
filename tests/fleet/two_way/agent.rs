//! A PostgreSQL machine: the server, with its configuration outside the data directory as on Debian, and its agent.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;

use crate::certificates::Certificates;
use crate::child::{last_lines, read_lossy, signal_process_tree};
use crate::process::{Failoverd, RunningProcess};
use crate::servers::postgres::{Postgres, bin_dir, chown_to_postgres};
use crate::{START_TIMEOUT, eventually, port};

/// `self_fence_after` of the agents in a testbed.
pub const SELF_FENCE_AFTER: Duration = Duration::from_secs(3);

/// Writes a secret to a file that only its owner can read, and returns the TOML reference to it.
pub fn secret_reference(path: &Path, secret: &str) -> Result<String> {
    fs::write(path, secret)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o600))?;
    Ok(format!("{{ file = {path:?} }}"))
}

/// A server and its agent.
pub struct Machine {
    pub server: Postgres,
    pub agent_port: u16,
    /// The services that its agent accepts.
    pub services: Vec<String>,
    agent: Option<RunningProcess>,
    binary: PathBuf,
}

impl Machine {
    pub fn new(server: Postgres, binary: &Path) -> Result<Self> {
        Ok(Self { server, agent_port: port()?, services: vec!["shop".into()], agent: None, binary: binary.to_owned() })
    }

    /// Returns the path of a file next to the data directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.server.data_dir().with_file_name(name)
    }

    /// Writes the agent's configuration. `peers` has the region and URL of each, and `extra` more keys of `[postgres]`.
    pub fn configure(
        &self,
        region: &str,
        certificates: &Certificates,
        peers: &[(&str, String)],
        extra: &str,
    ) -> Result<()> {
        let (data, config) = (self.server.data_dir(), self.path("config"));
        fs::create_dir(&config)?;
        let settings = fs::read_to_string(data.join("postgresql.conf"))?;
        let data_path = data.display();
        let paths = format!(
            "data_directory = '{data_path}'\nhba_file = '{data_path}/pg_hba.conf'\nident_file = '{data_path}/pg_ident.conf'\n"
        );
        fs::write(config.join("postgresql.conf"), settings + &paths)?;
        chown_to_postgres(&config)?;
        chown_to_postgres(&config.join("postgresql.conf"))?;
        certificates.issue(region, region)?;
        let mut text = format!(
            "service = {:?}\nregion = '{region}'\ndaemons = ['dr']\nlisten = '127.0.0.1:{}'\nlog.format = 'human'\n{}\n\
             [postgres]\nurl = {}\ndata_directory = {data:?}\nconfig_directory = {config:?}\nbin_directory = {:?}\n{extra}\n",
            self.services,
            self.agent_port,
            certificates.table(region),
            secret_reference(&self.path("own.url"), &self.server.url())?,
            bin_dir(),
        );
        for (peer, url) in peers {
            text += &format!("peers.{peer} = {}\n", secret_reference(&self.path(&format!("{peer}.url")), url)?);
        }
        Ok(fs::write(self.path("agent.toml"), text)?)
    }

    pub async fn start_agent(&mut self) -> Result<()> {
        self.agent = None;
        let command = Failoverd::new(&self.binary).args(["agent", "--config"]).arg(self.path("agent.toml"));
        self.agent.insert(command.start()?).wait_log(START_TIMEOUT, "listening on").await
    }

    /// Ends the agent as systemd does.
    pub async fn stop_agent(&mut self) -> Result<()> {
        let mut agent = self.agent.take().context("the agent does not run")?;
        agent.signal(Signal::TERM)?;
        agent.wait_exit(START_TIMEOUT).await.map(drop)
    }

    /// Waits until the agent has made sure that this primary restarts read-only.
    pub async fn wait_until_guarded(&self) -> Result<()> {
        eventually(START_TIMEOUT, "the start guard", async || {
            ensure!(self.server.data_dir().join("standby.signal").exists(), "{}", self.log());
            Ok(())
        })
        .await
    }

    /// Signals the server with all its processes, whoever has started it.
    pub fn signal_server(&self, signal: Signal) -> Result<()> {
        let pid_file = fs::read_to_string(self.server.data_dir().join("postmaster.pid"))?;
        signal_process_tree(pid_file.lines().next().context("no PID")?.parse()?, signal);
        Ok(())
    }

    /// Signals the server and the agent.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        self.agent.as_mut().context("the agent does not run")?.signal(signal)?;
        self.signal_server(signal)
    }

    /// Kills the agent and the server, like a power loss.
    pub fn kill9(&mut self) {
        self.agent = None;
        let _stopped = self.signal_server(Signal::KILL);
        self.server.kill9();
        // An orphan may remain as a zombie, which PostgreSQL would take for a running server.
        let _absent = fs::remove_file(self.server.data_dir().join("postmaster.pid"));
    }

    /// Returns the ends of the agent's and the server's logs.
    pub fn log(&self) -> String {
        let agent = self.agent.as_ref().map(RunningProcess::stderr).unwrap_or_default();
        let server = read_lossy(&self.server.data_dir().join("failoverd-start.log"));
        format!("\nagent:\n{}server:\n{}", last_lines(&agent, 20), last_lines(&server, 10))
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.log());
        }
        self.kill9();
    }
}
