//! Runs MariaDB's client programs on the daemon's machine.

use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Instant;

use tokio::process::Command;

use super::exchange::MAX_RUN_TIME;
use crate::mysql::client::Session;
use crate::mysql::client::address::SslMode;
use crate::sdk::failure::Failure;
use crate::sdk::host::process::{Capture, DEFAULT_PATH, Retain, Running, Termination, isolated_command};

pub(super) const DUMP: &str = "mariadb-dump";
pub(super) const CLIENT: &str = "mariadb";
const MAX_STDERR_BYTES: usize = 64 << 10;

fn find_program(name: &str) -> Result<PathBuf, Failure> {
    let path = std::env::var_os("PATH").unwrap_or_else(|| DEFAULT_PATH.into());
    let mut candidates = std::env::split_paths(&path).map(|directory| directory.join(name));
    candidates.find(|file| file.is_absolute() && file.is_file()).ok_or_else(|| {
        Failure::refused(format!("{name} is not installed on the daemon's machine; install the package mariadb-client"))
    })
}

/// Fails unless both programs are installed.
pub(crate) fn check_programs() -> Result<(), Failure> {
    find_program(DUMP).and(find_program(CLIENT)).map(drop)
}

/// Returns a command that connects like `session`. The password is in its environment, which other users cannot read.
pub(super) fn command(name: &str, session: &Session) -> Result<Command, Failure> {
    let address = &session.address;
    // Only a check of the certificate needs the name, which the program would resolve again.
    let host = if address.ssl_mode == SslMode::VerifyIdentity { address.host.clone() } else { session.ip.to_string() };
    let mut command = isolated_command(find_program(name)?, None);
    command.args(["--no-defaults", "--protocol=tcp", "--default-character-set=utf8mb4"]);
    command.args([format!("--host={host}"), format!("--port={}", address.port), format!("--user={}", address.user)]);
    command.arg(format!("--ssl-verify-server-cert={}", u8::from(address.ssl_mode == SslMode::VerifyIdentity)));
    command.arg(if address.ssl_mode == SslMode::Disabled { "--skip-ssl" } else { "--ssl" });
    command.args(address.ca_file.iter().map(|file| format!("--ssl-ca={}", file.display())));
    if let Some((certificate, key)) = &address.identity {
        command.args([format!("--ssl-cert={}", certificate.display()), format!("--ssl-key={}", key.display())]);
    }
    command.envs(address.password.iter().map(|password| ("MYSQL_PWD", password)));
    command.stdin(Stdio::null());
    Ok(command)
}

/// Waits for a program, and fails with its error message. Its other output may quote data.
pub(super) async fn finish(program: Running<'_>, name: &str) -> io::Result<()> {
    let capture = Capture { limit: MAX_STDERR_BYTES, keep: Retain::End };
    let output = program.finish(capture, Instant::now() + MAX_RUN_TIME).await.map_err(io::Error::other)?;
    let errors = output.err.text();
    // A program may name itself by its path.
    let is_own =
        |line: &str| line.split_once(": ").is_some_and(|(program, _)| program.rsplit('/').next() == Some(name));
    let reason = errors.lines().rfind(|line| line.starts_with("ERROR") || is_own(line)).unwrap_or_default();
    match output.ending {
        Termination::Code(0) => Ok(()),
        Termination::Code(code) => Err(io::Error::other(format!("{name} failed (exit status: {code}): {reason}"))),
        Termination::Signal(_) | Termination::Killed => Err(io::Error::other(format!("{name} was killed"))),
    }
}
