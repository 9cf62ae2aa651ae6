//! `arc.routing_control` against a test double. moto does not implement the API (it returns 500), and no other server
//! does. The double follows the linked documentation; it is not AWS.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, ensure};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use crate::actions::{
    ActionUnderTest, aws_clients, expect_accepted, expect_done, expect_impossible, expect_not_done, expect_refused,
    expect_unknown, expect_unobservable,
};
use fleet::aws::moto::SECRET_KEY;
use fleet::merged;
use fleet::serve_at_url;

const CONTROL_ARN_PREFIX: &str = "arn:aws:route53-recovery-control::123456789012:controlpanel/p/routingcontrol";
const SAFETY_RULE_ARN: &str = "arn:aws:route53-recovery-control::123456789012:controlpanel/p/safetyrule/one-is-on";

fn control_arn(name: &str) -> String {
    format!("{CONTROL_ARN_PREFIX}/{name}")
}

/// The behaviour of an endpoint.
#[derive(Clone, Copy, PartialEq)]
enum Behavior {
    Healthy,
    /// Returns 503 `EndpointTemporarilyUnavailableException`, as documented in API_UpdateRoutingControlStates.
    Unavailable,
    /// Accepts the request and never responds.
    Hang,
    /// Applies the request, then returns 500.
    ApplyThen500,
    /// Serves reads, and returns 503 for updates.
    ReadOnly,
    /// A policy denies its region.
    AccessDenied,
}

/// A mock ARC cluster: five endpoints with shared state.
/// <https://docs.aws.amazon.com/routing-control/latest/APIReference/API_UpdateRoutingControlStates.html>
struct MockCluster {
    states: Mutex<BTreeMap<String, String>>,
    /// The endpoint index and body of each update received.
    updates: Mutex<Vec<(usize, Value)>>,
    behaviors: Mutex<[Behavior; 5]>,
}

impl MockCluster {
    fn state(&self, name: &str) -> String {
        self.states.lock().expect("a lock")[&control_arn(name)].clone()
    }

    fn set_behavior(&self, endpoint: usize, behavior: Behavior) {
        self.behaviors.lock().expect("a lock")[endpoint] = behavior;
    }

    fn updates(&self) -> Vec<(usize, Value)> {
        self.updates.lock().expect("a lock").clone()
    }

    fn get(&self, body: &Value) -> Response {
        let states = self.states.lock().expect("a lock");
        let arn = body["RoutingControlArn"].as_str().unwrap_or_default();
        match states.get(arn) {
            Some(state) => {
                json_response(StatusCode::OK, &json!({ "RoutingControlArn": arn, "RoutingControlState": state }))
            }
            None => error_response(StatusCode::BAD_REQUEST, "ResourceNotFoundException"),
        }
    }

    /// Applies all entries or none. An update that violates a safety rule without overriding it fails with
    /// `ConflictException`. The rule here requires one control to be on ("assertion rule" with ATLEAST 1).
    /// <https://docs.aws.amazon.com/r53recovery/latest/dg/routing-control.safety-rules.html>
    fn update(&self, endpoint: usize, body: &Value) -> Response {
        self.updates.lock().expect("a lock").push((endpoint, body.clone()));
        let mut states = self.states.lock().expect("a lock");
        let mut new = states.clone();
        for entry in body["UpdateRoutingControlStateEntries"].as_array().into_iter().flatten() {
            let arn = entry["RoutingControlArn"].as_str().unwrap_or_default();
            let Some(state) = new.get_mut(arn) else {
                return error_response(StatusCode::BAD_REQUEST, "ResourceNotFoundException");
            };
            *state = entry["RoutingControlState"].as_str().unwrap_or_default().to_owned();
        }
        let overridden =
            body["SafetyRulesToOverride"].as_array().is_some_and(|rules| rules.contains(&json!(SAFETY_RULE_ARN)));
        if !overridden && new.values().all(|state| state == "Off") {
            return error_response(StatusCode::CONFLICT, "ConflictException");
        }
        *states = new;
        json_response(StatusCode::OK, &json!({}))
    }
}

fn json_response(status: StatusCode, body: &Value) -> Response {
    (status, [("content-type", "application/x-amz-json-1.0")], body.to_string()).into_response()
}

