//! The CPU time that a probe of a database costs `failoverd` and a PostgreSQL server, beside Debian's Prometheus exporters
//! limited to replication.
//!
//! The probes have the default interval, so the figures include the login and the other checks of every tenth attempt.

use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::detection::cores::cpu_time;
use crate::detection::cost::format_micros;
use crate::support::harness::Harness;
use crate::support::stats::{ResultsTable, format_goal, format_ratio};
use fleet::child::{Proc, command, unprivileged_ids};
use fleet::servers::mysql::{self, Mysql, Product};
use fleet::servers::postgres::{PASSWORD, PgOptions, Postgres, StandbyOptions, chown_to_postgres};
use fleet::servers::redis::{Redis, RedisOptions};
use fleet::two_way::agent::secret_reference;
use fleet::{START_TIMEOUT, port, scratch_dir};

const PROBES: u32 = 100;
/// The rate of that many probes.
const SCRAPE_INTERVAL: Duration = Duration::from_millis(20);
const SCRAPES: u32 = 300;
/// Each connection of a probe is replaced once in this time.
const WINDOW: Duration = Duration::from_secs(20);
const MAX_OWN_RATIO: f64 = 0.25;
const MAX_SERVER_MICROS: f64 = 500.0;
/// The unit of the times in `/proc/PID/stat`.
const MICROS_PER_TICK: f64 = 10_000.0;

/// What postgres_exporter reads in the place of its default metrics.
const REPLICATION_QUERIES: &str = "
replication:
  query: |
    SELECT pg_is_in_recovery()::int AS is_replica,
      CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - '0/0' AS position,
      (SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming') AS standbys,
      (SELECT count(*) FROM pg_stat_wal_receiver WHERE status = 'streaming') AS sources
  metrics:
    - is_replica: { usage: GAUGE, description: role }
    - position: { usage: GAUGE, description: position }
    - standbys: { usage: GAUGE, description: standbys }
    - sources: { usage: GAUGE, description: sources }
";

/// Microseconds for each probe.
struct Cost {
    own: f64,
    server: Option<f64>,
}

/// A server, and the exporter for it.
struct Subject {
    name: &'static str,
    /// The key of the probe.
    kind: &'static str,
    url: String,
    postmaster: Option<i32>,
    exporter: Command,
    /// The beginning of a line that shows that the exporter has read the server.
    proof: &'static str,
}

/// Runs the benchmark and prints its results.
pub async fn bench() -> Result<()> {
    let dir = scratch_dir("databases")?;
    let settings = vec![("max_connections".to_owned(), (3 * PROBES).to_string())];
    let postgres = Postgres::primary(PgOptions { settings, ..PgOptions::default() }).await?;
    // The servers of the tests hash their password only once, and a login then costs less than a user's.
    postgres.sql(&format!("ALTER ROLE postgres PASSWORD '{PASSWORD}'")).await?;
    let _standby = postgres.standby(StandbyOptions::default()).await?;
    let (_pooler, pooler_port) = start_pgbouncer(dir.path(), postgres.port()).await?;
    let (mysql, redis) = (Mysql::primary(Product::Mariadb).await?, Redis::primary(RedisOptions::default()).await?);
    let subjects = [
        postgres_subject("PostgreSQL", &postgres, postgres.url(), dir.path())?,
        postgres_subject("PostgreSQL behind PgBouncer", &postgres, postgres.url_through(pooler_port), dir.path())?,
        mysql_subject(&mysql)?,
        redis_subject(&redis),
    ];
    let headings = ["", "failoverd", "exporter", "ratio", "server with failoverd", "with the exporter"];
    let (mut table, mut goals) = (ResultsTable::new("databases: CPU time for one probe", &headings), Vec::new());
    for subject in subjects {
        let name = subject.name;
        let (ours, exporter) = (measure_failoverd(&subject).await?, measure_exporter(subject).await?);
        let [own, other] = [ours.own, exporter.own].map(format_micros);
        let [server, other_server] =
            [ours.server, exporter.server].map(|cost| cost.map(format_micros).unwrap_or_default());
        table.add_row(&[name.to_owned(), own, other, format_ratio(ours.own, exporter.own), server, other_server]);
        let goal = format!("{name}: at most {MAX_OWN_RATIO} times the exporter's CPU time");
        goals.push(format_goal(ours.own <= MAX_OWN_RATIO * exporter.own, &goal));
        let goal = format!("{name}: at most {MAX_SERVER_MICROS} µs on the server");
        goals.extend(ours.server.map(|cost| format_goal(cost <= MAX_SERVER_MICROS, &goal)));
    }
    table.print(&goals);
    Ok(())
}

fn postgres_subject(name: &'static str, server: &Postgres, url: String, dir: &Path) -> Result<Subject> {
    let queries = dir.join("queries.yml");
    std::fs::write(&queries, REPLICATION_QUERIES)?;
    let mut exporter = command("prometheus-postgres-exporter");
    exporter.args(["--disable-default-metrics", "--disable-settings-metrics"]);
    exporter.args(["--no-collector.database", "--no-collector.bgwriter", "--extend.query-path"]).arg(queries);
    let address = url.split('?').next().unwrap_or_default();
    exporter.env("DATA_SOURCE_NAME", format!("{address}?sslmode=disable"));
    let pid_file = std::fs::read_to_string(server.data_dir().join("postmaster.pid"))?;
    let postmaster = Some(pid_file.lines().next().context("no PID")?.parse()?);
    Ok(Subject { name, kind: "postgres", url, postmaster, exporter, proof: "replication_position" })
}

fn mysql_subject(server: &Mysql) -> Result<Subject> {
    let url = reqwest::Url::parse(&server.url())?;
    let mut exporter = command("prometheus-mysqld-exporter");
    exporter.args(
        ["innodb_cmp", "innodb_cmpmem", "query_response_time"].map(|name| format!("--no-collect.info_schema.{name}")),
    );
    let (user, port) = (url.username(), url.port().context("no port")?);
    exporter.env("DATA_SOURCE_NAME", format!("{user}:{}@(127.0.0.1:{port})/", mysql::PASSWORD));
    Ok(Subject { name: "MariaDB", kind: "mysql", url: server.url(), postmaster: None, exporter, proof: "mysql_up 1" })
}

fn redis_subject(server: &Redis) -> Subject {
    let mut exporter = command("prometheus-redis-exporter");
    exporter.args(["-redis-only-metrics", "-config-command=-", "-redis.addr", &server.url()]);
    Subject { name: "Redis", kind: "redis", url: server.url(), postmaster: None, exporter, proof: "redis_up 1" }
}

async fn start_pgbouncer(dir: &Path, server_port: u16) -> Result<(Proc, u16)> {
    let (port, home) = (port()?, dir.join("pgbouncer"));
    std::fs::create_dir(&home)?;
    std::fs::write(home.join("users"), format!("\"postgres\" \"{PASSWORD}\"\n"))?;
    let config = format!(
        "[databases]\npostgres = host=127.0.0.1 port={server_port}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n\
         listen_port = {port}\nunix_socket_dir =\nauth_type = scram-sha-256\nauth_file = users\n\
         pool_mode = transaction\nignore_startup_parameters = extra_float_digits\nmax_client_conn = {}\n",
        3 * PROBES
    );
    std::fs::write(home.join("pgbouncer.ini"), config)?;
    [dir, &home].into_iter().try_for_each(chown_to_postgres)?;
    let mut program = command("/usr/sbin/pgbouncer");
    program.arg("pgbouncer.ini").current_dir(&home);
    if let Some((user, group)) = unprivileged_ids("postgres")? {
        program.uid(user).gid(group);
    }
    Ok((start_listening("pgbouncer", program, port, dir).await?, port))
}

async fn start_listening(name: &str, program: Command, port: u16, dir: &Path) -> Result<Proc> {
    let mut process = Proc::start(name, program, &dir.join(format!("{name}.log")))?;
    process.wait_ready(START_TIMEOUT, "it to listen", async || Ok(TcpStream::connect(("127.0.0.1", port))?)).await?;
    Ok(process)
}

/// Returns the CPU time of a server with all its processes, also those that have ended.
fn server_time(postmaster: i32) -> Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{postmaster}/stat"))?;
    // `cutime` and `cstime`, counted from the state.
    let ended = stat.rsplit_once(") ").context("no state")?.1.split(' ').skip(13).take(2);
    let ended: f64 = ended.filter_map(|ticks| ticks.parse::<f64>().ok()).sum();
    let is_child = |pid: &i32| {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        stat.rsplit_once(") ").and_then(|(_, fields)| fields.split(' ').nth(1)?.parse().ok()) == Some(postmaster)
    };
    let processes = std::fs::read_dir("/proc")?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let running: f64 = processes.filter(is_child).chain([postmaster]).filter_map(|pid| cpu_time(pid).ok()).sum();
    Ok(running + ended * MICROS_PER_TICK)
}

