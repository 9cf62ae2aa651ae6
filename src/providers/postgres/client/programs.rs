//! Runs PostgreSQL's programs (`pg_rewind`, `pg_restore`, `pg_ctl`) without a shell and with bounded time and output.
//! On timeout the whole process group is killed.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Instant;

use super::conninfo::{Address, ServerEndpoint, key_values_as_url};
use crate::sdk::clients::Redactor;
use crate::sdk::config::SecretText;
use crate::sdk::failure::{Failure, WriteFailure, one_line};
use crate::sdk::host::process::{Capture, DEFAULT_PATH, Retain, Running, Termination, isolated_command};
use crate::sdk::net::database_url;
use crate::sdk::net::dial::KEEPALIVE_INTERVAL;
use crate::sdk::traits::Permit;

/// Number of output bytes that are retained, from the end, where errors appear.
const TAIL_BYTES: usize = 8 << 10;

/// A program with its arguments, environment and user.
pub struct Program {
    /// The absolute path.
    pub path: PathBuf,
    /// The arguments. They must not contain secrets, since every local user can see them.
    pub arguments: Vec<OsString>,
    /// Variables added to a minimal environment.
    pub environment: Vec<(&'static str, String)>,
    /// The UID and GID to run as, or `None` for the daemon's own.
    pub owner: Option<(u32, u32)>,
}

/// The result of a finished program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessOutput {
    /// True if the exit status was zero.
    pub well: bool,
    /// The end of stdout and stderr, on one line and without secrets.
    pub said: String,
    /// The raw end of stdout. Not for display.
    pub output: String,
    /// A description of the exit code or signal.
    pub how: String,
}

impl ProcessOutput {
    /// Describes the exit status and the end of the output.
    pub(crate) fn describe(&self) -> String {
        format!("{}: {}", self.how, self.said)
    }
}

/// The server that a program connects to.
#[derive(Clone)]
pub struct Target {
    /// The URL without its password, safe to pass as an argument.
    pub url: String,
    /// The password, for `PGPASSWORD`.
    pub password: Option<String>,
    /// The server's endpoint.
    pub place: ServerEndpoint,
    redactor: Redactor,
}

impl Target {
    /// Reads and parses a connection string.
    ///
    /// # Errors
    /// Returns a [`Failure`] that is never `Unknown` and does not contain the URL.
    pub fn read(text: &SecretText) -> Result<Self, Failure> {
        let refused = |reason: &str| Failure::refused(format!("postgres: the address {reason}"));
        let text = text.read().map_err(|error| Failure::refused(error.to_string()))?;
        let endpoint = Address::parse(&text, None).map_err(refused)?.place;
        let as_url = key_values_as_url(&text);
        let mut url = url::Url::parse(&database_url::normalize(as_url.as_deref().unwrap_or(&text)).map_err(refused)?)
            .ok()
            .filter(|url| matches!(url.scheme(), "postgresql" | "postgres"))
            .ok_or_else(|| refused("is not of the form postgresql://…, which this action needs"))?;
        let mut redactor = Redactor::default();
        let decode = |text: &str| percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned();
        let mut password = url.password().map(decode);
        let mut forwarded = Vec::new();
        for pair in url.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            match pair.split_once('=').unwrap_or((pair, "")) {
                ("password", value) => password = Some(decode(value)),
                ("sslpassword", _) => return Err(refused("holds `sslpassword`; keep the key without one")),
                // failoverd sets its own application name, by which it finds the program's sessions.
                ("application_name", _) => {}
                _ => forwarded.push(pair.to_owned()),
            }
        }
        if url.password().is_some() && url.set_password(None).is_err() {
            return Err(refused("has a password and no host"));
        }
        // libpq has no variables for these, and takes the last value of each key.
        let seconds = KEEPALIVE_INTERVAL.as_secs();
        forwarded.insert(0, format!("keepalives_idle={seconds}&keepalives_interval={seconds}"));
        url.set_query(Some(&forwarded.join("&")));
        redactor.hide(&text);
        if let Some(password) = &password {
            redactor.hide(password);
        }
        Ok(Self { url: url.into(), password, place: endpoint, redactor })
    }

    /// Returns the environment variables that a program needs to log in.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        let password = self.password.iter().map(|password| ("PGPASSWORD", password.clone()));
        password.chain([("PGCONNECT_TIMEOUT", "10".to_owned())]).collect()
    }

    /// Returns true if the target is this host and port.
    pub fn is_at(&self, other_host: &str, other_port: &str) -> bool {
        match &self.place {
            ServerEndpoint::Tcp { host, address, port } => {
                (other_host == host || other_host == address) && other_port == port.to_string()
            }
            ServerEndpoint::Unix(path) => path.parent().is_some_and(|dir| dir.as_os_str() == other_host),
        }
    }

    /// Returns `text` with the password redacted.
    pub fn clean(&self, text: &str) -> String {
        self.redactor.clean(text)
    }
}

impl Program {
    /// Runs a program that changes the server or its data directory. See [`Program::output`].
    pub(crate) fn execute(
        self,
        permit: Permit,
        deadline: Instant,
        target: Option<&Target>,
    ) -> impl Future<Output = Result<ProcessOutput, WriteFailure>> + Send {
        permit.send(self.output(deadline, target))
    }

    /// Runs a read-only program to completion. At `deadline` its whole process group is killed.
    ///
    /// # Errors
    /// Returns `Refused` if it could not be started, and `Unknown` if it timed out.
    pub async fn output(self, deadline: Instant, target: Option<&Target>) -> Result<ProcessOutput, Failure> {
        self.output_up_to(TAIL_BYTES, deadline, target).await
    }

