//! Remembers what a rejoin has saved, for a later attempt and for the step's outputs. The record is kept in memory, in a
//! file in case the daemon restarts, and on the primary in case another daemon takes over.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::mysql::client::error::ClientError;
use crate::mysql::client::{Session, quote};
use crate::sdk::action::phases::{READ_TIMEOUT, call_deadline, run_blocking};
use crate::sdk::clients::Clients;
use crate::sdk::failure::Failure;
use crate::sdk::hex::sha256_prefix;
use crate::sdk::host::private_file;
use crate::sdk::rejoin::receipt::Receipt;
use crate::sdk::traits::{ActionContext, ActionResult};
use model::RunId;

const CREATE_TABLE: &str = "CREATE DATABASE IF NOT EXISTS failoverd; CREATE TABLE IF NOT EXISTS failoverd.saved_copies \
    (id CHAR(32) PRIMARY KEY, record MEDIUMTEXT CHARACTER SET utf8mb4 NOT NULL) ENGINE = InnoDB";

/// The errant transactions of a server, and the location of its copy.
#[derive(Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) gtids: String,
    pub(crate) stranded: Receipt,
    /// The reason for the rebuild.
    #[serde(default)]
    pub(crate) reason: String,
    /// The sentence that says where the errant transactions can be read by themselves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) listing: Option<String>,
    /// The run that completed the rejoin. A later one does not report the same writes again.
    pub(crate) reported_by: Option<RunId>,
}

/// The place of one record.
pub(crate) struct RecordStore<'a> {
    clients: &'a Clients,
    key: String,
    directory: Option<PathBuf>,
}

impl<'a> RecordStore<'a> {
    /// `name` must be safe as a file name.
    pub(crate) fn new(clients: &'a Clients, name: &str) -> Self {
        Self { clients, key: format!("{name}.json"), directory: clients.local_files().stranded.clone() }
    }

    fn id(&self) -> String {
        quote(&sha256_prefix(&self.key, 16))
    }

    async fn load_own(&self) -> Option<Record> {
        let json = match self.clients.last_change(&self.key) {
            Some(json) => json,
            None => tokio::fs::read_to_string(self.directory.as_ref()?.join(&self.key)).await.ok()?,
        };
        serde_json::from_str(&json).ok()
    }

    pub(crate) async fn load(&self, source: &mut Session) -> Result<Option<Record>, Failure> {
        let sql = format!("SELECT record FROM failoverd.saved_copies WHERE id = {}", self.id());
        let shared: Option<Record> = match source.query(&sql).await {
            Err(ClientError::Server { .. }) => None,
            rows => rows?.first().and_then(|row| serde_json::from_str(row.first()).ok()),
        };
        Ok(match (self.load_own().await, shared) {
            // Another daemon has rebuilt the server since.
            (Some(own), Some(shared)) if own.reported_by.is_some() && own.stranded != shared.stranded => Some(shared),
            (own, shared) => own.or(shared),
        })
    }

    pub(crate) async fn store(&self, context: &ActionContext, record: &Record) {
        let Ok(json) = serde_json::to_string(record) else { return };
        self.clients.remember_change(&self.key, &json);
        let Some(directory) = &self.directory else { return };
        let _best_effort = tokio::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory).await;
        let path = directory.join(&self.key);
        let write = move || private_file::replace(&path, json.as_bytes());
        let _best_effort = run_blocking(call_deadline(context, READ_TIMEOUT), write).await;
    }

    /// Stores the record on the primary, whose commits may wait for the very replica that is being rebuilt.
    pub(crate) async fn share(
        &self,
        context: &ActionContext,
        mut source: Session,
        record: &Record,
    ) -> ActionResult<()> {
        let (id, json) = (self.id(), quote(&serde_json::json!(record).to_string()));
        let insert =
            format!("INSERT INTO failoverd.saved_copies VALUES ({id}, {json}) ON DUPLICATE KEY UPDATE record = {json}");
        source.deadline = call_deadline(context, READ_TIMEOUT);
        source.execute(context, &format!("{CREATE_TABLE}; {insert}")).await
    }

    /// Returns the record, unless another run has reported it.
    pub(crate) async fn report(
        &self,
        context: &ActionContext,
        source: &mut Session,
    ) -> Result<Option<Record>, Failure> {
        let Some(mut record) = self.load(source).await? else { return Ok(None) };
        if record.reported_by.is_none() {
            record.reported_by.clone_from(&context.run);
            self.store(context, &record).await;
        }
        Ok((record.reported_by == context.run).then_some(record))
    }
}