/// Returns the CPU time that a process and the server use during `work`.
async fn measure(pid: i32, postmaster: Option<i32>, work: impl Future<Output = Result<()>>) -> Result<Cost> {
    let (server_before, own_before) = (postmaster.map(server_time).transpose()?, cpu_time(pid)?);
    work.await?;
    let (own, server) = (cpu_time(pid)? - own_before, postmaster.map(server_time).transpose()?);
    Ok(Cost { own, server: server.zip(server_before).map(|(after, before)| after - before) })
}

impl Cost {
    fn per(self, probes: f64) -> Self {
        Self { own: self.own / probes, server: self.server.map(|server| server / probes) }
    }
}

async fn measure_failoverd(subject: &Subject) -> Result<Cost> {
    let secret_dir = scratch_dir("url")?;
    let (kind, url) = (subject.kind, secret_reference(&secret_dir.path().join("url"), &subject.url)?);
    let probes: String = (0..PROBES).map(|number| format!("[probes.p{number}]\n{kind}.url = {url}\n")).collect();
    let harness = Harness::start("alert-only", &probes).await?;
    let before = harness.successful_probes().await?;
    let wait = async {
        tokio::time::sleep(WINDOW).await;
        Ok(())
    };
    let cost = measure(harness.daemon.pid(), subject.postmaster, wait).await?;
    Ok(cost.per((harness.successful_probes().await? - before) as f64))
}

async fn measure_exporter(Subject { mut exporter, postmaster, proof, .. }: Subject) -> Result<Cost> {
    let (port, dir) = (port()?, scratch_dir("exporter")?);
    exporter.arg(format!("--web.listen-address=127.0.0.1:{port}"));
    let exporter = start_listening("exporter", exporter, port, dir.path()).await?;
    let client = reqwest::Client::builder().no_proxy().build()?;
    let scrape = async || {
        let text = client.get(format!("http://127.0.0.1:{port}/metrics")).send().await?.text().await?;
        ensure!(text.lines().any(|line| line.starts_with(proof)), "the exporter fails:\n{}", exporter.log());
        Ok(())
    };
    scrape().await?;
    let scrapes = async {
        let mut ticks = tokio::time::interval(SCRAPE_INTERVAL);
        for _ in 0..SCRAPES {
            ticks.tick().await;
            scrape().await?;
        }
        Ok(())
    };
    Ok(measure(exporter.pid(), postmaster, scrapes).await?.per(SCRAPES.into()))
}
