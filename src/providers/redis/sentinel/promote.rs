//! `sentinel.promote`.
//! <https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#replica-selection-and-priority>

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use redis::{Cmd, cmd};
use serde_json::Value;

use super::handover::is_newly_linked;
use super::region::{AnsweringServer, Region};
use super::settings::SentinelPromote;
use super::view::{View, sentinel_command};
use crate::redis::actions::promote::{check_dataset, check_serves_alone, test_write, verify_master};
use crate::redis::client::{connect, execute, query};
use crate::redis::directives::{Directive, rewrite_config};
use crate::redis::epoch::{self, WriteOrder};
use crate::redis::readiness::{Check, OF_PROMOTION};
use crate::redis::reprotect::min_replicas;
use crate::redis::{permissions, write_block};
use crate::sdk::action::phases::{READ_TIMEOUT, WRITE_TIMEOUT, call_deadline};
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;
use crate::sdk::failure::WriteFailure;
use crate::sdk::readiness::database::{Question, ask};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Verified};

/// The time that one attempt waits for Sentinel, which reads a replica's state only every 10 s.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(40);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The `replica-priority` that Sentinel prefers to all others.
const BEST_PRIORITY: u64 = 1;
const DOWN_AFTER: &str = Directive::DownAfter.name();
/// Sentinel rejects a replica whose link was down for this many times [`DOWN_AFTER`] before the master failed.
const MAX_LINK_DOWN_FACTOR: u64 = 10;
/// The least amount by which the configuration epoch is raised.
const MIN_EPOCH_LEAD: u64 = 1000;

const FAILOVER_TIMEOUT: &str = Directive::FailoverTimeout.name();
/// The time that the old master gets to hand over. It takes an election and one command.
const COORDINATION_TIMEOUT: Duration = Duration::from_secs(8);
/// What the sentinels send to the replica that they promote.
const PROMOTION_COMMANDS: [&str; 5] = ["MULTI", "SLAVEOF NO ONE", "CONFIG REWRITE", "CLIENT KILL TYPE normal", "EXEC"];
/// What they also send in a coordinated failover. The rights that were documented up to Valkey 8 lack the first.
/// <https://valkey.io/topics/sentinel/>
const COORDINATION_COMMANDS: [&str; 3] = ["FAILOVER", "CLIENT PAUSE 1 WRITE", "CLIENT UNPAUSE"];

/// The state of the attempt to let the old master hand over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Coordination {
    #[default]
    Untried,
    Requested,
    GivenUp,
}

/// Promotes a replica through Sentinel.
pub(super) struct Promote(pub(super) SentinelPromote);

struct PromotionState {
    view: View,
    region: Region,
    /// The server that is the master, or is to become it.
    target: AnsweringServer,
    /// True if it is a master, and Sentinel sends clients to it.
    is_promoted: bool,
}

/// The former values of the settings that an attempt has changed.
#[derive(Default)]
struct Overrides {
    coordination: Coordination,
    priority: Option<u64>,
    failover_timeout_ms: Option<u64>,
    down_after: Option<DownAfter>,
}

/// Two values of [`DOWN_AFTER`].
struct DownAfter {
    former_ms: u64,
    ours_ms: u64,
}

/// Sends one command on a new connection, because a failover closes all connections to the servers.
async fn send(context: &ActionContext, url: &SecretText, command: &Cmd) -> ActionResult<()> {
    let deadline = call_deadline(context, WRITE_TIMEOUT);
    let mut connection = connect(url, deadline).await?;
    let permit = context.acquire_permit()?;
    execute(permit, &mut connection, command, deadline).await?;
    Ok(())
}

/// Returns the reason why no priority can make Sentinel choose `target`, if there is one.
fn selection_problem(view: &View, target: &AnsweringServer) -> Option<String> {
    if view.replica(&target.run_id).is_none() {
        return Some(format!("Sentinel does not list {} as a replica", target.name()));
    }
    let rival = view.rival_of(&target.run_id).filter(|rival| rival.priority() == BEST_PRIORITY)?;
    Some(format!(
        "Sentinel may promote {} instead, whose `replica-priority` is 1; set it to 2 or more",
        rival.address()
    ))
}

