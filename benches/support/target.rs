//! The target that is probed and killed. It is this program in a child process, which serves HTTP on several ports.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::ExitCode;

use anyhow::{Context, Result};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::support::stats::now_micros;
use fleet::child::{Proc, command};
use fleet::{START_TIMEOUT, scratch_dir};

/// The argument that runs this program as a target.
pub const FLAG: &str = "--target";

/// Answers every request on these ports with 200, until it is killed.
pub fn serve(ports: &[String]) -> ExitCode {
    let mut servers = Vec::new();
    for port in ports {
        let Ok(listener) = TcpListener::bind(format!("127.0.0.1:{port}")) else {
            eprintln!("cannot serve {port}");
            return ExitCode::FAILURE;
        };
        servers.push(std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                std::thread::spawn(move || serve_http(stream));
            }
        }));
    }
    servers.into_iter().for_each(|server| drop(server.join()));
    ExitCode::SUCCESS
}

fn serve_http(mut stream: TcpStream) {
    let mut buffer = [0; 4096];
    let mut head = Vec::new();
    while let Ok(length @ 1..) = stream.read(&mut buffer) {
        head.extend_from_slice(&buffer[..length]);
        if head.ends_with(b"\r\n\r\n") {
            head.clear();
            let _gone = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok");
        }
    }
}

/// A running target.
pub struct Target {
    ports: Vec<u16>,
    server: Option<Proc>,
    dir: TempDir,
}

impl Target {
    /// Starts the target.
    pub async fn start(ports: &[u16]) -> Result<Self> {
        let mut this = Self { ports: ports.to_vec(), server: None, dir: scratch_dir("target")? };
        this.restart().await?;
        Ok(this)
    }

    /// Starts the target again on the same ports.
    pub async fn restart(&mut self) -> Result<()> {
        self.server = None;
        let mut program = command(std::env::current_exe()?);
        program.arg(FLAG).args(self.ports.iter().map(u16::to_string));
        let server =
            Proc::start_split("the target", program, &self.dir.path().join("stdout"), &self.dir.path().join("stderr"))?;
        let ports = self.ports.clone();
        self.server
            .insert(server)
            .wait_ready(START_TIMEOUT, "the target to listen", async || {
                for port in &ports {
                    TcpStream::connect(("127.0.0.1", *port))?;
                }
                Ok(())
            })
            .await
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
}
