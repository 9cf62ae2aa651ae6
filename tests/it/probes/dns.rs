use anyhow::Result;
use kernel::model::{CauseKind, Health};
use serde_json::json;

use super::{assert_observed, assert_times_out, build_probe, observe};
use fleet::servers::dns::Dns;

#[tokio::test]
async fn reports_current_answers_of_real_name_server() -> Result<()> {
    let mut server =
        Dns::start("shop.example", &["api 60 IN A 192.0.2.1", "www 60 IN CNAME api", "mail 60 IN MX 10 api"]).await?;
    let dns_probe = |name: &str, record: &str, expect: &[&str]| {
        build_probe(json!({ "dns": { "name": name, "record": record, "expect": expect, "server": server.addr() } }))
    };
    let api = dns_probe("api.shop.example", "A", &["192.0.2.1"]);
    for probe in [
        &api,
        &dns_probe("www.shop.example", "CNAME", &["api.shop.example"]),
        &dns_probe("www.shop.example.", "A", &["192.0.2.1"]),
        &dns_probe("mail.shop.example", "MX", &["10 api.shop.example."]),
        &dns_probe("shop.example", "NS", &["ns.shop.example"]),
        &dns_probe("shop.example", "SOA", &[]),
    ] {
        let observation = observe(probe).await;
        assert_eq!(observation.health(), Health::Up, "{observation:?}");
    }
    assert_observed(&observe(&dns_probe("none.shop.example", "A", &[])).await, Health::Down, CauseKind::NameNotFound);
    assert_observed(&observe(&dns_probe("api.shop.example", "TXT", &[])).await, Health::Down, CauseKind::WrongAnswer);
    assert_observed(
        &observe(&dns_probe("api.other.example", "A", &[])).await,
        Health::Down,
        CauseKind::NameServerFailure,
    );

    // Nothing is cached, regardless of the TTL.
    let moved = dns_probe("api.shop.example", "A", &["192.0.2.2"]);
    assert_observed(&observe(&moved).await, Health::Down, CauseKind::WrongAnswer);
    server.update(&["update delete api.shop.example A", "update add api.shop.example 60 A 192.0.2.2"]).await?;
    assert_eq!(observe(&moved).await.health(), Health::Up);
    assert_observed(&observe(&api).await, Health::Down, CauseKind::WrongAnswer);

    server.sigstop()?;
    assert_times_out(&moved).await;
    server.sigcont()?;
    assert_eq!(observe(&moved).await.health(), Health::Up);
    server.kill9();
    assert_observed(&observe(&moved).await, Health::Down, CauseKind::ConnectionRefused);
    Ok(())
}