    /// Like [`Program::output`], and retains at least the last `limit` bytes of stdout.
    pub(crate) async fn output_up_to(
        self,
        limit: usize,
        deadline: Instant,
        target: Option<&Target>,
    ) -> Result<ProcessOutput, Failure> {
        let name = self.path.file_name().unwrap_or(self.path.as_os_str()).to_string_lossy().into_owned();
        let own_ids = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
        let mut command = isolated_command(&self.path, self.owner.filter(|owner| *owner != own_ids));
        command.args(&self.arguments).env("PATH", DEFAULT_PATH).env("LC_ALL", "C").envs(self.environment);
        command.current_dir("/").stdin(Stdio::null());
        let running = Running::start(&mut command)
            .map_err(|error| Failure::refused(format!("cannot start {}: {error}", self.path.display())))?;
        let output = running.finish(Capture { limit, keep: Retain::End }, deadline).await?;
        let how = match output.ending {
            Termination::Code(code) => format!("{name} ended with {code}"),
            Termination::Signal(signal) => format!("{name} was ended by signal {signal}"),
            Termination::Killed => return Err(Failure::unknown(format!("{name} did not end in time, and was killed"))),
        };
        let (out, err) = (output.out.text(), output.err.text());
        // Put stderr last, since only the end of the text is retained. Redact before that can split a password.
        let clean = |text: &str| target.map_or_else(|| text.to_owned(), |target| target.clean(text));
        let summary = summarize_tail(&format!("{} {}", clean(&out), clean(&err)));
        Ok(ProcessOutput { well: output.ending == Termination::Code(0), said: summary, output: out, how })
    }
}

/// Returns the end of `text` as one line.
fn summarize_tail(text: &str) -> String {
    const MAX_CHARS: usize = 280;
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let skipped = line.chars().count().saturating_sub(MAX_CHARS);
    let end: String = line.chars().skip(skipped).collect();
    one_line(&if skipped > 0 { format!("…{end}") } else { end })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn shell(script: &str) -> Program {
        let arguments = vec!["-c".into(), script.into()];
        Program { path: "/bin/sh".into(), arguments, environment: Vec::new(), owner: None }
    }

    fn test_deadline() -> Instant {
        Instant::now() + Duration::from_secs(20)
    }

    #[test]
    fn password_is_removed_from_url() {
        for text in [
            "postgresql://u:can%40ry@h:1/d?connect_timeout=5",
            "postgres://u@h:1/d?password=can%40ry",
            "host=h port=1 password='can@ry' dbname=d",
        ] {
            let target = Target::read(&SecretText::Plain(text.into())).expect("an address");
            assert_eq!(target.password.as_deref(), Some("can@ry"));
            assert!(!target.url.contains("ry"), "{}", target.url);
            assert!(target.url.contains("?keepalives_idle=10&"), "{}", target.url);
            assert!(target.is_at("h", "1") && !target.is_at("h", "2"));
            assert_eq!(target.clean("it was can@ry"), "it was [redacted]");
        }
        for text in ["host=h sslpassword=canary", "postgresql://a,b/canary", "postgresql://h/d?sslpassword=canary"] {
            let failure = Target::read(&SecretText::Plain(text.into())).err().expect("refused");
            assert!(!failure.reason.contains("canary"), "{failure}");
        }
    }

    #[tokio::test]
    async fn password_is_redacted_where_output_is_truncated() {
        let target = Target::read(&SecretText::Plain("postgresql://u:long-canary@h/d".into())).expect("an address");
        let program = shell("printf 'long-canary %0273d' 0 >&2");
        let output = program.output(test_deadline(), Some(&target)).await.expect("it ran");
        assert!(output.said.starts_with("…acted] 000"), "{}", output.said);
    }

    #[tokio::test]
    async fn captures_output_tail_and_exit_status() {
        let output =
            shell("yes filler | head -c 300000; echo last words >&2; exit 3").output(test_deadline(), None).await;
        let output = output.expect("it ran");
        assert!(!output.well && output.said.ends_with("last words") && output.said.len() < 320, "{output:?}");
        assert_eq!(output.how, "sh ended with 3");
        let failure =
            Program { path: "/no/such".into(), ..shell("") }.output(test_deadline(), None).await.expect_err("nothing");
        assert!(failure.reason.contains("cannot start /no/such"), "{failure}");
    }

    #[tokio::test]
    async fn timeout_kills_process_group() {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("pid");
        let script = format!("sleep 600 & echo $! > {}; wait", file.display());
        let run = shell(&script).output(Instant::now() + Duration::from_millis(1500), None);
        let failure = run.await.expect_err("it hangs");
        assert_eq!(failure.kind, crate::sdk::clients::FailureKind::Unknown);
        let pid: i32 = std::fs::read_to_string(&file).expect("it began").trim().parse().expect("a number");
        let deadline = test_deadline();
        while std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z ")) {
            assert!(Instant::now() < deadline, "what it started lives on");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    #[tokio::test]
    async fn inherited_pipe_does_not_block() {
        // The child holds the pipe until the test has ended.
        let dir = tempfile::tempdir().expect("a folder");
        let program = shell(&format!("while [ -d {} ]; do sleep 0.1; done & exit 0", dir.path().display()));
        let output = program.output(Instant::now() + Duration::from_secs(3600), None);
        let output = tokio::time::timeout(Duration::from_secs(60), output).await.expect("it waits for the pipe");
        assert!(output.expect("it ran").well);
    }
}
