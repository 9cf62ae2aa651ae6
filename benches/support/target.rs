//! The target that is probed and killed. It is this program in a child process, which serves several ports and logs the
//! time of each request, so that each prober's phase is known.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::fleet::child::{Proc, command};
use crate::fleet::{START_TIMEOUT, scratch_dir};
use crate::support::stats::now_micros;

/// The argument that runs this program as a target.
pub const FLAG: &str = "--target";

/// The protocol of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Accepts and closes each connection.
    Tcp,
    /// Responds to every request with 200.
    Http,
}

/// Serves the ports `tcp:PORT` and `http:PORT` until it is killed.
pub fn serve(ports: &[String]) -> ExitCode {
    let mut servers = Vec::new();
    for port in ports {
        let listener = port.split_once(':').and_then(|(kind, port)| {
            let listener = TcpListener::bind(("127.0.0.1", port.parse().ok()?)).ok()?;
            Some((kind == "http", port.to_owned(), listener))
        });
        let Some((http, port, listener)) = listener else {
            eprintln!("cannot serve {port}");
            return ExitCode::FAILURE;
        };
        servers.push(std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let port = port.clone();
                if http {
                    std::thread::spawn(move || serve_http(stream, &port));
                } else {
                    log_request(&port);
                }
            }
        }));
    }
    servers.into_iter().for_each(|server| drop(server.join()));
    ExitCode::SUCCESS
}

fn serve_http(mut stream: TcpStream, port: &str) {
    let mut buffer = [0; 4096];
    let mut head = Vec::new();
    while let Ok(length @ 1..) = stream.read(&mut buffer) {
        head.extend_from_slice(&buffer[..length]);
        if head.ends_with(b"\r\n\r\n") {
            log_request(port);
            head.clear();
            let _gone = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok");
        }
    }
}

/// Logs a request with a single write, so that the line survives a SIGKILL.
fn log_request(port: &str) {
    let line = format!("{port} {}\n", now_micros());
    let _nobody_reads = std::io::stdout().write_all(line.as_bytes());
}

/// A running target.
pub struct Target {
    ports: Vec<(Kind, u16)>,
    server: Option<Proc>,
    dir: TempDir,
    generation: u32,
}

impl Target {
    /// Starts the target.
    pub async fn start(ports: &[(Kind, u16)]) -> Result<Self> {
        let mut this = Self { ports: ports.to_vec(), server: None, dir: scratch_dir("target")?, generation: 0 };
        this.restart().await?;
        Ok(this)
    }

    /// Starts the target again on the same ports.
    pub async fn restart(&mut self) -> Result<()> {
        self.server = None;
        self.generation += 1;
        let mut program = command(std::env::current_exe()?);
        program.arg(FLAG);
        for (kind, port) in &self.ports {
            program.arg(format!("{}:{port}", if *kind == Kind::Http { "http" } else { "tcp" }));
        }
        let server = Proc::start_split("the target", program, &self.log_path(), &self.dir.path().join("stderr"))?;
        let ports = self.ports.clone();
        self.server
            .insert(server)
            .wait_ready(START_TIMEOUT, "the target to listen", async || {
                for (_, port) in &ports {
                    TcpStream::connect(("127.0.0.1", *port))?;
                }
                Ok(())
            })
            .await
    }

    fn log_path(&self) -> PathBuf {
        self.dir.path().join(format!("asked.{}", self.generation))
    }

    /// Sends SIGKILL and returns the time in microseconds.
    pub fn kill(&mut self) -> Result<i64> {
        let at = now_micros();
        self.server.as_mut().context("the target is dead already")?.signal(Signal::KILL)?;
        Ok(at)
    }

    /// Sends SIGSTOP, which leaves connections open but unanswered, and returns the time in microseconds.
    pub fn hang(&mut self) -> Result<i64> {
        let at = now_micros();
        self.server.as_mut().context("the target is dead already")?.signal(Signal::STOP)?;
        Ok(at)
    }

    /// Sends SIGCONT.
    pub fn resume(&mut self) -> Result<()> {
        self.server.as_mut().context("the target is dead already")?.signal(Signal::CONT)
    }

    /// Returns the time of the last request to each port since the latest start.
    pub fn last_request_times(&self) -> Result<BTreeMap<u16, i64>> {
        let mut last = BTreeMap::new();
        for line in std::fs::read_to_string(self.log_path())?.lines() {
            if let Some((port, at)) = line.split_once(' ') {
                last.insert(port.parse()?, at.parse()?);
            }
        }
        Ok(last)
    }
}
