//! `mysql.follow` and `mysql.rejoin`.
//!
//! Fences the server, compares its GTIDs with those of the source, saves and rebuilds it if it has errant transactions,
//! and starts replication. The errant GTIDs disappear only when a rebuild is complete, so an attempt that was
//! interrupted is simply made again.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::mysql::actions::readiness::Check;
use crate::mysql::client::{Flavor, Session, connect, quote};
use crate::mysql::rebuild::link::Link;
use crate::mysql::rebuild::record::{Record, RecordStore};
use crate::mysql::rebuild::{self, clone, dump};
use crate::mysql::server::gtid::Gtids;
use crate::mysql::server::layout::{fetch_unmanaged, require_gtids};
use crate::mysql::server::privileges::{self, Need};
use crate::mysql::server::state::{SEMI_SYNC_REPLICA, SEMI_SYNC_SOURCE, State};
use crate::mysql::server::{epoch, read_only, relay_log};
use crate::mysql::settings::{MysqlFollow, MysqlRejoin};
use crate::sdk::action::progress;
use crate::sdk::action::stranded::StrandedWrites;
use crate::sdk::clients::Clients;
use crate::sdk::failure::{Failure, FailureKind, WriteFailure, one_line};
use crate::sdk::readiness::database::{Question, ask};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use kernel::model::{Applied, Aspect, Finding, Observed, Verified};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time that a replica gets to connect to its source.
const CONNECT_PATIENCE: Duration = Duration::from_secs(20);
/// The time that a server gets to restart and recover after it was cloned.
const RESTART_PATIENCE: Duration = Duration::from_secs(300);

/// The treatment of a server that cannot simply replicate from the source.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Divergence {
    Refuse,
    Rebuild,
}

/// The end of an attempt to replicate.
#[derive(PartialEq, Eq)]
enum Outcome {
    CaughtUp,
    /// The source does not have the binary log that the server needs.
    LogMissing,
    /// The server cannot apply a transaction, so its data differs from the source's.
    ApplierFailed(String),
    /// The source does not accept the account or the certificate.
    LoginRejected(String),
}

/// Makes a server a replica without losing its writes.
pub(crate) struct Rejoin {
    params: MysqlRejoin,
    divergence: Divergence,
    clients: Arc<Clients>,
}

/// Both servers, with their last states.
struct Pair {
    server: Session,
    own: State,
    source: Session,
    primary: State,
}

impl Pair {
    /// Reads both states again, the server's first.
    async fn refresh(&mut self) -> Result<(), Failure> {
        self.own = State::fetch(&mut self.server).await?;
        self.primary = State::fetch(&mut self.source).await?;
        Ok(())
    }
}

impl Rejoin {
    pub(crate) fn new(params: MysqlRejoin, clients: Arc<Clients>) -> Self {
        Self { params, divergence: Divergence::Rebuild, clients }
    }

    pub(crate) fn follow(params: MysqlFollow, clients: Arc<Clients>) -> Self {
        let MysqlFollow { url, source, replication, ca_file } = params;
        let params = MysqlRejoin { url, source, replication, ca_file, save_to: None, discard: false };
        Self { params, divergence: Divergence::Refuse, clients }
    }

    async fn connect(&self, context: &ActionContext) -> Result<Pair, Failure> {
        let (params, ca_file) = (&self.params, self.params.ca_file.as_deref());
        let (mut server, mut source) =
            tokio::try_join!(connect(context, &params.url, ca_file), connect(context, &params.source, ca_file))?;
        let own = fetch_unmanaged(&mut server).await?;
        let primary = fetch_unmanaged(&mut source).await?;
        Ok(Pair { server, own, source, primary })
    }

    /// Connects, and checks that the one server can follow the other.
    async fn connect_checked(&self, context: &ActionContext) -> ActionResult<Pair> {
        let mut pair = self.connect(context).await?;
        let (own, primary) = (&pair.own, &pair.primary);
        if own.flavor != primary.flavor {
            return Err(ActionError::refused("MySQL and MariaDB cannot replicate from each other by GTID"));
        }
        if own.id() == primary.id() || own.variables.text("server_id") == primary.variables.text("server_id") {
            return Err(ActionError::refused(
                "both URLs lead to one server, or to two with the same server_id or UUID",
            ));
        }
        if primary.channel().is_some() || !primary.is_writable() {
            return Err(ActionError::refused(format!("the source is not a writable primary: {}", primary.describe())));
        }
        require_gtids(primary)?;
        // A MariaDB replica has GTIDs even if its channel does not use them.
        require_gtids(&State { channels: Vec::new(), ..own.clone() })?;
        epoch::check(context, &mut pair.server).await?;
        Ok(pair)
    }

