//! Tests each notification receiver against its provider's documentation. The providers are test doubles that check the
//! method, path, authorization and documented fields. Alertmanager is real.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use axum::Router;
use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::response::IntoResponse;
use providers::notify::{NotifyRoute, Templates, build};
use providers::sdk::clients::Clients;
use providers::sdk::config::Limits;
use providers::sdk::traits::{AnyNotifier, SendErrorKind};
use serde_json::{Value, json};

use fleet::child::{Proc, command};
use fleet::serve_at_url;
use fleet::{START_TIMEOUT, eventually, http_client, port, scratch_dir};
use kernel::model::{Alert, Importance, Notice, NoticeKind, Severity, WallTime};

/// A request received by a mock provider.
#[derive(Clone, Debug)]
struct CapturedRequest {
    method: String,
    path: String,
    headers: BTreeMap<String, String>,
    body: Value,
    raw: Vec<u8>,
}

/// Computes the status and body of the response to a request.
type Responder = Arc<dyn Fn(&CapturedRequest) -> (u16, Value) + Send + Sync>;

/// A mock provider that records requests and answers them with `responder`.
#[derive(Clone)]
struct MockProvider {
    requests: Arc<Mutex<Vec<CapturedRequest>>>,
    responder: Responder,
    address: String,
}

impl MockProvider {
    async fn start(responder: impl Fn(&CapturedRequest) -> (u16, Value) + Send + Sync + 'static) -> Result<Self> {
        let mut this = Self { requests: Arc::default(), responder: Arc::new(responder), address: String::new() };
        let router = Router::new().fallback(handle_request).with_state(this.clone());
        this.address = serve_at_url(router).await?;
        Ok(this)
    }

    /// Returns and clears the requests received since the last call.
    fn take_requests(&self) -> Vec<CapturedRequest> {
        std::mem::take(&mut *self.requests.lock().unwrap())
    }
}

async fn handle_request(State(receiver): State<MockProvider>, request: Request) -> impl IntoResponse {
    let (parts, body) = request.into_parts();
    let raw: Bytes = axum::body::to_bytes(body, 1 << 20).await.unwrap_or_default();
    let header = |(name, value): (&axum::http::HeaderName, &axum::http::HeaderValue)| {
        (name.to_string(), value.to_str().unwrap_or_default().to_owned())
    };
    let sent = CapturedRequest {
        method: parts.method.to_string(),
        path: parts.uri.to_string(),
        headers: parts.headers.iter().map(header).collect(),
        body: serde_json::from_slice(&raw).unwrap_or(Value::Null),
        raw: raw.to_vec(),
    };
    let (status, body) = (receiver.responder)(&sent);
    receiver.requests.lock().unwrap().push(sent);
    let status = axum::http::StatusCode::from_u16(status).unwrap_or_default();
    (status, [("content-type", "application/json")], body.to_string())
}

fn build_notifier(table: Value) -> Box<dyn AnyNotifier> {
    let route: NotifyRoute = serde_json::from_value(table).unwrap();
    build(&route, "shop", &Templates::default(), &Arc::new(Clients::new(&Limits::default()))).unwrap()
}

fn notice(kind: NoticeKind, importance: Importance) -> Notice {
    Notice {
        kind,
        importance,
        at: WallTime(jiff::Timestamp::now().as_millisecond()),
        scenario: Some("regional-outage".into()),
        severity: Some(Severity("P0".into())),
        incident: Some("INC-20261128-001".into()),
        run: None,
        subject: "P0 regional-outage: api is down".into(),
        body: "first failed check\nincident opened".into(),
        approval: None,
        routes: None,
        situation: None,
        alert: None,
    }
}

fn page_notice(kind: NoticeKind) -> Notice {
    notice(kind, Importance::Page)
}

/// Writes `text` to a file and returns a secret reference to it.
fn secret_file(dir: &tempfile::TempDir, text: &str) -> Value {
    let file = dir.path().join(text.len().to_string());
    std::fs::write(&file, text).unwrap();
    json!({ "file": file })
}

