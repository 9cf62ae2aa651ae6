//! Counts the round trips for which a switchover pauses writes: from the fence to the statement that ends the pause.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::{ActionUnderTest, WAIT_TIMEOUT, clients, expect_accepted, expect_not_done};
use fleet::inject::line::{Line, RoundTrips};
use fleet::inject::proxy::Proxy;
use fleet::servers::mysql::{Mysql, Product};
use fleet::servers::postgres::{PgOptions, Postgres, StandbyOptions, query};
use fleet::servers::redis::{Redis, RedisOptions};
use fleet::{eventually, scratch_dir};
use kernel::model::Epoch;
use providers::postgres::PostgresPromote;
use providers::sdk::action::parameters::Parameters;
use providers::sdk::traits::{Authority, CallState, Denied, Kept};

/// Long enough for a busy machine to send together what belongs together.
const ROUND_TRIP: Duration = Duration::from_millis(150);

/// Keeps sessions between the phases, as the executor does.
struct OneRun(CallState);

impl Authority for OneRun {
    fn permit(&self, _epoch: Epoch) -> Result<(), Denied> {
        Ok(())
    }

    fn call_state(&self) -> Option<&CallState> {
        Some(&self.0)
    }
}

/// The connections of a daemon that is far from all servers.
#[derive(Default)]
pub(super) struct FarDaemon {
    counter: Arc<RoundTrips>,
    proxies: Vec<Proxy>,
}

impl FarDaemon {
    /// Returns the URL by which it reaches the server of `url`.
    pub(super) async fn reach(&mut self, url: &str) -> Result<String> {
        self.reach_in(url, ROUND_TRIP).await
    }

    pub(super) fn round_trips(&self) -> u32 {
        self.counter.answered()
    }

    /// Like [`Self::reach`], at another distance.
    pub(super) async fn reach_in(&mut self, url: &str, round_trip: Duration) -> Result<String> {
        let port = reqwest::Url::parse(url)?.port().context("a port")?;
        let proxy = Proxy::to_port(port).await?;
        proxy.set_line(Line { round_trip, counter: Some(Arc::clone(&self.counter)) });
        let url = url.replace(&format!(":{port}"), &format!(":{}", proxy.port()));
        self.proxies.push(proxy);
        Ok(url)
    }

    /// Runs the catch-up, the fence and the promotion as a switchover does. Returns the round trips from the request that
    /// contains `first`, or else the fence's last one, to the request that contains `last`.
    pub(super) async fn switch_over(
        &self,
        mut steps: [ActionUnderTest; 3],
        first: Option<&str>,
        last: &str,
    ) -> Result<u32> {
        let run = Arc::new(OneRun(CallState::start(Arc::default())));
        for step in &mut steps {
            step.context.authority = run.clone();
        }
        let [catch_up, fence, promote] = steps;
        catch_up.verify().await?;
        expect_not_done(fence.observe().await)?;
        expect_accepted(fence.apply().await)?;
        let began = first.map_or(Some(self.counter.answered()), |text| self.counter.number_of(text));
        fence.verify().await?;
        catch_up.verify().await?;
        promote.run().await?;
        let count = self.counter.number_of(last).context("no promotion")? - began.context("no fence")?;
        println!("writes have paused for {count} round trips");
        Ok(count)
    }
}

