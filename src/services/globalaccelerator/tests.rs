//! Against a double, since there is no server for this API outside of AWS. It follows the pages that it names.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use aws_credential_types::Credentials;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use serde_json::{Value, json};

use super::*;
use crate::ports::{ActionContext, Authority, Denied};
use crate::services::ActionConfig;
use crate::settings::Limits;
use kernel::model::{Applied, Epoch, Observed, Verified};

const ACCELERATOR: &str = "arn:aws:globalaccelerator::123456789012:accelerator/1234abcd";

fn group() -> String {
    format!("{ACCELERATOR}/listener/0123vxyz/endpoint-group/098765zyxwvu")
}

/// An accelerator with one endpoint group.
struct Double {
    /// What the group is, as `API_EndpointGroup` has it.
    group: Mutex<Value>,
    /// So many looks until the last change is deployed.
    deploying: AtomicUsize,
    updates: AtomicUsize,
    /// The change is made, and the answer is an error of the server.
    loses_answers: bool,
}

/// JSON 1.1 with the operation in a header; a group that is not there is an `EndpointGroupNotFoundException`.
/// <https://docs.aws.amazon.com/global-accelerator/latest/api/API_DescribeEndpointGroup.html>
/// <https://docs.aws.amazon.com/global-accelerator/latest/api/API_UpdateEndpointGroup.html>
async fn serve(State(double): State<Arc<Double>>, headers: HeaderMap, body: String) -> (StatusCode, String) {
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    assert!(header("authorization").contains("/us-west-2/globalaccelerator/aws4_request"), "not signed for it");
    let asked: Value = serde_json::from_str(&body).unwrap();
    let mut group_now = double.group.lock().unwrap();
    if asked["EndpointGroupArn"].as_str().is_some_and(|arn| arn != group()) {
        return (StatusCode::BAD_REQUEST, json!({ "__type": "EndpointGroupNotFoundException" }).to_string());
    }
    let answer = match header("x-amz-target").rsplit('.').next().unwrap_or_default() {
        "DescribeEndpointGroup" => json!({ "EndpointGroup": *group_now }),
        "DescribeAccelerator" => {
            let left = double.deploying.load(Ordering::SeqCst);
            double.deploying.store(left.saturating_sub(1), Ordering::SeqCst);
            let status = if left == 0 { "DEPLOYED" } else { "IN_PROGRESS" };
            json!({ "Accelerator": { "AcceleratorArn": asked["AcceleratorArn"], "Status": status } })
        }
        "UpdateEndpointGroup" => {
            double.updates.fetch_add(1, Ordering::SeqCst);
            double.deploying.store(2, Ordering::SeqCst);
            let table = group_now.as_object_mut().unwrap();
            table.extend(asked.as_object().unwrap().clone());
            if double.loses_answers {
                return (
                    StatusCode::INTERNAL_SERVER_ERROR,
                    json!({ "__type": "InternalServiceErrorException" }).to_string(),
                );
            }
            json!({ "EndpointGroup": table })
        }
        other => panic!("{other} is not asked"),
    };
    (StatusCode::OK, answer.to_string())
}

struct Anything;

impl Authority for Anything {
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
        authority: Arc::new(Anything),
    }
}

/// The double, and the step `{ endpoint_group, percent }` against it.
async fn dialled(dial: f32, loses_answers: bool, params: Value) -> (Arc<Double>, Box<dyn AnyAction>) {
    let group_now = json!({
        "EndpointGroupArn": group(),
        "EndpointGroupRegion": "us-east-1",
        "EndpointDescriptions": [{ "EndpointId": "eipalloc-1", "Weight": 128 }],
        "TrafficDialPercentage": dial,
    });
    let (deploying, updates) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let double = Arc::new(Double { group: Mutex::new(group_now), deploying, updates, loses_answers });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let app = axum::Router::new().fallback(serve).with_state(Arc::clone(&double));
    tokio::spawn(async move { axum::serve(listener, app).await });
    let clients = Clients::new(&Limits::default()).with_aws(Box::new(move |loader| {
        let credentials = Credentials::new("AKIAEXAMPLE", "example", None, None, "test");
        loader.empty_test_environment().endpoint_url(&address).credentials_provider(credentials)
    }));
    let action: ActionConfig = serde_json::from_value(json!({ "globalaccelerator": { "set_dial": params } })).unwrap();
    (double, action.build(Arc::new(clients)).unwrap())
}

