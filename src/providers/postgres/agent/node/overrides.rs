//! Replaces a setting of the owner's for a time. What is needed to restore it is kept on the server, in the setting
//! `failoverd.overridden_NAME`.

use std::time::Instant;

use serde::{Deserialize, Serialize};

use super::server::{QUERY_TIMEOUT, action_context, to_failure};
use crate::postgres::alter_system;
use crate::postgres::client::Session;
use crate::sdk::failure::Failure;

/// A setting of the local server.
pub(super) struct Setting<'a> {
    session: &'a Session,
    name: &'static str,
    /// The value in effect, in the setting's own unit.
    pub(super) current: String,
    owners: OwnersValue,
    has_record: bool,
    /// False also if the owner has set another value since.
    pub(super) is_overridden: bool,
}

#[derive(Clone, Serialize, Deserialize)]
struct OwnersValue {
    value: String,
    /// True if it was set with `ALTER SYSTEM`.
    is_altered: bool,
}

#[derive(Serialize, Deserialize)]
struct Record {
    owners: OwnersValue,
    /// The newest value of the agent's, and the one before. It may be interrupted between them.
    ours: Vec<String>,
}

impl<'a> Setting<'a> {
    /// Returns `None` if this version of PostgreSQL has no such setting, or if its command line sets it.
    pub(super) async fn fetch(session: &'a Session, name: &'static str) -> Result<Option<Self>, Failure> {
        let sql = format!(
            "SELECT setting, concat(sourcefile), concat(current_setting('failoverd.overridden_{name}', true)) \
             FROM pg_settings WHERE name = '{name}' AND source <> 'command line'"
        );
        let row = session.query(&sql, Instant::now() + QUERY_TIMEOUT).await?.first.unwrap_or_default();
        let [Some(current), Some(file), Some(record)] = row.as_slice() else { return Ok(None) };
        let valid = serde_json::from_str::<Record>(record).ok().filter(|record| record.ours.contains(current));
        let own = OwnersValue { value: current.clone(), is_altered: file.ends_with("/postgresql.auto.conf") };
        Ok(Some(Self {
            session,
            name,
            current: current.clone(),
            has_record: !record.is_empty(),
            is_overridden: valid.is_some(),
            owners: valid.map_or(own, |record| record.owners),
        }))
    }

    pub(super) fn owners_value(&self) -> &str {
        &self.owners.value
    }

    pub(super) async fn replace(&self, value: &str) -> Result<(), Failure> {
        let mut ours = vec![value.to_owned()];
        if self.is_overridden {
            ours.push(self.current.clone());
        }
        let record = serde_json::json!(Record { owners: self.owners.clone(), ours }).to_string();
        self.set(&self.record_name(), &record).await?;
        self.set(self.name, value).await?;
        self.run("SELECT pg_reload_conf()").await
    }

    /// Puts the owner's value into effect again, unless it is.
    pub(super) async fn restore(&self) -> Result<(), Failure> {
        if !self.has_record {
            return Ok(());
        }
        if self.is_overridden && self.owners.is_altered {
            self.set(self.name, &self.owners.value).await?;
        } else if self.is_overridden {
            self.run(&format!("ALTER SYSTEM RESET {}", self.name)).await?;
        }
        self.run(&format!("ALTER SYSTEM RESET {}", self.record_name())).await?;
        tracing::info!("{} has its own value again", self.name);
        self.run("SELECT pg_reload_conf()").await
    }

    fn record_name(&self) -> String {
        format!("failoverd.overridden_{}", self.name)
    }

    async fn set(&self, name: &str, value: &str) -> Result<(), Failure> {
        let context = action_context(0, QUERY_TIMEOUT);
        alter_system::set(&context, self.session, name, value, context.deadline).await.map_err(to_failure)
    }

    async fn run(&self, sql: &str) -> Result<(), Failure> {
        self.session.query(sql, Instant::now() + QUERY_TIMEOUT).await.map(drop)
    }
}
