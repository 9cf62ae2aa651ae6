//! Describes what a replica does not get from its master: its settings, modules and commands.

use std::collections::HashMap;
use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::{Value, cmd};

use super::client::{connect, query};
use super::replication::{Role, fetch_role};
use super::reprotect::min_replicas;
use super::{certificate, logins};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::SecretText;
use crate::sdk::readiness::description::{Comparison, Description, Difference, Harm, Impact, Property, harms};
use crate::sdk::readiness::logins::remember;
use crate::sdk::readiness::server_certificate::{self, Certificates};
use crate::sdk::readiness::{HIDDEN_SETTINGS, acceptable_finding};
use model::{Aspect, Finding};

/// How the name of a module begins among the settings.
const MODULE: &str = "module ";
const COMMAND: &str = "command ";
/// Parts of the names of the settings that differ by nature: addresses, paths, the role, and those that we set.
/// The password of the default user is compared with the other users.
const BY_NATURE: [&str; 17] = [
    "masterauth",
    "masteruser",
    "primaryauth",
    "primaryuser",
    "requirepass",
    "bind",
    "-port",
    "announce",
    "file",
    "dir",
    "unixsocket",
    "replicaof",
    "slaveof",
    "priority",
    "min-replicas",
    "min-slaves",
    "sync-delay",
];
/// The settings that cannot change an answer: sizes of memory, encodings, threads, logs, and how data is stored and
/// replicated. Other checks ask whether the data fits, and whether it outlasts a restart.
const HARMLESS: &[&str] = &[
    "maxmemory",
    "maxmemory-samples",
    "maxmemory-eviction-tenacity",
    "*-max-listpack-*",
    "*-max-ziplist-*",
    "*-max-intset-*",
    "list-compress-depth",
    "stream-node-*",
    "hll-*",
    "lazyfree-*",
    "lfu-*",
    "active*",
    "jemalloc-*",
    "io-threads*",
    "*cpulist",
    "*hz",
    "tcp-*",
    "oom-score-*",
    "disable-thp",
    "log*",
    "syslog-*",
    "crash-*",
    "slowlog-*",
    "commandlog-*",
    "latency-*",
    "hide-user-data-from-log",
    "*proc-title*",
    "always-show-logo",
    "daemonize",
    "supervised",
    "save",
    "append*",
    "no-appendfsync-on-rewrite",
    "*aof-*",
    "rdb*",
    "repl-*",
    "replica-*",
    "slave-*",
    "dual-channel-*",
    "tls-session-*",
];
/// Limits that clients meet. They may be higher on the standby.
const LIMITS: [&str; 4] = ["maxclients", "databases", "proto-max-bulk-len", "client-query-buffer-limit"];
/// Valkey lists its Lua engine as a module. Every server has one.
const LUA: &str = "module lua";

/// Compares a master with its replica. There are no findings while they have other roles, or one does not answer.
pub(super) async fn compare(
    subject: &str,
    clients: &Clients,
    master: &SecretText,
    replica: &SecretText,
    deadline: Instant,
) -> Vec<Finding> {
    let (Ok((mut own, Role::Master { .. })), Ok((mut other, Role::Replica { .. }))) =
        tokio::join!(open(master, deadline), open(replica, deadline))
    else {
        return Vec::new();
    };
    let present = logins::fetch_sessions(&mut own, &mut other, deadline).await;
    let seen = remember(clients, master, present.clients.clone(), deadline).await;
    let certificates = tokio::try_join!(
        certificate::fetch(master, &mut own, deadline),
        certificate::fetch(replica, &mut other, deadline)
    );
    let refusals = logins::objections(&mut own, &mut other, &seen, deadline).await;
    let lost_minimum = min_replicas::only_on_replica(&mut own, &mut other, deadline).await.unwrap_or_default();
    let (own, other) = tokio::join!(describe(&mut own, deadline), describe(&mut other, deadline));
    // Only findings about permissions count whatever the roles are.
    let comparison = Comparison { subject, aspect: Aspect::Permitted, impact_of };
    let mut findings = comparison.findings_of("the users, which take `+acl|list +client|list`,", refusals);
    findings.extend(comparison.findings(Ok(own), Ok(other)));
    findings.extend(present.beside_standby(&comparison));
    let certificates = certificates.map(|(primary, standby)| Certificates { primary, standby });
    findings.extend(server_certificate::findings(&comparison, "the certificates", certificates));
    findings.extend(lost_minimum.map(|required| {
        let problem = format!(
            "its min-replicas-to-write is 0, and {required} on its replica. A promotion may have left it so: set it again"
        );
        acceptable_finding(format!("{subject} ({HIDDEN_SETTINGS})"), Aspect::Permitted, HIDDEN_SETTINGS, problem)
    }));
    findings
}