/// Returns the steps of a family of actions. `source` is its key for the old primary.
fn steps(family: &str, source: &str, [old, new]: [String; 2]) -> [ActionUnderTest; 3] {
    let (mut fence, mut promote) = (json!({ "url": old }), json!({ "url": new, "service": "shop" }));
    match family {
        "postgres" => (fence["allow_standby"], promote["lift_fence"]) = (true.into(), true.into()),
        "redis" => promote["rewrite_config"] = true.into(),
        _ => promote["source"] = json!(old),
    }
    let clients = Arc::new(clients());
    [("catch_up", json!({ "url": new, source: old })), ("fence", fence), ("promote", promote)]
        .map(|(verb, params)| ActionUnderTest::new(&format!("{family}.{verb}"), params, &clients))
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_without_agent_pauses_for_no_login() -> Result<()> {
    let (mut daemon, primary) = (FarDaemon::default(), Postgres::primary(PgOptions::default()).await?);
    let standby = primary.standby(StandbyOptions::default()).await?;
    let urls = [daemon.reach(&primary.url()).await?, daemon.reach(&standby.url()).await?];
    let count = daemon.switch_over(steps("postgres", "source", urls), Some("pg_reload_conf"), "pg_promote").await?;
    // A busy server may have to be asked again whether the test commit waits.
    assert!(count <= 12, "{count}");
    Ok(())
}

/// Returns a promotion for which the daemon has logged in, as it does while an outage is being confirmed.
async fn after_early_login(url: Value) -> Result<ActionUnderTest> {
    let (params, kept) = (json!({ "url": url, "lift_fence": true }), Arc::new(Kept::default()));
    let login = serde_json::from_value::<PostgresPromote>(params.clone())?.early_login().context("no early login")?;
    login.run(Arc::clone(&kept)).await;
    let mut promote = ActionUnderTest::new("postgres.promote", params, &Arc::new(clients()));
    promote.context.authority = Arc::new(OneRun(CallState::start(kept)));
    Ok(promote)
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_is_promoted_in_two_round_trips_after_an_early_login() -> Result<()> {
    let (mut daemon, primary) = (FarDaemon::default(), Postgres::primary(PgOptions::default()).await?);
    let standby = primary.standby(StandbyOptions::default()).await?;
    let promote = after_early_login(daemon.reach(&standby.url()).await?.into()).await?;
    let logged_in = daemon.round_trips();
    promote.run().await?;
    let promoted = daemon.counter.number_of("pg_promote(false)").context("no promotion")?;
    assert!(promoted <= logged_in + 2, "{logged_in} and {promoted}");
    let epochs = "SELECT count(*)::text FROM pg_file_settings WHERE name LIKE 'failoverd.epoch%'";
    assert_eq!(query(&standby.url(), epochs).await?.concat(), [Some("1".to_owned())]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn early_login_is_dropped_when_its_url_changes() -> Result<()> {
    let (primary, dir) = (Postgres::primary(PgOptions::default()).await?, scratch_dir("url")?);
    let former = primary.standby(StandbyOptions::default()).await?;
    let new = primary.standby(StandbyOptions { name: Some("new".into()), ..StandbyOptions::default() }).await?;
    let file = dir.path().join("url");
    std::fs::write(&file, former.url())?;
    let promote = after_early_login(json!({ "file": file })).await?;
    std::fs::write(&file, new.url())?;
    promote.run().await?;
    for (server, expected) in [(former, "t"), (new, "f")] {
        assert_eq!(query(&server.url(), "SELECT pg_is_in_recovery()").await?.concat(), [Some(expected.to_owned())]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn early_login_keeps_none_of_the_reserved_connections() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    let settings = vec![("superuser_reserved_connections".to_owned(), "49".to_owned())];
    let standby = primary.standby(StandbyOptions { settings, ..StandbyOptions::default() }).await?;
    let _promote = after_early_login(format!("{}&application_name=early", standby.url()).into()).await?;
    eventually(WAIT_TIMEOUT, "the session to end", async || {
        let sessions =
            query(&standby.url(), "SELECT pid FROM pg_stat_activity WHERE application_name = 'early'").await?;
        ensure!(sessions.is_empty(), "{sessions:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn early_login_that_has_fallen_silent_is_replaced_in_the_same_call() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    let standby = primary.standby(StandbyOptions::default()).await?;
    let promote = after_early_login(format!("{}&application_name=early", standby.url()).into()).await?;
    let backend = query(&standby.url(), "SELECT pid FROM pg_stat_activity WHERE application_name = 'early'").await?;
    let backend = Pid::from_raw(backend.concat().pop().flatten().context("no session")?.parse()?).context("a pid")?;
    kill_process(backend, Signal::STOP)?;
    let observed = promote.observe().await;
    kill_process(backend, Signal::CONT)?;
    expect_not_done(observed).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_and_mariadb_pause_for_at_most_eight_round_trips() -> Result<()> {
    for product in [Product::Mariadb, Product::Mysql84] {
        let (mut daemon, [primary, replica]) = (FarDaemon::default(), Mysql::pair(product).await?);
        let urls = [daemon.reach(&primary.url()).await?, daemon.reach(&replica.url()).await?];
        let count = daemon.switch_over(steps("mysql", "source", urls), Some("read_only = 1"), "read_only = 0").await?;
        assert!(count <= 8, "{count}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_pauses_for_at_most_four_round_trips() -> Result<()> {
    let (mut daemon, master) = (FarDaemon::default(), Redis::primary(RedisOptions::default()).await?);
    let replica = Redis::primary(RedisOptions::default()).await?;
    replica.call::<()>(&["REPLICAOF", "127.0.0.1", &master.port().to_string()]).await?;
    replica.wait_online().await?;
    // As the daemon's probes do. With any channel, the promotion must look for sentinels.
    let mut subscriber = redis::Client::open(replica.url())?.get_async_pubsub().await?;
    subscriber.subscribe("news").await?;
    let urls = [daemon.reach(&master.url()).await?, daemon.reach(&replica.url()).await?];
    let count = daemon.switch_over(steps("redis", "master", urls), Some("1000000"), "REPLICAOF").await?;
    assert!(count <= 4, "{count}");
    Ok(())
}
