//! `redis.rejoin`.
//!
//! Fences the server, saves what only it has, sends `REPLICAOF`, and lifts the fence, in that order. Nothing is
//! destroyed before `REPLICAOF`, so an attempt that ends earlier is simply repeated.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;
use redis::cmd;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;

use super::history::{History, Surplus};
use super::local_writes;
use super::min_replicas::{self, Suspension};
use super::settings::RedisRejoin;
use super::stream::{self, Download};
use crate::redis::actions::follow::master_address;
use crate::redis::client::{connect, execute, query};
use crate::redis::directives::rewrite_config;
use crate::redis::readiness::Check;
use crate::redis::replication::{Role, fetch_role, info_field};
use crate::redis::{description, epoch, permissions, write_block};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline, run_blocking};
use crate::sdk::action::stranded::StrandedWrites;
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::failure::WriteFailure;
use crate::sdk::host::private_file;
use crate::sdk::host::saved_file::save;
use crate::sdk::readiness::database::{Question, ask};
use crate::sdk::rejoin::receipt::{Proof, Receipt};
use crate::sdk::rejoin::room;
use crate::sdk::rejoin::steps::{Comparison, OldData, Replacement, preserve, replace};
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Verified};

/// A longer tail of the stream is not held in memory; a snapshot is saved instead.
const MAX_TAIL_BYTES: u64 = 32 << 20;
/// Maximum number of deleted keys that are looked up on the master.
const MAX_LOOKUPS: usize = 10_000;
/// The start of the key on the master that holds a receipt, for a daemon that takes over.
const RECEIPT_PREFIX: &str = "failoverd:saved:";
const RECEIPT_SECONDS: u64 = 30 * 24 * 3600;

/// The names under which a result is stored. They identify the server process and the master's history, not the run, so
/// that a run that replaces an interrupted one reports the same writes.
struct ResultKeys {
    current: String,
    /// The name that versions before 0.2.0 use.
    legacy: String,
}

/// Makes a server a replica without losing its writes.
pub(crate) struct Rejoin {
    pub(crate) params: RedisRejoin,
    pub(crate) clients: Arc<Clients>,
    /// The host and port to replicate from, if they are not those of the master's URL.
    pub(crate) address: Option<(String, u16)>,
}

impl Rejoin {
    fn master_address(&self) -> Result<(String, u16), Failure> {
        self.address.clone().map_or_else(|| master_address(&self.params.master), Ok)
    }

    /// Returns a connection to the server, its role, and whether it is set to replicate from the master.
    async fn fetch_state(&self, deadline: Instant) -> Result<(MultiplexedConnection, Role, bool), Failure> {
        let (host, port) = self.master_address()?;
        let mut server = connect(&self.params.url, deadline).await?;
        let role = fetch_role(&mut server, deadline).await?;
        let is_following = matches!(&role, Role::Replica { host: at, port: on, .. } if *at == host && *on == port);
        Ok((server, role, is_following))
    }

    /// Returns the histories of the server and of the master, after checking that the one can follow the other.
    async fn fetch_histories(
        &self,
        server: &mut MultiplexedConnection,
        deadline: Instant,
    ) -> Result<(History, History), Failure> {
        let own = History::fetch(server, deadline).await?;
        let mut master = connect(&self.params.master, deadline).await?;
        if let Role::Replica { host, port, .. } = fetch_role(&mut master, deadline).await? {
            return Err(Failure::refused(format!("the master is itself a replica of {host}:{port}")));
        }
        let other = History::fetch(&mut master, deadline).await?;
        if own.run_id == other.run_id {
            return Err(Failure::refused("both addresses lead to the same server, which cannot replicate from itself"));
        }
        Ok((own, other))
    }

    /// Fails unless the master is one, and is not fenced.
    async fn check_master(&self, deadline: Instant) -> Result<(), Failure> {
        let mut master = connect(&self.params.master, deadline).await?;
        if let Role::Replica { host, port, .. } = fetch_role(&mut master, deadline).await? {
            return Err(Failure::refused(format!("the master is itself a replica of {host}:{port}")));
        }
        if write_block::is_set(&mut master, deadline).await? {
            return Err(Failure::refused("the master is fenced, so this server is not overwritten"));
        }
        Ok(())
    }

