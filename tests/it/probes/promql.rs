//! Queries to a real Prometheus.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use providers::sdk::prober::run_attempt;
use providers::sdk::traits::AnyProbe;
use serde_json::{Value, json};

use super::{LONG_TIMEOUT, SHORT_TIMEOUT, assert_observed, build_probe, observe};
use crate::actions::{CANARY, secret_file};
use fleet::eventually;
use fleet::inject::proxy::{Mode, Proxy};
use fleet::merged;
use fleet::servers::http_app::{LocalApp, MockResponse};
use fleet::servers::prometheus::Prometheus;
use kernel::model::{CauseKind, Health};

fn metrics_response(text: &str) -> Option<MockResponse> {
    Some(MockResponse { status: 200, body: text.to_owned(), delay: Duration::ZERO })
}

fn promql_probe(url: &str, overrides: Value) -> Arc<dyn AnyProbe> {
    let config = merged(json!({ "url": url }), overrides);
    build_probe(json!({ "promql": config }))
}

#[tokio::test]
async fn value_is_compared_with_threshold() -> Result<()> {
    // Stored samples, because one scrape that times out on a busy machine would mark every series as stale.
    let at = jiff::Timestamp::now().as_second() - 1;
    let large = (0..1500).map(|n| format!("large{{name=\"a-rather-long-name-{n}\"}} 1"));
    let samples = ["figure 3", "series{n=\"a\"} 1", "series{n=\"b\"} 9"].map(String::from).into_iter().chain(large);
    let history: String = samples.map(|sample| format!("{sample} {at}\n")).collect();
    let prometheus = Prometheus::start_with_history(&format!("{history}# EOF\n")).await?;
    prometheus.wait_for(LONG_TIMEOUT, "figure", |value| value == 3.0).await?;
    // Users often write the URL with a trailing slash.
    let url = format!("{}/", prometheus.url());
    for (config, expected) in [
        (json!({ "query": "figure", "above": 3 }), (Health::Up, None)),
        (json!({ "query": "figure", "above": 2 }), (Health::Down, Some(CauseKind::ThresholdCrossed))),
        (json!({ "query": "figure", "below": 4 }), (Health::Down, Some(CauseKind::ThresholdCrossed))),
        (json!({ "query": "figure", "equals": 3 }), (Health::Down, Some(CauseKind::ThresholdCrossed))),
        (json!({ "query": "scalar(figure)", "above": 2 }), (Health::Down, Some(CauseKind::ThresholdCrossed))),
        (json!({ "query": "figure / 0", "above": 2 }), (Health::Down, Some(CauseKind::ThresholdCrossed))),
        (json!({ "query": "series", "above": 5 }), (Health::Down, Some(CauseKind::ThresholdCrossed))),
        (json!({ "query": "series", "above": 5, "series": "every" }), (Health::Up, None)),
        (
            json!({ "query": "series", "above": 0, "series": "every" }),
            (Health::Down, Some(CauseKind::ThresholdCrossed)),
        ),
        (json!({ "query": "nothing", "above": 5 }), (Health::Unknown, Some(CauseKind::NoData))),
        (json!({ "query": "0 * figure / 0", "above": 5 }), (Health::Unknown, Some(CauseKind::NoData))),
        (json!({ "query": "figure +", "above": 5 }), (Health::Unknown, Some(CauseKind::QueryFailed))),
        (json!({ "query": "figure[1m]", "above": 5 }), (Health::Unknown, Some(CauseKind::QueryFailed))),
        (json!({ "query": "large", "above": 5 }), (Health::Unknown, Some(CauseKind::QueryFailed))),
        (json!({ "query": "max(large)", "above": 5 }), (Health::Up, None)),
    ] {
        let observation = observe(&promql_probe(&url, config.clone())).await;
        assert_eq!(
            (observation.health(), observation.cause().map(|cause| cause.kind)),
            expected,
            "{config}: {observation:?}"
        );
    }
    let observation = observe(&promql_probe(&url, json!({ "query": "series", "above": 5 }))).await;
    let detail = &observation.cause().expect("a cause").detail;
    assert!(detail.contains("n=\"b\"") && detail.contains("9, above 5"), "{detail}");
    Ok(())
}

