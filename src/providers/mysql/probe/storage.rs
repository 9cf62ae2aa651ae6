//! Finds commits that wait for the disk. A server whose binary log cannot grow reports no error: it waits for room, and
//! goes on answering reads.
//! <https://dev.mysql.com/doc/refman/8.4/en/full-disk.html>

use crate::mysql::client::Session;
use crate::mysql::client::error::ClientError;
use crate::mysql::server::read_only::SESSIONS;

/// A commit that has taken this many seconds, while no other has finished, is stuck.
const MAX_COMMIT_SECONDS: u64 = 3;

/// What the sessions of a server show about its storage, the worst last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Storage {
    Works,
    /// A commit is stuck. MySQL does not say why.
    Stuck,
    /// A write waits for free space.
    Full,
}

/// Reads the sessions.
pub(super) async fn inspect(session: &mut Session) -> Result<Storage, ClientError> {
    let sessions = match session.query(SESSIONS).await {
        Err(ClientError::Server { .. }) => Vec::new(),
        result => result?,
    };
    let states = sessions.iter().map(|row| classify(row.text("state"), row.number("time"), row.text("info")));
    Ok(states.max().unwrap_or(Storage::Works))
}

fn classify(state: &str, seconds: u64, statement: &str) -> Storage {
    // Any other statement may have filled only the directory of temporary files.
    let verb = statement.split_whitespace().next().unwrap_or_default().to_ascii_lowercase();
    let is_write = matches!(verb.as_str(), "insert" | "update" | "delete" | "replace" | "commit");
    match state {
        _ if seconds < MAX_COMMIT_SECONDS => Storage::Works,
        "Waiting for someone to free space" | "Waiting for disk space" if is_write => Storage::Full,
        "Waiting for someone to free space" | "Waiting for disk space" | "waiting for handler commit" | "Commit" => {
            Storage::Stuck
        }
        _ => Storage::Works,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_write_that_waits_for_space_shows_a_full_disk() {
        for (state, seconds, statement, expected) in [
            ("Waiting for someone to free space", 5, "UPDATE t SET x = 1", Storage::Full),
            ("Waiting for someone to free space", 5, "SELECT * FROM t ORDER BY x", Storage::Stuck),
            ("waiting for handler commit", 5, "COMMIT", Storage::Stuck),
            ("waiting for handler commit", 0, "COMMIT", Storage::Works),
            ("Waiting for table metadata lock", 60, "INSERT INTO t VALUES (1)", Storage::Works),
        ] {
            assert_eq!(classify(state, seconds, statement), expected, "{state}: {statement}");
        }
    }
}