    /// True if nothing is left to change.
    fn is_following(&self, Pair { own, primary, .. }: &Pair) -> bool {
        let is_streaming =
            own.channel_from(primary).is_some_and(|channel| channel.is_streaming() && channel.uses_gtids());
        let lacks_semi_sync = self.params.replication.semi_synchronous && !primary.variables.is_on(SEMI_SYNC_SOURCE);
        is_streaming && !own.is_writable() && own.errant(primary).is_empty() && !lacks_semi_sync
    }

    /// True for an intact replica of the source that only cannot reach it. It resumes by itself, and a change of its
    /// channel would discard its relay log.
    fn is_reconnecting(&self, Pair { own, primary, .. }: &Pair) -> bool {
        let is_trying = own.channel_from(primary).is_some_and(|channel| {
            channel.status.text("replica_io_running") == "Connecting"
                && channel.is_applying()
                && !channel.is_login_rejected()
        });
        is_trying && !self.params.discard && !own.is_writable() && own.errant(primary).is_empty()
    }

    async fn records(&self, pair: &mut Pair) -> Result<RecordStore<'_>, Failure> {
        let epoch = epoch::read(&mut pair.source).await?.unwrap_or_default();
        let name = format!("mysql-{}-{}-{}-{epoch}", pair.server.address.host, pair.server.address.port, pair.own.id());
        Ok(RecordStore::new(&self.clients, &rebuild::file_name(&name)))
    }

    /// Stops all writes on the server, those from another source included.
    async fn isolate(&self, context: &ActionContext, pair: &mut Pair) -> ActionResult<()> {
        read_only::set(context, &mut pair.server, &pair.own).await?;
        // The applier's commits would wait for a replica of this server.
        if let Some(sql) =
            pair.own.set_statement(SEMI_SYNC_SOURCE, false).filter(|_| pair.own.variables.is_on(SEMI_SYNC_SOURCE))
        {
            pair.server.execute(context, &sql).await?;
        }
        if pair.own.channel().is_some() && pair.own.channel_from(&pair.primary).is_none() {
            // The relay log may be the last copy of transactions of a lost primary.
            let has_surplus = !pair.own.backlog().missing_from(&pair.primary.executed, "").is_empty();
            match relay_log::apply_and_stop(context, &mut pair.server).await {
                Err(ActionError::NotSent(failure))
                    if failure.kind == FailureKind::Refused && (!has_surplus || self.params.discard) => {}
                result => result?,
            }
        }
        Ok(pair.refresh().await?)
    }

    /// Saves a copy of the server's data, unless an earlier attempt has. The server may have been overwritten since.
    async fn save(&self, context: &ActionContext, pair: &mut Pair, errant: &Gtids) -> ActionResult<()> {
        let records = self.records(pair).await?;
        let gtids = errant.to_string();
        if records.load().await.is_some_and(|record| record.gtids == gtids && record.reported_by.is_none()) {
            return Ok(());
        }
        let run = context.run.as_ref().map_or("none", |run| run.as_str());
        let name = rebuild::file_name(&format!("{run}-{}-{}", context.step, context.attempt));
        let save_to = self.params.save_to.as_deref();
        let saved = match pair.own.flavor {
            Flavor::Mysql => clone::save(context, &mut pair.server, save_to, &name).await,
            Flavor::Mariadb => {
                let directory = save_to.or(self.clients.local_files().stranded.as_deref());
                dump::save(context, &pair.server, directory, &name).await
            }
        };
        let saved_to = match saved {
            Ok(location) => Some(location),
            Err(ActionError::NotSent(failure) | ActionError::Write(WriteFailure(failure)))
                if !matches!(failure.kind, FailureKind::Again | FailureKind::Unknown) =>
            {
                if !self.params.discard {
                    return Err(ActionError::refused(format!(
                        "{} transactions that only this server has ({}) cannot be saved: {failure}; fix that or set \
                         `save_to`, and retry, or give them up with `failoverd reprotect SERVICE --discard`",
                        errant.count(),
                        one_line(&gtids),
                    )));
                }
                None
            }
            Err(error) => return Err(error),
        };
        let stranded = StrandedWrites { count: Some(errant.count()), saved_to };
        records.store(context, &Record { gtids, stranded, reported_by: None }).await;
        Ok(())
    }

    /// Saves the server if it has errant transactions, replaces its data with a copy of the source's, and reconnects.
    async fn rebuild(&self, context: &ActionContext, mut pair: Pair, link: &Link, reason: &str) -> ActionResult<Pair> {
        if self.divergence == Divergence::Refuse {
            return Err(ActionError::refused(format!("{reason}; `mysql.rejoin` saves and rebuilds such a server")));
        }
        // A clone that failed has dropped the GTIDs with the data.
        let is_emptied = pair.own.executed.is_empty() && rebuild::is_incomplete(&mut pair.server, &pair.own).await?;
        if !pair.own.executed.shares_history(&pair.primary.executed) && !is_emptied && !self.params.discard {
            return Err(ActionError::refused(
                "it has no transaction in common with the source; check both URLs, or let it be overwritten with \
                 `failoverd reprotect SERVICE --discard`",
            ));
        }
        rebuild::check_copyable(&mut pair.source).await?;
        if pair.own.flavor == Flavor::Mariadb {
            dump::check_programs()?;
        }
        if pair.own.channel().is_some() {
            // A server that is being overwritten must not look like a replica that could be promoted.
            pair.server.execute(context, "STOP REPLICA; RESET REPLICA ALL").await?;
            pair.refresh().await?;
        }
        let errant = pair.own.errant(&pair.primary);
        if !errant.is_empty() {
            rebuild::check_copyable(&mut pair.server)
                .await
                .or_else(|failure| if self.params.discard { Ok(()) } else { Err(failure) })?;
            self.save(context, &mut pair, &errant).await?;
        }
        // Saving may have taken hours.
        let mut pair = self.connect_checked(context).await?;
        if pair.own.is_writable() {
            return Err(ActionError::refused("the server takes writes again, so it is not overwritten"));
        }
        if pair.own.errant(&pair.primary) != errant {
            return Err(ActionError::refused(
                "an account that the fence does not stop is still writing to this server",
            ));
        }
        if pair.own.flavor == Flavor::Mariadb {
            dump::copy(context, &mut pair.server, &pair.source, &pair.primary.executed).await?;
            return self.connect_checked(context).await;
        }
        clone::copy(context, &mut pair.server, &mut pair.source, link).await?;
        let goal = pair.primary.executed.clone();
        drop(pair);
        self.wait_for_restart(context, &goal).await
    }

    /// Waits until a cloned server is back with the transactions `goal`, and none of its own.
    async fn wait_for_restart(&self, context: &ActionContext, goal: &Gtids) -> ActionResult<Pair> {
        progress::report("waiting for the restart after the copy");
        let give_up = Instant::now() + RESTART_PATIENCE.min(context.remaining() / 2);
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let is_copy = |Pair { own, primary, .. }: &Pair| {
                own.errant(primary).is_empty() && goal.missing_from(&own.executed, "").is_empty()
            };
            let reason = match self.connect(context).await {
                Ok(pair) if is_copy(&pair) => return Ok(pair),
                Ok(_) => "the copy is not complete; see performance_schema.clone_status".to_owned(),
                Err(failure) => format!("start the server if nothing restarts it; {failure}"),
            };
            if Instant::now() >= give_up {
                return Err(ActionError::refused(format!("the server is not back after it was cloned: {reason}")));
            }
        }
    }

    /// Replicates with the first client certificate that the source accepts. Returns the reason to rebuild the server, or
    /// `None` once it has caught up.
    async fn replicate(&self, context: &ActionContext, pair: &mut Pair, link: &Link) -> ActionResult<Option<String>> {
        let mut rejection = String::new();
        // If none is accepted, the channel is left with the one that it had.
        for certificate in [&link.certificate].into_iter().chain(&link.alternatives).chain([&link.certificate]) {
            let change_source = link.change_source_statement(pair.own.flavor, certificate);
            match self.start_and_wait(context, pair, change_source).await? {
                Outcome::CaughtUp => return Ok(None),
                Outcome::LogMissing => return Ok(Some("the source has purged binary logs that it needs".to_owned())),
                Outcome::ApplierFailed(problem) if self.params.discard => return Ok(Some(problem)),
                Outcome::ApplierFailed(problem) => {
                    let remedy =
                        "it may have writes without GTIDs, which `failoverd reprotect SERVICE --discard` overwrites";
                    return Err(ActionError::refused(format!("{problem}; {remedy}")));
                }
                Outcome::LoginRejected(problem) => rejection = problem,
            }
            pair.refresh().await?;
        }
        Err(Failure::refused(rejection).into())
    }

    /// Starts replication, and waits until the server has what the source has now.
    async fn start_and_wait(
        &self,
        context: &ActionContext,
        pair: &mut Pair,
        change_source: String,
    ) -> ActionResult<Outcome> {
        // A channel to this source keeps its settings, unless they do not work.
        let channel = pair.own.channel_from(&pair.primary);
        let is_usable = channel.is_some_and(|channel| channel.is_streaming() && channel.uses_gtids());
        if pair.own.channel().is_some() {
            pair.server.execute(context, "STOP REPLICA").await?;
            pair.own = State::fetch(&mut pair.server).await?;
        }
        let own = &pair.own;
        let mut statements: Vec<String> = Vec::new();
        statements.extend(own.set_statement(SEMI_SYNC_SOURCE, false).filter(|_| own.variables.is_on(SEMI_SYNC_SOURCE)));
        if self.params.replication.semi_synchronous {
            statements.push(enable_semi_sync(own, SEMI_SYNC_REPLICA)?);
        }
        if !is_usable {
            if own.flavor == Flavor::Mariadb {
                statements.push(format!("SET GLOBAL gtid_slave_pos = {}", quote(&own.executed.last_per_domain())));
            }
            statements.push(change_source);
        }
        statements.push("START REPLICA".to_owned());
        pair.server.execute(context, &statements.join("; ")).await?;
        let mut streamed_at = Instant::now();
        loop {
            // A receiver reports that it runs before the source has accepted its position.
            tokio::time::sleep(POLL_INTERVAL).await;
            let state = State::fetch(&mut pair.server).await?;
            let channel = state.channel().ok_or_else(|| Failure::retryable("its replication channel was removed"))?;
            if channel.needs_missing_log() {
                return Ok(Outcome::LogMissing);
            }
            let behind = pair.primary.executed.missing_from(&state.executed, "").count();
            let evidence = format!("catching up: {behind} transactions are left");
            match channel.problem() {
                None if behind == 0 => return Ok(Outcome::CaughtUp),
                None => {
                    progress::report(&evidence);
                    streamed_at = Instant::now();
                }
                Some(problem) if channel.has_applier_failed() => return Ok(Outcome::ApplierFailed(problem)),
                Some(problem) if channel.is_login_rejected() => return Ok(Outcome::LoginRejected(problem)),
                Some(problem) if !channel.is_applying() || !channel.is_receiver_started() => {
                    return Err(ActionError::refused(problem));
                }
                Some(problem) if streamed_at.elapsed() > CONNECT_PATIENCE => {
                    return Err(Failure::retryable(problem).into());
                }
                Some(_) => {
                    progress::report_stalled(&format!("it cannot reach {}", channel.source()), "starting replication")
                }
            }
        }
    }
}

