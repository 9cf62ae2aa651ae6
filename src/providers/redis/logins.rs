//! Asks whether the replica's users would admit the clients of its master. Users are not replicated.
//! <https://redis.io/docs/latest/operate/oss_and_stack/management/security/acl/>

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::cmd;

use super::client::query;
use crate::sdk::clients::Failure;
use crate::sdk::readiness::description::Objection;
use crate::sdk::readiness::logins::{Client, Mismatch, Origin, Sessions};

/// The words of a rule that only some versions print, and that take no right away.
const NEUTRAL_WORDS: [&str; 4] = ["sanitize-payload", "skip-sanitize-payload", "resetchannels", "alldbs"];

/// The last commands of a connection that only monitors the server: a probe of another daemon, an exporter or a sentinel.
const MONITORING: [&str; 10] =
    ["info", "role", "config", "client", "acl", "module", "slowlog", "latency", "pubsub", "subscribe"];

/// What a monitor may be granted beside those: commands that write nothing. Exporters use `eval` for read-only scripts.
const READING: [&str; 23] = [
    "@connection",
    "@read",
    "ping",
    "auth",
    "hello",
    "select",
    "command",
    "memory",
    "cluster",
    "dbsize",
    "time",
    "scan",
    "type",
    "get",
    "strlen",
    "llen",
    "hlen",
    "scard",
    "zcard",
    "xlen",
    "xinfo",
    "pfcount",
    "eval",
];

/// A user that is switched on, and that has a password or needs none.
struct User {
    /// Empty if it needs no password.
    hashes: BTreeSet<String>,
    rights: Vec<String>,
}

impl User {
    /// True if it may read `INFO`, and was granted nothing that a worker needs.
    fn can_only_monitor(&self) -> bool {
        let mut granted = self.rights.iter().filter_map(|word| word.strip_prefix('+')?.split('|').next());
        granted.clone().any(|command| command == "info")
            && granted.all(|command| MONITORING.contains(&command) || READING.contains(&command))
    }

    /// Redis 7.0 lists them in another order in each process.
    fn has_same_rights(&self, other: &Self) -> bool {
        BTreeSet::from_iter(&self.rights) == BTreeSet::from_iter(&other.rights)
    }

    fn has_rights_of(&self, other: &Self) -> bool {
        let has = |word: &str| self.rights.iter().any(|own| own == word);
        let has_all = has("+@all") && has("~*") && self.rights.iter().all(|word| !word.starts_with('-'));
        let has_channels = has("&*") || other.rights.iter().all(|word| !word.starts_with('&'));
        self.has_same_rights(other) || (has_all && has_channels)
    }
}

type Users = BTreeMap<String, User>;

/// Parses a line of `ACL LIST`. Returns `None` for a user that nobody can log in as.
fn parse_user(line: &str) -> Option<(String, User)> {
    let mut words = line.split(' ').skip(1);
    let (name, mut user) = (words.next()?, User { hashes: BTreeSet::new(), rights: Vec::new() });
    let mut needs_password = true;
    for word in words {
        match word {
            "off" => return None,
            "nopass" => needs_password = false,
            _ if word == "on" || NEUTRAL_WORDS.contains(&word) => {}
            _ if word.starts_with('#') => user.hashes.extend([word.to_owned()]),
            _ => user.rights.push(word.to_owned()),
        }
    }
    (!needs_password || !user.hashes.is_empty()).then(|| (name.to_owned(), user))
}

async fn fetch_users(server: &mut MultiplexedConnection, deadline: Instant) -> Result<Users, Failure> {
    let lines: Vec<String> = query(server, cmd("ACL").arg("LIST"), deadline).await?;
    Ok(lines.iter().filter_map(|line| parse_user(line)).collect())
}

