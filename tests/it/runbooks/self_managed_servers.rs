//! The example self-managed-servers.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kernel::report::view::StepStateView::{Failed, Parked, Skipped};
use tempfile::TempDir;
use tokio::net::TcpListener;

use super::example_env::{ExampleEnv, FinishedRun, TcpSink, assert_done_except};
use super::external::received_values;
use super::external::{make_executable, psql};
use fleet::aws::moto::Moto;
use fleet::child::{Proc, command};
use fleet::servers::dns::Dns;
use fleet::servers::http_app::{LocalApp, MockResponse};
use fleet::servers::postgres::{PASSWORD, PgOptions, Postgres, bin_dir};
use fleet::servers::prometheus::Prometheus;
use fleet::{eventually, scratch_dir};

const EAST: &str = "us-east-1";
const BUCKET: &str = "client-sites-backups";
/// Long enough for a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The fixture that all client-sites tests share.
struct Firm {
    example: ExampleEnv,
    site: LocalApp,
    slack: LocalApp,
    status_page: LocalApp,
    /// The target that Prometheus scrapes.
    servers: LocalApp,
    /// The database, and the spare server.
    db1: Postgres,
    db2: Postgres,
    dns: Dns,
    moto: Moto,
    /// The load balancer, which only has to accept a probe's connections.
    balancer: Option<TcpSink>,
    /// The remaining targets, which no test changes.
    _others: (LocalApp, Prometheus),
    /// The directory of the runbook's scripts and their output.
    scripts_dir: TempDir,
}

impl Firm {
    async fn start() -> Result<Self> {
        let zone = ["@ 60 IN A 203.0.113.10", "db 60 IN CNAME db1", "db1 60 IN A 127.0.0.1", "db2 60 IN A 127.0.0.1"];
        let (moto, db1, db2, dns) = tokio::try_join!(
            Moto::start(),
            Postgres::primary(PgOptions::default()),
            Postgres::primary(PgOptions::default()),
            Dns::start("production.example", &zone),
        )?;
        let (site, slack, status_page, others, servers) = tokio::try_join!(
            LocalApp::start("site"),
            LocalApp::start("slack"),
            LocalApp::start("status"),
            LocalApp::start("others"),
            LocalApp::start("servers"),
        )?;
        servers.set_path("/metrics", Some(disk_metrics(50)));
        let prometheus = Prometheus::start(&format!("127.0.0.1:{}", servers.port()), None).await?;
        let balancer = TcpSink::bind().await?;
        let scripts_dir = scratch_dir("firm")?;
        let mut example = ExampleEnv::load("self-managed-servers")?;
        for host in ["api", "analytics", "dev", "backup-server"] {
            example.replace(&format!("https://{host}.production.example"), &others.url_for(""))?;
        }
        for client in ["client-one", "client-two"] {
            example.replace(&format!("https://{client}.example/"), &others.url_for(&format!("/{client}")))?;
        }
        example.replace("https://production.example", &site.url_for(""))?;
        example.replace("https://status.example.com", &status_page.url_for(""))?;
        example.replace("lb.production.example:443", balancer.address())?;
        example.replace("http://monitoring.production.example:9090", &prometheus.url())?;
        example.replace("198.51.100.53:53", &dns.addr().to_string())?;
        example.replace("primary = \"db1.production.example", &format!("primary = \"127.0.0.1:{}", db1.port()))?;
        example.replace("spare = \"db2.production.example", &format!("spare = \"localhost:{}", db2.port()))?;
        for (host, local) in [("test1", "127.0.0.1:9"), ("test2", "localhost:9")] {
            example.replace(&format!("{host}.production.example"), local)?;
        }
        example.replace("ports = [443, 5432]", &format!("ports = [{}]", db2.port()))?;
        example.replace("/opt/client-sites", &scripts_dir.path().display().to_string())?;
        example.replace("https://git.example/client-sites", &scripts_dir.path().display().to_string())?;
        let script = |name: &str| scripts_dir.path().join("scripts").join(name).display().to_string();
        example.replace("/usr/bin/pnpm", &script("pnpm.sh"))?;
        example.replace("/usr/bin/ssh", &script("ssh.sh"))?;
        example.replace("/usr/bin/terraform", &script("terraform.sh"))?;
        let block_ip = Path::new(env!("CARGO_MANIFEST_DIR")).join("config/examples/self-managed-servers/block-ip.sh");
        let block_ip = std::fs::read_to_string(block_ip)?.replace("/usr/bin/ssh", &script("ssh.sh"));
        make_executable(&example.write_file("/etc/failoverd/block-ip.sh", &block_ip)?)?;
        example.write_file("/etc/failoverd/database.url", &db1.url())?;
        example.write_file("/etc/failoverd/dns.key", &dns.key().secret)?;
        example.write_file("/etc/failoverd/slack.url", &slack.url())?;
        example.replace_pagerduty("arn:aws:sns:us-east-1:123456789012:pagerduty")?;
        example.write_file("/etc/failoverd/status-page.authorization", "Bearer canary")?;
        example.env(moto.env());
        // At the fast interval, these probes would exceed the AWS rate limit.
        let slow_interval = |probe: &str| (format!("FAILOVERD__PROBES__{probe}-BACKUP__INTERVAL"), "10s".to_owned());
        example.env(["DAILY", "WEEKLY"].map(slow_interval));
        example.speed_up();
        let firm = Self {
            example,
            site,
            slack,
            status_page,
            servers,
            db1,
            db2,
            dns,
            moto,
            balancer: Some(balancer),
            _others: (others, prometheus),
            scripts_dir,
        };
        firm.seed_databases().await?;
        firm.install_scripts()?;
        Ok(firm)
    }