    async fn suspension(&self, deadline: Instant) -> Result<Suspension, Failure> {
        min_replicas::suspension(&mut connect(&self.params.master, deadline).await?, deadline).await
    }

    /// Restores `min-replicas-to-write` on the master, if a promotion has suspended it and the replicas are back. Returns
    /// a note for the evidence.
    async fn restore_master(&self, context: &ActionContext, deadline: Instant) -> ActionResult<String> {
        let (mut master, mut note) = (connect(&self.params.master, deadline).await?, String::new());
        // Whoever has lifted its fence by hand may have left this part.
        if !write_block::is_set(&mut master, deadline).await?
            && super::sync_hold::lift(context, &mut master, deadline).await?
        {
            note = rewrite_config(context, &mut master, deadline).await;
        }
        if min_replicas::suspension(&mut master, deadline).await? == Suspension::Restorable {
            min_replicas::restore(context, &mut master, deadline).await?;
            note = rewrite_config(context, &mut master, deadline).await;
        }
        Ok(if note.is_empty() { note } else { format!("; the master's settings were restored{note}") })
    }

    fn directory(&self) -> Result<&PathBuf, Failure> {
        let directory = self.params.save_to.as_ref().or(self.clients.local_files().stranded.as_ref());
        directory.ok_or_else(|| Failure::refused("there is no directory for them; set `save_to`"))
    }

    /// Returns the path of this step's file with the given ending.
    fn path(&self, context: &ActionContext, ending: &str) -> Result<PathBuf, Failure> {
        let run = context.run.as_ref().map_or("none", |run| run.as_str());
        Ok(self.directory()?.join(format!("{}.{ending}", file_name(&format!("{run}-{}", context.step)))))
    }

    /// Saves the fenced server's surplus. Sets `count` as soon as it is known.
    async fn save_surplus(
        &self,
        context: &ActionContext,
        own: &History,
        surplus: &Surplus,
        count: &mut Option<u64>,
    ) -> ActionResult<Option<PathBuf>> {
        let tail = match surplus {
            Surplus::Tail { id, offset } if own.offset - offset <= MAX_TAIL_BYTES => Some((id.as_str(), *offset)),
            _ => None,
        };
        match stream::request(&self.params.url, tail).await? {
            Download::Commands(reader) => {
                let length = own.offset - tail.map_or(own.offset, |(_, offset)| offset);
                let mut commands = Vec::new();
                reader.take(length).read_to_end(&mut commands).await.map_err(stream::read_failure)?;
                *count = self.count_writes(context, own, &commands).await?;
                if *count == Some(0) && commands.len() as u64 == length {
                    return Ok(None);
                }
                let path = self.path(context, &format!("{}.resp", context.attempt))?;
                let permit = context.acquire_permit()?;
                save(permit, &path, commands.as_slice(), length).await.map_err(WriteFailure::preparatory)?;
                Ok(Some(path))
            }
            Download::Snapshot(reader) => {
                let (path, length) = (self.path(context, &format!("{}.rdb", context.attempt))?, reader.limit());
                let permit = context.acquire_permit()?;
                save(permit, &path, reader, length).await.map_err(WriteFailure::preparatory)?;
                Ok(Some(path))
            }
        }
    }

    /// Counts the writes that the master lacks. Keys expire on both servers, so a deletion counts only if the master
    /// still has the key.
    async fn count_writes(&self, context: &ActionContext, own: &History, tail: &[u8]) -> Result<Option<u64>, Failure> {
        let Some(writes) = stream::parse_writes(tail) else { return Ok(None) };
        let is_one_database = !own.has_other_databases && !writes.has_other_databases;
        if !is_one_database || !(1..=MAX_LOOKUPS).contains(&writes.deleted.len()) {
            return Ok(Some(writes.count));
        }
        let deadline = call_deadline(context, READ_TIMEOUT);
        let mut master = connect(&self.params.master, deadline).await?;
        let lookup = async {
            query::<()>(&mut master, cmd("SELECT").arg(0), deadline).await?;
            query::<u64>(&mut master, cmd("EXISTS").arg(&writes.deleted), deadline).await
        };
        let deleted = writes.deleted.len() as u64;
        Ok(Some(writes.count - deleted + lookup.await.map_or(deleted, |remaining| remaining.min(deleted))))
    }