/// Raises the sentinel's epoch, so that the failover outranks all that cut-off sentinels make meanwhile: the higher
/// epoch wins when they meet again. The time is used because the epoch is shared by all masters, and cannot be read.
async fn raise_epoch(context: &ActionContext, view: &View) -> ActionResult<()> {
    let deadline = call_deadline(context, READ_TIMEOUT);
    let mut connection = connect(&view.url, deadline).await?;
    let own_id: String = query(&mut connection, cmd("SENTINEL").arg("MYID"), deadline).await?;
    let now = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default();
    let mut vote = sentinel_command("IS-MASTER-DOWN-BY-ADDR", view.master.text("ip"));
    vote.arg(view.master.text("port")).arg(now.max(view.config_epoch().saturating_add(MIN_EPOCH_LEAD))).arg(own_id);
    send(context, &view.url, &vote).await
}

/// Lifts the fence on the server that is promoted, and on the replicas that Sentinel may promote after it.
async fn lift_fences(context: &ActionContext, state: &PromotionState) -> ActionResult<()> {
    for server in &state.region.servers {
        if server.is_master && server.run_id != state.target.run_id {
            continue;
        }
        let deadline = call_deadline(context, WRITE_TIMEOUT);
        let mut connection = connect(&server.url, deadline).await?;
        if write_block::is_set(&mut connection, deadline).await? {
            write_block::lift(context, &mut connection, deadline).await?;
            rewrite_config(context, &mut connection, deadline).await;
        }
    }
    Ok(())
}

/// Returns the target's `min-replicas-to-write`, if the other servers of its region are too few for it.
async fn unmet_replicas(context: &ActionContext, state: &PromotionState) -> Result<Option<u64>, Failure> {
    let deadline = call_deadline(context, READ_TIMEOUT);
    let mut connection = connect(&state.target.url, deadline).await?;
    min_replicas::unmet(&mut connection, state.region.servers.len() - 1, deadline).await
}

/// Lets the target take writes without the other region. Returns a note for the evidence.
async fn suspend_min_replicas(context: &ActionContext, state: &PromotionState) -> ActionResult<String> {
    let Some(required) = unmet_replicas(context, state).await? else { return Ok(String::new()) };
    let deadline = call_deadline(context, WRITE_TIMEOUT);
    let mut connection = connect(&state.target.url, deadline).await?;
    let note = min_replicas::suspend(context, &mut connection, required, deadline).await?;
    Ok(note + &rewrite_config(context, &mut connection, deadline).await)
}

/// Stores the daemon's epoch in the new master, so that an older run cannot change it.
async fn store_epoch(context: &ActionContext, url: &SecretText) -> ActionResult<String> {
    let deadline = call_deadline(context, WRITE_TIMEOUT);
    let mut connection = connect(url, deadline).await?;
    epoch::run_guarded(context, &mut connection, &[cmd("PING")], WriteOrder::After, deadline).await
}

/// Returns the reason why the server would refuse the sentinels one of these commands. They send them in one
/// transaction, under an account of their own, and do not report a refusal.
/// <https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#redis-access-control-list-authentication>
async fn refusal_of_sentinels(
    target: &AnsweringServer,
    commands: &[&str],
    deadline: Instant,
) -> Result<Option<String>, Failure> {
    let mut connection = connect(&target.url, deadline).await?;
    let clients: String = query(&mut connection, cmd("CLIENT").arg(&["LIST", "TYPE", "pubsub"]), deadline).await?;
    let sentinels = clients.lines().filter(|client| client.contains(" name=sentinel-"));
    let users: BTreeSet<&str> =
        sentinels.filter_map(|client| client.split(' ').find_map(|field| field.strip_prefix("user="))).collect();
    for user in users {
        for words in commands {
            let mut command = Cmd::new();
            command.arg(Vec::from_iter(words.split(' ')));
            if let Some(refusal) = permissions::dry_run(&mut connection, user, &command, deadline).await? {
                return Ok(Some(format!("the sentinels log in to {} as {user}: {refusal}", target.name())));
            }
        }
    }
    Ok(None)
}