#[tokio::test]
async fn the_dial_is_set_alone_waited_for_and_put_back() {
    let (double, action) = dialled(62.5, false, json!({ "endpoint_group": group(), "percent": 0 })).await;
    let Observed::NotDone { before, .. } = action.observe(&context()).await else { panic!("it is at 62.5 %") };
    let applied = action.apply(&context(), &before).await.unwrap();
    assert!(matches!(applied, Applied::Accepted { .. }), "{applied:?}");
    assert!(matches!(action.observe(&context()).await, Observed::InProgress { .. }), "it is being deployed");
    assert!(matches!(action.verify(&context()).await, Verified::NotYet { .. }), "it is being deployed");
    assert!(matches!(action.verify(&context()).await, Verified::Yes { .. }));
    assert!(matches!(action.observe(&context()).await, Observed::Done { .. }));
    let now = double.group.lock().unwrap().clone();
    assert_eq!(
        (now["TrafficDialPercentage"].as_f64(), now["EndpointDescriptions"][0]["Weight"].as_i64()),
        (Some(0.0), Some(128))
    );

    let undone = action.compensate(&context(), &before).await.unwrap();
    assert!(matches!(undone, Applied::Accepted { .. }), "{undone:?}");
    assert_eq!(double.group.lock().unwrap()["TrafficDialPercentage"], 62.5);
    double.group.lock().unwrap()["TrafficDialPercentage"] = json!(30.0);
    let others = action.compensate(&context(), &before).await.unwrap();
    assert!(matches!(&others, Applied::Refused { reason, .. } if reason.contains("somebody else")), "{others:?}");
    assert_eq!(double.updates.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn a_lost_answer_is_unknown_and_a_missing_group_impossible() {
    let (_double, action) = dialled(100.0, true, json!({ "endpoint_group": group(), "percent": 0 })).await;
    let applied = action.apply(&context(), &Value::Null).await.unwrap();
    assert!(matches!(applied, Applied::Unknown { .. }), "{applied:?}");
    assert!(matches!(action.observe(&context()).await, Observed::InProgress { .. }), "it was done all the same");
    let (_double, action) = dialled(100.0, false, json!({ "endpoint_group": group() + "x", "percent": 0 })).await;
    let observed = action.observe(&context()).await;
    assert!(matches!(observed, Observed::Impossible { .. }), "{observed:?}");
}

#[test]
fn what_is_no_endpoint_group_or_no_share_is_refused() {
    let faults = |endpoint_group: &str, percent: u8| {
        let dial = GlobalacceleratorSetDial { endpoint_group: endpoint_group.into(), percent };
        let errors = ActionConfig::Globalaccelerator(GlobalacceleratorAction::SetDial(dial)).errors();
        errors.into_iter().map(|error| error.pointer).collect::<Vec<_>>()
    };
    assert!(faults(&group(), 100).is_empty());
    assert_eq!(faults(ACCELERATOR, 100), ["/globalaccelerator/set_dial/endpoint_group"]);
    assert_eq!(faults(&group(), 101), ["/globalaccelerator/set_dial/percent"]);
}

/// Else a plan that leaves us-west-2 would count as one that stays there, and be ready without that region.
#[test]
fn setting_the_dial_is_no_work_in_the_region_of_its_api() {
    assert!(!crate::services::registry::actions::kind_of("globalaccelerator.set_dial").unwrap().regional);
}
