//! Asks the database servers of an action which ones they are.
//!
//! A touch names a server as the configuration spells it. Two secret files, or two host names, may lead to one server.

use std::path::Path;
use std::time::Instant;

use serde::Deserialize;
use serde_json::Value;

use super::expansion::touches;
use super::joined_secrets::with_secrets;
use crate::sdk::action::touches::server;
use crate::sdk::config::SecretText;
use model::{ActionSpec, ResourceKind, Touch};

/// A database server that an action changes.
#[doc(hidden)]
pub struct TouchedServer {
    /// Its address as the secret has it, with the database if only that is changed.
    address: Touch,
    /// See [`model::ProbeFacts::instance`]. `None` if it did not answer.
    pub instance: Option<String>,
}

impl TouchedServer {
    /// True if both change the same server, and not two different databases on it.
    #[doc(hidden)]
    pub fn overlaps(&self, other: &Self) -> bool {
        let (own, others) = (self.address.names().get(1), other.address.names().get(1));
        let is_same_server = self.instance.is_some() && self.instance == other.instance;
        self.address.overlaps(&other.address)
            || (is_same_server && (own.is_none() || others.is_none() || own == others))
    }
}

/// Returns the PostgreSQL, MySQL and Redis servers that an action changes.
#[doc(hidden)]
pub async fn touched_servers(spec: &ActionSpec, deadline: Instant) -> Vec<TouchedServer> {
    // An action whose secret cannot be read fails by itself.
    let Ok(spec) = with_secrets(spec) else { return Vec::new() };
    let spec = &*spec;
    let spelled = touches(spec, &[]);
    // The parameters of `redis.fence` are in the table `redis`, and there in `fence`.
    let path = format!("/{}", spec.kind.as_str().replace('.', "/"));
    let Some(own) = spec.params.pointer(&path).and_then(Value::as_object) else { return Vec::new() };
    let ca_file = own.get("ca_file").and_then(Value::as_str).map(Path::new);
    let mut found = Vec::new();
    for (key, value) in own {
        let Ok(url) = SecretText::deserialize(value) else { continue };
        let kinds = [ResourceKind::Postgres, ResourceKind::Mysql, ResourceKind::Redis];
        let is_touched = |kind: &ResourceKind| spelled.iter().any(|touch| touch.overlaps(&server(*kind, &url)));
        let Some((kind, text)) = kinds.into_iter().find(is_touched).zip(url.read().ok()) else { continue };
        let mut resolved = spec.clone();
        if let Some(table) = resolved.params.pointer_mut(&path) {
            table[key] = Value::String(text.clone());
        }
        let whole = server(kind, &SecretText::Plain(text));
        let address = touches(&resolved, &[]).into_iter().find(|touch| touch.overlaps(&whole)).unwrap_or(whole);
        found.push(TouchedServer { address, instance: Box::pin(fetch_instance(kind, &url, ca_file, deadline)).await });
    }
    found
}

#[allow(unused_variables, reason = "a build may lack the providers that use them")]
async fn fetch_instance(
    kind: ResourceKind,
    url: &SecretText,
    ca_file: Option<&Path>,
    deadline: Instant,
) -> Option<String> {
    match kind {
        ResourceKind::Postgres => {
            let session = crate::postgres::client::connect(url, ca_file, deadline).await.ok()?;
            session.query_value(&format!("SELECT {}", crate::postgres::probe::INSTANCE), deadline).await.ok()
        }
        #[cfg(feature = "mysql")]
        ResourceKind::Mysql => {
            let mut session = crate::mysql::client::connect_by(deadline, url, ca_file).await.ok()?;
            crate::mysql::probe::fetch_instance(&mut session).await.ok()?
        }
        ResourceKind::Redis => {
            let mut server = crate::redis::client::connect(url, deadline).await.ok()?;
            let info: String =
                crate::redis::client::query(&mut server, redis::cmd("INFO").arg("server"), deadline).await.ok()?;
            crate::redis::probe::instance(&info)
        }
        _ => None,
    }
}
