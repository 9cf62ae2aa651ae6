//! `mysql.follow` and `mysql.rejoin`.
//!
//! Fences the server, compares its GTIDs with those of the source, saves and rebuilds it if their data may differ, and
//! starts replication. The reason for a rebuild lasts until it is complete, so an attempt that was interrupted is simply
//! made again.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::mysql::actions::readiness::{Check, filter_problem};
use crate::mysql::client::{Flavor, connect, quote};
use crate::mysql::rebuild::link::Link;
use crate::mysql::rebuild::pair::Pair;
use crate::mysql::rebuild::steps::{Rebuild, check_source};
use crate::mysql::rebuild::{self, dump, password};
use crate::mysql::server::privileges::{self, Need};
use crate::mysql::server::reused_gtids::{self, Reuse};
use crate::mysql::server::state::{MysqlState, SEMI_SYNC_SOURCE};
use crate::mysql::server::variables::{self, Variable};
use crate::mysql::server::{binary_log, contents, read_only, relay_log, restored, semi_sync};
use crate::mysql::settings::{MysqlFollow, MysqlRejoin};
use crate::sdk::action::progress;
use crate::sdk::action::stranded::StrandedWrites;
use crate::sdk::clients::Clients;
use crate::sdk::failure::{Failure, FailureKind, one_line};
use crate::sdk::readiness::NOT_PROVED;
use crate::sdk::readiness::database::{Question, ask};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::rejoin::receipt::{self, Proof};
use crate::sdk::rejoin::room;
use crate::sdk::rejoin::steps::replace;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Outputs, Verified};

const UNIT: &str = "transactions";
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time that a replica gets to connect to its source.
const CONNECT_PATIENCE: Duration = Duration::from_secs(20);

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

impl Rejoin {
    pub(crate) fn new(params: MysqlRejoin, clients: Arc<Clients>) -> Self {
        Self { params, divergence: Divergence::Rebuild, clients }
    }

    pub(crate) fn follow(params: MysqlFollow, clients: Arc<Clients>) -> Self {
        let MysqlFollow { url, source, replication, ca_file } = params;
        let params = MysqlRejoin { url, source, replication, ca_file, save_to: None, discard: false };
        Self { params, divergence: Divergence::Refuse, clients }
    }

    /// True if nothing is left to change.
    fn is_following(&self, Pair { own, primary, .. }: &Pair) -> bool {
        let is_streaming =
            own.channel_from(primary).is_some_and(|channel| channel.is_streaming() && channel.uses_gtids());
        let lacks_semi_sync = self.params.replication.semi_synchronous && !primary.variables.is_on(SEMI_SYNC_SOURCE);
        is_streaming && is_intact(own, primary) && !lacks_semi_sync
    }

    /// True for an intact replica of the source that only cannot reach it. It resumes by itself, and a change of its
    /// channel would discard its relay log.
    fn is_reconnecting(&self, Pair { own, primary, .. }: &Pair) -> bool {
        let is_trying = own.channel_from(primary).is_some_and(|channel| {
            channel.status.text("replica_io_running") == "Connecting"
                && channel.is_applying()
                && !channel.is_login_rejected()
        });
        is_trying && !self.params.discard && is_intact(own, primary)
    }

    /// True if the servers hold different transactions under one GTID. Logs that cannot be read must not keep a service
    /// without its standby, and the probe compares them again.
    async fn has_reused_gtids(&self, context: &ActionContext) -> bool {
        let comparison = async {
            // A timeout would leave the caller's sessions in the middle of a statement.
            let mut pair = Pair::connect(context, &self.params).await?;
            Ok::<_, Failure>(reused_gtids::compare(&mut pair.server, &mut pair.source).await?)
        };
        let timeout = reused_gtids::TIMEOUT.min(context.remaining() / 2);
        let result = tokio::time::timeout(timeout, Box::pin(comparison)).await;
        match result.unwrap_or_else(|_| Err(Failure::retryable("no response in time"))) {
            Ok(reuse) => reuse == Reuse::Found,
            Err(failure) => {
                tracing::warn!("the binary logs were not compared: {failure}");
                false
            }
        }
    }

    /// Turns semi-synchronous replication off on the server. Its applier's commits would wait for a replica of its own.
    async fn stop_waiting_for_replicas(&self, context: &ActionContext, pair: &mut Pair) -> ActionResult<()> {
        match Variable::SemiSyncSource.remove(&pair.own) {
            // The line is from the time when it was the primary.
            Some(statements) if self.params.replication.semi_synchronous => {
                pair.server.execute(context, &statements).await
            }
            _ => semi_sync::suspend(context, &self.clients, &mut pair.server, &pair.own).await,
        }
    }

