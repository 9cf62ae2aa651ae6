//! Compares the replication histories of two servers.
//! <https://redis.io/docs/latest/operate/oss_and_stack/management/replication/#replication-id-explained>

use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::cmd;

use crate::redis::client::{count_keys, query};
use crate::redis::replication::info_field;
use crate::sdk::clients::Failure;

/// A server's place in the replication stream, according to `INFO`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct History {
    pub(super) run_id: String,
    /// The current replication ID.
    pub(super) id: String,
    /// The number of bytes in the stream.
    pub(super) offset: u64,
    /// The previous replication ID, and the offset at which the server left it.
    previous: Option<(String, u64)>,
    /// False if the server has no backlog. Its offset then ignores writes.
    is_counting: bool,
    pub(super) keys: u64,
    /// True if a database other than 0 has keys.
    pub(super) has_other_databases: bool,
}

/// What a server has that a master lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Surplus {
    Nothing,
    /// The stream after `offset`, which the server knows under the replication ID `id`.
    Tail {
        id: String,
        offset: u64,
    },
    /// The histories are unrelated, so any of its data.
    Unknown,
}

impl History {
    pub(super) async fn fetch(connection: &mut MultiplexedConnection, deadline: Instant) -> Result<Self, Failure> {
        let info: String = query(connection, &cmd("INFO"), deadline).await?;
        if info_field(&info, "loading") == Some("1") {
            return Err(Failure::retryable("redis: it is loading its data"));
        }
        Self::parse(&info).ok_or_else(|| Failure::unknown("redis: INFO has no replication ID and offset"))
    }

    fn parse(info: &str) -> Option<Self> {
        let number = |name| info_field(info, name)?.parse::<u64>().ok();
        // `second_repl_offset` is the first byte of the new history, or -1.
        let left_at = number("second_repl_offset").and_then(|first| first.checked_sub(1));
        let is_other_database =
            |line: &str| line.starts_with("db") && line.contains(":keys=") && !line.starts_with("db0:");
        Some(Self {
            run_id: info_field(info, "run_id")?.to_owned(),
            id: info_field(info, "master_replid")?.to_owned(),
            offset: number("master_repl_offset")?,
            previous: info_field(info, "master_replid2").map(str::to_owned).zip(left_at),
            is_counting: number("repl_backlog_active") == Some(1),
            keys: count_keys(info),
            has_other_databases: info.lines().any(is_other_database),
        })
    }

    /// Returns an ID that a master keeps when a replica connects. One without a backlog, as after a restart, then gets
    /// a new replication ID and forgets the previous one, so its process stands for it.
    pub(super) fn stable_id(&self) -> &str {
        if self.is_counting && self.previous.is_some() { &self.id } else { &self.run_id }
    }

    /// Returns each replication ID with the offset up to which the server has it, newest first.
    fn spans(&self) -> impl Iterator<Item = (&str, u64)> {
        let previous = self.previous.iter().map(|(id, end)| (id.as_str(), *end));
        std::iter::once((self.id.as_str(), self.offset)).chain(previous)
    }

    /// Compares this server with `master`, which must have been read later.
    pub(super) fn surplus_over(&self, master: &Self) -> Surplus {
        let shared = self.spans().find_map(|(id, end)| {
            master.spans().find(|(other, _)| *other == id).map(|(_, other_end)| (id, end.min(other_end)))
        });
        match shared {
            Some((_, offset)) if self.is_counting && offset >= self.offset => Surplus::Nothing,
            Some((id, offset)) if self.is_counting => Surplus::Tail { id: id.to_owned(), offset },
            _ if self.keys == 0 => Surplus::Nothing,
            _ => Surplus::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(id: &str, offset: u64, previous: (&str, i64), keys: u64) -> History {
        let info = format!(
            "run_id:r\r\nmaster_replid:{id}\r\nmaster_replid2:{}\r\nmaster_repl_offset:{offset}\r\n\
             second_repl_offset:{}\r\nrepl_backlog_active:1\r\ndb0:keys={keys},expires=0\r\n",
            previous.0, previous.1
        );
        History::parse(&info).expect("complete")
    }

    #[test]
    fn surplus_starts_where_the_histories_part() {
        let (none, promoted) = (("0", -1), history("b", 900, ("a", 101), 5));
        let tail = |offset| Surplus::Tail { id: "a".into(), offset };
        for (server, expected, case) in [
            (history("a", 100, none, 5), Surplus::Nothing, "the old master, fully replicated"),
            (history("a", 80, none, 5), Surplus::Nothing, "a replica that is behind"),
            (history("b", 800, ("a", 101), 5), Surplus::Nothing, "a replica of the new master"),
            (history("a", 150, none, 5), tail(100), "the old master, with more writes"),
            (history("c", 95, ("a", 91), 5), tail(90), "restarted from an older snapshot, then written to"),
            (history("c", 0, none, 0), Surplus::Nothing, "restarted empty"),
            (history("c", 0, none, 5), Surplus::Unknown, "restarted from an append-only file"),
            (History { is_counting: false, ..history("a", 100, none, 5) }, Surplus::Unknown, "without a backlog"),
        ] {
            assert_eq!(server.surplus_over(&promoted), expected, "{case}");
        }
    }
}