fn enable_semi_sync(state: &State, variable: &str) -> Result<String, Failure> {
    state.set_statement(variable, true).ok_or_else(|| {
        Failure::refused(format!("`semi_synchronous` is set, but the plugin with {variable} is not installed"))
    })
}

impl TryAction for Rejoin {
    const MAKES_SEVERAL_CHANGES: bool = true;

    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        // The roles are the other way round until the step is needed, so they are not checked.
        let subject = ready.subject.as_str();
        let unreadable = |failure: Failure| finding_from_failure(subject, failure);
        let mut pair = self.connect(&ready.context).await.map_err(unreadable)?;
        let mut needs = vec![Need::Fence, Need::Replicate];
        let link = Link::new(&self.params.replication, &pair.source, &pair.own).await;
        let mut problem = link.as_ref().err().cloned();
        if self.params.replication.semi_synchronous {
            problem = problem.or(enable_semi_sync(&pair.own, SEMI_SYNC_REPLICA).err());
            problem = problem.or(enable_semi_sync(&pair.primary, SEMI_SYNC_SOURCE).err());
        }
        if self.divergence == Divergence::Rebuild {
            needs.push(Need::Rebuild);
            problem = problem.or(rebuild::check_copyable(&mut pair.source).await.err());
            problem = problem.or(dump::check_programs().err().filter(|_| pair.own.flavor == Flavor::Mariadb));
        }
        let mut check = Check::new(&mut pair.source, &pair.primary);
        check.link = link.as_ref().ok();
        let mut findings = ask(&mut check, subject, &[Question::ServesOldPrimary]).await;
        findings.extend([
            privileges::check(&mut pair.server, subject, &needs).await,
            // Other aspects are deferred until the roles have changed, and these problems will still be there then.
            Finding::from_problem(
                format!("setup of {subject}"),
                Aspect::Permitted,
                problem.map(|failure| failure.reason),
            ),
        ]);
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let pair = self.connect_checked(context).await?;
        let evidence = pair.own.describe();
        Ok(if self.is_following(&pair) || self.is_reconnecting(&pair) {
            Observed::InProgress { evidence }
        } else {
            Observed::NotDone { evidence, before: Value::Null }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let mut pair = self.connect_checked(context).await?;
        let link = Link::new(&self.params.replication, &pair.source, &pair.own).await?;
        self.isolate(context, &mut pair).await?;
        let errant = pair.own.errant(&pair.primary);
        let mut reason = (!errant.is_empty()).then(|| {
            format!(
                "it has {} errant transactions, which the source lacks ({})",
                errant.count(),
                one_line(&errant.to_string())
            )
        });
        if reason.is_none() && rebuild::is_incomplete(&mut pair.server, &pair.own).await? {
            reason = Some("an earlier copy was not finished".to_owned());
        }
        if reason.is_none() {
            reason = self.replicate(context, &mut pair, &link).await?;
            if reason.is_some() {
                pair.refresh().await?;
            }
        }
        if let Some(reason) = &reason {
            pair = Box::pin(self.rebuild(context, pair, &link, reason)).await?;
            read_only::set(context, &mut pair.server, &pair.own).await?;
            if let Some(reason) = self.replicate(context, &mut pair, &link).await? {
                return Err(ActionError::refused(format!("it was rebuilt, but {reason}")));
            }
        }
        if self.params.replication.semi_synchronous {
            let sql = enable_semi_sync(&pair.primary, SEMI_SYNC_SOURCE)?;
            // The first connection may have been idle for hours.
            let mut source = connect(context, &self.params.source, self.params.ca_file.as_deref()).await?;
            source.execute(context, &sql).await?;
        }
        let rebuilt = reason.map(|reason| format!("it was rebuilt, because {reason}; ")).unwrap_or_default();
        Ok(Applied::Accepted { evidence: format!("{rebuilt}it has caught up with the source") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let mut pair = self.connect(context).await?;
        let evidence = pair.own.describe();
        match pair.own.channel().map(|channel| channel.problem()) {
            Some(Some(_)) if self.is_reconnecting(&pair) => {
                let reason =
                    "it cannot reach its source; if the address is wrong, run STOP REPLICA, and it is set anew";
                return Ok(Verified::stalled(reason, &evidence));
            }
            Some(Some(problem)) => return Ok(Verified::Lost { reason: problem }),
            Some(None) if self.is_following(&pair) => {}
            _ => return Ok(Verified::Lost { reason: evidence }),
        }
        if self.divergence == Divergence::Refuse {
            return Ok(Verified::yes(evidence));
        }
        let (stranded, gtids) = match self.records(&mut pair).await?.report(context).await {
            Some(record) => (record.stranded, format!(" (GTIDs {})", one_line(&record.gtids))),
            None => (StrandedWrites::NONE, String::new()),
        };
        Ok(Verified::Yes {
            evidence: format!("{evidence}; {stranded}{gtids}"),
            outputs: stranded.outputs("transactions"),
        })
    }
}