fn error_response(status: StatusCode, code: &str) -> Response {
    json_response(status, &json!({ "__type": code, "message": "told by the double" }))
}

async fn serve(
    State((cluster, endpoint)): State<(Arc<MockCluster>, usize)>,
    headers: HeaderMap,
    body: String,
) -> Response {
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    assert!(header("authorization").contains("/route53-recovery-cluster/aws4_request"), "not signed for it");
    let behavior = cluster.behaviors.lock().expect("a lock")[endpoint];
    match behavior {
        Behavior::Hang => std::future::pending::<()>().await,
        Behavior::Unavailable => {
            return error_response(StatusCode::SERVICE_UNAVAILABLE, "EndpointTemporarilyUnavailableException");
        }
        Behavior::ReadOnly if header("x-amz-target").contains("Update") => {
            return error_response(StatusCode::SERVICE_UNAVAILABLE, "EndpointTemporarilyUnavailableException");
        }
        Behavior::AccessDenied => return error_response(StatusCode::FORBIDDEN, "AccessDeniedException"),
        Behavior::Healthy | Behavior::ApplyThen500 | Behavior::ReadOnly => {}
    }
    let body: Value = serde_json::from_str(&body).unwrap_or_default();
    match header("x-amz-target") {
        "ToggleCustomerAPI.GetRoutingControlState" => cluster.get(&body),
        "ToggleCustomerAPI.UpdateRoutingControlStates" => {
            let response = cluster.update(endpoint, &body);
            if behavior == Behavior::ApplyThen500 {
                error_response(StatusCode::INTERNAL_SERVER_ERROR, "InternalServerException")
            } else {
                response
            }
        }
        _ => error_response(StatusCode::BAD_REQUEST, "ValidationException"),
    }
}

/// Starts the cluster, and returns it with the step's `endpoints` parameter.
async fn start_cluster() -> Result<(Arc<MockCluster>, Value)> {
    let states = [("east", "On"), ("west", "Off")].map(|(name, state)| (control_arn(name), state.to_owned()));
    let cluster = Arc::new(MockCluster {
        states: Mutex::new(states.into()),
        updates: Mutex::default(),
        behaviors: Mutex::new([Behavior::Healthy; 5]),
    });
    let mut endpoints = Vec::new();
    for (index, region) in
        ["us-east-1", "us-west-2", "eu-west-1", "ap-northeast-1", "ap-southeast-2"].iter().enumerate()
    {
        let app = axum::Router::new().fallback(serve).with_state((cluster.clone(), index));
        let url = serve_at_url(app).await?;
        endpoints.push(json!({ "region": region, "url": format!("{url}/v1") }));
    }
    Ok((cluster, json!(endpoints)))
}

fn build_action(endpoints: &Value, overrides: Value) -> ActionUnderTest {
    let states = json!({ control_arn("east"): "Off", control_arn("west"): "On" });
    let params = merged(json!({ "endpoints": endpoints, "states": states }), overrides);
    // The endpoints come from the parameters, so this port is never contacted.
    ActionUnderTest::new("arc.routing_control", params, &aws_clients(9))
}

#[tokio::test]
async fn controls_switch_in_one_call_and_compensate() -> Result<()> {
    let (cluster, endpoints) = start_cluster().await?;
    let action = build_action(&endpoints, json!({}));
    let prior_state = expect_not_done(action.observe().await)?;
    expect_accepted(action.apply().await)?;
    assert_eq!(action.permits.request_count(), 1);
    action.verify().await?;
    expect_done(action.observe().await)?;
    assert_eq!((cluster.state("east").as_str(), cluster.state("west").as_str()), ("Off", "On"));
    let updates = cluster.updates();
    assert_eq!(updates.len(), 1);
    ensure!(updates[0].1.get("SafetyRulesToOverride").is_none(), "{updates:?}");
    expect_accepted(action.compensate(&prior_state).await)?;
    assert_eq!((cluster.state("east").as_str(), cluster.state("west").as_str()), ("On", "Off"));
    expect_refused(action.compensate(&Value::Null).await, false)?;
    ensure!(!format!("{updates:?}").contains(SECRET_KEY), "a secret was sent");
    Ok(())
}

