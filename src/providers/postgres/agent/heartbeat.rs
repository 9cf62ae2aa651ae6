//! Sends the heartbeats of a service to its agent.
//!
//! An agent takes only a few connections from one caller, and a fence needs one of them. So the services of one agent
//! share their heartbeats. Each also sends one in its own name now and then: that tells the agent its mode, and shows
//! whether the agent lists it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};

use super::client::{AgentAddress, CallError, call};
use super::protocol::Operation;
use crate::sdk::clients::Clients;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{distance, observation_with_facts};
use crate::sdk::sync::lock;
use crate::sdk::traits::Prober;
use model::{CauseKind, ProbeFacts, ProbeObservation};

/// Other services take the answer to a heartbeat that was sent less than this long ago.
const SHARED_FOR: Duration = Duration::from_millis(500);
/// A service sends a heartbeat in its own name at least this often.
const ACCEPTED_FOR: Duration = Duration::from_secs(300);

/// The services that share their heartbeats.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Group {
    url: String,
    region: String,
    is_alert_only: bool,
    /// A rejected heartbeat does not count at the agent, so it must not take the place of one that would.
    is_accepted: bool,
}

#[derive(Clone)]
enum Answer {
    Accepted(ProbeObservation),
    Rejected(ProbeObservation),
    Missing(ProbeObservation),
}

/// A heartbeat that is under way or has its answer.
#[derive(Clone)]
struct Sent {
    at: Instant,
    answer: Shared<BoxFuture<'static, Answer>>,
}

/// The last heartbeat of each group.
#[derive(Default)]
struct LastSent(Mutex<HashMap<Group, Sent>>);

/// The agent's last answer to a heartbeat in the service's own name.
#[derive(Default)]
enum Standing {
    #[default]
    Unasked,
    Accepted {
        at: Instant,
        is_alert_only: bool,
    },
    Rejected(ProbeObservation),
}

#[derive(Default)]
struct HeartbeatState {
    standing: Standing,
    /// The time of the heartbeat that the last attempt used. No attempt uses it again.
    used: Option<Instant>,
}

pub(super) struct Heartbeat {
    agent: AgentAddress,
    clients: Arc<Clients>,
    timeout: Duration,
    last_sent: Arc<LastSent>,
    state: Mutex<HeartbeatState>,
}

impl Heartbeat {
    pub(super) fn new(agent: AgentAddress, clients: Arc<Clients>, timeout: Duration) -> Self {
        Self { agent, last_sent: clients.cache(), clients, timeout, state: Mutex::default() }
    }

    /// Returns the heartbeat for this attempt, and true if it is in the service's own name.
    fn share_or_send(&self, is_alert_only: bool) -> (Sent, bool) {
        let mut state = lock(&self.state);
        let is_accepted = matches!(state.standing, Standing::Accepted { at, is_alert_only: mode }
            if mode == is_alert_only && at.elapsed() < ACCEPTED_FOR);
        let AgentAddress { url, region, .. } = self.agent.clone();
        let group = Group { url, region, is_alert_only, is_accepted };
        let mut last_sent = lock(&self.last_sent.0);
        let is_usable = |sent: &&Sent| {
            // The services that have yet to be accepted take turns.
            let is_own_turn = !is_accepted && sent.answer.peek().is_some();
            sent.at.elapsed() < SHARED_FOR && state.used < Some(sent.at) && !is_own_turn
        };
        let shared = last_sent.get(&group).filter(is_usable).cloned();
        let is_own = shared.is_none();
        let sent = shared.unwrap_or_else(|| self.send());
        state.used = Some(sent.at);
        last_sent.insert(group, sent.clone());
        (sent, is_own)
    }

    fn send(&self) -> Sent {
        let (agent, clients, at) = (self.agent.clone(), Arc::clone(&self.clients), Instant::now());
        // The runner ends each attempt at its own timeout.
        let deadline = at + SHARED_FOR + self.timeout * 2;
        let answer = async move {
            let error = match call(&clients, &agent, Operation::Heartbeat, deadline).await {
                Ok(reply) => {
                    let facts = ProbeFacts { epoch: reply.epoch, ..ProbeFacts::default() };
                    return Answer::Accepted(observation_with_facts(Ok(()), facts, at.elapsed()));
                }
                Err(CallError::Rejected(reason)) => {
                    return Answer::Rejected(ProbeError::local(CauseKind::LocalSettings, reason.to_string()).into());
                }
                Err(CallError::Credentials(reason)) => ProbeError::local(CauseKind::LocalCredentials, reason),
                Err(CallError::Unreachable(reason)) => ProbeError::target(CauseKind::ConnectionRefused, reason),
                Err(CallError::NoResponse(reason)) => ProbeError::target(CauseKind::Protocol, reason),
            };
            Answer::Missing(error.into())
        };
        Sent { at, answer: answer.boxed().shared() }
    }
}

impl Prober for Heartbeat {
    async fn attempt(&self) -> ProbeObservation {
        let is_alert_only = self.clients.is_alert_only(&self.agent.service);
        let (Sent { at, answer }, is_own) = self.share_or_send(is_alert_only);
        let answer = distance::exchanges(answer).await;
        let standing = &mut lock(&self.state).standing;
        match (answer, &*standing) {
            (Answer::Missing(failure), _) => failure,
            (Answer::Accepted(success), _) if is_own => {
                *standing = Standing::Accepted { at, is_alert_only };
                success
            }
            (Answer::Rejected(rejection), _) if is_own => {
                *standing = Standing::Rejected(rejection.clone());
                rejection
            }
            (_, Standing::Rejected(rejection)) => rejection.clone(),
            (Answer::Accepted(success), _) => success,
            // The agent is up. What it has rejected is another service.
            (Answer::Rejected(_), _) => observation_with_facts(Ok(()), ProbeFacts::default(), at.elapsed()),
        }
    }
}
