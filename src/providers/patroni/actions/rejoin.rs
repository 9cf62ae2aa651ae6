//! `patroni.rejoin`.
//!
//! The next change is always derived from the state of both clusters, so the action continues after a crash at any
//! point. Nothing is destroyed before the configuration records that the stranded writes are saved.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::readiness::check_access;
use super::stranded::{Surplus, fetch_log, find_twin_timeline};
use super::wal::Log;
use crate::patroni::client::config::{DynamicConfig, RejoinRecord, plain_name};
use crate::patroni::client::http::read_urls;
use crate::patroni::client::snapshot::{Member, Snapshot};
use crate::patroni::client::{Client, MEMBER_TIMEOUT};
use crate::patroni::settings::PatroniRejoin;
use crate::postgres::client::Session;
use crate::postgres::replication::comparison::ServerPair;
use crate::postgres::replication::receiver::replication_problem;
use crate::sdk::action::parameters::display_url;
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::readiness::database::Question;
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::rejoin::receipt::{Proof, Receipt};
use crate::sdk::rejoin::room;
use crate::sdk::rejoin::steps::{Comparison, OldData, preserve};
use crate::sdk::traits::{ActionContext, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// The WAL that there should be room for: four segments of the default size.
const USUAL_WAL_BYTES: u64 = 64 << 20;
const STREAMING: &str = "its leader streams from the primary cluster";
const NO_REWIND: &str =
    "Patroni may not rewind its members; run `patronictl edit-config -s postgresql.use_pg_rewind=true`";
const REBUILD: &str =
    "stop its members, copy their data, run `patronictl remove`, and create it anew as a standby cluster";

/// The server of a member that answers.
struct MemberSession {
    member: Member,
    session: Session,
    log: Log,
    /// The position from which it has WAL that the source lacks.
    fork: Option<u64>,
    /// True if it was promoted at the same position as the source, and to the same timeline.
    is_twin: bool,
}

/// The state of both clusters.
struct Survey {
    own: Snapshot,
    source: Snapshot,
    source_log: Log,
    servers: Vec<MemberSession>,
    /// The members whose servers do not answer.
    silent: Vec<(Member, Failure)>,
    /// The name of a member that is a primary.
    primary: Option<String>,
    /// The reason that the leader does not stream from the source.
    stream_problem: Option<&'static str>,
}

/// A change that brings the cluster closer to following the source.
enum Change {
    Demote,
    Save,
    /// Moves the leader to a new timeline, so that Patroni notices that it has diverged.
    NewTimeline,
    Overwrite(Overwrite, Receipt),
    Finish,
}

/// A change upon which Patroni replaces data.
enum Overwrite {
    Follow,
    Reinitialize(Member),
}

enum Next {
    Change(Change),
    Wait(String),
    /// The cluster is set to follow the source, and does not stream.
    Stalled(String),
    Done,
}

impl Change {
    fn describe(&self) -> String {
        match self {
            Self::Demote => "demote the cluster".into(),
            Self::Save => "save its stranded writes".into(),
            Self::NewTimeline => "move its leader to a new timeline, so that Patroni rewinds it".into(),
            Self::Overwrite(Overwrite::Follow, receipt) => format!("set its source ({receipt})"),
            Self::Overwrite(Overwrite::Reinitialize(member), _) => format!("reinitialize member {}", member.name),
            Self::Finish => "lift its fence".into(),
        }
    }
}

impl Survey {
    fn leader(&self) -> Option<&MemberSession> {
        self.servers.iter().find(|server| server.member.is_leader)
    }

    /// Returns the receipt of a rejoin that is not complete.
    fn receipt(&self) -> Option<Receipt> {
        self.own.config.rejoin().filter(|record| record.completed_by.is_none()).map(|record| record.stranded)
    }

    /// Returns what remains once the leader streams.
    fn next_for_replicas(&self) -> Next {
        let Some(receipt) = self.receipt() else {
            return if self.own.config.is_read_only() { Next::Change(Change::Finish) } else { Next::Done };
        };
        let diverged = self.servers.iter().filter(|server| server.fork.is_some()).map(|server| &server.member);
        let failed = self.silent.iter().map(|(member, _)| member).filter(|member| member.state == "start failed");
        if let Some(member) = diverged.chain(failed).next() {
            return Next::Change(Change::Overwrite(Overwrite::Reinitialize(member.clone()), receipt));
        }
        // A copy may take hours, and the leader alone protects the service.
        match self.silent.iter().find(|(member, _)| member.state != "creating replica") {
            Some((_, failure)) => Next::Wait(failure.to_string()),
            None => Next::Change(Change::Finish),
        }
    }
}

/// Returns the state of a cluster whose leader does not answer. A member keeps the lock while Patroni rewinds it, and
/// loses it if it cannot start afterwards.
fn without_leader(silent: &[(Member, Failure)], is_set_to_follow: bool) -> Next {
    match (silent.iter().find(|(member, _)| member.is_leader), silent.first()) {
        (Some((_, failure)), _) => Next::Wait(failure.to_string()),
        (None, Some((member, _))) if is_set_to_follow => {
            Next::Stalled(format!("the cluster has no leader, and member {} does not start", member.name))
        }
        (None, _) => Next::Wait("the cluster has no leader yet".into()),
    }
}

/// Makes a cluster a standby cluster without losing its writes.
pub(crate) struct Rejoin {
    own: Client,
    source: Client,
    slot: String,
    save_to: Option<PathBuf>,
    discard: bool,
}

fn run_name(context: &ActionContext) -> String {
    context.run.as_ref().map_or("none", |run| run.as_str()).to_owned()
}

impl Rejoin {
    pub(crate) fn new(params: PatroniRejoin, clients: &Arc<Clients>) -> Self {
        Self {
            own: Client::new(params.cluster, clients),
            source: Client::new(params.source, clients),
            slot: params.slot,
            save_to: params.save_to.or_else(|| clients.local_files().stranded.clone()),
            discard: params.discard,
        }
    }

    async fn survey(&self, deadline: Instant) -> Result<Survey, Failure> {
        let (own, source) = tokio::try_join!(self.own.read(deadline), self.source.read(deadline))?;
        if own.members.iter().any(|member| source.members.iter().any(|other| other.api == member.api)) {
            return Err(Failure::refused("both addresses lead to the same cluster, which cannot follow itself"));
        }
        let sessions = self.own.connect_all(&own, deadline).await;
        let source_leader = self.source.connect_leader(&source, deadline).await?;
        if source.config.is_standby() || source_leader.is_in_recovery(deadline).await? {
            return Err(Failure::retryable("the source has no primary"));
        }
        let identifier = source_leader.system_identifier(deadline).await?;
        let (mut servers, mut silent, mut primary, mut stream_problem) = (Vec::new(), Vec::new(), None, None);
        for (member, session) in own.members.clone().into_iter().zip(sessions) {
            let session = match session {
                Ok(session) => session,
                Err(failure) => {
                    silent.push((member, failure));
                    continue;
                }
            };
            if session.system_identifier(deadline).await? != identifier {
                return Err(Failure::refused(format!("it holds another database than the source: {REBUILD}")));
            }
            if !session.is_in_recovery(deadline).await? {
                primary = Some(member.name.clone());
            } else if member.is_leader {
                stream_problem = replication_problem(&session, &source_leader, deadline).await?;
            }
            let log = fetch_log(&session, deadline).await?;
            servers.push(MemberSession { member, session, log, fork: None, is_twin: false });
        }
        // It is read last, so that no member that follows it seems to be ahead.
        let source_log = fetch_log(&source_leader, deadline).await?;
        for server in &mut servers {
            let twin = match own.config.is_detached() {
                true => {
                    find_twin_timeline((&server.session, &server.log), (&source_leader, &source_log), deadline).await?
                }
                false => None,
            };
            (server.fork, server.is_twin) = (twin.or_else(|| server.log.fork_from(&source_log)), twin.is_some());
        }
        Ok(Survey { own, source, source_log, servers, silent, primary, stream_problem })
    }

    /// Returns the configuration under which the cluster follows the source.
    fn following_config(&self, survey: &Survey) -> DynamicConfig {
        let fixed = self.source.cluster.replication_address.as_deref().and_then(|address| address.rsplit_once(':'));
        let (hosts, port) = match fixed {
            Some((host, port)) => (host.trim_matches(['[', ']']).to_owned(), port.parse().unwrap_or_default()),
            None => {
                // Patroni takes several hosts, but one port.
                let port = survey.source.leader().map(|leader| leader.port).unwrap_or_default();
                let members = survey.source.members.iter().filter(|member| member.port == port);
                (members.map(|member| member.host.as_str()).collect::<Vec<_>>().join(","), port)
            }
        };
        let mut config = survey.own.config.clone();
        config.follow(&hosts, port, survey.source.config.uses_slots().then_some(self.slot.as_str()));
        config.remove_region_slots(survey.source.config.former_slot());
        config
    }

    /// Describes a member whose writes cannot be examined. Members that are down are not listed in the DCS.
    async fn missing_member(&self, survey: &Survey, deadline: Instant) -> Result<Option<String>, Failure> {
        if let Some((_, failure)) = survey.silent.first() {
            return Ok(Some(failure.to_string()));
        }
        let urls = read_urls(&self.own.cluster.api)?;
        for (written, api) in self.own.cluster.api.iter().zip(urls) {
            let status = self.own.status(&api, deadline.min(Instant::now() + MEMBER_TIMEOUT)).await;
            if !status.is_ok_and(|status| status["state"] == "running") {
                return Ok(Some(format!("the member at {} is not running", display_url(written))));
            }
        }
        Ok(None)
    }

    async fn next(&self, survey: &Survey, deadline: Instant) -> Result<Next, Failure> {
        let config = &survey.own.config;
        let follows = survey.leader().is_some_and(|leader| leader.fork.is_none()) && survey.stream_problem.is_none();
        if follows && config.is_standby() && survey.primary.is_none() {
            return Ok(survey.next_for_replicas());
        }
        if config.is_paused() {
            return Ok(Next::Wait("the cluster is paused; run `patronictl resume`".into()));
        }
        if !config.is_standby() {
            return Ok(Next::Change(Change::Demote));
        }
        if let Some(name) = &survey.primary {
            return Ok(Next::Wait(format!("Patroni has not demoted member {name} yet")));
        }
        let Some(leader) = survey.leader() else {
            return Ok(without_leader(&survey.silent, self.following_config(survey) == *config));
        };
        let Some(receipt) = survey.receipt() else {
            let needs_all = config.is_detached() && !self.discard;
            let missing = if needs_all { self.missing_member(survey, deadline).await? } else { None };
            return Ok(match missing {
                Some(missing) => Next::Wait(format!(
                    "{missing}, and it may have writes of its own; start it, or abort and reprotect with --discard"
                )),
                None => Next::Change(Change::Save),
            });
        };
        if leader.fork.is_some() {
            if !config.uses_rewind() {
                return Err(Failure::refused(NO_REWIND));
            }
            if leader.is_twin || leader.log.shared_timeline_start(&survey.source_log).is_some() {
                // pg_rewind would take the two timelines for one, and corrupt the data.
                return Err(Failure::refused(format!(
                    "it cannot be rewound, because both were promoted at one position: {REBUILD}"
                )));
            }
            if !leader.log.is_divergence_visible(&survey.source_log) {
                return Ok(Next::Change(Change::NewTimeline));
            }
        }
        Ok(match (self.following_config(survey) == *config, leader.fork) {
            (false, _) => Next::Change(Change::Overwrite(Overwrite::Follow, receipt)),
            // It answers, so no rewind is in progress.
            (true, Some(_)) => Next::Stalled(format!("Patroni has not rewound member {}", leader.member.name)),
            (true, None) => {
                Next::Stalled(format!("member {}: {}", leader.member.name, survey.stream_problem.unwrap_or_default()))
            }
        })
    }

    /// Counts and saves the WAL of each member, other than what the source or an earlier member has. Sets `commits`
    /// as soon as that is known.
    async fn save_members(
        &self,
        context: &ActionContext,
        survey: &Survey,
        commits: &mut Option<u64>,
    ) -> ActionResult<Option<String>> {
        let mut servers: Vec<&MemberSession> = survey.servers.iter().collect();
        servers.sort_by_key(|server| std::cmp::Reverse((server.log.timeline, server.log.end)));
        let mut surpluses = Vec::new();
        for (index, server) in servers.iter().enumerate() {
            let mut fork = server.fork;
            for earlier in &servers[..index] {
                fork = fork.zip(server.log.fork_from(&earlier.log)).map(|(first, second)| first.max(second));
            }
            let surplus = fork.map(|fork| Surplus { session: &server.session, log: &server.log, fork });
            surpluses.extend(surplus.map(|surplus| (plain_name(&server.member.name), surplus)));
        }
        let mut count = 0;
        for (_, surplus) in &surpluses {
            count += surplus.count_commits(context).await?;
        }
        *commits = Some(count);
        if count == 0 {
            return Ok(None);
        }
        let directory =
            self.save_to.as_ref().ok_or_else(|| Failure::refused("there is no directory; set `save_to`"))?;
        let directory = directory.join(format!("{}-{}.{}", run_name(context), context.step, context.attempt));
        for (name, surplus) in &surpluses {
            surplus.save_to(context, &directory.join(name)).await?;
        }
        Ok(Some(directory.display().to_string()))
    }

    /// Promotes the read-only leader by SQL. Patroni never announces it as a primary, and demotes it in its next loop.
    async fn start_timeline(&self, context: &ActionContext, leader: &MemberSession) -> ActionResult<()> {
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let sql = "SELECT (current_setting('default_transaction_read_only') = 'on')::text";
        if leader.session.query_value(sql, deadline).await? != "true" {
            return Err(Failure::retryable(format!("member {} is not read-only yet", leader.member.name)).into());
        }
        let permit = context.acquire_permit()?;
        leader.session.execute(permit, "SELECT pg_promote(true, 15)", deadline).await?;
        let _next_loop = self.own.wake(&leader.member.api, call_deadline(context, MEMBER_TIMEOUT)).await;
        Ok(())
    }

    async fn apply_change(&self, context: &ActionContext, survey: &Survey, change: &Change) -> ActionResult<()> {
        let mut config = survey.own.config.clone();
        match change {
            Change::Save => {
                let mut wal = OwnWal { rejoin: self, context, survey, commits: None };
                return preserve(&mut wal, self.discard).await.map(drop);
            }
            Change::Overwrite(Overwrite::Reinitialize(member), _) => {
                return self.own.reinitialize(context, member).await;
            }
            Change::NewTimeline => {
                let leader = survey.leader().ok_or_else(|| Failure::retryable("the cluster has no leader"))?;
                return self.start_timeline(context, leader).await;
            }
            Change::Demote => config.detach(),
            Change::Overwrite(Overwrite::Follow, _) => {
                // Patroni drops the slots that its configuration does not name.
                let mut source_config = survey.source.config.clone();
                source_config.add_slot(&self.slot);
                self.source.update(context, &survey.source, source_config).await?;
                config = self.following_config(survey);
            }
            Change::Finish => {
                let record = config.rejoin().filter(|record| record.completed_by.is_none());
                let record = record.map(|record| RejoinRecord { completed_by: Some(run_name(context)), ..record });
                config.set_rejoin(record.as_ref());
                config.set_read_only(false);
                config.remove_region_slots(survey.source.config.former_slot());
            }
        }
        self.own.update(context, &survey.own, config).await
    }

    async fn fetch_next(&self, context: &ActionContext) -> Result<(Survey, Next), Failure> {
        let survey = self.survey(call_deadline(context, WRITE_TIMEOUT)).await?;
        let next = self.next(&survey, call_deadline(context, READ_TIMEOUT)).await?;
        Ok((survey, next))
    }
}

/// The WAL that only the members of a demoted cluster have. Patroni replaces it once the receipt is in its configuration.
struct OwnWal<'a> {
    rejoin: &'a Rejoin,
    context: &'a ActionContext,
    survey: &'a Survey,
    commits: Option<u64>,
}