/// Returns the differences after which clients would fail on the second server, whatever its role is now.
pub(crate) async fn lasting_harms(logins: &[SecretText; 2], deadline: Instant) -> Result<Vec<String>, Failure> {
    let (mut own, mut other) = tokio::try_join!(connect(&logins[0], deadline), connect(&logins[1], deadline))?;
    let seen = logins::fetch_sessions(&mut own, &mut other, deadline).await.clients;
    let refusals = logins::objections(&mut own, &mut other, &seen, deadline).await.unwrap_or_default();
    let (own, other) = tokio::join!(describe(&mut own, deadline), describe(&mut other, deadline));
    Ok(refusals.iter().map(ToString::to_string).chain(harms(impact_of, (Ok(own), Ok(other)))).collect())
}

async fn open(url: &SecretText, deadline: Instant) -> Result<(MultiplexedConnection, Role), Failure> {
    let mut server = connect(url, deadline).await?;
    let role = fetch_role(&mut server, deadline).await?;
    Ok((server, role))
}

async fn describe(server: &mut MultiplexedConnection, deadline: Instant) -> Description {
    let mut description = Description::default();
    let settings = query::<HashMap<String, String>>(server, cmd("CONFIG").arg("GET").arg("*"), deadline).await;
    description.add("the settings", settings.map(|settings| settings.iter().filter_map(setting).collect()));
    let modules = query::<Vec<HashMap<String, Value>>>(server, cmd("MODULE").arg("LIST"), deadline).await;
    let module = |fields: &HashMap<String, Value>| match fields.get("name")? {
        Value::BulkString(name) => Some(Property::present(format!("{MODULE}{}", String::from_utf8_lossy(name)))),
        _ => None,
    };
    description.add("the modules", modules.map(|modules| modules.iter().filter_map(module).collect()));
    description.add("the commands, which take `+command`,", fetch_commands(server, deadline).await);
    description
}

/// No setting shows the commands that `rename-command` has turned off. `COMMAND LIST` is much shorter, from Redis 7 on.
async fn fetch_commands(server: &mut MultiplexedConnection, deadline: Instant) -> Result<Vec<Property>, Failure> {
    let names = match query::<Vec<String>>(server, cmd("COMMAND").arg("LIST"), deadline).await {
        Ok(names) => names,
        Err(_) => {
            let name = |fields: &Vec<Value>| match fields.first()? {
                Value::BulkString(name) => Some(String::from_utf8_lossy(name).into_owned()),
                _ => None,
            };
            query::<Vec<Vec<Value>>>(server, &cmd("COMMAND"), deadline).await?.iter().filter_map(name).collect()
        }
    };
    // A subcommand goes with its command, and a module's commands with their module.
    let commands = names.iter().filter(|name| !name.contains(['|', '.']));
    Ok(commands.map(|name| Property::present(format!("{COMMAND}{}", name.to_ascii_lowercase()))).collect())
}

fn setting((name, value): (&String, &String)) -> Option<Property> {
    // Its path may differ, and local clients need one.
    if name == "unixsocket" && !value.is_empty() {
        return Some(Property::present(name.to_owned()));
    }
    if name == "port" || BY_NATURE.iter().any(|part| name.contains(part)) {
        return None;
    }
    // A module's settings have a dot, and their names need not show a secret.
    Some(if name.contains('.') { Property::setting(name, value) } else { Property::builtin(name, value) })
}

fn impact_of(difference: &Difference<'_>) -> Impact {
    if difference.name == LUA || difference.is_extra() || difference.is_any_of(HARMLESS) {
        Impact::Harmless
    } else if difference.is_missing(MODULE) {
        Impact::Harm(Harm::EXTENSIONS)
    } else if difference.is_any_of(&LIMITS) && difference.is_higher() {
        Impact::Harmless
    } else {
        Impact::Unknown
    }
}
