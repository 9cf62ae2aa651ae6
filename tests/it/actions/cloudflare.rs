//! `cloudflare.dns` against a test double, since tests have no access to Cloudflare. The double holds one zone, checks
//! the token, and responds in the documented formats
//! (<https://developers.cloudflare.com/api/resources/dns/subresources/records/>). These tests have never run against
//! the real service.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, ensure};
use axum::Json;
use axum::body::Bytes;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use kernel::model::Verified;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::{
    ActionUnderTest, CANARY, clients, expect_accepted, expect_done, expect_impossible, expect_not_done, expect_refused,
    expect_unknown, expect_unobservable, secret_file,
};
use fleet::merged;
use fleet::serve_at_url;

pub const ZONE_ID: &str = "023e105f4ecef8ad9ca31a8372d0c353";
const RECORD_NAME: &str = "api.example.com";

/// The fault that is injected into subsequent changes.
#[derive(Clone, Copy, PartialEq)]
enum Fault {
    None,
    /// Applies the change, then returns this status.
    ApplyThenFail(u16),
    /// Rejects the change with this status and error code.
    Reject(u16, i64),
}

struct Zone {
    records: Vec<Value>,
    fault: Fault,
    /// The method and path of every change request.
    changes: Vec<String>,
}

/// A mock Cloudflare API with one zone.
pub struct MockCloudflare {
    /// The base URL of the API.
    pub url: String,
    zone: Arc<Mutex<Zone>>,
    token: Value,
    _file: NamedTempFile,
}

fn error_response(status: u16, code: i64, message: &str) -> (StatusCode, Json<Value>) {
    let body =
        json!({ "success": false, "errors": [{ "code": code, "message": message }], "messages": [], "result": null });
    (StatusCode::from_u16(status).expect("a status"), Json(body))
}

fn handle_request(
    zone: &Mutex<Zone>,
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
    body: &[u8],
) -> (StatusCode, Json<Value>) {
    let token = headers.get("authorization").and_then(|value| value.to_str().ok()).unwrap_or_default();
    if token != format!("Bearer {CANARY}-token") {
        // Echo the token in the error, which is the worst case for redaction.
        return error_response(403, 9109, &format!("Invalid access token {token}"));
    }
    let base = format!("/client/v4/zones/{ZONE_ID}/dns_records");
    let Some(rest) = uri.path().strip_prefix(&base) else {
        return error_response(404, 7003, "Could not route to the zone, perhaps your object identifier is invalid?");
    };
    let mut zone = zone.lock().expect("not poisoned");
    let id = rest.trim_start_matches('/').to_owned();
    if method == Method::GET {
        let query: Vec<(String, String)> =
            url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
        let matches_filter = |key: &str, field: &Value| query.iter().all(|(name, value)| name != key || field == value);
        let matching: Vec<Value> = zone
            .records
            .iter()
            .filter(|record| matches_filter("type", &record["type"]) && matches_filter("name.exact", &record["name"]))
            .cloned()
            .collect();
        let info = json!({ "page": 1, "per_page": 100, "count": matching.len(), "total_count": matching.len() });
        let body = json!({ "success": true, "errors": [], "messages": [], "result": matching, "result_info": info });
        return (StatusCode::OK, Json(body));
    }
    zone.changes.push(format!("{method} {rest}"));
    if let Fault::Reject(status, code) = zone.fault {
        return error_response(status, code, "an error of the test");
    }
    let change: Value = serde_json::from_slice(body).unwrap_or_default();
    let result = if id == "batch" {
        // <https://developers.cloudflare.com/dns/manage-dns-records/how-to/batch-record-changes/>: all or nothing.
        let mut draft = zone.records.clone();
        let mut parts = [("deletes", "DELETE"), ("posts", "POST")]
            .into_iter()
            .flat_map(|(part, method)| change[part].as_array().into_iter().flatten().map(move |entry| (method, entry)));
        let applied = parts.try_for_each(|(method, entry)| {
            apply_change(&mut draft, method, entry["id"].as_str().unwrap_or_default(), entry.clone()).map(drop)
        });
        applied.map(|()| zone.records = draft).map(|()| json!({}))
    } else {
        apply_change(&mut zone.records, method.as_str(), &id, change)
    };
    let result = match result {
        Ok(result) => result,
        Err(response) => return response,
    };
    if let Fault::ApplyThenFail(status) = zone.fault {
        return error_response(status, 0, "an error of the test");
    }
    (StatusCode::OK, Json(json!({ "success": true, "errors": [], "messages": [], "result": result })))
}