#[tokio::test]
async fn pagerduty_has_one_alert_for_each_incident() -> Result<()> {
    let pagerduty = MockProvider::start(|_| (202, json!({ "status": "success" }))).await?;
    let dir = scratch_dir("notify")?;
    let key = secret_file(&dir, "0123456789abcdef0123456789abcdef");
    let route =
        build_notifier(json!({ "pagerduty": { "routing_key": key, "url": format!("{}/", pagerduty.address) } }));
    assert!(route.follows_incidents());
    for kind in [NoticeKind::IncidentOpened, NoticeKind::IncidentAcknowledged, NoticeKind::IncidentClosed] {
        route.deliver(&page_notice(kind)).await.map_err(anyhow::Error::msg)?;
    }
    let sent = pagerduty.take_requests();
    let actions: Vec<&str> = sent.iter().filter_map(|item| item.body["event_action"].as_str()).collect();
    assert_eq!(actions, ["trigger", "acknowledge", "resolve"]);
    for item in &sent {
        assert_eq!((item.method.as_str(), item.path.as_str()), ("POST", "/v2/enqueue"));
        assert_eq!(item.body["routing_key"], json!("0123456789abcdef0123456789abcdef"));
        assert_eq!(item.body["dedup_key"], json!("failoverd/shop/INC-20261128-001"));
    }
    // The fields that the documentation requires in a trigger event.
    let payload = &sent[0].body["payload"];
    assert_eq!((&payload["source"], &payload["severity"]), (&json!("shop"), &json!("critical")));
    assert!(payload["summary"].as_str().is_some_and(|text| text.contains("api is down")), "{payload}");
    payload["timestamp"].as_str().context("no timestamp")?.parse::<jiff::Timestamp>()?;
    Ok(())
}

#[tokio::test]
async fn provider_error_does_not_leak_secret() -> Result<()> {
    let refusing =
        MockProvider::start(|sent| (400, json!({ "errors": [format!("bad key {}", sent.body["routing_key"])] })))
            .await?;
    let dir = scratch_dir("notify")?;
    let route = build_notifier(
        json!({ "pagerduty": { "routing_key": secret_file(&dir, "hunter2hunter2"), "url": refusing.address } }),
    );
    let error = route.deliver(&page_notice(NoticeKind::IncidentOpened)).await.unwrap_err();
    assert!(error.starts_with("pagerduty: status 400") && error.contains("bad key"), "{error}");
    assert!(!error.contains("hunter2"), "{error}");
    Ok(())
}

#[tokio::test]
async fn opsgenie_alert_lifecycle_uses_alias() -> Result<()> {
    let opsgenie = MockProvider::start(|_| (202, json!({ "result": "Request will be processed" }))).await?;
    let dir = scratch_dir("notify")?;
    let table =
        json!({ "opsgenie": { "key": secret_file(&dir, "genie-key"), "teams": ["dba"], "url": opsgenie.address } });
    let route = build_notifier(table);
    for kind in [
        NoticeKind::IncidentOpened,
        NoticeKind::RunParked,
        NoticeKind::IncidentAcknowledged,
        NoticeKind::IncidentClosed,
    ] {
        route.deliver(&page_notice(kind)).await.map_err(anyhow::Error::msg)?;
    }
    let sent = opsgenie.take_requests();
    let alias = "failoverd%2Fshop%2FINC%2D20261128%2D001";
    let paths: Vec<String> = sent.iter().map(|item| item.path.clone()).collect();
    let alert_path = |operation: &str| format!("/v2/alerts/{alias}/{operation}?identifierType=alias");
    assert_eq!(
        paths,
        [
            "/v2/alerts".to_owned(),
            "/v2/alerts".to_owned(),
            alert_path("notes"),
            alert_path("acknowledge"),
            alert_path("close")
        ]
    );
    assert!(sent.iter().all(|item| item.headers.get("authorization").is_some_and(|text| text == "GenieKey genie-key")));
    let alert = &sent[0].body;
    assert_eq!((&alert["priority"], &alert["alias"]), (&json!("P1"), &json!("failoverd/shop/INC-20261128-001")));
    assert_eq!(alert["responders"], json!([{ "type": "team", "name": "dba" }]));
    assert!(alert["message"].as_str().is_some_and(|text| text.chars().count() <= 130));
    Ok(())
}