    async fn seed_databases(&self) -> Result<()> {
        let url = self.db1.url();
        psql(
            &url,
            "CREATE ROLE firm_app LOGIN; CREATE TABLE clients (id serial PRIMARY KEY, name text) PARTITION BY RANGE (id)",
        )?;
        psql(&url, "CREATE TABLE clients_all PARTITION OF clients DEFAULT")?;
        psql(&url, "INSERT INTO clients SELECT i, 'client ' || i FROM generate_series(1, 1000) i")?;
        psql(&url, "CREATE TABLE users (id int PRIMARY KEY, client int REFERENCES clients)")?;
        psql(&url, "INSERT INTO users SELECT i, i FROM generate_series(1, 500) i")?;
        psql(&url, "GRANT SELECT, INSERT, UPDATE, DELETE ON clients, users TO firm_app")?;
        psql(&self.db2.url(), "CREATE ROLE firm_app LOGIN")?;
        let dump = self.dump("daily.dump")?;
        // Only the archive has this client.
        psql(&url, "INSERT INTO clients VALUES (1001, 'client 1001')")?;
        self.dump("archive.dump")?;
        self.moto.cli(EAST, &["s3api", "create-bucket", "--bucket", BUCKET]).await?;
        for key in ["daily/db-2026.dump", "weekly/db-2026.dump"] {
            let put = ["s3api", "put-object", "--bucket", BUCKET, "--key", key, "--body", &dump];
            self.moto.cli(EAST, &put).await?;
        }
        self.moto.cli(EAST, &["sns", "create-topic", "--name", "pagerduty"]).await?;
        Ok(())
    }

    /// Dumps the database into the directory of the scripts, and returns the path.
    fn dump(&self, name: &str) -> Result<String> {
        let path = self.scripts_dir.path().join(name).display().to_string();
        let output = command(bin_dir().join("pg_dump")).args(["-Fc", "-f", &path, "-d", &self.db1.url()]).output()?;
        ensure!(output.status.success(), "pg_dump: {}", String::from_utf8_lossy(&output.stderr));
        Ok(path)
    }