#[tokio::test]
async fn endpoints_are_tried_in_order() -> Result<()> {
    let (cluster, mut endpoints) = start_cluster().await?;
    endpoints[0]["url"] = json!("http://127.0.0.1:9/v1");
    cluster.set_behavior(1, Behavior::Unavailable);
    cluster.set_behavior(2, Behavior::Hang);
    let action = build_action(&endpoints, json!({}));
    action.run().await?;
    let updates = cluster.updates();
    assert_eq!(updates.len(), 1);
    assert_eq!(updates[0].0, 3, "the first that answers");
    for endpoint in 1..5 {
        cluster.set_behavior(endpoint, Behavior::Unavailable);
    }
    let reason = expect_unobservable(action.observe().await)?;
    ensure!(reason.contains("no endpoint of the cluster answered"), "{reason}");
    expect_refused(action.apply().await, true)?;
    Ok(())
}

#[tokio::test]
async fn safety_rule_blocks_unless_overridden() -> Result<()> {
    let (cluster, endpoints) = start_cluster().await?;
    let off = json!({ control_arn("east"): "Off", control_arn("west"): "Off" });
    let blocked = build_action(&endpoints, json!({ "states": off }));
    // ARC reports only "try again", even if a safety rule blocks the update.
    let reason = expect_refused(blocked.apply().await, true)?;
    ensure!(reason.contains("Conflict"), "{reason}");
    assert_eq!(cluster.state("east"), "On");
    let overriding = build_action(&endpoints, json!({ "states": off, "overrides": [SAFETY_RULE_ARN] }));
    overriding.run().await?;
    assert_eq!((cluster.state("east").as_str(), cluster.state("west").as_str()), ("Off", "Off"));
    Ok(())
}

#[tokio::test]
async fn unknown_outcome_is_resolved_by_observation() -> Result<()> {
    let (cluster, endpoints) = start_cluster().await?;
    cluster.set_behavior(0, Behavior::ApplyThen500);
    let action = build_action(&endpoints, json!({})).with_timeout(Duration::from_secs(10));
    expect_unknown(action.apply().await)?;
    expect_done(action.observe().await)?;
    assert_eq!(cluster.updates().len(), 1);
    Ok(())
}

#[tokio::test]
async fn missing_control_or_denied_permit_changes_nothing() -> Result<()> {
    let (cluster, endpoints) = start_cluster().await?;
    let missing = build_action(&endpoints, json!({ "states": { control_arn("none"): "On" } }));
    let reason = expect_impossible(missing.observe().await)?;
    ensure!(reason.contains("ResourceNotFound"), "{reason}");
    expect_refused(missing.apply().await, false)?;
    build_action(&endpoints, json!({})).overtaken().apply().await.expect_err("the epoch was overtaken");
    ensure!(cluster.updates().is_empty(), "something was changed");
    Ok(())
}

#[tokio::test]
async fn failed_write_moves_to_next_endpoint() -> Result<()> {
    let (cluster, endpoints) = start_cluster().await?;
    cluster.set_behavior(0, Behavior::ReadOnly);
    cluster.set_behavior(1, Behavior::AccessDenied);
    let action = build_action(&endpoints, json!({}));
    expect_unknown(action.apply().await)?;
    action.run().await?;
    assert_eq!(cluster.updates().iter().map(|(endpoint, _)| *endpoint).collect::<Vec<_>>(), [2]);
    (0..5).for_each(|endpoint| cluster.set_behavior(endpoint, Behavior::AccessDenied));
    expect_impossible(action.observe().await).map(drop)
}

#[tokio::test]
async fn route_probe_reads_the_control_that_the_step_turns_on() -> Result<()> {
    let (cluster, endpoints) = start_cluster().await?;
    let action = build_action(&endpoints, json!({}));
    assert_eq!(action.traffic().await, "not routed");
    cluster.states.lock().expect("a lock").insert(control_arn("west"), "On".into());
    assert_eq!(action.traffic().await, "routed");
    *cluster.behaviors.lock().expect("a lock") = [Behavior::AccessDenied; 5];
    assert_eq!(action.traffic().await, "unknown");
    Ok(())
}
