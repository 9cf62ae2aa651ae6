//! Reads the role and replication state of a server from `ROLE` and `INFO`.

use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::{FromRedisValue, Value as Reply, cmd};

use crate::redis::client::query;
use crate::sdk::clients::Failure;

/// The reply to `ROLE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Master { replicas: usize },
    Replica { host: String, port: u16, link: String, offset: i64 },
}

impl Role {
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Master { replicas } => format!("it is master of {replicas} replicas"),
            Self::Replica { host, port, link, offset } => {
                format!("it is a replica of {host}:{port}; link {link}, offset {offset}")
            }
        }
    }
}

/// The state of a replica's dataset according to `INFO`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DatasetState {
    pub(super) loading: bool,
    pub(super) syncing: bool,
    /// The replication offset in bytes; 0 or 1 if it has never replicated.
    pub(super) offset: i64,
}

pub(super) async fn fetch_role(connection: &mut MultiplexedConnection, deadline: Instant) -> Result<Role, Failure> {
    let reply: Reply = query(connection, &cmd("ROLE"), deadline).await?;
    parse_role(reply).ok_or_else(|| Failure::unknown("redis: ROLE answered neither master nor slave"))
}

/// Returns one field of an `INFO` reply.
pub(super) fn info_field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().filter_map(|line| line.trim().split_once(':')).find_map(|(key, value)| (key == name).then_some(value))
}

/// True if `INFO replication` is that of a replica with `replica-read-only no`.
pub(super) fn is_writable_replica(info: &str) -> bool {
    info_field(info, "slave_read_only") == Some("0")
}

fn parse_role(reply: Reply) -> Option<Role> {
    let Reply::Array(parts) = reply else { return None };
    let mut parts = parts.into_iter();
    match String::from_redis_value(parts.next()?).ok()?.as_str() {
        "master" => {
            let replicas = match parts.nth(1) {
                Some(Reply::Array(list)) => list.len(),
                _ => 0,
            };
            Some(Role::Master { replicas })
        }
        "slave" => Some(Role::Replica {
            host: String::from_redis_value(parts.next()?).ok()?,
            port: u16::from_redis_value(parts.next()?).ok()?,
            link: String::from_redis_value(parts.next()?).ok()?,
            offset: i64::from_redis_value(parts.next()?).ok()?,
        }),
        _ => None,
    }
}

pub(super) fn parse_info(text: &str) -> DatasetState {
    let field = |name| info_field(text, name);
    DatasetState {
        loading: field("loading") == Some("1"),
        syncing: field("master_sync_in_progress") == Some("1"),
        offset: field("slave_repl_offset").and_then(|value| value.parse().ok()).unwrap_or_default(),
    }
}

/// Fuzzing entry point: parses a server reply as the actions do.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_reply(data: &[u8]) {
    if let Ok(reply) = redis::parse_redis_value(data) {
        let _role = parse_role(reply);
    }
    let info = String::from_utf8_lossy(data);
    let (_data, _keys) = (parse_info(&info), crate::redis::client::count_keys(&info));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bulk(text: &str) -> Reply {
        Reply::BulkString(text.as_bytes().to_vec())
    }

    #[test]
    fn parses_role() {
        let master = Reply::Array(vec![bulk("master"), Reply::Int(10), Reply::Array(vec![Reply::Array(vec![])])]);
        assert_eq!(parse_role(master), Some(Role::Master { replicas: 1 }));
        let replica =
            Reply::Array(vec![bulk("slave"), bulk("10.0.0.1"), Reply::Int(6379), bulk("sync"), Reply::Int(-1)]);
        let expected = Role::Replica { host: "10.0.0.1".into(), port: 6379, link: "sync".into(), offset: -1 };
        assert_eq!(parse_role(replica), Some(expected));
        assert_eq!(parse_role(Reply::Array(vec![bulk("sentinel"), Reply::Array(vec![])])), None);
        assert_eq!(parse_role(Reply::Array(vec![])), None);
        assert_eq!(parse_role(Reply::Nil), None);
    }

    #[test]
    fn parses_info() {
        let data = parse_info(
            "# Persistence\r\nloading:1\r\n# Replication\r\nmaster_sync_in_progress:0\r\nslave_repl_offset:42\r\n",
        );
        assert_eq!(data, DatasetState { loading: true, syncing: false, offset: 42 });
        assert_eq!(parse_info("nonsense"), DatasetState::default());
    }
}