    async fn result_keys(&self, context: &ActionContext) -> Result<ResultKeys, Failure> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let mut server = connect(&self.params.url, deadline).await?;
        let (own, master) = self.fetch_histories(&mut server, deadline).await?;
        let key = |master_id: &str| file_name(&format!("{}-{master_id}", own.run_id));
        Ok(ResultKeys { current: key(master.stable_id()), legacy: key(&master.id) })
    }

    /// Stops writes on the server, saves those that the master lacks, and stores the result.
    pub(crate) async fn save_and_record(&self, context: &ActionContext) -> ActionResult<Receipt> {
        preserve(&mut Resync::new(self, context).await?, self.params.discard).await
    }

    /// Returns the stored receipt for this server and master.
    pub(crate) async fn fetch_recorded(&self, context: &ActionContext) -> Result<Option<Receipt>, Failure> {
        let keys = self.result_keys(context).await?;
        match self.fetch_receipt(context, &keys.current).await? {
            None if keys.legacy != keys.current => self.fetch_receipt(context, &keys.legacy).await,
            receipt => Ok(receipt),
        }
    }

    async fn fetch_receipt(&self, context: &ActionContext, key: &str) -> Result<Option<Receipt>, Failure> {
        let mut json = self.clients.last_change(key);
        if let (None, Ok(directory)) = (&json, self.directory()) {
            json = tokio::fs::read_to_string(directory.join(format!("{key}.json"))).await.ok();
        }
        if json.is_none() {
            let deadline = call_deadline(context, READ_TIMEOUT);
            let mut master = connect(&self.params.master, deadline).await?;
            json = match query(&mut master, cmd("GET").arg(format!("{RECEIPT_PREFIX}{key}")), deadline).await {
                Err(failure) if matches!(failure.kind, FailureKind::Denied | FailureKind::Refused) => None,
                result => result?,
            };
        }
        Ok(json.and_then(|json| serde_json::from_str(&json).ok()))
    }

    /// Returns a finding if a snapshot of the server would not fit on the daemon's disk.
    async fn check_room(&self, subject: &str, deadline: Instant) -> Option<Finding> {
        let mut server = connect(&self.params.url, deadline).await.ok()?;
        let info: String = query(&mut server, cmd("INFO").arg("memory"), deadline).await.ok()?;
        let bytes = info_field(&info, "used_memory_dataset")?.parse().ok()?;
        room::check(subject, self.directory().ok()?, bytes, deadline).await
    }
}

/// One attempt to replace the server's data with the master's.
struct Resync<'a> {
    rejoin: &'a Rejoin,
    context: &'a ActionContext,
    /// The connection from before the fence: if the server restarts, the swap fails.
    server: MultiplexedConnection,
    has_local_writes: bool,
    count: Option<u64>,
}

impl<'a> Resync<'a> {
    async fn new(rejoin: &'a Rejoin, context: &'a ActionContext) -> Result<Self, Failure> {
        let server = connect(&rejoin.params.url, call_deadline(context, READ_TIMEOUT)).await?;
        Ok(Self { rejoin, context, server, has_local_writes: false, count: None })
    }
}