    /// Gives the source its semi-synchronous replication, once the server has caught up. Returns a note for the evidence.
    async fn wait_for_replicas_again(&self, context: &ActionContext, primary: &MysqlState) -> ActionResult<String> {
        // The first connection may have been idle for hours.
        let mut source = connect(context, &self.params.source, self.params.ca_file.as_deref()).await?;
        if !self.params.replication.semi_synchronous {
            return semi_sync::resume(context, &self.clients, &mut source).await;
        }
        source.execute(context, &enable_semi_sync(primary, Variable::SemiSyncSource)?).await?;
        Ok(String::new())
    }

    /// Returns the password that a streaming replica has stored, if the configuration has another one by now.
    async fn outdated_password(&self, pair: &mut Pair) -> Result<Option<String>, Failure> {
        if !pair.own.channel_from(&pair.primary).is_some_and(|channel| channel.is_streaming()) {
            return Ok(None);
        }
        let link = Link::new(&self.params.replication, &pair.source, &pair.own).await?;
        Ok(match password::compare(&mut pair.server, &pair.own, &link).await? {
            password::Stored::Outdated(stored) => Some(stored),
            password::Stored::Current | password::Stored::Unreadable(_) => None,
        })
    }

    /// Stops all writes on the server, those from another source included.
    async fn isolate(&self, context: &ActionContext, pair: &mut Pair) -> ActionResult<()> {
        read_only::set(context, &mut pair.server, &pair.own).await?;
        self.stop_waiting_for_replicas(context, pair).await?;
        if pair.own.channel().is_some() && pair.own.channel_from(&pair.primary).is_none() {
            // The relay log may be the last copy of transactions of a lost primary.
            let has_surplus = !pair.own.backlog().missing_from(&pair.primary.executed, "").is_empty();
            let current = MysqlState::fetch(&mut pair.server).await?;
            match relay_log::apply_and_stop(context, &mut pair.server, current).await {
                Err(ActionError::NotSent(failure))
                    if failure.kind == FailureKind::Refused && (!has_surplus || self.params.discard) => {}
                result => result?,
            }
        }
        Ok(pair.refresh().await?)
    }

    /// Replicates with the first client certificate that the source accepts. Returns the reason to rebuild the server, or
    /// `None` once it has caught up.
    async fn replicate(&self, context: &ActionContext, pair: &mut Pair, link: &Link) -> ActionResult<Option<String>> {
        let mut rejection = String::new();
        // If none is accepted, the channel is left with the one that it had.
        for certificate in [&link.certificate].into_iter().chain(&link.alternatives).chain([&link.certificate]) {
            let change_source = link.change_source_statement(pair.own.flavor, certificate);
            match self.start_and_wait(context, pair, change_source).await? {
                Outcome::CaughtUp => return Ok(describe_lack(pair).await?),
                Outcome::LogMissing => return Ok(Some("the source has purged binary logs that it needs".to_owned())),
                Outcome::ApplierFailed(problem) => return Ok(Some(problem)),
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
            pair.own = MysqlState::fetch(&mut pair.server).await?;
        }
        self.stop_waiting_for_replicas(context, pair).await?;
        let own = &pair.own;
        let mut statements: Vec<String> = Vec::new();
        if self.params.replication.semi_synchronous {
            statements.push(enable_semi_sync(own, Variable::SemiSyncReplica)?);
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
            let state = MysqlState::fetch(&mut pair.server).await?;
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
                Some(_) => progress::report_stalled(
                    context,
                    &format!("it cannot reach {}", channel.source()),
                    "starting replication",
                ),
            }
        }
    }
}

/// True if replication alone keeps the server a copy of the primary.
fn is_intact(own: &MysqlState, primary: &MysqlState) -> bool {
    !own.is_writable() && own.errant(primary).is_empty() && !own.lacks_own_transactions(primary)
}

/// Says what a replica lacks that has caught up. Readiness reports a filter, which no copy would cure.
async fn describe_lack(pair: &mut Pair) -> Result<Option<String>, Failure> {
    let Some(schema) = contents::missing_schema(&mut pair.server, &mut pair.source).await? else { return Ok(None) };
    let filter =
        filter_problem(&MysqlState::fetch(&mut pair.server).await?).or(binary_log::filter(&mut pair.source).await?);
    Ok(filter.is_none().then(|| format!("it lacks the schema {}", one_line(&schema))))
}

fn enable_semi_sync(state: &MysqlState, variable: Variable) -> Result<String, Failure> {
    variable.persist_on(state).ok_or_else(|| {
        Failure::refused(format!("`semi_synchronous` is set, but the plugin with {} is not installed", variable.name()))
    })
}