#[tokio::test]
async fn slack_threads_incidents_and_detects_error_in_200() -> Result<()> {
    let slack = MockProvider::start(|sent| match sent.body["channel"].as_str() {
        Some("C1") => (200, json!({ "ok": true, "ts": "1700000000.000100" })),
        _ => (200, json!({ "ok": false, "error": "channel_not_found" })),
    })
    .await?;
    let dir = scratch_dir("notify")?;
    let token = secret_file(&dir, "xoxb-token");
    let notifier = build_notifier(json!({ "slack": { "token": token, "channel": "C1", "url": slack.address } }));
    for kind in [NoticeKind::IncidentOpened, NoticeKind::Holding, NoticeKind::IncidentClosed] {
        notifier.deliver(&page_notice(kind)).await.map_err(anyhow::Error::msg)?;
    }
    let sent = slack.take_requests();
    assert!(sent.iter().all(|item| item.path == "/chat.postMessage"
        && item.headers.get("authorization").is_some_and(|text| text == "Bearer xoxb-token")));
    assert_eq!(sent[0].body["thread_ts"], Value::Null, "the first one is the thread");
    assert_eq!(
        (&sent[1].body["thread_ts"], &sent[1].body["reply_broadcast"]),
        (&json!("1700000000.000100"), &json!(false))
    );
    assert_eq!(sent[2].body["reply_broadcast"], json!(true), "that it is over is seen in the channel");
    assert!(sent[0].body["blocks"].as_array().is_some_and(|blocks| blocks.len() >= 3));
    let unknown_channel = build_notifier(json!({ "slack": { "token": token, "channel": "C2", "url": slack.address } }));
    let error = unknown_channel.deliver(&page_notice(NoticeKind::IncidentOpened)).await.unwrap_err();
    assert!(error.contains("channel_not_found"), "{error}");
    let hook = build_notifier(json!({ "slack": { "webhook": format!("{}/services/T/B/x", slack.address) } }));
    hook.deliver(&page_notice(NoticeKind::IncidentOpened)).await.map_err(anyhow::Error::msg)?;
    assert_eq!(slack.take_requests().last().map(|item| item.path.clone()), Some("/services/T/B/x".into()));
    Ok(())
}

/// The mock stores incidents, as far as the notifier needs.
#[tokio::test]
async fn statuspage_gets_one_incident_with_configured_text_only() -> Result<()> {
    let incidents: Arc<Mutex<Vec<Value>>> = Arc::default();
    let stored = Arc::clone(&incidents);
    let statuspage = MockProvider::start(move |sent| {
        let mut stored = stored.lock().unwrap();
        match (sent.method.as_str(), sent.path.as_str()) {
            ("GET", "/v1/pages/p1/incidents/unresolved") => {
                (200, stored.iter().filter(|item| item["status"] != json!("resolved")).cloned().collect())
            }
            ("POST", "/v1/pages/p1/incidents") => {
                let mut incident = sent.body["incident"].clone();
                incident["id"] = json!(format!("i{}", stored.len()));
                stored.push(incident.clone());
                (201, incident)
            }
            ("PATCH", "/v1/pages/p1/incidents/i0") => {
                stored[0]["status"] = sent.body["incident"]["status"].clone();
                stored[0]["components"] = sent.body["incident"]["components"].clone();
                stored[0]["body"] = sent.body["incident"]["body"].clone();
                (200, stored[0].clone())
            }
            _ => (404, json!({ "error": "Not found" })),
        }
    })
    .await?;
    let dir = scratch_dir("notify")?;
    let route = build_notifier(json!({ "statuspage": {
        "key": secret_file(&dir, "page-key"), "page": "p1", "title": "Checkout is not available",
        "components": ["c1"], "resolved": "Checkout works again.", "url": statuspage.address,
    } }));
    // Delivered twice, because delivery is at least once.
    for kind in [NoticeKind::IncidentOpened, NoticeKind::IncidentOpened, NoticeKind::Holding, NoticeKind::RunStarted] {
        route.deliver(&page_notice(kind)).await.map_err(anyhow::Error::msg)?;
    }
    {
        let stored = incidents.lock().unwrap();
        assert_eq!(stored.len(), 1, "{stored:?}");
        assert_eq!(
            (&stored[0]["name"], &stored[0]["status"]),
            (&json!("Checkout is not available"), &json!("identified"))
        );
        assert_eq!((&stored[0]["impact_override"], &stored[0]["component_ids"]), (&json!("critical"), &json!(["c1"])));
        assert_eq!(stored[0]["components"], json!({ "c1": "major_outage" }));
    }
    for _ in 0..2 {
        route.deliver(&page_notice(NoticeKind::IncidentClosed)).await.map_err(anyhow::Error::msg)?;
    }
    let stored = incidents.lock().unwrap().clone();
    assert_eq!(
        (stored.len(), &stored[0]["status"], &stored[0]["body"]),
        (1, &json!("resolved"), &json!("Checkout works again."))
    );
    assert_eq!(stored[0]["components"], json!({ "c1": "operational" }));
    let bodies: String =
        statuspage.take_requests().iter().map(|item| String::from_utf8_lossy(&item.raw).into_owned()).collect();
    assert!(!bodies.contains("api is down") && !bodies.contains("first failed check"), "customers read it: {bodies}");
    Ok(())
}

