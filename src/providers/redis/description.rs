//! Describes what a replica does not get from its master: its settings, users and modules.

use std::collections::HashMap;
use std::time::Instant;

use redis::aio::MultiplexedConnection;
use redis::{Value, cmd};

use super::client::{connect, query};
use super::replication::{Role, fetch_role};
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;
use crate::sdk::readiness::description::{Comparison, Description, Difference, Harm, Property, harms};
use model::{Aspect, Finding};

/// How the names of the properties begin that are no settings.
const USER: &str = "user ";
const MODULE: &str = "module ";
/// Parts of the names of the settings that differ by nature: addresses, paths, the role, and those that we set.
const BY_NATURE: [&str; 12] = [
    "bind",
    "port",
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
/// The settings whose text is known to be no secret.
const PLAIN: [&str; 4] = ["maxmemory-policy", "appendfsync", "save", "notify-keyspace-events"];

/// Compares a master with its replica. There are no findings while they have other roles, or one does not answer.
pub(super) async fn compare(
    subject: &str,
    master: &SecretText,
    replica: &SecretText,
    deadline: Instant,
) -> Vec<Finding> {
    let (Ok((mut own, Role::Master { .. })), Ok((mut other, Role::Replica { .. }))) =
        tokio::join!(open(master, deadline), open(replica, deadline))
    else {
        return Vec::new();
    };
    let (own, other) = tokio::join!(describe(&mut own, deadline), describe(&mut other, deadline));
    // Only findings about permissions count whatever the roles are.
    Comparison { subject, aspect: Aspect::Permitted, harm_of }.findings(Ok(own), Ok(other))
}

/// Returns the differences after which clients would fail on the second server, whatever its role is now.
pub(crate) async fn lasting_harms(logins: &[SecretText; 2], deadline: Instant) -> Result<Vec<String>, Failure> {
    let (mut own, mut other) = tokio::try_join!(connect(&logins[0], deadline), connect(&logins[1], deadline))?;
    let (own, other) = tokio::join!(describe(&mut own, deadline), describe(&mut other, deadline));
    Ok(harms(harm_of, (Ok(own), Ok(other))))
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
    let users = query::<Vec<String>>(server, cmd("ACL").arg("USERS"), deadline).await;
    let user = |name: &String| Property::present(format!("{USER}{name}"));
    description.add("the users", users.map(|users| users.iter().map(user).collect()));
    let modules = query::<Vec<HashMap<String, Value>>>(server, cmd("MODULE").arg("LIST"), deadline).await;
    let module = |fields: &HashMap<String, Value>| match fields.get("name")? {
        Value::BulkString(name) => Some(Property::present(format!("{MODULE}{}", String::from_utf8_lossy(name)))),
        _ => None,
    };
    description.add("the modules", modules.map(|modules| modules.iter().filter_map(module).collect()));
    description
}

fn setting((name, value): (&String, &String)) -> Option<Property> {
    if BY_NATURE.iter().any(|part| name.contains(part)) {
        return None;
    }
    Some(if PLAIN.contains(&name.as_str()) { Property::new(name, value) } else { Property::setting(name, value) })
}

fn harm_of(difference: &Difference<'_>) -> Option<Harm> {
    if difference.is_missing(USER) {
        Some(Harm::LOGINS)
    } else if difference.is_missing(MODULE) {
        Some(Harm::EXTENSIONS)
    } else {
        None
    }
}