impl OldData for Resync<'_> {
    const UNIT: &'static str = "writes";

    async fn fence_and_compare(&mut self) -> ActionResult<Comparison> {
        let (rejoin, context, server) = (self.rejoin, self.context, &mut self.server);
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        rejoin.fetch_histories(server, deadline).await?;
        write_block::set(context, server, deadline).await?;
        local_writes::refuse(context, server, deadline).await?;
        self.has_local_writes = local_writes::may_exist(server, deadline).await?;
        let (own, master) = rejoin.fetch_histories(server, deadline).await?;
        if !self.has_local_writes && own.surplus_over(&master) == Surplus::Nothing {
            // Sentinel may have erased what an earlier step has saved.
            return Ok(rejoin
                .fetch_recorded(context)
                .await?
                .map_or(Comparison::NothingToSave, Comparison::AlreadySaved));
        }
        let role = fetch_role(server, deadline).await?;
        if matches!(role, Role::Replica { link, .. } if link != "connected" || !self.has_local_writes) {
            // A replica that has lost its master refuses PSYNC.
            detach(context, server, deadline).await?;
        }
        Ok(Comparison::MayDiffer)
    }

    async fn save(&mut self) -> ActionResult<Option<String>> {
        let (rejoin, context) = (self.rejoin, self.context);
        let (own, master) = rejoin.fetch_histories(&mut self.server, call_deadline(context, READ_TIMEOUT)).await?;
        let surplus = if self.has_local_writes { Surplus::Unknown } else { own.surplus_over(&master) };
        // Leave time for the remaining work.
        let deadline = call_deadline(context, context.remaining().mul_f32(0.9));
        let save = rejoin.save_surplus(context, &own, &surplus, &mut self.count);
        match tokio::time::timeout_at(deadline.into(), save).await {
            Ok(Ok(path)) => Ok(path.map(|path| path.display().to_string())),
            // A stream that cannot be read would fail in the same way again.
            Ok(Err(ActionError::NotSent(failure))) if failure.kind == FailureKind::Unknown => {
                Err(ActionError::refused(failure.reason))
            }
            Ok(Err(error)) => Err(error),
            Err(_) => Err(ActionError::refused("the step's timeout is too short")),
        }
    }

    fn count(&self) -> Option<u64> {
        self.count
    }

    async fn prove(&mut self, place: &str) -> Result<Proof, Failure> {
        Proof::of_local(place).await
    }

    async fn record(&mut self, receipt: &Receipt) -> ActionResult<()> {
        let (rejoin, context) = (self.rejoin, self.context);
        let (key, json) = (rejoin.result_keys(context).await?.current, json!(receipt).to_string());
        if *receipt.stranded() == StrandedWrites::NONE {
            // The receipt of an earlier step stands.
            if rejoin.fetch_recorded(context).await?.is_none() {
                rejoin.clients.remember_change(&key, &json);
            }
            return Ok(());
        }
        rejoin.clients.remember_change(&key, &json);
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let set = cmd("SET").arg(format!("{RECEIPT_PREFIX}{key}")).arg(&json).arg("EX").arg(RECEIPT_SECONDS).to_owned();
        if let Ok(directory) = rejoin.directory() {
            let path = directory.join(format!("{key}.json"));
            let _best_effort = run_blocking(deadline, move || private_file::replace(&path, json.as_bytes())).await;
        }
        let mut master = connect(&rejoin.params.master, deadline).await?;
        let permit = context.acquire_permit()?;
        // A master may refuse writes until it has this replica.
        if let Err(failure) = execute(permit, &mut master, &set, deadline).await {
            tracing::warn!("only this daemon knows that {receipt}: {failure}");
        }
        Ok(())
    }
}

impl Replacement for Resync<'_> {
    async fn prepare(&mut self) -> ActionResult<()> {
        let (server, deadline) = (&mut self.server, call_deadline(self.context, WRITE_TIMEOUT));
        epoch::check(self.context, server, deadline).await?;
        self.rejoin.check_master(deadline).await?;
        if !write_block::is_set(server, deadline).await? || local_writes::are_accepted(server, deadline).await? {
            return Err(ActionError::refused("the server takes writes again, so it is not overwritten"));
        }
        Ok(())
    }

    async fn swap(&mut self, _receipt: &Receipt) -> ActionResult<()> {
        let ((host, port), deadline) = (self.rejoin.master_address()?, call_deadline(self.context, WRITE_TIMEOUT));
        if self.has_local_writes {
            // A partial resynchronization would keep them.
            detach(self.context, &mut self.server, deadline).await?;
        }
        let follow = cmd("REPLICAOF").arg(&host).arg(port).to_owned();
        let permit = self.context.acquire_permit()?;
        execute(permit, &mut self.server, &follow, deadline).await?;
        Ok(())
    }
}

/// Ends the replication of a fenced server, which starts a history of its own.
async fn detach(context: &ActionContext, server: &mut MultiplexedConnection, deadline: Instant) -> ActionResult<()> {
    let command = cmd("REPLICAOF").arg("NO").arg("ONE").to_owned();
    let permit = context.acquire_permit()?;
    execute(permit, server, &command, deadline).await?;
    Ok(())
}

