//! The state of a cluster in its DCS, as the REST API or etcd returns it.
//! <https://patroni.readthedocs.io/en/latest/rest_api.html#cluster-status-endpoints>

use serde_json::Value;

use super::config::DynamicConfig;
use crate::sdk::failure::one_line;

/// Further members are ignored.
const MAX_MEMBERS: usize = 32;
const DEFAULT_PORT: u16 = 5432;

/// A member, as it last described itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) name: String,
    /// The URL of its REST API, without a path.
    pub(crate) api: String,
    pub(crate) host: String,
    pub(crate) port: u16,
    /// True if it holds the leader key.
    pub(crate) is_leader: bool,
    /// The state of its server, such as `running` or `creating replica`.
    pub(crate) state: String,
    /// True if Patroni may promote it in synchronous mode. Only the REST API reports this and `lag`.
    pub(crate) is_synchronous: bool,
    /// The bytes that it lacks of what the leader last reported.
    pub(crate) lag: Option<u64>,
}

impl Member {
    fn new(name: &str, record: &Value, host: &str, port: Option<u16>, is_leader: bool) -> Self {
        let text = |key: &str| record[key].as_str().unwrap_or_default();
        Self {
            name: one_line(name),
            api: text("api_url").trim_end_matches("/patroni").to_owned(),
            host: host.trim_matches(['[', ']']).to_owned(),
            port: port.unwrap_or(DEFAULT_PORT),
            is_leader,
            state: one_line(text("state")),
            is_synchronous: matches!(text("role"), "sync_standby" | "quorum_standby"),
            lag: record["lag"].as_u64(),
        }
    }

    /// Parses the response to `GET /cluster`.
    pub(crate) fn from_api(cluster: &Value) -> Option<Vec<Self>> {
        let member = |record: &Value| {
            let port = record["port"].as_u64().and_then(|port| u16::try_from(port).ok());
            let is_leader = record["role"] == "leader" || record["role"] == "standby_leader";
            let host = record["host"].as_str().unwrap_or_default();
            Some(Self::new(record["name"].as_str()?, record, host, port, is_leader))
        };
        Some(cluster["members"].as_array()?.iter().take(MAX_MEMBERS).filter_map(member).collect())
    }

    /// Parses the keys of a cluster, without their common prefix.
    pub(crate) fn from_keys(keys: &[(String, String)]) -> Vec<Self> {
        let leader = keys.iter().find(|(key, _)| key == "leader").map(|(_, name)| name.as_str());
        let member = |(key, value): &(String, String)| {
            let (name, record) = (key.strip_prefix("members/")?, serde_json::from_str::<Value>(value).ok()?);
            let url = url::Url::parse(record["conn_url"].as_str()?).ok()?;
            Some(Self::new(name, &record, url.host_str()?, url.port(), leader == Some(name)))
        };
        keys.iter().filter_map(member).take(MAX_MEMBERS).collect()
    }
}

/// The place from which a snapshot was read, and to which a change is sent.
#[derive(Clone, Debug)]
pub(crate) enum Origin {
    /// The REST API of a member.
    Api(String),
    /// An endpoint of etcd, and the revision of the configuration there.
    Etcd { endpoint: String, revision: String },
}

/// The members and the dynamic configuration of a cluster.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    pub(crate) members: Vec<Member>,
    pub(crate) config: DynamicConfig,
    pub(crate) origin: Origin,
}

impl Snapshot {
    pub(crate) fn leader(&self) -> Option<&Member> {
        self.members.iter().find(|member| member.is_leader)
    }

    /// Returns the members that could lead, if the cluster is in synchronous mode and none of them is a synchronous
    /// standby. Patroni then promotes none by itself. The smallest lag comes first.
    pub(crate) fn asynchronous_candidates(&self) -> Vec<&Member> {
        if !self.config.is_synchronous() || self.members.iter().any(|member| member.is_synchronous) {
            return Vec::new();
        }
        let is_close = |member: &&Member| member.lag.is_some_and(|lag| lag <= self.config.maximum_lag_on_failover());
        let mut members = Vec::from_iter(self.members.iter().filter(|member| !member.is_leader).filter(is_close));
        members.sort_by_key(|member| member.lag);
        members
    }
}

/// Fuzzing entry point: parses the members and a configuration, and changes the configuration.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_response(text: &str) {
    let value: Value = serde_json::from_str(text).unwrap_or_default();
    let _members = (Member::from_api(&value), Member::from_keys(&[("members/a".to_owned(), text.to_owned())]));
    let mut config = DynamicConfig(value.clone());
    let _record = config.rejoin();
    config.promote();
    config.detach();
    config.follow("a", DEFAULT_PORT, None);
    let _patch = super::config::diff(&value, &config.0);
}
