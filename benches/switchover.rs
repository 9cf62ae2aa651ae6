//! The pause in writes during a switchover, beside a hand-written script and Patroni on the same kind of servers.
//!
//! The pause is the longest time between two acknowledgements of clients that try both regions in turn. Both sides are
//! checked for lost writes.

use std::collections::HashSet;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::support::harness;
use crate::support::stats::{ResultsTable, Series, format_goal, format_ms};
use crate::support::steps::print_last_run;
use fleet::child::{command, run};
use fleet::inject::line::Line;
use fleet::servers::mysql::Product;
use fleet::servers::patroni::{Cluster, Member, Version};
use fleet::servers::postgres::query;
use fleet::two_way::database::Database;
use fleet::two_way::mysql::MysqlPair;
use fleet::two_way::pairs::{PostgresPair, RedisPair};
use fleet::two_way::writers::{self, Writers, longest_pause};
use fleet::two_way::{TIMEOUT, Testbed, local_urls, public_urls, set_distance};
use fleet::wait_until;

/// The round trips between the daemon or the script and the regions, and between those, in milliseconds.
const DISTANCES: [u64; 3] = [0, 80, 150];
/// The most round trips by which the distance may lengthen the pause.
const MAX_ROUND_TRIPS: f64 = 8.0;
/// The script needs new servers for each round.
const SCRIPT_ROUNDS: usize = 3;

/// Patroni takes several seconds to restart its former leader.
const PATRONI_ROUNDS: usize = 5;

/// Runs the benchmark and prints its results.
pub async fn bench(rounds: usize) -> Result<()> {
    let title = format!("switchover: pause in writes, {rounds} rounds, none of which has lost one");
    let mut table = ResultsTable::new(&title, &["what", "round trip", "median", "longest"]);
    let mut goals = Vec::new();
    let mut add_row = |what: String, distance: u64, series: &Series| {
        table.add_row(&[what, format!("{distance} ms"), format_ms(series.median()), format_ms(series.quantile(1.0))]);
    };
    for name in ["postgres", "mariadb", "redis"].into_iter().filter(|name| is_selected(name)) {
        let ours = switch_by_daemon(name, rounds).await?;
        for (distance, pauses) in DISTANCES.into_iter().zip(&ours) {
            add_row(format!("{name}: failoverd switchover"), distance, pauses);
            if distance > 0 {
                let added = (pauses.median() - ours[0].median()) / distance as f64;
                let goal =
                    format!("{name} at {distance} ms: {added:.1} round trips more, of at most {MAX_ROUND_TRIPS}");
                goals.push(format_goal(added <= MAX_ROUND_TRIPS, &goal));
            }
            if name == "mariadb" {
                continue;
            }
            let mut script = Series::default();
            for _ in 0..rounds.min(SCRIPT_ROUNDS) {
                script.push(switch_by_script(name, Duration::from_millis(distance)).await?.as_secs_f64() * 1000.0);
            }
            add_row(format!("{name}: reference: benches/switchover.sh"), distance, &script);
            if name == "postgres" && distance > 0 {
                goals.push(format_goal(
                    pauses.median() <= script.median() / 2.0,
                    &format!("{name} at {distance} ms: half of the script's"),
                ));
            }
        }
    }
    for distance in DISTANCES.into_iter().filter(|_| is_selected("patroni")) {
        let pauses = switch_by_patroni(rounds.min(PATRONI_ROUNDS), Duration::from_millis(distance)).await?;
        add_row("postgres: reference: Patroni".into(), distance, &pauses);
    }
    table.print(&goals);
    Ok(())
}

/// True unless `FAILOVERD_BENCH_DATABASE` names another.
fn is_selected(database: &str) -> bool {
    std::env::var_os("FAILOVERD_BENCH_DATABASE").is_none_or(|only| only == database)
}

/// Returns the pauses at each of the [`DISTANCES`].
async fn switch_by_daemon(name: &str, rounds: usize) -> Result<Vec<Series>> {
    let (mut testbed, mut all) = (Testbed::start(harness::binary(), start(name).await?).await?, Vec::new());
    for distance in DISTANCES {
        testbed.set_distance(Duration::from_millis(distance)).await?;
        let mut pauses = Series::default();
        for _ in 0..rounds {
            pauses.push(testbed.switch_over().await?.as_secs_f64() * 1000.0);
            print_last_run(&testbed, "shop-switchover").await?;
        }
        all.push(pauses);
    }
    Ok(all)
}

/// Starts a pair of servers of the named kind.
async fn start(name: &str) -> Result<Box<dyn Database>> {
    Ok(match name {
        "redis" => Box::new(RedisPair::start().await?),
        "mariadb" => Box::new(MysqlPair::start(Product::Mariadb).await?),
        _ => Box::new(PostgresPair::start(&harness::binary()).await?),
    })
}

/// Switches a new pair of servers over with the script, and returns the pause.
async fn switch_by_script(name: &str, round_trip: Duration) -> Result<Duration> {
    let database = start(name).await?;
    set_distance(&*database, round_trip);
    let writers = Writers::start(database.connect(), local_urls(&*database), 0);
    wait_until(TIMEOUT, "writes", async || writers.acks().len() >= 100).await?;
    let mut script = command(Path::new(env!("CARGO_MANIFEST_DIR")).join("benches/switchover.sh"));
    script.arg(name).args(public_urls(&*database));
    let started = Instant::now();
    run(script, TIMEOUT).await?;
    let count = writers.acks().len();
    wait_until(TIMEOUT, "writes in the other region", async || writers.acks().len() >= count + 10).await?;
    let acks = writers.stop().await;
    let stored = database.stored_ids(1).await?;
    ensure!(acks.iter().all(|ack| stored.contains(&ack.id)), "the script has lost writes");
    Ok(longest_pause(&acks, started))
}

/// Sends the request of `patronictl switchover` to a cluster of two members, and returns the pauses. The distance is
/// between the members. Each has etcd beside it, which no real cluster could offer.
async fn switch_by_patroni(rounds: usize, round_trip: Duration) -> Result<Series> {
    let (cluster, mut pauses) = (Cluster::start("member", Version::Three, None).await?, Series::default());
    for proxy in cluster.members.iter().flat_map(|member| [&member.entry, &member.api_entry]) {
        proxy.set_line(Line { round_trip, counter: None });
    }
    query(&cluster.leader().await?.url(), "CREATE TABLE writes (id bigint PRIMARY KEY)").await?;
    let writers = Writers::start(writers::postgres, cluster.members.iter().map(Member::url).collect(), 0);
    let wait_for_writes = async || {
        let count = writers.acks().len();
        wait_until(TIMEOUT, "writes to Patroni", async || writers.acks().len() >= count + 100)
            .await
            .context(cluster.log())
    };
    wait_for_writes().await?;
    for _ in 0..rounds {
        let (started, request) =
            (Instant::now(), json!({ "leader": String::from_utf8(cluster.leader_name().await?)? }));
        cluster
            .wait_for("a switchover", async || cluster.call(reqwest::Method::POST, "/switchover", &request).await)
            .await?;
        wait_for_writes().await?;
        pauses.push(longest_pause(&writers.acks(), started).as_secs_f64() * 1000.0);
        cluster.wait_for("both members", async || cluster.check_replicas().await).await?;
    }
    let acks = writers.stop().await;
    let stored = query(&cluster.leader().await?.url(), "SELECT id FROM writes").await?;
    let stored: HashSet<String> = stored.into_iter().flatten().flatten().collect();
    ensure!(acks.iter().all(|ack| stored.contains(&ack.id.to_string())), "Patroni has lost writes");
    Ok(pauses)
}
