//! A far standby whose WAL the primary has removed. At each attempt, it shows as streaming until the refusal arrives.

use std::time::Duration;

use super::*;
use crate::actions::postgres::sql::postgres_action;
use fleet::inject::line::Line;
use fleet::inject::proxy::{Mode, Proxy};
use fleet::servers::postgres::PASSWORD;

/// East follows west over `line`, which is slow, and is refused again and again.
struct Refused {
    fixture: Fixture,
    line: Proxy,
}

impl Refused {
    async fn start() -> Result<Self> {
        let fixture = Fixture::start().await?;
        let line = Proxy::to_port(fixture.west.port()).await?;
        std::fs::write(fixture.east.path("west.url"), fixture.west.url_through(line.port()))?;
        fixture.strand(0).await?;
        fixture.west.sql(&format!("CREATE ROLE backup LOGIN PASSWORD '{PASSWORD}' IN ROLE pg_read_all_data")).await?;
        complete(&fixture.rejoin(false), &fixture.east).await?;
        fixture.east.server.sql("ALTER SYSTEM SET wal_retrieve_retry_interval = '3s'").await?;
        fixture.east.server.sql("SELECT pg_reload_conf()").await?;

        line.set(Mode::Reset).await?;
        let this = Self { fixture, line };
        this.wait_until_shown(false).await?;
        for _ in 0..3 {
            this.fixture.west.sql("INSERT INTO writes VALUES (1); SELECT pg_switch_wal(); CHECKPOINT").await?;
        }
        this.line.set_line(Line { round_trip: Duration::from_millis(340), counter: None });
        this.line.set(Mode::Pass).await?;
        Ok(this)
    }

    async fn wait_until_shown(&self, is_streaming: bool) -> Result<()> {
        let sql = "SELECT count(*) FROM pg_stat_wal_receiver WHERE status = 'streaming' AND sender_port > 0";
        eventually(WAIT_TIMEOUT, &format!("the receiver to show as streaming: {is_streaming}"), async || {
            ensure!((self.fixture.east.server.value(sql).await? == "1") == is_streaming);
            Ok(())
        })
        .await
    }

    async fn wait_for_attempt(&self) -> Result<()> {
        self.wait_until_shown(false).await?;
        self.wait_until_shown(true).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn attempt_to_stream_convinces_no_probe_or_rejoin() -> Result<()> {
    let refused = Refused::start().await?;
    let (fixture, url) = (&refused.fixture, refused.fixture.east.server.url());
    let kind: ProbeKind = serde_json::from_value(json!({ "postgres": { "url": url } }))?;
    let probe = kind.build(&ProbeContext::new(ProbeClients::system(), WAIT_TIMEOUT))?.into();
    eventually(WAIT_TIMEOUT, "the probe to notice", async || {
        ensure!(expect_facts(&probe).await.has(Symptom::ReplicationBroken));
        Ok(())
    })
    .await?;
    let rejoin = fixture.rejoin(false);

    refused.wait_for_attempt().await?;
    let (facts, rejoined) = tokio::join!(expect_facts(&probe), rejoin.observe());
    assert!(facts.has(Symptom::ReplicationBroken) && facts.lag.is_none() && facts.last_message.is_none(), "{facts:?}");
    expect_not_done(rejoined).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn attempt_to_stream_convinces_no_dump_whatever_its_login_sees() -> Result<()> {
    let (refused, dumps) = (Refused::start().await?, tempfile::tempdir()?);
    for user in ["postgres", "backup"] {
        let url = format!("{}&user={user}", refused.fixture.east.server.url());
        let (_file, dump) = postgres_action("dump", &url, json!({ "directory": dumps.path() }))?;
        refused.wait_for_attempt().await?;
        let reason = expect_refused(dump.apply().await, false).context(user)?;
        assert!(reason.contains("does not replay"), "{user}: {reason}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn attempt_to_stream_does_not_end_the_job_of_the_agent() -> Result<()> {
    let mut refused = Refused::start().await?;
    // A new agent has an empty log.
    refused.fixture.east.start_agent().await?;
    let (fixture, rejoin) = (&refused.fixture, refused.fixture.rejoin(false));
    expect_accepted(rejoin.apply().await)?;
    eventually(WAIT_TIMEOUT * 2, "the job to give up waiting", async || {
        let log = fixture.east.log();
        ensure!(log.contains("stopping the server") || log.contains("resumed by itself"), "{log}");
        Ok(())
    })
    .await?;
    assert!(!fixture.east.log().contains("resumed by itself"));
    refused.line.set_line(Line::default());
    let (evidence, _) = rejoin.verify_with_outputs().await?;
    assert!(evidence.contains("new copy"), "{evidence}");
    Ok(())
}