/// Names what we have stored on either server and should no longer be there. Until the roles change, `link` is for the
/// other direction. Its password usually serves both, since accounts replicate; otherwise that of the server's URL does.
async fn check_stored(pair: &mut Pair, link: Option<&Link>) -> Result<Vec<Finding>, Failure> {
    let (mut findings, servers_own) = (Vec::new(), pair.server.address.password.clone());
    for (session, state) in [(&mut pair.server, &pair.own), (&mut pair.source, &pair.primary)] {
        let subject = format!("settings of {}:{}", session.address.host, session.address.port);
        let stored = match link {
            Some(link) => password::compare(session, state, link).await?,
            None => password::Stored::Current,
        };
        match stored {
            password::Stored::Outdated(stored) if servers_own.as_ref() != Some(&stored) => {
                let problem = "it has stored another replication password than the configuration has, and would fail at \
                               its next login; run `failoverd reprotect SERVICE --region REGION` for its region";
                findings.push(Finding::not_ready(&subject, Aspect::Permitted, problem));
            }
            password::Stored::Unreadable(reason) => {
                let remark = format!(
                    "its stored replication password cannot be read ({reason}), so change it there yourself after a rotation"
                );
                findings.push(Finding::ready(&subject, Aspect::Permitted).with(NOT_PROVED, remark));
            }
            password::Stored::Outdated(_) | password::Stored::Current => {}
        }
        let leftovers = variables::leftovers(session, state).await?;
        if !leftovers.is_empty() {
            let remark = format!("{}; remove each with RESET PERSIST, or the next rejoin does", leftovers.join(", "));
            findings.push(
                Finding::ready(subject, Aspect::Permitted).with("persisted as OFF by an earlier release", remark),
            );
        }
    }
    Ok(findings)
}