/// Returns the clients that are connected now, without the replicas and the daemon. There are none if the daemon's user
/// may not list them: a difference is then not proved, and never broken.
pub(super) async fn fetch_sessions(
    master: &mut MultiplexedConnection,
    replica: &mut MultiplexedConnection,
    deadline: Instant,
) -> Sessions {
    let own_id = query::<u64>(master, cmd("CLIENT").arg("ID"), deadline).await.unwrap_or_default();
    let (all, of_master) =
        (cmd("CLIENT").arg("LIST").to_owned(), cmd("CLIENT").arg(&["LIST", "TYPE", "master"]).to_owned());
    let (list, link) =
        tokio::join!(query::<String>(master, &all, deadline), query::<String>(replica, &of_master, deadline));
    let link = link.unwrap_or_default();
    let servers = address(&link, "addr").zip(address(&link, "laddr"));
    Sessions { servers, ..parse_sessions(&list.unwrap_or_default(), &own_id.to_string()) }
}

/// Returns a field of a line of `CLIENT LIST`.
fn field<'a>(line: &'a str, key: &str) -> Option<&'a str> {
    line.split(' ').find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='))
}

fn address(line: &str, key: &str) -> Option<IpAddr> {
    Some(field(line, key)?.parse::<SocketAddr>().ok()?.ip())
}

fn parse_sessions(list: &str, own_id: &str) -> Sessions {
    let client = |line: &str| {
        let remote = address(line, "addr").filter(|own| !own.is_loopback() && Some(*own) != address(line, "laddr"));
        let origin = remote.map_or(Origin::Socket, Origin::Address);
        Some(Client { user: field(line, "user")?.to_owned(), database: String::new(), origin, uses_tls: false })
    };
    let own = list.lines().find(|line| field(line, "id") == Some(own_id)).and_then(client);
    // A connection that has not logged in yet is listed with the default user.
    let is_client = |line: &&str| {
        !field(line, "flags").is_some_and(|flags| flags.contains(['S', 'M']))
            && !matches!(field(line, "cmd"), Some("NULL" | "auth" | "hello"))
    };
    let is_monitor = |line: &str| {
        let command = field(line, "cmd").and_then(|command| command.split('|').next());
        // Another daemon subscribes to one channel, its mark, and as our user.
        let is_of_daemon =
            || field(line, "user") == own.as_ref().map(|own| own.user.as_str()) && field(line, "sub") == Some("1");
        command.is_some_and(|command| MONITORING.contains(&command) && (command != "subscribe" || is_of_daemon()))
            || field(line, "name").is_some_and(|name| name.starts_with("sentinel-"))
    };
    let mut only_monitors = BTreeMap::new();
    for line in list.lines().filter(is_client) {
        if let Some(other) = client(line).filter(|other| Some(other) != own.as_ref()) {
            *only_monitors.entry(other).or_insert(true) &= is_monitor(line);
        }
    }
    let monitors =
        only_monitors.iter().filter(|(_, is_monitor)| **is_monitor).map(|(client, _)| client.clone()).collect();
    Sessions { monitors, clients: only_monitors.into_keys().collect(), servers: None }
}

/// Returns what speaks against the replica's admitting the clients that were `seen`, and the master's other users.
pub(super) async fn objections(
    master: &mut MultiplexedConnection,
    replica: &mut MultiplexedConnection,
    seen: &[Client],
    deadline: Instant,
) -> Result<Vec<Objection>, Failure> {
    let (own, other) = tokio::try_join!(fetch_users(master, deadline), fetch_users(replica, deadline))?;
    Ok(compare(&own, &other, seen))
}

