//! Suspends and restores `synchronous_standby_names`. A promotion clears it, and a fence names a standby that does not
//! exist. The owner's value is kept in a setting of its own meanwhile.
//! <https://www.postgresql.org/docs/current/runtime-config-replication.html#GUC-SYNCHRONOUS-STANDBY-NAMES>

use std::time::Instant;

use crate::postgres::client::Session;
pub(crate) use crate::postgres::configuration::standby_names::FENCE_NAME;
use crate::postgres::configuration::{Configuration, alter_system, lines, standby_names};
use crate::sdk::clients::Failure;
use crate::sdk::traits::{ActionContext, ActionResult};

/// The setting by which an agent announces that commits are about to stop waiting.
pub(crate) const LEAVING: &str = lines::LEAVING.name();
const SETTING: &str = lines::STANDBY_NAMES.name();
const SUSPENDED: &str = lines::SUSPENDED_NAMES.name();

/// The standbys that a server waits for, and those that it has.
pub(crate) struct StandbyNames {
    pub(crate) current: String,
    /// The owner's value while it is not in effect, or else empty.
    pub(crate) suspended: String,
    /// See [`LEAVING`].
    pub(crate) is_leaving: bool,
    /// The names of the standbys that stream from the server.
    pub(crate) streaming: Vec<String>,
}

impl StandbyNames {
    pub(crate) async fn fetch(session: &Session, deadline: Instant) -> Result<Self, Failure> {
        let sql = format!(
            "SELECT current_setting('{SETTING}'), current_setting('{SUSPENDED}', true), current_setting('{LEAVING}', true), \
             (SELECT string_agg(application_name, E'\\n') FROM pg_stat_replication \
              WHERE state = 'streaming' AND application_name <> 'pg_basebackup')"
        );
        let mut row = session.query_row(&sql, deadline).await?.into_iter();
        let mut next = || row.next().flatten().unwrap_or_default();
        Ok(Self {
            current: next(),
            suspended: next(),
            is_leaving: next() == "on",
            streaming: next().lines().map(str::to_owned).collect(),
        })
    }

    pub(crate) fn is_fenced(&self) -> bool {
        self.current == FENCE_NAME
    }

    /// Returns the value that the server would have without its fence.
    pub(crate) fn unfenced(&self) -> &str {
        if self.is_fenced() { &self.suspended } else { &self.current }
    }

    /// True if commits would be acknowledged with `names` as the value.
    pub(crate) fn would_commit(&self, names: &str) -> bool {
        let (needed, listed) = parse(names);
        let is_listed =
            |standby: &&String| listed.iter().any(|name| *name == "*" || name.eq_ignore_ascii_case(standby));
        self.streaming.iter().filter(is_listed).count() >= needed
    }

    /// Writes a new value, which takes effect with the next reload.
    pub(crate) async fn set(
        &self,
        context: &ActionContext,
        session: &Session,
        names: &str,
        deadline: Instant,
    ) -> ActionResult<()> {
        alter_system::edit(context, session, deadline, |configuration| self.change(configuration, names)).await
    }

    /// Adds a new value to other edits.
    pub(crate) fn change(&self, configuration: &mut Configuration, names: &str) {
        standby_names::set(configuration, names, self.unfenced());
    }

    /// Adds the end of a fence's wait to other edits.
    pub(crate) fn lift(&self, configuration: &mut Configuration) {
        if self.is_fenced() || configuration.is_complete() {
            standby_names::lift(configuration, self.unfenced());
        }
    }
}

/// Splits a value into the part before its list, such as `ANY 2`, and the list.
fn split(names: &str) -> (&str, &str) {
    names.trim().strip_suffix(')').and_then(|names| names.split_once('(')).unwrap_or(("", names))
}

/// Returns the number of standbys that a commit waits for, and their names.
fn parse(names: &str) -> (usize, Vec<&str>) {
    if names.trim().is_empty() {
        return (0, Vec::new());
    }
    let (method, list) = split(names);
    let needed = method.split_whitespace().find_map(|word| word.parse().ok()).unwrap_or(1);
    (needed, list.split(',').map(|name| name.trim().trim_matches('"')).collect())
}

/// Returns the `n` of `ANY n (…)`.
pub(crate) fn quorum_size(names: &str) -> Option<usize> {
    split(names).0.split_whitespace().next()?.eq_ignore_ascii_case("any").then(|| parse(names).0)
}

/// Returns `names` as the promoted standby `own` needs it: with a peer that is not listed yet in its own place.
pub(crate) fn mirrored(names: &str, own: &str, peers: &[String]) -> String {
    let listed = parse(names).1;
    let is_new = |peer: &&String| !listed.iter().any(|name| name.eq_ignore_ascii_case(peer));
    let place = listed.iter().position(|name| name.eq_ignore_ascii_case(own));
    let (Some(place), Some(peer)) = (place, peers.iter().find(is_new)) else { return names.to_owned() };
    let (method, list) = split(names);
    let mut list: Vec<String> = list.split(',').map(|name| name.trim().to_owned()).collect();
    list[place] = format!("\"{}\"", peer.replace('"', "\"\""));
    if method.is_empty() { list.join(", ") } else { format!("{method}({})", list.join(", ")) }
}