#[tokio::test]
async fn webhook_signature_is_verifiable() -> Result<()> {
    let receiver = MockProvider::start(|_| (204, Value::Null)).await?;
    let dir = scratch_dir("notify")?;
    let route = build_notifier(
        json!({ "webhook": { "url": format!("{}/hook", receiver.address), "secret": secret_file(&dir, "hunter2") } }),
    );
    route.deliver(&page_notice(NoticeKind::IncidentOpened)).await.map_err(anyhow::Error::msg)?;
    let sent = receiver.take_requests().pop().context("nothing came")?;
    let signature = sent.headers.get("x-failoverd-signature").context("no signature")?;
    let (time, signed) =
        signature.strip_prefix("t=").and_then(|rest| rest.split_once(",v1=")).context("another form")?;
    let file = dir.path().join("signed");
    std::fs::write(&file, [format!("{time}.").as_bytes(), &sent.raw].concat())?;
    let output = command("openssl").args(["dgst", "-sha256", "-hmac", "hunter2", "-r"]).arg(&file).output()?;
    let digest = String::from_utf8(output.stdout)?;
    assert_eq!(digest.split(' ').next(), Some(signed));
    Ok(())
}

/// A real Alertmanager.
struct Alertmanager {
    url: String,
    _server: Proc,
    _dir: tempfile::TempDir,
}

impl Alertmanager {
    async fn start() -> Result<Self> {
        let (dir, port) = (scratch_dir("alertmanager")?, port()?);
        let config = dir.path().join("alertmanager.yml");
        std::fs::write(&config, "route:\n  receiver: nobody\nreceivers:\n  - name: nobody\n")?;
        let mut program = command("prometheus-alertmanager");
        program.arg(format!("--config.file={}", config.display()));
        program.arg(format!("--storage.path={}", dir.path().join("data").display()));
        program.arg(format!("--web.listen-address=127.0.0.1:{port}")).arg("--cluster.listen-address=");
        let mut server = Proc::start("alertmanager", program, &dir.path().join("log"))?;
        let url = format!("http://127.0.0.1:{port}");
        let ready = format!("{url}/-/ready");
        server
            .wait_ready(START_TIMEOUT, "Alertmanager to be ready", async || {
                http_client().get(&ready).send().await?.error_for_status()?;
                Ok(())
            })
            .await?;
        Ok(Self { url, _server: server, _dir: dir })
    }

    async fn active_alerts(&self) -> Result<Vec<Value>> {
        let url = format!("{}/api/v2/alerts?active=true", self.url);
        Ok(http_client().get(url).send().await?.error_for_status()?.json().await?)
    }
}

#[tokio::test]
async fn alertmanager_shows_one_alert_until_incident_closes() -> Result<()> {
    let alertmanager = Alertmanager::start().await?;
    let route = build_notifier(json!({ "alertmanager": { "url": alertmanager.url, "labels": { "team": "dba" } } }));
    for kind in [NoticeKind::IncidentOpened, NoticeKind::RunParked] {
        route.deliver(&page_notice(kind)).await.map_err(anyhow::Error::msg)?;
    }
    let alerts = alertmanager.active_alerts().await?;
    assert_eq!(alerts.len(), 1, "{alerts:?}");
    let starts: jiff::Timestamp = alerts[0]["startsAt"].as_str().context("a beginning")?.parse()?;
    assert!(starts <= jiff::Timestamp::now(), "{starts}");
    let labels = &alerts[0]["labels"];
    assert_eq!(
        (&labels["incident"], &labels["team"], &labels["severity"]),
        (&json!("INC-20261128-001"), &json!("dba"), &json!("P0"))
    );
    let question = page_notice(NoticeKind::ApprovalAsked);
    route.send(&[page_notice(NoticeKind::IncidentOpened), question.clone()]).await?;
    assert_eq!(alertmanager.active_alerts().await?.len(), 2, "a question has labels of its own");
    let answered = Alert::resolved(question.alert().key);
    route.send(&[question.with_alert(answered), notice(NoticeKind::IncidentClosed, Importance::Info)]).await?;
    eventually(Duration::from_secs(20), "the alert to be over", async || {
        let alerts = alertmanager.active_alerts().await?;
        ensure!(alerts.is_empty(), "{alerts:?}");
        Ok(())
    })
    .await
}