/// Applies one change to the records.
fn apply_change(
    records: &mut Vec<Value>,
    method: &str,
    id: &str,
    change: Value,
) -> Result<Value, (StatusCode, Json<Value>)> {
    // `RecordCreateParams` and `RecordEditParams` in Cloudflare's TypeScript SDK require these.
    let is_incomplete = method != "DELETE" && ["name", "ttl", "type"].iter().any(|key| change[key].is_null());
    if is_incomplete || (change["proxied"] == true && change["ttl"] != 1) {
        return Err(error_response(400, 1004, "DNS Validation Error"));
    }
    let index = records.iter().position(|record| record["id"] == id);
    // <https://developers.cloudflare.com/dns/manage-dns-records/troubleshooting/records-with-same-name/>
    let others = records.iter().filter(|record| record["id"] != id && record["name"] == change["name"]);
    let mut kinds = others.map(|record| &record["type"]);
    let is_cname = change["type"] == "CNAME";
    if method != "DELETE" && kinds.any(|kind| is_cname || kind == "CNAME") {
        return Err(error_response(400, 81_053, "An A, AAAA, or CNAME record with that host already exists."));
    }
    Ok(match (method, index) {
        ("POST", _) => {
            let mut record = change;
            record["id"] = json!(format!("new{}", records.len()));
            records.push(record.clone());
            record
        }
        // <https://developers.cloudflare.com/fundamentals/api/reference/deprecations/>
        ("PATCH", Some(index)) if records[index]["type"] != change["type"] => {
            return Err(error_response(400, 1004, "The type of a record cannot be changed."));
        }
        ("PATCH", Some(index)) => {
            records[index] = merged(records[index].take(), change);
            records[index].clone()
        }
        ("DELETE", Some(index)) => records.remove(index),
        _ => return Err(error_response(404, 81_044, "Record does not exist.")),
    })
}

impl MockCloudflare {
    /// Starts the mock with these records. The token is [`CANARY`] followed by `-token`.
    pub async fn start(records: Value) -> Result<Self> {
        let records = records.as_array().expect("a list").clone();
        let zone = Arc::new(Mutex::new(Zone { records, fault: Fault::None, changes: Vec::new() }));
        let shared = zone.clone();
        let app =
            axum::Router::new().fallback(move |method: Method, uri: Uri, headers: HeaderMap, body: Bytes| async move {
                handle_request(&shared, &method, &uri, &headers, &body)
            });
        let url = serve_at_url(app).await? + "/client/v4";
        let (file, token) = secret_file(&format!("{CANARY}-token"))?;
        Ok(Self { url, zone, token, _file: file })
    }

    fn action(&self, overrides: Value) -> ActionUnderTest {
        let params = merged(
            json!({
                "zone": ZONE_ID, "name": RECORD_NAME, "content": "10.0.0.2", "token": self.token, "base_url": self.url,
            }),
            overrides,
        );
        ActionUnderTest::new("cloudflare.dns", params, &Arc::new(clients())).with_timeout(Duration::from_secs(5))
    }

    fn set_fault(&self, fault: Fault) {
        self.zone.lock().expect("not poisoned").fault = fault;
    }

    /// Returns the file that holds the token.
    pub fn token_file(&self) -> &Value {
        &self.token["file"]
    }

    /// From now on, the token may only read.
    pub fn forbid_changes(&self) {
        self.set_fault(Fault::Reject(403, 10_000));
    }

    /// Returns the current records.
    pub fn records(&self) -> Vec<Value> {
        self.zone.lock().expect("not poisoned").records.clone()
    }

    fn changes(&self) -> Vec<String> {
        self.zone.lock().expect("not poisoned").changes.clone()
    }
}

fn record(content: &str, overrides: Value) -> Value {
    merged(
        json!({
            "id": "r1", "type": "A", "name": RECORD_NAME, "content": content, "proxied": false, "ttl": 300, "comment": "the api",
        }),
        overrides,
    )
}

#[tokio::test]
async fn record_is_updated_marked_and_compensated() -> Result<()> {
    let other = record("10.9.9.9", json!({ "id": "r2", "name": "web.example.com" }));
    let mock = MockCloudflare::start(json!([record("10.0.0.1", json!({})), other])).await?;
    let action = mock.action(json!({}));
    ensure!(matches!(action.verify_once().await, Verified::NotYet { .. }), "not yet");
    let prior_state = action.run().await?;
    let moved = record("10.0.0.2", json!({ "comment": "failoverd epoch=5 run=RUN-20261101-001" }));
    assert_eq!(mock.records(), [moved, other.clone()]);
    expect_done(action.observe().await)?;
    assert_eq!((mock.changes(), action.permits.request_count()), (vec!["PATCH /r1".to_owned()], 1));
    let older = mock.action(json!({ "content": "10.0.0.1" })).at_epoch(4);
    ensure!(expect_impossible(older.observe().await)?.starts_with("fenced by epoch 5"), "observe");
    ensure!(expect_refused(older.apply().await, false)?.starts_with("fenced by epoch 5"), "apply");
    expect_accepted(action.compensate(&prior_state).await)?;
    assert_eq!(mock.records(), [record("10.0.0.1", json!({})), other]);
    expect_refused(action.compensate(&Value::Null).await, false)?;
    Ok(())
}