#[tokio::test]
async fn targets_of_a_job_are_counted() -> Result<()> {
    let app = LocalApp::start("us-east-1").await?;
    app.set_path("/metrics", metrics_response("figure 3\n"));
    let prometheus = Prometheus::start(&format!("127.0.0.1:{}", app.port()), None).await?;
    prometheus.wait_for(LONG_TIMEOUT, "up", |up| up == 1.0).await?;
    let url = prometheus.url();
    let targets_probe = |overrides: Value| {
        let targets = merged(json!({ "job": "failoverd" }), overrides);
        promql_probe(&url, json!({ "targets_up": targets }))
    };
    let (count, share) = (targets_probe(json!({ "at_least": 1 })), targets_probe(json!({ "share": 0.9 })));
    for probe in [&count, &share] {
        assert_eq!(observe(probe).await.health(), Health::Up);
    }
    assert_observed(
        &observe(&targets_probe(json!({ "at_least": 2 }))).await,
        Health::Down,
        CauseKind::ThresholdCrossed,
    );
    let unknown_job = targets_probe(json!({ "job": "stranger\"}", "at_least": 1 }));
    assert_observed(&observe(&unknown_job).await, Health::Unknown, CauseKind::NoData);
    app.set_path("/metrics", Some(MockResponse::status(500)));
    prometheus.wait_for(LONG_TIMEOUT, "up", |up| up == 0.0).await?;
    for probe in [&count, &share] {
        let observation = observe(probe).await;
        assert_observed(&observation, Health::Down, CauseKind::ThresholdCrossed);
        assert!(observation.cause().expect("a cause").detail.contains("0 of 1 targets"), "{observation:?}");
    }
    Ok(())
}

#[tokio::test]
async fn unreachable_prometheus_is_unknown() -> Result<()> {
    let app = LocalApp::start("us-east-1").await?;
    let prometheus = Prometheus::start(&format!("127.0.0.1:{}", app.port()), None).await?;
    let port = prometheus.url().rsplit(':').next().unwrap_or_default().parse()?;
    let proxy = Proxy::to_port(port).await?;
    let probe =
        promql_probe(&format!("http://127.0.0.1:{}", proxy.port()), json!({ "query": "vector(1)", "above": 5 }));
    eventually(LONG_TIMEOUT, "an answer", async || {
        let observation = observe(&probe).await;
        ensure!(observation.health() == Health::Up, "{observation:?}");
        Ok(())
    })
    .await?;
    proxy.set(Mode::Blackhole).await?;
    assert_observed(&run_attempt(&*probe, SHORT_TIMEOUT).await, Health::Unknown, CauseKind::ControlPlane);
    proxy.set(Mode::Refuse).await?;
    assert_observed(&observe(&probe).await, Health::Unknown, CauseKind::ControlPlane);
    Ok(())
}

/// An application simulates an authenticating proxy in front of Prometheus that rejects every request.
#[tokio::test]
async fn rejected_token_is_unknown_and_not_leaked() -> Result<()> {
    let app = LocalApp::start("us-east-1").await?;
    app.set(Some(MockResponse::status(403)));
    let (_file, token) = secret_file(&format!("Bearer {CANARY}"))?;
    let config = json!({ "query": "up", "above": 5, "headers": { "authorization": token } });
    let observation = observe(&promql_probe(&app.url_for("/tenant"), config)).await;
    assert_observed(&observation, Health::Unknown, CauseKind::LocalPermission);
    assert!(!format!("{observation:?}").contains(CANARY), "{observation:?}");
    let request = app.recorded_requests().pop().expect("it was asked");
    assert_eq!(request.path, "/tenant/api/v1/query");
    assert_eq!(request.headers["authorization"].to_str()?, format!("Bearer {CANARY}"));
    Ok(())
}