impl OldData for OwnWal<'_> {
    async fn fence_and_compare(&mut self) -> ActionResult<Comparison> {
        let has_diverged = self.survey.servers.iter().any(|server| server.fork.is_some());
        Ok(if has_diverged { Comparison::MayDiffer } else { Comparison::NothingToSave })
    }

    async fn save(&mut self) -> ActionResult<Option<String>> {
        self.rejoin.save_members(self.context, self.survey, &mut self.commits).await
    }

    fn count(&self) -> Option<u64> {
        self.commits
    }

    async fn prove(&mut self, place: &str) -> Result<Proof, Failure> {
        Proof::of_local(place).await
    }

    async fn record(&mut self, receipt: &Receipt) -> ActionResult<()> {
        let mut config = self.survey.own.config.clone();
        config.set_read_only(true);
        config.set_rejoin(Some(&RejoinRecord { stranded: receipt.clone(), completed_by: None }));
        self.rejoin.own.update(self.context, &self.survey.own, config).await
    }
}

impl TryAction for Rejoin {
    const MAKES_SEVERAL_CHANGES: bool = true;

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let checked = check_access(&self.own, call_deadline(&context.context, READ_TIMEOUT)).await;
        let (snapshot, leader) = checked.map_err(|failure| finding_from_failure(&context.subject, failure))?;
        let problem = (!snapshot.config.uses_rewind()).then(|| NO_REWIND.to_owned());
        let mut findings =
            vec![Question::ServesOldPrimary.mark(Finding::from_problem(&context.subject, Aspect::Permitted, problem))];
        if let Some(directory) = &self.save_to {
            let deadline = call_deadline(&context.context, READ_TIMEOUT);
            findings.extend(room::check(&context.subject, directory, USUAL_WAL_BYTES, deadline).await);
        }
        // The other cluster has checks of its own for when it does not answer.
        let deadline = call_deadline(&context.context, READ_TIMEOUT);
        if let Ok((_, standby)) = check_access(&self.source, deadline).await {
            let (url, clients) = (&self.own.cluster.first_api(), &*self.own.clients);
            let pair = ServerPair { primary: &leader, standby: &standby, url, clients, followers: None, deadline };
            findings.extend(pair.findings(&context.subject).await.unwrap_or_default());
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        Ok(match self.fetch_next(context).await?.1 {
            Next::Done => Observed::Done { evidence: STREAMING.into() },
            Next::Wait(evidence) | Next::Stalled(evidence) => Observed::InProgress { evidence },
            Next::Change(change) => {
                Observed::NotDone { evidence: format!("next: {}", change.describe()), before: Value::Null }
            }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let mut made = Vec::new();
        // The change after a save is possible at once. Any other takes effect in Patroni's next loop.
        for _ in 0..2 {
            let (survey, Next::Change(change)) = self.fetch_next(context).await? else { break };
            Box::pin(self.apply_change(context, &survey, &change)).await?;
            made.push(change.describe());
            if !matches!(change, Change::Save) {
                break;
            }
        }
        Ok(Applied::Accepted { evidence: format!("requested: {}", made.join(", ")) })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let (survey, next) = match self.fetch_next(context).await {
            Err(failure) if failure.kind == FailureKind::Refused => {
                return Ok(Verified::Failed { reason: failure.reason });
            }
            result => result?,
        };
        let record = survey.own.config.rejoin().filter(|record| record.completed_by == Some(run_name(context)));
        Ok(match (next, record) {
            (Next::Change(change), _) => Verified::Lost { reason: format!("next: {}", change.describe()) },
            (Next::Wait(evidence), _) => Verified::NotYet { evidence },
            // Patroni refuses to reinitialize a leader.
            (Next::Stalled(reason), _) => context
                .stalled(&reason, &format!("if its log says that pg_rewind failed or WAL was removed, {REBUILD}")),
            (Next::Done, None) => Verified::yes(STREAMING),
            (Next::Done, Some(RejoinRecord { stranded, .. })) => Verified::Yes {
                evidence: format!("{STREAMING}; {stranded}"),
                outputs: stranded.outputs("transactions", ""),
            },
        })
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn member_that_has_lost_the_lock_and_does_not_start_is_a_stall() {
        let silent = |role: &str| {
            let member = json!({ "name": "east", "role": role, "api_url": "http://db:8008/patroni", "host": "db", "port": 5432 });
            [(Member::from_api(&json!({ "members": [member] })).unwrap().remove(0), Failure::retryable("refused"))]
        };
        assert!(matches!(without_leader(&silent("replica"), true), Next::Stalled(_)));
        assert!(matches!(without_leader(&silent("replica"), false), Next::Wait(_)));
        assert!(matches!(without_leader(&silent("standby_leader"), true), Next::Wait(_)));
    }
}
