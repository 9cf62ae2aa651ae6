//! Tests against a test double, since this API has no implementation outside AWS. The double follows the linked
//! documentation.

use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use aws_credential_types::Credentials;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use serde_json::{Value, json};

use super::*;
use crate::ActionConfig;
use crate::sdk::config::Limits;
use crate::sdk::traits::{ActionContext, Authority, Denied};
use model::{Applied, Epoch, Observed, Verified};

const ACCELERATOR: &str = "arn:aws:globalaccelerator::123456789012:accelerator/1234abcd";

fn group_arn() -> String {
    format!("{ACCELERATOR}/listener/0123vxyz/endpoint-group/098765zyxwvu")
}

/// An accelerator with one endpoint group.
struct FakeAccelerator {
    /// The group's state, in the format of `API_EndpointGroup`.
    group: Mutex<Value>,
    /// The number of polls until the last change is deployed.
    polls_until_deployed: AtomicUsize,
    updates: AtomicUsize,
    /// If true, an update is applied but answered with a server error.
    loses_responses: bool,
}

/// Serves JSON 1.1 with the operation in a header. An unknown group yields `EndpointGroupNotFoundException`.
/// <https://docs.aws.amazon.com/global-accelerator/latest/api/API_DescribeEndpointGroup.html>
/// <https://docs.aws.amazon.com/global-accelerator/latest/api/API_UpdateEndpointGroup.html>
async fn serve(State(fake): State<Arc<FakeAccelerator>>, headers: HeaderMap, body: String) -> (StatusCode, String) {
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    assert!(header("authorization").contains("/us-west-2/globalaccelerator/aws4_request"), "not signed for it");
    let request: Value = serde_json::from_str(&body).unwrap();
    let mut group_state = fake.group.lock().unwrap();
    if request["EndpointGroupArn"].as_str().is_some_and(|arn| arn != group_arn()) {
        return (StatusCode::BAD_REQUEST, json!({ "__type": "EndpointGroupNotFoundException" }).to_string());
    }
    let response = match header("x-amz-target").rsplit('.').next().unwrap_or_default() {
        "DescribeEndpointGroup" => json!({ "EndpointGroup": *group_state }),
        "DescribeAccelerator" => {
            let remaining = fake.polls_until_deployed.load(Ordering::SeqCst);
            fake.polls_until_deployed.store(remaining.saturating_sub(1), Ordering::SeqCst);
            let status = if remaining == 0 { "DEPLOYED" } else { "IN_PROGRESS" };
            json!({ "Accelerator": { "AcceleratorArn": request["AcceleratorArn"], "Status": status } })
        }
        "UpdateEndpointGroup" => {
            fake.updates.fetch_add(1, Ordering::SeqCst);
            fake.polls_until_deployed.store(2, Ordering::SeqCst);
            let table = group_state.as_object_mut().unwrap();
            table.extend(request.as_object().unwrap().clone());
            if fake.loses_responses {
                return (
                    StatusCode::INTERNAL_SERVER_ERROR,
                    json!({ "__type": "InternalServiceErrorException" }).to_string(),
                );
            }
            json!({ "EndpointGroup": table })
        }
        other => panic!("{other} is not asked"),
    };
    (StatusCode::OK, response.to_string())
}

struct AllowAll;

impl Authority for AllowAll {
    fn permit(&self, _epoch: Epoch) -> Result<(), Denied> {
        Ok(())
    }
}

fn context() -> ActionContext {
    ActionContext {
        run: Some("RUN-20261101-001".into()),
        step: "dial".into(),
        epoch: Epoch(5),
        attempt: 1,
        deadline: Instant::now() + Duration::from_secs(20),
        authority: Arc::new(AllowAll),
    }
}