/// <https://developer.statuspage.io/#operation/getPagesPageIdIncidentsUnresolved>
#[tokio::test]
async fn statuspage_resolves_incident_on_later_page() -> Result<()> {
    let statuspage = MockProvider::start(|sent| match sent.path.ends_with("?page=2") {
        true => {
            (200, json!([{ "id": "ours", "metadata": { "failoverd": { "key": "failoverd/shop/INC-20261128-001" } } }]))
        }
        false => (200, json!(vec![json!({ "id": "other", "body": "x".repeat(2000) }); 100])),
    })
    .await?;
    let route =
        build_notifier(json!({ "statuspage": { "key": "k", "page": "p", "title": "t", "url": statuspage.address } }));
    route.deliver(&page_notice(NoticeKind::IncidentClosed)).await.map_err(anyhow::Error::msg)?;
    assert_eq!(statuspage.take_requests().pop().context("a call")?.path, "/v1/pages/p/incidents/ours");
    Ok(())
}

#[tokio::test]
async fn statuspage_component_stays_down_for_another_incident() -> Result<()> {
    let ours = json!({ "id": "ours", "metadata": { "failoverd": { "key": "failoverd/shop/INC-20261128-001" } } });
    let other = json!({ "id": "other", "status": "identified", "components": [{ "id": "c2" }] });
    let statuspage = MockProvider::start(move |_| (200, json!([ours, other]))).await?;
    let table = json!({ "key": "k", "page": "p", "title": "t", "components": ["c1", "c2"], "url": statuspage.address });
    let route = build_notifier(json!({ "statuspage": table }));
    route.deliver(&page_notice(NoticeKind::IncidentClosed)).await.map_err(anyhow::Error::msg)?;
    let sent = statuspage.take_requests().pop().context("a call")?;
    assert_eq!(sent.body["incident"]["components"], json!({ "c1": "operational" }));
    Ok(())
}

#[tokio::test]
async fn retry_after_reaches_the_caller() -> Result<()> {
    let throttling = async || (axum::http::StatusCode::TOO_MANY_REQUESTS, [("retry-after", "20")]);
    let url = serve_at_url(Router::new().fallback(throttling)).await?;
    for table in [json!({ "slack": { "webhook": url } }), json!({ "audience": "customers", "webhook": { "url": url } })]
    {
        let error = build_notifier(table).send(&[page_notice(NoticeKind::IncidentOpened)]).await.unwrap_err();
        assert_eq!(error.kind, SendErrorKind::Throttled(Duration::from_secs(20)), "{error}");
    }
    Ok(())
}

#[tokio::test]
async fn teams_card_fits_size_limit_and_is_not_markdown() -> Result<()> {
    let teams = MockProvider::start(|_| (202, json!({}))).await?;
    let notice = Notice { body: "[a](https://b.example)\n".repeat(5000), ..page_notice(NoticeKind::IncidentOpened) };
    build_notifier(json!({ "teams": { "url": teams.address } })).deliver(&notice).await.map_err(anyhow::Error::msg)?;
    let sent = teams.take_requests().remove(0);
    assert!(sent.raw.len() * 2 < 28_000 && sent.body["type"] == "message");
    let run = &sent.body["attachments"][0]["content"]["body"][1]["inlines"][0];
    assert_eq!(*run, json!({ "type": "TextRun", "text": "[a](https://b.example)" }));
    Ok(())
}

#[tokio::test]
async fn jira_creates_separate_alert_for_approval_request() -> Result<()> {
    let jira = MockProvider::start(|_| (202, json!({}))).await?;
    build_notifier(json!({ "jsm": { "key": "k", "url": jira.address } }))
        .deliver(&page_notice(NoticeKind::ApprovalAsked))
        .await
        .map_err(anyhow::Error::msg)?;
    let sent = jira.take_requests().remove(0);
    assert_eq!((sent.path.as_str(), sent.headers["authorization"].as_str()), ("/v2/alerts", "GenieKey k"));
    assert_eq!(sent.body["alias"], "failoverd/shop/INC-20261128-001/question");
    Ok(())
}

#[tokio::test]
async fn eventbridge_failed_entry_is_a_delivery_error() -> Result<()> {
    let bus = MockProvider::start(|_| {
        (200, json!({ "FailedEntryCount": 1, "Entries": [{ "ErrorCode": "InternalFailure" }] }))
    })
    .await?;
    let clients = crate::actions::aws_clients(url::Url::parse(&bus.address)?.port().context("a port")?);
    let route = build(
        &serde_json::from_value(json!({ "eventbridge": { "region": "us-west-2" } }))?,
        "shop",
        &Templates::default(),
        &clients,
    )?;
    assert!(route.deliver(&page_notice(NoticeKind::IncidentOpened)).await.unwrap_err().contains("InternalFailure"));
    Ok(())
}