/// Describes from `INFO` how far a replica is whose link is not up.
fn sync_progress(context: &ActionContext, info: &str) -> Verified {
    let number = |name| info_field(info, name).and_then(|text| text.parse::<u64>().ok()).unwrap_or_default();
    if number("loading") == 1 || number("async_loading") == 1 {
        Verified::NotYet { evidence: format!("loading the copy: {} bytes", number("loading_loaded_bytes")) }
    } else if number("master_sync_in_progress") == 1 {
        Verified::NotYet { evidence: format!("copying the master: {} bytes", number("master_sync_read_bytes")) }
    } else {
        context.stalled("its link to the master is down", "the master's password is `masterauth` here")
    }
}

fn file_name(text: &str) -> String {
    text.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_")
}

impl TryAction for Rejoin {
    const MAKES_SEVERAL_CHANGES: bool = true;

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        // The roles are the other way round until the step is needed, so they are not checked.
        let command = cmd("REPLICAOF").arg("NO").arg("ONE").to_owned();
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        let mut findings = vec![permissions::check(&context.subject, &self.params.url, &[command], deadline).await];
        let mut check = Check::new(&self.params.url, deadline);
        check.successor = Some(&self.params.master);
        findings.extend(ask(&mut check, &context.subject, &[Question::ServesOldPrimary]).await);
        findings.extend(self.check_room(&context.subject, deadline).await);
        findings.extend(
            description::compare(&context.subject, &self.clients, &self.params.url, &self.params.master, deadline)
                .await,
        );
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let (mut server, role, is_following) = self.fetch_state(deadline).await?;
        if is_following
            && !write_block::is_set(&mut server, deadline).await?
            && !local_writes::may_exist(&mut server, deadline).await?
            && self.suspension(deadline).await? != Suspension::Restorable
        {
            return Ok(Observed::InProgress { evidence: role.describe() });
        }
        epoch::check(context, &mut server, deadline).await?;
        Ok(Observed::NotDone { evidence: role.describe(), before: Value::Null })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let (mut server, _, is_following) = self.fetch_state(deadline).await?;
        epoch::check(context, &mut server, deadline).await?;
        let mut evidence = "it replicates already".to_owned();
        let has_local_writes = local_writes::may_exist(&mut server, deadline).await?;
        if !is_following || has_local_writes {
            self.check_master(deadline).await?;
            let stranded = replace(&mut Resync::new(self, context).await?, self.params.discard).await?;
            let (host, port) = self.master_address()?;
            evidence = format!("{stranded}; REPLICAOF {host} {port} was accepted");
        }
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        local_writes::clear(context, &mut server, deadline).await.map_err(ActionError::after_write)?;
        write_block::lift(context, &mut server, deadline).await.map_err(ActionError::after_write)?;
        min_replicas::restore(context, &mut server, deadline).await?;
        let note = rewrite_config(context, &mut server, deadline).await;
        let master_note = self.restore_master(context, deadline).await?;
        Ok(Applied::Accepted { evidence: evidence + &note + &master_note })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let (mut server, role, is_following) = self.fetch_state(deadline).await?;
        let evidence = role.describe();
        if !is_following {
            return Ok(Verified::Lost { reason: evidence });
        }
        if !matches!(role, Role::Replica { link, .. } if link == "connected") {
            let info: String = query(&mut server, &cmd("INFO"), deadline).await?;
            return Ok(sync_progress(context, &info));
        }
        match self.suspension(deadline).await? {
            Suspension::NothingToRestore => {}
            Suspension::AwaitsReplicas => {
                return Ok(Verified::NotYet { evidence: "the master does not count all its replicas yet".into() });
            }
            Suspension::Restorable => {
                return Ok(Verified::Lost { reason: "next: restore `min-replicas-to-write` on the master".into() });
            }
        }
        Ok(match self.fetch_recorded(context).await? {
            Some(stranded) => {
                Verified::Yes { evidence: format!("{evidence}; {stranded}"), outputs: stranded.outputs("writes", "") }
            }
            None => Verified::yes(evidence),
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_millis(500)
    }
}