impl TryAction for Rejoin {
    const MAKES_SEVERAL_CHANGES: bool = true;

    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        // The roles are the other way round until the step is needed, so they are not checked.
        let subject = ready.subject.as_str();
        let unreadable = |failure: Failure| finding_from_failure(subject, failure);
        let mut pair = Pair::connect(&ready.context, &self.params).await.map_err(unreadable)?;
        let mut needs = vec![Need::Fence, Need::Replicate];
        let link = Link::new(&self.params.replication, &pair.source, &pair.own).await;
        let mut problem = link.as_ref().err().cloned();
        if self.params.replication.semi_synchronous {
            problem = problem.or(enable_semi_sync(&pair.own, Variable::SemiSyncReplica).err());
            problem = problem.or(enable_semi_sync(&pair.primary, Variable::SemiSyncSource).err());
        }
        if self.divergence == Divergence::Rebuild {
            needs.push(Need::Rebuild);
            problem = problem.or(check_source(&mut pair).await.err());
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
        findings.extend(
            check_stored(&mut pair, link.as_ref().ok()).await.unwrap_or_else(|failure| vec![unreadable(failure)]),
        );
        if (self.divergence, pair.own.flavor) == (Divergence::Rebuild, Flavor::Mariadb)
            && let Some(directory) = self.params.save_to.as_ref().or(self.clients.local_files().stranded.as_ref())
            && let Ok(bytes) = dump::estimate_bytes(&mut pair.server).await
        {
            findings.extend(room::check(subject, directory, bytes, pair.server.deadline).await);
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let mut pair = Pair::connect_checked(context, &self.params).await?;
        let evidence = pair.own.describe();
        let is_copy = self.is_following(&pair)
            && self.outdated_password(&mut pair).await?.is_none()
            && describe_lack(&mut pair).await?.is_none()
            && !self.has_reused_gtids(context).await;
        Ok(if is_copy || self.is_reconnecting(&pair) {
            Observed::InProgress { evidence }
        } else {
            Observed::NotDone { evidence, before: Value::Null }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let mut pair = Pair::connect_checked(context, &self.params).await?;
        let link = Link::new(&self.params.replication, &pair.source, &pair.own).await?;
        variables::remove_leftovers(context, &mut pair.server, &pair.own).await?;
        variables::remove_leftovers(context, &mut pair.source, &pair.primary).await?;
        self.isolate(context, &mut pair).await?;
        if let Some(former) = self.outdated_password(&mut pair).await? {
            password::renew(context, &mut pair.server, &link, &former).await?;
            pair.refresh().await?;
        }
        let backup = restored::backup_position(&mut pair.server, &pair.own).await.map_err(Failure::from)?;
        let backup = backup.filter(|position| position.is_within(&pair.primary.executed));
        if let Some(position) = &backup {
            let statement = format!("SET GLOBAL gtid_slave_pos = {}", quote(&position.last_per_domain()));
            pair.server.execute(context, &statement).await?;
            pair.refresh().await?;
        }
        let errant = pair.own.errant(&pair.primary);
        let mut reason = (!errant.is_empty()).then(|| {
            format!(
                "it has {} errant transactions, which the source lacks ({})",
                errant.count(),
                one_line(&errant.to_string())
            )
        });
        if self.divergence == Divergence::Rebuild && pair.needs_first_copy().await? {
            reason = Some("it was empty".to_owned());
        }
        if reason.is_none()
            && self.divergence == Divergence::Rebuild
            && pair.own.channel_from(&pair.primary).is_none()
            && !pair.own.executed.shares_history(&pair.primary.executed)
        {
            reason = Some("nothing shows that it is a copy of the source".to_owned());
        }
        if reason.is_none() && rebuild::is_incomplete(&mut pair.server, &pair.own).await? {
            reason = Some("an earlier copy was not finished".to_owned());
        }
        if reason.is_none() && pair.own.lacks_own_transactions(&pair.primary) {
            reason = Some("it has lost transactions of its own, which it would not replicate".to_owned());
        }
        let may_have_been_primary = backup.is_none() && !pair.own.executed.is_empty();
        if reason.is_none() && self.divergence == Divergence::Rebuild && may_have_been_primary {
            reason = binary_log::doubt_after_restart(&mut pair.server, &pair.own).await?;
        }
        if reason.is_none() && self.has_reused_gtids(context).await {
            reason = Some("it has other transactions than the source under the same GTIDs".to_owned());
        }
        if reason.is_none() {
            reason = self.replicate(context, &mut pair, &link).await?;
            if reason.is_some() {
                pair.refresh().await?;
            }
        }
        if let Some(reason) = &reason {
            if self.divergence == Divergence::Refuse {
                return Err(ActionError::refused(format!("{reason}; `mysql.rejoin` saves and rebuilds such a server")));
            }
            let (params, clients) = (&self.params, &*self.clients);
            replace(
                &mut Rebuild {
                    context,
                    params,
                    clients,
                    link: &link,
                    reason,
                    pair: &mut pair,
                    listing: None,
                    saved: None,
                },
                params.discard,
            )
            .await?;
            read_only::set(context, &mut pair.server, &pair.own).await?;
            if let Some(reason) = self.replicate(context, &mut pair, &link).await? {
                return Err(ActionError::refused(format!("it was rebuilt, but {reason}")));
            }
        }
        let note = self.wait_for_replicas_again(context, &pair.primary).await?;
        let rebuilt = reason.map(|reason| format!("it was rebuilt, because {reason}; ")).unwrap_or_default();
        Ok(Applied::Accepted { evidence: format!("{rebuilt}it has caught up with the source{note}") })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let mut pair = Pair::connect(context, &self.params).await?;
        let evidence = pair.own.describe();
        match pair.own.channel().map(|channel| channel.problem()) {
            Some(Some(_)) if self.is_reconnecting(&pair) => {
                let reason =
                    "it cannot reach its source; if the address is wrong, run STOP REPLICA, and it is set anew";
                return Ok(context.stalled(reason, &evidence));
            }
            Some(Some(problem)) => return Ok(Verified::Lost { reason: problem }),
            Some(None) if self.is_following(&pair) => {}
            _ => return Ok(Verified::Lost { reason: evidence }),
        }
        if self.divergence == Divergence::Refuse {
            return Ok(Verified::yes(evidence));
        }
        let (summary, outputs) = match pair.records(&self.clients).await?.report(context, &mut pair.source).await? {
            Some(record) if *record.stranded.stranded() == StrandedWrites::NONE => describe_untouched(None),
            Some(record) if record.gtids.is_empty() => {
                let note = format!(
                    "It may have had writes that its GTIDs do not show, and was rebuilt because {}",
                    record.reason
                );
                (record.stranded.to_string(), record.stranded.outputs(UNIT, &note))
            }
            Some(record) => {
                let outputs = record.stranded.outputs(UNIT, record.listing.as_deref().unwrap_or_default());
                (format!("{} (GTIDs {})", record.stranded, one_line(&record.gtids)), outputs)
            }
            None => describe_untouched(binary_log::filter(&mut pair.server).await?),
        };
        Ok(Verified::Yes { evidence: format!("{evidence}; {summary}"), outputs })
    }
}

/// Returns the evidence and the outputs for a server that has kept its data, given the filter of its binary log.
fn describe_untouched(filter: Option<String>) -> (String, Outputs) {
    let outputs = |note: &str| receipt::outputs(&StrandedWrites::NONE, &Proof::default(), UNIT, note);
    let Some(filter) = filter else { return (StrandedWrites::NONE.to_string(), outputs("")) };
    let mut outputs = outputs(&format!("It has {filter}, and nothing was overwritten"));
    outputs.insert("stranded".to_owned(), String::new());
    (format!("it may have data of its own, because of {filter}"), outputs)
}
