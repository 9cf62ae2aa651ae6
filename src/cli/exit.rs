//! The end of a subcommand: its output, its [`Failure`] and its exit code.

use std::io::{self, Write};
use std::process::ExitCode;

use super::render::style::Style;
use crate::api::ClientError;
use providers::sdk::traits::JournalError;

/// The exit codes. Documented in `--help`; scripts rely on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// The command succeeded.
    Done = 0,
    /// The command failed.
    Failed = 1,
    /// The configuration or the command line is invalid.
    Usage = 2,
    /// A guard or the caller's role does not allow the command.
    Refused = 3,
    /// The daemon cannot be reached.
    Unreachable = 4,
    /// Readiness: a plan is not ready.
    NotReady = 5,
    /// Readiness: some checks could not be made.
    Unknown = 6,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// The error of a subcommand.
#[derive(Debug)]
pub struct Failure {
    /// The exit code.
    pub exit: Exit,
    /// A machine-readable error code.
    pub code: String,
    /// A human-readable message. Empty if the error has already been printed.
    pub message: String,
}

impl Failure {
    /// Creates a failure.
    pub fn new(exit: Exit, code: &str, message: impl Into<String>) -> Self {
        Self { exit, code: code.to_owned(), message: message.into() }
    }

    /// Creates a usage error.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, "usage", message)
    }

    /// Creates a failure that has already been printed.
    pub fn silent(exit: Exit) -> Self {
        Self::new(exit, "", "")
    }

    /// Prints the failure to standard error, as text or JSON, and returns the exit code.
    pub fn report(&self, json: bool) -> ExitCode {
        if !self.message.is_empty() {
            let text = if json {
                serde_json::json!({ "code": self.code, "message": self.message }).to_string()
            } else {
                Style::for_stream(io::stderr()).wrap(&format!("failoverd: {}", self.message))
            };
            // If standard error is closed, only the exit code reports the failure.
            let _closed = writeln!(io::stderr(), "{text}");
        }
        self.exit.into()
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let (exit, code) = match &error {
            ClientError::NotRunning { .. } => (Exit::Unreachable, "not_running"),
            ClientError::Broken { .. } => (Exit::Unreachable, "broken"),
            ClientError::Permission { .. } => (Exit::Refused, "permission"),
            ClientError::Answer { .. } => (Exit::Failed, "answer"),
            ClientError::Refused(refusal) => match refusal.code.as_str() {
                "not_found" | "no_route" | "timeout" | "internal" => (Exit::Failed, refusal.code.as_str()),
                "bad_parameters" | "bad_text" | "bad_time" => (Exit::Usage, refusal.code.as_str()),
                "ending" => (Exit::Unreachable, "ending"),
                "bad_request" | "too_large" | "wrong_method" => (Exit::Usage, refusal.code.as_str()),
                code => (Exit::Refused, code),
            },
        };
        Self::new(exit, code, error.to_string())
    }
}

impl From<JournalError> for Failure {
    fn from(error: JournalError) -> Self {
        Self::new(Exit::Failed, "journal", error.to_string())
    }
}

/// Returns a not-found error that suggests the nearest name.
pub fn not_found<'a>(kind: &str, name: &str, candidates: impl Iterator<Item = &'a str>) -> Failure {
    let candidates: Vec<&str> = candidates.collect();
    let nearest = candidates
        .iter()
        .map(|candidate| (strsim::jaro_winkler(candidate, name), candidate))
        .filter(|(nearest, _)| *nearest > 0.8);
    let nearest =
        nearest.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, candidate)| format!("; did you mean `{candidate}`?"));
    let list_all = || match candidates.as_slice() {
        [] => "; there is none".into(),
        names => format!("; there is: {}", names.iter().take(10).copied().collect::<Vec<_>>().join(", ")),
    };
    let hint = nearest.unwrap_or_else(list_all);
    Failure::new(Exit::Failed, "not_found", format!("there is no {kind} `{name}`{hint}"))
}

/// Writes text for people to standard output. On a terminal, long lines wrap between words.
///
/// # Errors
/// Returns a [`Failure`] if the write fails. It is silent and has exit code 0 for a closed pipe.
pub fn print(text: &str) -> Result<(), Failure> {
    print_verbatim(&Style::detect().wrap(text))
}

/// Writes a document or a script to standard output. A closed pipe (`failoverd status | head`) ends the command successfully.
///
/// # Errors
/// Returns a [`Failure`] if the write fails. It is silent and has exit code 0 for a closed pipe.
pub(crate) fn print_verbatim(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).map_err(|error| match error.kind() {
        io::ErrorKind::BrokenPipe => Failure::silent(Exit::Done),
        _ => Failure::new(Exit::Failed, "output", format!("cannot write the output: {error}")),
    })
}

/// Writes a value as JSON to standard output.
pub fn print_json(value: &impl serde::Serialize) -> Result<(), Failure> {
    let text = serde_json::to_string_pretty(value)
        .map_err(|error| Failure::new(Exit::Failed, "output", format!("cannot write the output as JSON: {error}")))?;
    print_verbatim(&format!("{text}\n"))
}

/// Writes to standard error, apart from the command's output.
pub(crate) fn print_stderr(text: &str) {
    // Standard error may be closed, which must not fail the command.
    let _closed = io::stderr().write_all(Style::for_stream(io::stderr()).wrap(text).as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use kernel::Refusal;

    #[test]
    fn client_errors_map_to_exit_codes() {
        let refused =
            |code: &str| Failure::from(ClientError::Refused(Refusal { code: code.into(), message: "no".into() })).exit;
        assert_eq!(refused("guard"), Exit::Refused);
        assert_eq!(refused("role"), Exit::Refused);
        assert_eq!(refused("point_of_no_return"), Exit::Refused);
        assert_eq!(refused("not_found"), Exit::Failed);
        assert_eq!(refused("bad_request"), Exit::Usage);
        assert_eq!(refused("ending"), Exit::Unreachable);
        let not_running = ClientError::NotRunning { socket: "/x".into(), why: "there is no such socket" };
        let failure = Failure::from(not_running);
        assert_eq!(failure.exit, Exit::Unreachable);
        assert!(failure.message.contains("systemctl status failoverd"));
    }

    #[test]
    fn offers_the_nearest_name() {
        let candidates = ["regional-outage", "database"];
        assert!(
            not_found("scenario", "regional-outge", candidates.into_iter())
                .message
                .ends_with("mean `regional-outage`?")
        );
        assert!(not_found("scenario", "zzz", candidates.into_iter()).message.ends_with("regional-outage, database"));
        assert!(not_found("scenario", "zzz", std::iter::empty()).message.ends_with("there is none"));
    }
}