impl Promote {
    async fn fetch(&self, context: &ActionContext) -> Result<PromotionState, Failure> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let (view, region) = tokio::try_join!(
            View::fetch_newest(&self.0.sentinels, &self.0.master, deadline),
            Region::fetch(&self.0.servers, deadline)
        )?;
        let promoted = region.servers.iter().find(|server| server.is_master && view.announces(&server.run_id));
        let (is_promoted, target) = (promoted.is_some(), promoted.unwrap_or(&region.foremost).clone());
        Ok(PromotionState { view, region, target, is_promoted })
    }

    /// Checks that the target may be promoted, and returns true if it is fenced.
    async fn check_target(context: &ActionContext, target: &AnsweringServer) -> ActionResult<bool> {
        let deadline = call_deadline(context, READ_TIMEOUT);
        let mut connection = connect(&target.url, deadline).await?;
        if !target.is_master {
            check_dataset(&mut connection, if target.is_linked { "connected" } else { "connect" }, deadline).await?;
        }
        epoch::check(context, &mut connection, deadline).await?;
        Ok(write_block::is_set(&mut connection, deadline).await?)
    }

    fn set_option(&self, name: &str, milliseconds: u64) -> Cmd {
        sentinel_command("SET", &self.0.master).arg(name).arg(milliseconds).to_owned()
    }

    /// True if the old master can hand over by itself, which spares it a full copy. That takes the other sentinels' votes.
    /// <https://valkey.io/topics/sentinel/>
    async fn can_coordinate(&self, context: &ActionContext, view: &View, target: &AnsweringServer) -> bool {
        let is_master_up = !view.master.has_flag("s_down") && !view.master.has_flag("disconnected");
        let deadline = call_deadline(context, READ_TIMEOUT);
        // Only the first attempt tries it. The journal counts them, so a refusal is remembered across a restart too.
        context.attempt <= 1
            && is_master_up
            && target.is_linked
            && super::announcement::has_majority(&view.url, &self.0.master, deadline).await
            // The step has no URL of the old master, whose users are as a rule the same.
            && !matches!(refusal_of_sentinels(target, &COORDINATION_COMMANDS, deadline).await, Ok(Some(_)))
    }

    /// Ends a coordinated failover that the old master does not carry out. Sentinel would wait for its
    /// `failover-timeout`, three minutes by default, and refuse any other failover meanwhile. It has no command for that.
    async fn abandon_coordination(
        &self,
        context: &ActionContext,
        view: &View,
        overrides: &mut Overrides,
    ) -> ActionResult<()> {
        if overrides.failover_timeout_ms.is_none() {
            overrides.failover_timeout_ms = Some(view.master.number(FAILOVER_TIMEOUT));
            send(context, &view.url, &self.set_option(FAILOVER_TIMEOUT, 1)).await?;
        }
        Ok(())
    }

    async fn restore_failover_timeout(
        &self,
        context: &ActionContext,
        view: &View,
        overrides: &mut Overrides,
    ) -> ActionResult<()> {
        if let Some(milliseconds) = overrides.failover_timeout_ms {
            send(context, &view.url, &self.set_option(FAILOVER_TIMEOUT, milliseconds)).await?;
            overrides.failover_timeout_ms = None;
        }
        Ok(())
    }

    /// Requests the failover if Sentinel would choose the target. Otherwise works towards that, and returns the reason
    /// to wait.
    async fn request(
        &self,
        context: &ActionContext,
        view: &View,
        target: &AnsweringServer,
        overrides: &mut Overrides,
    ) -> ActionResult<Option<String>> {
        if view.is_failing_over() {
            return Ok(Some("another failover is in progress".into()));
        }
        if let Some(problem) = selection_problem(view, target) {
            return Ok(Some(problem));
        }
        if !view.prefers(&target.run_id) {
            if overrides.priority.is_none() && target.priority.is_some() {
                overrides.priority = target.priority;
                send(context, &target.url, &Directive::ReplicaPriority.command(BEST_PRIORITY)).await?;
            }
            return Ok(Some(format!("Sentinel does not prefer {} to the other replicas yet", target.name())));
        }
        if overrides.coordination == Coordination::Untried && self.can_coordinate(context, view, target).await {
            let command = sentinel_command("FAILOVER", &self.0.master).arg("COORDINATED").to_owned();
            match send(context, &view.url, &command).await {
                Ok(()) => {
                    overrides.coordination = Coordination::Requested;
                    return Ok(None);
                }
                // Redis, and Valkey before 9.0, do not know the option.
                Err(ActionError::Write(WriteFailure(failure))) if failure.code.is_some() => {}
                Err(error) => return Err(error),
            }
        }
        overrides.coordination = Coordination::GivenUp;
        match send(context, &view.url, &sentinel_command("FAILOVER", &self.0.master)).await {
            Ok(()) => Ok(None),
            Err(ActionError::Write(WriteFailure(failure)))
                if matches!(failure.code.as_deref(), Some("NOGOODSLAVE" | "INPROG")) =>
            {
                let down_after = view.master.number(DOWN_AFTER);
                let link_down =
                    view.replica(&target.run_id).map_or(0, |replica| replica.number("master-link-down-time"));
                // The data-loss guard has accepted the replica's age, which Sentinel would not.
                if overrides.down_after.is_none() && link_down / MAX_LINK_DOWN_FACTOR >= down_after {
                    let enough = link_down.saturating_add(60_000) / MAX_LINK_DOWN_FACTOR;
                    overrides.down_after = Some(DownAfter { former_ms: down_after, ours_ms: enough });
                    send(context, &view.url, &self.set_option(DOWN_AFTER, enough)).await?;
                }
                Ok(Some(failure.reason))
            }
            Err(error) => Err(error),
        }
    }

    /// Requests the failover, and waits until the sentinel has promoted a replica or given up.
    async fn fail_over(
        &self,
        context: &ActionContext,
        state: &PromotionState,
        overrides: &mut Overrides,
    ) -> ActionResult<()> {
        // Leave time to restore the settings.
        let give_up = Instant::now() + ATTEMPT_TIMEOUT.min(context.remaining() / 2);
        let (mut view, mut is_requested) = (state.view.clone(), false);
        let mut coordinating_since = None;
        loop {
            if view.config_epoch() > state.view.config_epoch() || view.announces(&state.target.run_id) {
                return Ok(());
            }
            let is_late = Instant::now() >= give_up;
            // The flag also shows one that an earlier attempt has left.
            if !view.is_failing_over() {
                coordinating_since = None;
                self.restore_failover_timeout(context, &view, overrides).await?;
            } else if (overrides.coordination == Coordination::Requested
                || view.master.has_flag("coordinated_failover"))
                && coordinating_since.get_or_insert_with(Instant::now).elapsed() >= COORDINATION_TIMEOUT
            {
                self.abandon_coordination(context, &view, overrides).await?;
            }
            if overrides.coordination == Coordination::Requested && !view.is_failing_over() && !is_late {
                (overrides.coordination, is_requested) = (Coordination::GivenUp, false);
            }
            if is_requested && (is_late || !view.is_failing_over()) {
                return Ok(());
            }
            if !is_requested {
                match self.request(context, &view, &state.target, overrides).await? {
                    Some(reason) if is_late => return Err(Failure::retryable(reason).into()),
                    reason => is_requested = reason.is_none(),
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            view = match View::fetch(&state.view.url, &self.0.master, call_deadline(context, READ_TIMEOUT)).await {
                Ok(view) => view,
                Err(_) if is_requested => return Ok(()),
                Err(failure) => return Err(failure.into()),
            };
        }
    }

    /// Writes the former values back, unless the owner has set others meanwhile.
    async fn restore(
        &self,
        context: &ActionContext,
        state: &PromotionState,
        overrides: &mut Overrides,
    ) -> ActionResult<()> {
        self.restore_failover_timeout(context, &state.view, overrides).await?;
        if let Some(DownAfter { former_ms, ours_ms }) = overrides.down_after {
            let view = View::fetch(&state.view.url, &self.0.master, call_deadline(context, READ_TIMEOUT)).await?;
            if view.master.number(DOWN_AFTER) == ours_ms {
                send(context, &state.view.url, &self.set_option(DOWN_AFTER, former_ms)).await?;
            }
        }
        if let Some(priority) = overrides.priority {
            let deadline = call_deadline(context, WRITE_TIMEOUT);
            let mut target = connect(&state.target.url, deadline).await?;
            if Directive::ReplicaPriority.read(&mut target, deadline).await? == BEST_PRIORITY {
                Directive::ReplicaPriority.write(context, &mut target, priority, deadline).await?;
                // Sentinel has written the other value to the file. A server without a file refuses this.
                rewrite_config(context, &mut target, deadline).await;
            }
        }
        Ok(())
    }
}

impl TryAction for Promote {
    const MAKES_SEVERAL_CHANGES: bool = true;

    async fn try_ready(&self, context: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let (name, deadline) = ("Redis replica under Sentinel", call_deadline(&context.context, READ_TIMEOUT));
        let PromotionState { view, target, is_promoted, .. } =
            self.fetch(&context.context).await.map_err(|failure| finding_from_failure(name, failure))?;
        if is_promoted {
            return Err(Finding::not_ready(name, Aspect::Matches, "Sentinel has promoted it already"));
        }
        let stale = match Self::check_target(&context.context, &target).await {
            Err(error) => Some(error.to_string()),
            Ok(_) => (!target.is_linked).then(|| format!("{} does not replicate from the master", target.name())),
        };
        // Sentinel has yet to see a replica that has just restarted. A switchover waits for that before its fence.
        let is_new = view.replica(&target.run_id).is_none() && is_newly_linked(&target.url, deadline).await;
        let unselectable = if is_new { None } else { selection_problem(&view, &target) };
        let mut findings = vec![
            Finding::from_problem(name, Aspect::Matches, unselectable),
            Finding::from_problem(name, Aspect::Fresh, stale).with_measurement("offset", target.offset),
        ];
        findings.extend(check_serves_alone(name, &target.url, deadline).await);
        let mut check = Check::new(&target.url, deadline);
        check.commands = vec![Directive::ReplicaPriority.command(BEST_PRIORITY), test_write(&context.context)];
        check.suspends_min_replicas = true;
        findings.extend(ask(&mut check, name, &OF_PROMOTION).await);
        // A sentinel has no transactions, and before Redis 7 no dry run either.
        let failover = [sentinel_command("FAILOVER", &self.0.master)];
        if let Ok(mut sentinel) = connect(&view.url, deadline).await
            && let Ok(refusal) = permissions::check_by_acl(&mut sentinel, &failover, deadline).await
        {
            findings.push(Question::Promotable.mark(Finding::from_problem("Sentinel", Aspect::Permitted, refusal)));
        }
        if let Ok(Some(refusal)) = refusal_of_sentinels(&target, &PROMOTION_COMMANDS, deadline).await {
            findings.push(Question::Promotable.mark(Finding::not_ready(name, Aspect::Permitted, refusal)));
        }
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let state = self.fetch(context).await?;
        let PromotionState { view, target, .. } = &state;
        let is_fenced = Self::check_target(context, target).await?;
        let evidence = format!("Sentinel names {}:{} as the master", view.announced.0, view.announced.1);
        Ok(if state.is_promoted && !is_fenced && unmet_replicas(context, &state).await?.is_none() {
            Observed::Done { evidence }
        } else {
            Observed::NotDone { evidence, before: Value::Null }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let state = self.fetch(context).await?;
        Self::check_target(context, &state.target).await?;
        lift_fences(context, &state).await?;
        let suspended = suspend_min_replicas(context, &state).await?;
        if state.is_promoted {
            let note = store_epoch(context, &state.target.url).await?;
            return Ok(Applied::Accepted { evidence: format!("it is the master, and takes writes{suspended}{note}") });
        }
        let mut evidence = format!("SENTINEL FAILOVER was accepted for {}{suspended}", state.target.name());
        if let Err(error) = raise_epoch(context, &state.view).await {
            evidence += &format!("; a failover in a region that is cut off can outrank it: {}", error.into_failure()?);
        }
        let mut overrides = Overrides::default();
        let result = self.fail_over(context, &state, &mut overrides).await;
        let restored = self.restore(context, &state, &mut overrides).await;
        result?;
        if let Err(error) = restored {
            evidence +=
                &format!("; set `replica-priority`, `{DOWN_AFTER}` and `{FAILOVER_TIMEOUT}` back by hand: {error}");
        }
        let note = store_epoch(context, &state.target.url).await;
        evidence += &note.unwrap_or_else(|error| format!("; the epoch could not be stored: {error}"));
        Ok(Applied::Accepted { evidence })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let PromotionState { view, region, target, is_promoted } = self.fetch(context).await?;
        if is_promoted {
            return verify_master(context, &target.url).await;
        }
        let evidence = format!("Sentinel names {}:{} as the master", view.announced.0, view.announced.1);
        Ok(if view.is_failing_over() || region.master().is_some() || region.failure.is_some() {
            Verified::NotYet { evidence }
        } else {
            Verified::Lost { reason: format!("the failover has ended, and {evidence}") }
        })
    }
}
