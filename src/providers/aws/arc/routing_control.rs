//! `arc.routing_control`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_sdk_route53recoverycluster::Client;
use aws_sdk_route53recoverycluster::types::{RoutingControlState, UpdateRoutingControlStateEntry};
use serde_json::Value;

use super::safety_rules::{self, States};
use super::{ArcRoutingControl, ArcState, control_name};
use crate::aws;
use crate::aws::PHASE_TIMEOUT;
use crate::aws::consistency::STALE_READ;
use crate::sdk::action::phases::call_deadline;
use crate::sdk::clients::{Clients, Failure, FailureKind, LimitedApi};
use crate::sdk::failure::{WriteFailure, one_line};
use crate::sdk::probe::traffic::{ReadTraffic, Traffic};
use crate::sdk::readiness::NOT_PROVED;
use crate::sdk::traits::{Action, ActionContext, ActionResult, ParameterError, ReadyContext, TryAction};
use model::{Applied, Aspect, Finding, Observed, Readiness, Verified};

/// Timeout for one endpoint, so that an unreachable endpoint does not use up the time of the other four.
const ENDPOINT_TIMEOUT: Duration = Duration::from_secs(3);

/// Sets routing controls in a single call.
///
/// Each phase starts at the endpoint that last worked, and moves to the next one if a read or write fails. After an
/// unknown outcome, the states are read through the next endpoint before the change is sent again (S8).
/// <https://docs.aws.amazon.com/r53recovery/latest/dg/routing-control.update.api.html>
pub(crate) struct SetRoutingControls {
    params: ArcRoutingControl,
    clients: Arc<Clients>,
}

/// An endpoint that has just responded, with its index in the parameters.
struct Endpoint {
    index: usize,
    client: Client,
}

impl SetRoutingControls {
    /// Creates the action.
    ///
    /// # Errors
    /// Fails if there is no endpoint, or if there are too few or too many controls.
    pub(crate) fn new(params: ArcRoutingControl, clients: Arc<Clients>) -> Result<Self, ParameterError> {
        if params.endpoints.is_empty() {
            return Err(ParameterError::Constraint("no endpoint is named"));
        }
        if params.states.is_empty() || params.states.len() > 10 {
            return Err(ParameterError::Constraint("one to ten routing controls can be set at once"));
        }
        Ok(Self { params, clients })
    }

    /// Returns the cache key of the preferred endpoint. Steps on the same cluster share it.
    fn preference_key(&self) -> String {
        format!("arc {}", self.params.endpoints.first().map_or("", |endpoint| &endpoint.url))
    }

    fn prefer(&self, index: usize) {
        self.clients.remember_change(&self.preference_key(), &index.to_string());
    }

    /// Reads the states through the first endpoint that responds.
    async fn read(&self, deadline: Instant) -> Result<(States, Endpoint), Failure> {
        let endpoints = &self.params.endpoints;
        let preferred = self.clients.last_change(&self.preference_key()).and_then(|index| index.parse().ok());
        let mut reported: Option<Failure> = None;
        for (index, endpoint) in endpoints.iter().enumerate().cycle().skip(preferred.unwrap_or(0)).take(endpoints.len())
        {
            if Instant::now() >= deadline {
                break;
            }
            let deadline = deadline.min(Instant::now() + ENDPOINT_TIMEOUT);
            let read = async {
                let client = self.clients.aws(&endpoint.region, deadline).await?.routing_control(&endpoint.url);
                Ok::<_, Failure>((
                    self.fetch_states(&client, self.params.states.keys().collect(), deadline).await?,
                    Endpoint { index, client },
                ))
            };
            match read.await {
                Ok(response) => {
                    self.prefer(index);
                    return Ok(response);
                }
                // These errors come from the cluster, so every endpoint would return them.
                Err(failure) if matches!(failure.kind, FailureKind::Missing | FailureKind::Refused) => {
                    return Err(failure);
                }
                Err(failure) => {
                    self.prefer(index + 1);
                    // A denial may apply to one region only, so it is final only if every endpoint denies access.
                    if failure.kind != FailureKind::Denied || reported.is_none() {
                        reported =
                            Some(Failure { reason: format!("{}: {}", endpoint.region, failure.reason), ..failure });
                    }
                }
            }
        }
        let failure = reported.unwrap_or_else(|| Failure::retryable("no time was left"));
        Err(Failure { reason: format!("no endpoint of the cluster answered; {}", failure.reason), ..failure })
    }

    async fn fetch_states(
        &self,
        client: &Client,
        controls: Vec<&String>,
        deadline: Instant,
    ) -> Result<States, Failure> {
        let mut states = States::new();
        for arn in controls {
            let request = client.get_routing_control_state().routing_control_arn(arn);
            let (api, operation) = (LimitedApi::global("arc"), "arc GetRoutingControlState");
            let response = aws::read_shared(&self.clients, api, operation, arn, deadline, || request.send()).await?;
            let state = match response.routing_control_state() {
                RoutingControlState::On => ArcState::On,
                RoutingControlState::Off => ArcState::Off,
                other => return Err(Failure::unknown(format!("arc: {} is {}", control_name(arn), other.as_str()))),
            };
            states.insert(arn.clone(), state);
        }
        Ok(states)
    }