    /// Creates doubles of the scripts that the runbook mentions but does not include. They do what it describes, as far as is
    /// possible here, and log their invocation.
    fn install_scripts(&self) -> Result<()> {
        let bin = bin_dir().display().to_string();
        let home = self.scripts_dir.path().display().to_string();
        let pitr = format!("{bin}/pg_restore -d \"$DATABASE_URL\" {home}/archive.dump");
        let backup = format!(
            "mkdir -p {home}/backups\n{bin}/pg_dump -Fc -f {home}/backups/$FAILOVERD_RUN.dump \"$DATABASE_URL\""
        );
        let sql_command =
            |statement: &str| format!("{bin}/psql -XAtq -v ON_ERROR_STOP=1 -d \"$DATABASE_URL\" -c '{statement}'");
        let orphans = sql_command("SELECT count(*) FROM users WHERE client NOT IN (SELECT id FROM clients)");
        let empty = String::new;
        for (name, body) in [
            ("scripts/database/health-check.sh", sql_command("SELECT 1")),
            ("scripts/database/backup.sh", backup),
            ("scripts/database/verify.sh", sql_command("SELECT 1 / (count(*) > 0)::int FROM clients")),
            ("scripts/database/find-corruption.sh", orphans),
            ("scripts/database/restore-pitr.sh", pitr),
            ("scripts/database/verify-backup.sh", format!("{bin}/pg_restore --list {home}/daily.dump")),
            ("scripts/database/test-restore.sh", empty()),
            ("scripts/deploy/failover.sh", empty()),
            ("scripts/deploy/emergency-deploy.sh", empty()),
            ("scripts/monitoring/check-lb.sh", empty()),
            ("scripts/security/audit-access.sh", "echo 17 logins from elsewhere".into()),
            ("scripts/security/check-unauthorized.sh", empty()),
            ("scripts/pnpm.sh", empty()),
            ("scripts/ssh.sh", empty()),
            ("scripts/terraform.sh", empty()),
        ] {
            let path = self.scripts_dir.path().join(name);
            std::fs::create_dir_all(path.parent().context("a folder")?)?;
            let short = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            std::fs::write(&path, format!("#!/bin/sh\nset -eu\necho {short} \"$@\" >>{home}/ran\n{body}\n"))?;
            make_executable(&path)?;
        }
        for arguments in [
            &["init", "--quiet"][..],
            &["add", "scripts"],
            &["-c", "user.name=Ada", "-c", "user.email=ada@example.com", "commit", "--quiet", "-m", "a recent change"],
        ] {
            let output = command("git").arg("-C").arg(self.scripts_dir.path()).args(arguments).output()?;
            ensure!(output.status.success(), "git: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(())
    }

    /// Returns the scripts that ran since the last call, with their arguments, in alphabetical order.
    fn take_invocations(&self) -> Result<Vec<String>> {
        let path = self.scripts_dir.path().join("ran");
        let text = std::fs::read_to_string(&path)?;
        std::fs::remove_file(&path)?;
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        lines.sort();
        Ok(lines)
    }

    fn slack_received(&self, needle: &str) -> bool {
        self.slack.recorded_requests().iter().any(|request| request.body.contains(needle))
    }

    /// Waits until the status page has received the resolution, after the intermediate stages.
    async fn wait_for_resolved(&self) -> Result<()> {
        eventually(TIMEOUT, "the end on the status page", async || {
            let stages = received_values(&self.status_page, "status")?.join(" ");
            ensure!(stages.ends_with("identified monitoring resolved"), "{stages}");
            Ok(())
        })
        .await
    }

    /// Returns the script invocations that make the spare server the database.
    fn switchover_invocations(&self) -> Vec<String> {
        let ssh = self.example.path("/etc/failoverd/ssh.conf");
        let restart =
            |host: &str| format!("ssh.sh -F {} {host} sudo systemctl restart client-sites.target", ssh.display());
        vec![
            "pnpm.sh test:integration".into(),
            restart("backup-server.production.example"),
            restart("production.example"),
            "restore-pitr.sh latest".into(),
            "terraform.sh -chdir=infra/database apply -input=false -auto-approve".into(),
            "verify.sh".into(),
        ]
    }

    async fn wait_for_task(&self, step: &str) -> Result<String> {
        let task_message = |status: &kernel::report::view::StatusView| {
            status.tasks.iter().find(|task| task.step.as_str() == step).map(|task| task.message.clone())
        };
        let status = self.example.wait_for_status("the task", |status| task_message(status).is_some()).await?;
        task_message(&status).context("it was there")
    }
}

/// Returns the exporters' metrics for a current archive, and a disk that is `used_percent` full.
fn disk_metrics(used_percent: u32) -> MockResponse {
    let body = format!(
        "node_filesystem_size_bytes{{mountpoint=\"/\"}} 100\nnode_filesystem_avail_bytes{{mountpoint=\"/\"}} {}\n\
         pg_stat_archiver_last_archive_age 20\n",
        100 - used_percent
    );
    MockResponse { body, ..MockResponse::status(200) }
}

/// Returns the last lines of a job's output.
fn output_of(finished: &FinishedRun, step: &str) -> String {
    let steps = finished.run.steps.iter().filter(|view| view.name.as_str() == step);
    steps.map(|view| view.output.join("\n")).collect()
}

/// Waits until a name resolves to `to`.
async fn wait_for_dns(dns: &Dns, name: &str, record: &str, to: &str) -> Result<()> {
    eventually(TIMEOUT, name, async || {
        let records = dns.dig(name, record).await?;
        ensure!(records == [to], "{records:?}");
        Ok(())
    })
    .await
}

fn prompted_steps(finished: &FinishedRun) -> Vec<&str> {
    finished.prompted.iter().map(String::as_str).collect()
}

const COUNTS: &str = "SELECT (SELECT count(*) FROM clients) || ' ' || (SELECT count(*) FROM users)";

/// Scenario 1. The daily dump would lose a client.
#[tokio::test]
#[ignore = "make faults"]
async fn lost_database_is_restored_from_backup() -> Result<()> {
    let mut firm = Firm::start().await?;
    let pager = firm.moto.create_inbox(EAST, "pagerduty").await?;
    firm.example.write_config().await?;
    let _daemon = firm.example.start().await?;
    firm.db1.kill9();
    let finished = firm.example.approve("database-lost").await?;
    let others = [
        ("server-status", Failed),
        ("db.dump", Skipped),
        ("db.restore", Skipped),
        ("db.fence", Failed),
        ("review", Parked),
    ];
    assert_done_except(&finished, &others)?;
    assert_eq!(prompted_steps(&finished), ["db.accept-loss"]);
    assert_eq!(psql(&firm.db2.url(), COUNTS)?, "1001 500");
    assert_eq!(firm.dns.dig("db.production.example", "CNAME").await?, ["localhost."]);
    let mut expected = firm.switchover_invocations();
    expected.push("health-check.sh".into());
    expected.sort();
    assert_eq!(firm.take_invocations()?, expected);
    ensure!(firm.slack_received("CRITICAL database-lost"), "{:?}", firm.slack.recorded_requests());
    firm.wait_for_resolved().await?;
    pager.wait_for(TIMEOUT, "database-lost").await?;
    let message = firm.wait_for_task("review").await?;
    ensure!(message.contains("Review the backups"), "{message}");
    Ok(())
}

/// Scenario 1 without a usable archive. A second restore would overwrite the former database.
#[tokio::test]
#[ignore = "make faults"]
async fn dump_is_restored_on_request_and_never_over_the_former_database() -> Result<()> {
    let mut firm = Firm::start().await?;
    firm.example.write_config().await?;
    let _daemon = firm.example.start().await?;
    let finished = firm.example.execute("restore-lost-database", &[("from", "dump")]).await?;
    assert_done_except(&finished, &[("db.replay", Skipped), ("db.newest", Skipped), ("review", Parked)])?;
    assert_eq!(psql(&firm.db2.url(), COUNTS)?, "1000 500");
    firm.take_invocations()?;
    let again = ["execute", "replace-database", "--yes", "--anyway"];
    eventually(TIMEOUT, "the second run to start", async || firm.example.run_ok(&again).await).await?;
    let waits = |status: &kernel::report::view::StatusView| {
        let mut steps = status.run.iter().flat_map(|run| &run.steps);
        steps.any(|step| step.name.as_str() == "empty" && !step.state.is_terminal() && !step.detail.is_empty())
    };
    firm.example.wait_for_status("the run to wait for an empty server", waits).await?;
    assert_eq!(psql(&firm.db1.url(), COUNTS)?, "1001 500");
    Ok(())
}

/// Scenario 2.
#[tokio::test]
async fn backup_server_takes_over() -> Result<()> {
    let mut firm = Firm::start().await?;
    firm.example.write_config().await?;
    firm.example.dry_run("switch-to-backup-server", &[]).await?;
    let _daemon = firm.example.start().await?;
    firm.site.set(Some(MockResponse::status(502)));
    let (dns, site) = (&firm.dns, &firm.site);
    let moved = async {
        wait_for_dns(dns, "production.example", "A", "203.0.113.20").await?;
        // The name now resolves to the backup server.
        site.set(None);
        anyhow::Ok(())
    };
    let (finished, moved) = tokio::join!(firm.example.approve("server-failure"), moved);
    moved?;
    assert_done_except(&finished?, &[("way-back", Parked)])?;
    for endpoint in ["/health", "/login", "/status"] {
        ensure!(firm.site.request_count_for(endpoint) > 0, "{endpoint} was not looked at");
    }
    assert_eq!(firm.take_invocations()?, ["check-lb.sh", "failover.sh"]);
    let sentinel = firm.dns.dig("_failoverd.production.example", "TXT").await?;
    ensure!(sentinel.len() == 1, "{sentinel:?}");
    firm.wait_for_resolved().await
}

/// Scenario 3, and the monthly test of the backups.
#[tokio::test]
#[ignore = "make faults"]
async fn damaged_data_is_restored_selected_and_corrected() -> Result<()> {
    let mut firm = Firm::start().await?;
    firm.example.write_config().await?;
    for plan in ["test-backup", "correct-by-hand"] {
        firm.example.dry_run(plan, &[]).await?;
    }
    firm.example.dry_run("restore-table", &[("table", "clients")]).await?;
    let _daemon = firm.example.start().await?;
    let live = firm.db1.url();

    let finished = firm.example.execute("test-backup", &[]).await?;
    assert_done_except(&finished, &[])?;
    assert_eq!(firm.take_invocations()?, ["test-restore.sh", "verify-backup.sh"]);

    // Option B.
    psql(&live, "ALTER TABLE users DROP CONSTRAINT users_client_fkey; DELETE FROM clients")?;
    let finished = firm.example.execute("restore-table", &[("table", "clients")]).await?;
    assert_done_except(&finished, &[])?;
    assert_eq!(prompted_steps(&finished), ["accept-loss", "assess.scope"]);
    assert_eq!(psql(&live, COUNTS)?, "1000 500");
    assert_eq!(psql(&live, "SELECT has_table_privilege('firm_app', 'clients', 'INSERT')")?, "t");
    assert_eq!(output_of(&finished, "assess.find"), "500", "the users without a client");
    let snapshot = firm.scripts_dir.path().join(format!("backups/{}.dump", finished.run.id));
    ensure!(snapshot.exists(), "no snapshot of what was damaged");

    psql(&live, "ALTER TABLE users ADD FOREIGN KEY (client) REFERENCES clients; DROP TABLE clients CASCADE")?;
    let finished = firm.example.execute("restore-table", &[("table", "clients")]).await?;
    assert_done_except(&finished, &[("exists", Failed), ("stop-writes", Skipped), ("assess.find", Failed)])?;
    assert_eq!(psql(&live, COUNTS)?, "1000 500");
    let parts = "SELECT nextval('clients_id_seq'), (SELECT count(*) FROM clients_all), \
                 (SELECT convalidated FROM pg_constraint WHERE conname = 'users_client_fkey')";
    assert_eq!(psql(&live, parts)?, "1001|1000|t");

    // Option C.
    let finished = firm.example.execute("correct-by-hand", &[]).await?;
    assert_done_except(&finished, &[])?;
    assert_eq!(prompted_steps(&finished), ["assess.scope", "correct"]);

    // Option A.
    psql(&live, "UPDATE clients SET name = 'wrong'")?;
    firm.take_invocations()?;
    // The rows are compared with the earlier counts.
    let at = jiff::Timestamp::from_second(jiff::Timestamp::now().as_second())?.to_string();
    let finished = firm.example.execute("restore-point-in-time", &[("at", &at)]).await?;
    assert_done_except(&finished, &[("db.dump", Skipped), ("db.restore", Skipped), ("new-spare", Parked)])?;
    assert_eq!(prompted_steps(&finished), ["assess.scope", "db.accept-loss"]);
    ensure!(firm.take_invocations()?.contains(&format!("restore-pitr.sh {at}")));
    assert_eq!(psql(&firm.db2.url(), "SELECT count(*) FROM clients WHERE name LIKE 'client %'")?, "1001");
    assert_eq!(firm.dns.dig("db.production.example", "CNAME").await?, ["localhost."]);
    let refused = psql(&live, "DELETE FROM clients").expect_err("the old database takes writes");
    ensure!(refused.to_string().contains("read-only transaction"), "{refused}");
    Ok(())
}

/// Scenario 4.
#[tokio::test]
#[ignore = "make faults"]
async fn breach_is_contained_and_assessed() -> Result<()> {
    let mut firm = Firm::start().await?;
    psql(&firm.db1.url(), &format!("CREATE ROLE \"web-app\" LOGIN PASSWORD '{PASSWORD}'"))?;
    let attacker_url = firm.db1.url().replace("postgres:", "web-app:").replace("web-app://", "postgres://");
    let log = tempfile::NamedTempFile::new()?;
    let mut session = command(bin_dir().join("psql"));
    session.args(["-XAtq", "-d", &attacker_url, "-c", "SELECT pg_sleep(300)"]);
    let mut session = Proc::start("psql", session, log.path())?;
    let sessions = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'web-app'";
    eventually(TIMEOUT, "the session", async || {
        ensure!(psql(&firm.db1.url(), sessions)? == "1", "not yet");
        Ok(())
    })
    .await?;
    let pager = firm.moto.create_inbox(EAST, "pagerduty").await?;
    firm.example.write_config().await?;
    let parameters = [("role", "web-app"), ("ip", "198.51.100.7")];
    firm.example.dry_run("security-breach", &parameters).await?;
    let _daemon = firm.example.start().await?;
    let stdout = firm.example.run_ok(&["declare", "SECURITY", "web-app is used from elsewhere"]).await?;
    let incident = stdout.split_whitespace().next().context("the incident")?;
    pager.wait_for(TIMEOUT, "used from elsewhere").await?;

    let finished = firm.example.execute_with("security-breach", &parameters, &["--incident", incident]).await?;
    assert_done_except(&finished, &[])?;
    assert_eq!(prompted_steps(&finished), ["assess", "isolate", "revoke-others"]);
    session.wait_exit(TIMEOUT).await?;
    assert_eq!(psql(&firm.db1.url(), sessions)?, "0");
    let refused = psql(&attacker_url, "SELECT 1").expect_err("the role may log in");
    ensure!(refused.to_string().contains("not permitted to log in"), "{refused}");
    let invocations = firm.take_invocations()?;
    for host in ["lb", "backup-server"] {
        let blocked = format!("{host}.production.example sudo ip route replace blackhole 198.51.100.7");
        ensure!(invocations.iter().any(|line| line.ends_with(&blocked)), "{invocations:?}");
    }
    ensure!(invocations.contains(&"check-unauthorized.sh".to_owned()), "{invocations:?}");
    assert_eq!(output_of(&finished, "access"), "17 logins from elsewhere");
    ensure!(output_of(&finished, "changes").contains("a recent change"));
    assert_eq!(invocations.iter().filter(|line| line.contains("journalctl")).count(), 3);
    let follow_ups = firm.example.run_ok(&["follow-up", "list"]).await?;
    ensure!(follow_ups.contains("notify clients"), "{follow_ups}");
    firm.example.run_ok(&["close", incident]).await.map(drop)
}

/// Scenario 5.
#[tokio::test]
#[ignore = "make faults"]
async fn everything_is_rebuilt_elsewhere() -> Result<()> {
    let mut firm = Firm::start().await?;
    firm.example.write_config().await?;
    let _daemon = firm.example.start().await?;
    firm.db1.kill9();
    firm.site.set(Some(MockResponse::status(503)));
    let balancer = firm.balancer.take().context("the load balancer")?.address().to_owned();
    let (dns, site) = (&firm.dns, &firm.site);
    let moved = async {
        wait_for_dns(dns, "production.example", "A", "203.0.113.20").await?;
        site.set(None);
        // An operator has replaced the lost load balancer.
        anyhow::Ok(TcpListener::bind(&balancer).await?)
    };
    let (finished, moved) = tokio::join!(firm.example.approve("infrastructure-lost"), moved);
    let finished = finished?;
    let _balancer = moved?;
    let mut others = vec![("db.dump", Skipped), ("db.restore", Skipped), ("db.fence", Failed)];
    // The run does not wait for these tasks, so it may finish before they are done.
    let open_tasks = ["integrations", "new-backup"];
    others.extend(open_tasks.iter().filter(|task| !finished.prompted.contains(**task)).map(|task| (*task, Parked)));
    assert_done_except(&finished, &others)?;
    let prompted: Vec<&str> = prompted_steps(&finished).into_iter().filter(|step| !open_tasks.contains(step)).collect();
    assert_eq!(prompted, ["certificates", "db.accept-loss", "load-balancers"]);
    assert_eq!(psql(&firm.db2.url(), COUNTS)?, "1001 500");
    assert_eq!(firm.dns.dig("db.production.example", "CNAME").await?, ["localhost."]);
    let clone = firm.example.path("/var/lib/failoverd/rebuild");
    let pnpm = |subcommand: &str| format!("pnpm.sh {subcommand}");
    let mut expected = firm.switchover_invocations();
    expected.extend([pnpm("build"), pnpm("install"), pnpm("test")]);
    expected.extend(["emergency-deploy.sh", "failover.sh"].map(str::to_owned));
    expected.sort();
    assert_eq!(firm.take_invocations()?, expected);
    ensure!(clone.join(".git").exists(), "no clone");
    firm.wait_for_resolved().await
}

/// The critical alerts, measured by a real Prometheus.
#[tokio::test]
#[ignore = "make faults"]
async fn full_disk_only_alerts() -> Result<()> {
    let mut firm = Firm::start().await?;
    firm.example.write_config().await?;
    let _daemon = firm.example.start().await?;
    firm.servers.set_path("/metrics", Some(disk_metrics(95)));
    eventually(TIMEOUT, "the chat to be told of the disk", async || {
        ensure!(firm.slack_received("resources"), "not yet");
        Ok(())
    })
    .await?;
    let status = firm.example.wait_for_status("the disk", |status| {
        status.probes.iter().any(|probe| probe.name.as_str() == "disk" && !probe.why.is_empty())
    });
    let status = status.await?;
    ensure!(status.run.is_none(), "{:?}", status.run);
    Ok(())
}
