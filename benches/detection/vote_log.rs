//! Parses a vantage's votes and verdicts from its debug log.

use kernel::model::Health;
use serde::Deserialize;

/// The environment variable that enables the vote log and suppresses all other messages below warnings.
pub const VOTE_LOG_ENV: (&str, &str) = ("FAILOVERD_LOG", FILTER);
/// The same filter, for the `log.filter` key.
pub const FILTER: &str = "failoverd::daemon::sight_log=debug,warn";

/// One log line, written when a vote or a verdict changes.
#[derive(Debug, Deserialize)]
pub struct VoteLogEntry {
    /// The probe's name.
    pub probe: String,
    /// The vantage's own vote.
    pub vote: Health,
    /// The quorum's verdict.
    pub verdict: Health,
    /// The time of the change, in microseconds since the Unix epoch.
    pub unix_us: i64,
}

/// Returns all entries of a log, in order.
pub fn parse_vote_log(log: &str) -> impl Iterator<Item = VoteLogEntry> {
    log.lines().filter_map(|line| serde_json::from_str(line).ok())
}