fn compare(master: &Users, replica: &Users, seen: &[Client]) -> Vec<Objection> {
    let check = |(name, own): (&String, &User)| {
        let sessions = || seen.iter().filter(|client| client.user == *name);
        let is_seen = sessions().next().is_some();
        let certain = if is_seen { Mismatch::refusal } else { Mismatch::doubt };
        // Such as the exporter on each machine, whose password is in a file there. It may connect only for a moment.
        let is_monitor = sessions().all(|client| client.origin.is_local()) && own.can_only_monitor();
        let is_counterpart = |(other_name, other): (&String, &User)| {
            (other_name == name || !master.contains_key(other_name)) && other.has_same_rights(own)
        };
        if is_monitor && replica.iter().any(is_counterpart) {
            return None;
        }
        let Some(other) = replica.get(name) else {
            return Some(certain(Mismatch::Missing, name, format!("user {name} is present, and missing there")));
        };
        if !other.hashes.is_empty() && own.hashes.is_disjoint(&other.hashes) {
            Some(certain(Mismatch::Password, name, format!("user {name} has another password there")))
        } else if !other.hashes.is_empty() && !own.hashes.is_subset(&other.hashes) {
            let doubt =
                Mismatch::Password.doubt(name, format!("user {name} lacks one of its passwords on the standby"));
            Some(Objection { name: format!("second {}", doubt.name), ..doubt })
        } else if name == "default" && other.hashes.is_empty() && !own.hashes.is_empty() {
            // `AUTH` without a user name is an error on a server that has no password.
            let text = "the standby has no `requirepass`, so it refuses clients that send only a password";
            Some(Mismatch::Password.doubt(name, text.to_owned()))
        } else if !other.has_rights_of(own) {
            let (own, other) = (own.rights.join(" "), other.rights.join(" "));
            Some(Mismatch::Rights.doubt(name, format!("user {name} has `{own}`, and `{other}` there")))
        } else {
            None
        }
    };
    master.iter().filter_map(check).collect()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn replica_must_know_each_password_of_a_client() {
        let list = "id=1 addr=10.0.0.9:1 laddr=10.0.0.1:6379 flags=N cmd=client|list user=default\n\
            id=2 addr=10.0.0.7:1 laddr=10.0.0.1:6379 flags=N cmd=get user=web\n\
            id=3 addr=10.0.0.1:1 laddr=10.0.0.1:6379 flags=N cmd=info user=east\n\
            id=5 addr=10.0.0.8:1 laddr=10.0.0.1:6379 flags=P sub=1 cmd=subscribe user=listener\n\
            id=4 addr=10.0.1.1:1 laddr=10.0.0.1:6379 flags=S cmd=replconf user=job";
        let Sessions { clients: seen, monitors, .. } = parse_sessions(list, "1");
        assert_matches!(&monitors[..], [only] if only.user == "east");
        let (broken, not_proved) = (Some(true), Some(false));
        for (own, other, expected) in [
            ("web on #a ~* +@all", "web on sanitize-payload #a #b ~* +@all", None),
            ("web on #a ~* +get", "web on nopass ~* &* +@all", None),
            ("web on #a ~* +@all", "web on #b ~* +@all", broken),
            ("web on #a ~* +@all", "web off #a ~* +@all", broken),
            ("web on #a #b ~* +@all", "web on #a ~* +@all", not_proved),
            ("web on #a ~* +@all", "web on #a ~* +get", not_proved),
            ("job on #a ~* +@all", "job on #b ~* +@all", not_proved),
            ("job off #a ~* +@all", "web on #b ~* +@all", None),
            ("east on #a -@all +info", "west on #b -@all +info", None),
            ("east on #a -@all +info", "east on #b -@all +info", None),
            ("east on #a -@all +info +ping", "west on #b -@all +ping +info", None),
            ("east on #a -@all +info", "west on #b -@all +ping", broken),
            ("east on #a -@all +info +set", "east on #b -@all +info +set", broken),
            ("east on #a -@all +get", "east on #b -@all +get", broken),
            ("default on #a ~* +@all", "default on nopass ~* +@all", not_proved),
        ] {
            let users = |rule: &str| parse_user(&format!("user {rule}")).into_iter().collect();
            let objections = compare(&users(own), &users(other), &seen);
            assert_eq!(objections.first().map(|own| own.harm.is_some()), expected, "{own}: {objections:?}");
            assert!(!format!("{objections:?}").contains('#'), "no hash is shown");
        }
        let name = |other: &str| {
            let users = |rule: &str| parse_user(&format!("user web on {rule}")).into_iter().collect();
            compare(&users("#a ~* +@all"), &users(other), &seen).remove(0).name
        };
        assert_ne!(name("#a ~* +@all -flushall"), name("#b ~* +@all -flushall"), "each is accepted by itself");
    }
}