    /// Returns the name of a safety rule that would refuse the update now.
    async fn find_closed_rule(&self, deadline: Instant) -> Result<Option<String>, Failure> {
        let mut rules = Vec::new();
        for panel in self.params.panels() {
            rules.extend(safety_rules::fetch(&self.clients, panel, deadline).await?);
        }
        rules.retain(|rule| rule.applies_to(&self.params.states) && !self.params.overrides.contains(&rule.arn));
        let mut after = self.params.states.clone();
        let others: Vec<_> =
            rules.iter().flat_map(|rule| &rule.counted).filter(|arn| !after.contains_key(*arn)).collect();
        if !others.is_empty() {
            let (_, endpoint) = self.read(deadline).await?;
            after.extend(self.fetch_states(&endpoint.client, others, deadline).await?);
        }
        for rule in &rules {
            match rule.allows(&after) {
                Some(true) => {}
                Some(false) => return Ok(Some(one_line(&rule.name))),
                None => return Err(Failure::unknown(format!("{} is of an unknown type", one_line(&rule.name)))),
            }
        }
        Ok(None)
    }

    async fn set(
        &self,
        context: &ActionContext,
        states: &States,
        endpoint: &Endpoint,
        deadline: Instant,
    ) -> ActionResult<Applied> {
        let entries = states.iter().map(|(arn, state)| {
            let state = match state {
                ArcState::On => RoutingControlState::On,
                ArcState::Off => RoutingControlState::Off,
            };
            UpdateRoutingControlStateEntry::builder().routing_control_arn(arn).routing_control_state(state).build()
        });
        let entries: Result<Vec<_>, _> = entries.collect();
        let entries = entries.map_err(|error| Failure::refused(format!("not sent: {error}")))?;
        self.clients.budget(LimitedApi::global("arc")).wait(deadline).await?;
        let overrides = &self.params.overrides;
        let deadline = deadline.min(Instant::now() + ENDPOINT_TIMEOUT * 2);
        let request = endpoint
            .client
            .update_routing_control_states()
            .set_update_routing_control_state_entries(Some(entries))
            .set_safety_rules_to_override((!overrides.is_empty()).then(|| overrides.clone()));
        let permit = context.acquire_permit()?;
        let result = aws::write(permit, "arc UpdateRoutingControlStates", deadline, request.send()).await;
        if let Err(WriteFailure(Failure { kind: FailureKind::Again | FailureKind::Unknown, .. })) = result {
            self.prefer(endpoint.index + 1);
        }
        result?;
        Ok(Applied::Accepted { evidence: format!("ARC accepted the change: {}", describe_states(states)) })
    }
}

/// Formats the states for operators.
fn describe_states(states: &States) -> String {
    let descriptions = states.iter().map(|(arn, state)| format!("{} is {state:?}", control_name(arn)));
    descriptions.collect::<Vec<_>>().join(", ")
}

impl ReadTraffic for SetRoutingControls {
    const SHARES_READS: bool = true;

    async fn read_traffic(&self, deadline: Instant) -> Result<Traffic, Failure> {
        let (states, _) = self.read(deadline).await?;
        let mut opened = self.params.states.iter().filter(|(_, state)| **state == ArcState::On);
        let is_routed = states == self.params.states || opened.any(|(arn, _)| states.get(arn) == Some(&ArcState::On));
        Ok(Traffic { is_routed, epoch: None, targets: Vec::new(), ttl: None })
    }
}

impl TryAction for SetRoutingControls {
    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let finding = Finding::from_observed(&ready.subject, Action::observe(self, &ready.context).await);
        if finding.verdict != Readiness::Ready {
            return Err(finding);
        }
        let subject = format!("safety rules of {}", ready.subject);
        let rules = match self.find_closed_rule(call_deadline(&ready.context, ENDPOINT_TIMEOUT)).await {
            Ok(closed) => {
                let problem =
                    |name| format!("the rule {name} would refuse the move: open it, or add it to `overrides`");
                Finding::from_problem(subject, Aspect::Matches, closed.map(problem))
            }
            Err(failure) => Finding::ready(subject, Aspect::Matches)
                .with_measurement(NOT_PROVED, format!("they cannot be read, see `failoverd iam`: {failure}")),
        };
        Ok(vec![finding, rules])
    }

    async fn warm(&self) {
        for endpoint in &self.params.endpoints {
            if let Ok(region) = self.clients.aws(&endpoint.region, Instant::now() + PHASE_TIMEOUT).await {
                region.routing_control(&endpoint.url);
            }
        }
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let (states, _) = self.read(call_deadline(context, PHASE_TIMEOUT)).await?;
        let evidence = describe_states(&states);
        Ok(if states == self.params.states {
            Observed::Done { evidence }
        } else {
            Observed::NotDone { evidence, before: serde_json::json!({ "states": states }) }
        })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let (_, endpoint) = self.read(deadline).await?;
        self.set(context, &self.params.states, &endpoint, deadline).await
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let (states, _) = self.read(call_deadline(context, PHASE_TIMEOUT)).await?;
        let evidence = describe_states(&states);
        Ok(if states == self.params.states {
            Verified::yes(evidence)
        } else {
            context.not_under_way(evidence, STALE_READ)
        })
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        let states = before.get("states").and_then(|states| serde_json::from_value::<States>(states.clone()).ok());
        let Some(states) = states.filter(|states| !states.is_empty()) else {
            return Err(Failure::refused("it is not known what the routing controls were before").into());
        };
        let deadline = call_deadline(context, PHASE_TIMEOUT);
        let (current, endpoint) = self.read(deadline).await?;
        if current == states {
            return Ok(Applied::Accepted { evidence: format!("{}, as before", describe_states(&current)) });
        }
        if current != self.params.states {
            let reason = format!("somebody else has set them: {}; they are left alone", describe_states(&current));
            return Err(Failure::refused(reason).into());
        }
        self.set(context, &states, &endpoint, deadline).await
    }

    fn verify_interval(&self) -> Duration {
        Duration::from_secs(1)
    }
}