/// Starts the test double and builds the step `{ endpoint_group, percent }` against it.
async fn setup(dial: f32, loses_responses: bool, params: Value) -> (Arc<FakeAccelerator>, Box<dyn AnyAction>) {
    let group_state = json!({
        "EndpointGroupArn": group_arn(),
        "EndpointGroupRegion": "us-east-1",
        "EndpointDescriptions": [{ "EndpointId": "eipalloc-1", "Weight": 128 }],
        "TrafficDialPercentage": dial,
    });
    let (deploying, updates) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let fake = Arc::new(FakeAccelerator {
        group: Mutex::new(group_state),
        polls_until_deployed: deploying,
        updates,
        loses_responses,
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let app = axum::Router::new().fallback(serve).with_state(Arc::clone(&fake));
    tokio::spawn(async move { axum::serve(listener, app).await });
    let clients = Clients::new(&Limits::default()).with_aws(Box::new(move |loader| {
        let credentials = Credentials::new("AKIAEXAMPLE", "example", None, None, "test");
        loader.empty_test_environment().endpoint_url(&address).credentials_provider(credentials)
    }));
    let action: ActionConfig = serde_json::from_value(json!({ "globalaccelerator": { "set_dial": params } })).unwrap();
    (fake, action.build(Arc::new(clients)).unwrap())
}

#[tokio::test]
async fn sets_only_the_dial_awaits_deployment_and_undoes() {
    let (fake, action) = setup(62.5, false, json!({ "endpoint_group": group_arn(), "percent": 0 })).await;
    let Observed::NotDone { before, .. } = action.observe(&context()).await else { panic!("it is at 62.5 %") };
    let applied = action.apply(&context(), &before).await.unwrap();
    assert_matches!(applied, Applied::Accepted { .. });
    assert_matches!(action.observe(&context()).await, Observed::InProgress { .. }, "it is being deployed");
    assert_matches!(action.verify(&context()).await, Verified::NotYet { .. }, "it is being deployed");
    assert_matches!(action.verify(&context()).await, Verified::Yes { .. });
    assert_matches!(action.observe(&context()).await, Observed::Done { .. });
    let current = fake.group.lock().unwrap().clone();
    assert_eq!(
        (current["TrafficDialPercentage"].as_f64(), current["EndpointDescriptions"][0]["Weight"].as_i64()),
        (Some(0.0), Some(128))
    );

    let undone = action.compensate(&context(), &before).await.unwrap();
    assert_matches!(undone, Applied::Accepted { .. });
    assert_eq!(fake.group.lock().unwrap()["TrafficDialPercentage"], 62.5);
    fake.group.lock().unwrap()["TrafficDialPercentage"] = json!(30.0);
    let conflicting = action.compensate(&context(), &before).await.unwrap();
    assert_matches!(&conflicting, Applied::Refused { reason, .. } if reason.contains("somebody else"));
    assert_eq!(fake.updates.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn lost_response_is_unknown_and_missing_group_is_impossible() {
    let (_fake, action) = setup(100.0, true, json!({ "endpoint_group": group_arn(), "percent": 0 })).await;
    let applied = action.apply(&context(), &Value::Null).await.unwrap();
    assert_matches!(applied, Applied::Unknown { .. });
    assert_matches!(action.observe(&context()).await, Observed::InProgress { .. }, "it was done all the same");
    let (_fake, action) = setup(100.0, false, json!({ "endpoint_group": group_arn() + "x", "percent": 0 })).await;
    let observed = action.observe(&context()).await;
    assert_matches!(observed, Observed::Impossible { .. });
}

#[test]
fn rejects_invalid_arn_and_percent() {
    let error_pointers = |endpoint_group: &str, percent: u8| {
        let dial = GlobalacceleratorSetDial { endpoint_group: endpoint_group.into(), percent };
        let errors = ActionConfig::Globalaccelerator(GlobalacceleratorAction::SetDial(dial)).errors();
        errors.into_iter().map(|error| error.pointer).collect::<Vec<_>>()
    };
    assert!(error_pointers(&group_arn(), 100).is_empty());
    assert_eq!(error_pointers(ACCELERATOR, 100), ["/globalaccelerator/set_dial/endpoint_group"]);
    assert_eq!(error_pointers(&group_arn(), 101), ["/globalaccelerator/set_dial/percent"]);
}

/// Otherwise a plan that leaves us-west-2 would count as staying there, and be reported ready without that region.
#[test]
fn set_dial_is_not_regional() {
    assert!(!crate::registry::actions::find_kind("globalaccelerator.set_dial").unwrap().regional);
}