#[tokio::test]
async fn matching_record_is_marked_and_missing_record_is_created() -> Result<()> {
    let mock = MockCloudflare::start(json!([record("10.0.0.2", json!({ "proxied": true, "ttl": 1 }))])).await?;
    let action = mock.action(json!({}));
    expect_not_done(action.observe().await)?;
    action.run().await?;
    let records = mock.records();
    assert_eq!((&records[0]["proxied"], &records[0]["ttl"]), (&json!(true), &json!(1)), "it stays proxied");
    let created = mock.action(json!({ "name": "new.example.com", "record": "CNAME", "content": "LB.example.net." }));
    let prior_state = created.run().await?;
    assert_eq!(mock.records()[1]["name"], "new.example.com");
    expect_accepted(created.compensate(&prior_state).await)?;
    assert_eq!(mock.records().len(), 1);
    // Compensation does not overwrite an external change.
    let prior_state = mock.action(json!({ "content": "10.0.0.3" })).run().await?;
    mock.zone.lock().expect("not poisoned").records[0]["content"] = json!("10.0.0.99");
    let undo = mock.action(json!({ "content": "10.0.0.3" }));
    ensure!(expect_refused(undo.compensate(&prior_state).await, false)?.contains("left alone"), "left alone");
    Ok(())
}

/// An A or AAAA record cannot coexist with a CNAME.
#[tokio::test]
async fn record_type_change_is_applied_and_compensated() -> Result<()> {
    let mail = record("mx.example.com", json!({ "id": "r9", "type": "MX" }));
    let mock = MockCloudflare::start(json!([record("10.0.0.1", json!({}))])).await?;
    let action = mock.action(json!({ "record": "CNAME", "content": "west.example.net" }));
    let prior_state = action.run().await?;
    assert_eq!(mock.changes(), ["POST /batch"]);
    let current = mock.records();
    assert_eq!((&current[0]["type"], &current[0]["content"]), (&json!("CNAME"), &json!("west.example.net")));
    for _ in 0..2 {
        expect_accepted(action.compensate(&prior_state).await)?;
        assert_eq!(mock.records(), [record("10.0.0.1", json!({ "id": "new0" }))]);
    }

    let ipv6 = record("2001:db8::1", json!({ "id": "r2", "type": "AAAA" }));
    mock.zone.lock().expect("not poisoned").records.extend([mail, ipv6]);
    let reason = expect_impossible(action.observe().await)?;
    ensure!(reason.contains("several A and AAAA records"), "{reason}");
    mock.action(json!({})).run().await?;
    assert_eq!(mock.records()[2]["content"], "2001:db8::1", "an A record stands beside it");
    Ok(())
}

#[tokio::test]
async fn errors_are_classified_and_do_not_leak_token() -> Result<()> {
    let mock = MockCloudflare::start(json!([record("10.0.0.1", json!({}))])).await?;
    let action = mock.action(json!({}));
    for (fault, retryable) in [((429, 971), true), ((400, 81_058), true), ((400, 1004), false), ((403, 10_000), false)]
    {
        mock.set_fault(Fault::Reject(fault.0, fault.1));
        let reason = expect_refused(action.apply().await, retryable)?;
        ensure!(reason.contains(&format!("an error of the test ({})", fault.1)), "{reason}");
    }
    for status in [500, 502, 520] {
        mock.set_fault(Fault::ApplyThenFail(status));
        expect_unknown(mock.action(json!({ "content": format!("10.0.1.{}", status - 490) })).apply().await)?;
    }
    expect_done(mock.action(json!({ "content": "10.0.1.30" })).observe().await)?;
    mock.set_fault(Fault::None);
    let (_file, wrong_token) = secret_file(&format!("{CANARY}-wrong"))?;
    let reason = expect_impossible(mock.action(json!({ "token": wrong_token })).observe().await)?;
    ensure!(reason.contains("Zone / DNS / Edit") && reason.contains("9109"), "{reason}");
    let unknown_zone = json!({ "zone": "00000000000000000000000000000000" });
    ensure!(expect_impossible(mock.action(unknown_zone).observe().await)?.contains("7003"), "no such zone");
    let duplicate = record("10.0.0.7", json!({ "id": "r3" }));
    mock.zone.lock().expect("not poisoned").records.push(duplicate);
    ensure!(expect_impossible(mock.action(json!({})).observe().await)?.contains("several A records"), "which of them?");
    let changes = mock.changes().len();
    let denied = mock.action(json!({ "name": "new.example.com" })).overtaken();
    denied.apply().await.expect_err("overtaken");
    assert_eq!(mock.changes().len(), changes);
    expect_unobservable(mock.action(json!({ "base_url": "http://127.0.0.1:1/client/v4" })).observe().await)?;
    expect_refused(mock.action(json!({ "base_url": "http://127.0.0.1:1/client/v4" })).apply().await, true)?;
    Ok(())
}

#[tokio::test]
async fn route_probe_reads_records_that_others_wrote() -> Result<()> {
    let east = record("10.0.0.1", json!({ "comment": "failoverd epoch=9 run=RUN-1" }));
    let west = record("10.0.0.2", json!({ "id": "r2", "proxied": true }));
    for (records, expected) in [
        (json!([west]), "routed, epoch 0"),
        (json!([east, west]), "routed, epoch 9"),
        (json!([east]), "not routed, epoch 9"),
        (json!([]), "unknown"),
    ] {
        let cloudflare = MockCloudflare::start(records).await?;
        assert_eq!(cloudflare.action(json!({ "proxied": false })).traffic().await, expected);
    }
    Ok(())
}
