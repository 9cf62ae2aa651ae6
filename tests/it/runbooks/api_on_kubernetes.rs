//! The incidents of the example api-on-kubernetes.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use kernel::report::view::StatusView;
use kernel::report::view::StepStateView::{Failed, Parked, Skipped};
use kube::Api;
use serde_json::{Value, json};

use super::example_env::{ExampleEnv, FinishedRun, TcpSink, assert_done_except};
use super::external::{create_db_at_port, jsonpath, kubectl, make_executable, psql, received_values};
use fleet::aws::cbor::AwsCbor;
use fleet::aws::moto::Moto;
use fleet::child::command;
use fleet::eventually;
use fleet::kube::{BACKUP_CONTEXT, Kube};
use fleet::servers::http_app::{LocalApp, MockResponse};
use fleet::servers::postgres::{PASSWORD, PgOptions, Postgres, bin_dir};
use fleet::servers::redis::{Redis, RedisOptions};

const EAST: &str = "us-east-1";
/// The region of the SNS topics.
const WEST: &str = "us-west-2";
const NAMESPACE: &str = "default";
const API: &str = "cardapp-api";
const HOST: &str = "cardapp.c9aky.us-east-1.rds.amazonaws.com";
/// Long enough for a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);
const VENDORS: [&str; 3] = ["charges", "issuer", "kyc"];
/// The time at which the keys leaked.
const LEAKED_AT: &str = "2026-02-05T10:14:00Z";

/// The fixture that all Cardapp tests share.
struct Cardapp {
    example: ExampleEnv,
    api: LocalApp,
    slack: LocalApp,
    status_page: LocalApp,
    db: Postgres,
    redis: Redis,
    moto: Moto,
    /// CloudWatch and AWS Health.
    _monitoring: AwsCbor,
    /// The mail relay, which only has to accept a probe's connections.
    _mail: TcpSink,
}

impl Cardapp {
    async fn start() -> Result<Self> {
        let (moto, db, redis, api, slack, status_page, monitoring) = tokio::try_join!(
            Moto::start(),
            Postgres::primary(PgOptions::default()),
            Redis::primary(RedisOptions::default()),
            LocalApp::start(EAST),
            LocalApp::start("slack"),
            LocalApp::start("status"),
            AwsCbor::start(),
        )?;
        for delay in ["rds_reboot", "rds_restore", "elasticache_reboot"] {
            moto.set_delay(delay, Duration::from_millis(100)).await?;
        }
        psql(&db.url(), "CREATE TABLE users AS SELECT 1 AS id")?;
        psql(&db.url(), "CREATE TABLE transactions AS SELECT 1 AS id, 'approved' AS status, now() AS created_at")?;
        psql(&db.url(), "CREATE TABLE audit_logs (key_id text, created_at timestamptz)")?;
        psql(&db.url(), "INSERT INTO audit_logs SELECT 'AKIA-OTHER', now() FROM generate_series(1, 5)")?;
        let mail = TcpSink::bind().await?;
        let mut example = ExampleEnv::load("api-on-kubernetes")?;
        example.replace("https://api.cardapp.example", &api.url_for(""))?;
        example.replace("https://admin.cardapp.example", &api.url_for("/admin"))?;
        example.replace("smtp.cardapp.example:587", mail.address())?;
        example.replace("https://status.example.net", &status_page.url_for(""))?;
        example.write_file("/etc/failoverd/database.url", &db.url_with_host(HOST))?;
        example.write_file("/etc/failoverd/redis.url", &redis.url())?;
        example.write_file("/etc/failoverd/slack.url", &slack.url())?;
        example.write_file("/etc/failoverd/probe.password", "probe")?;
        example.write_file("/etc/failoverd/status-page.authorization", "Bearer canary")?;
        // Every metric returns the same value: the CPU is idle, and 50 bytes of memory are enough.
        example.replace("below = 268435456", "below = 1")?;
        let times: Vec<Value> = (0..3).map(|n| json!({ "$time": 1_800_000_000 + 60 * n })).collect();
        let metric_data =
            json!({ "Id": "m1", "Timestamps": times, "Values": [50.0, 50.0, 50.0], "StatusCode": "Complete" });
        monitoring.set("GetMetricData", json!({ "MetricDataResults": [metric_data] }));
        monitoring.set("DescribeEvents", json!({ "events": [] }));
        let endpoint = format!("http://127.0.0.1:{}", monitoring.port());
        example.env(moto.env());
        let overrides = [
            ("AWS_ENDPOINT_URL_CLOUDWATCH", endpoint.as_str()),
            ("AWS_ENDPOINT_URL_HEALTH", endpoint.as_str()),
            // Fast probes would otherwise use up the rate limit that the plans need.
            ("FAILOVERD__LIMITS__AWS", "1000"),
            ("FAILOVERD__LIMITS__KUBERNETES", "1000"),
        ];
        example.env(overrides.map(|(name, value)| (name.to_owned(), value.to_owned())));
        example.speed_up();
        Ok(Self { example, api, slack, status_page, db, redis, moto, _monitoring: monitoring, _mail: mail })
    }

    /// Deploys the API with this many replicas and configures the cluster's context.
    async fn deploy_api(&mut self, kube: &Kube, replicas: i32) -> Result<()> {
        kube.create_deployment(NAMESPACE, API, replicas).await?;
        kube.wait_ready(NAMESPACE, API, replicas, TIMEOUT).await?;
        self.example.kubeconfig(&[("cardapp", kube)])
    }

    /// Creates the Multi-AZ instance.
    async fn create_database(&self) -> Result<()> {
        create_db_at_port(&self.moto, EAST, "cardapp", self.db.port()).await?;
        let change = [("DBInstanceIdentifier", "cardapp"), ("MultiAZ", "true"), ("ApplyImmediately", "true")];
        self.moto.query("rds", EAST, "ModifyDBInstance", &change).await.map(drop)
    }

    async fn create_secret(&self, name: &str, text: &str) -> Result<()> {
        let create = json!({ "Name": name, "SecretString": text, "ClientRequestToken": "x".repeat(32) });
        self.moto.json("secretsmanager", EAST, "secretsmanager.CreateSecret", create).await.map(drop)
    }

    /// Reads a secret with the AWS CLI.
    async fn read_secret(&self, name: &str) -> Result<String> {
        let secret = self.moto.cli(EAST, &["secretsmanager", "get-secret-value", "--secret-id", name]).await?;
        Ok(secret["SecretString"].as_str().context("a secret's text")?.to_owned())
    }

    /// Describes an instance with the AWS CLI.
    async fn describe_instance(&self, name: &str) -> Result<Value> {
        let args = ["rds", "describe-db-instances", "--db-instance-identifier", name];
        Ok(self.moto.cli(EAST, &args).await?["DBInstances"][0].clone())
    }

    /// Waits for the step's task, marks it as done, and returns its message.
    async fn complete_task(&self, step: &str) -> Result<String> {
        let status = self
            .example
            .wait_for_status("the task", |status| status.tasks.iter().any(|task| task.step.as_str() == step))
            .await?;
        let task = status.tasks.iter().find(|task| task.step.as_str() == step).context("it was there")?;
        self.example.run_ok(&["step", "done", step, "--run", task.run.as_str(), "--note", "done in the test"]).await?;
        Ok(task.message.clone())
    }

    fn slack_received(&self, needle: &str) -> bool {
        self.slack.recorded_requests().iter().any(|request| request.body.contains(needle))
    }
}

/// Runs a command with `redis-cli`.
fn redis_cli(redis: &Redis, arguments: &[&str]) -> Result<String> {
    let mut cli = command("redis-cli");
    let output = cli.args(["-h", "127.0.0.1", "-p", &redis.port().to_string()]).args(arguments).output()?;
    ensure!(output.status.success(), "redis-cli: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

async fn fetch_deployment(kube: &Kube) -> Result<Deployment> {
    let client = kube.client(BACKUP_CONTEXT).await?;
    Ok(Api::namespaced(client, NAMESPACE).get(API).await?)
}

async fn env_var(kube: &Kube, name: &str) -> Result<Option<String>> {
    let pod = fetch_deployment(kube).await?.spec.context("a spec")?.template.spec.context("a pod's spec")?;
    let variables = pod.containers.into_iter().flat_map(|container| container.env.unwrap_or_default());
    Ok(variables.into_iter().find(|variable| variable.name == name).and_then(|variable| variable.value))
}

fn prompted_steps(finished: &FinishedRun) -> Vec<&str> {
    finished.prompted.iter().map(String::as_str).collect()
}

/// A.2: the primary dies, and its standby takes over behind the same endpoint.
#[tokio::test]
async fn database_fails_over_to_standby() -> Result<()> {
    let mut cardapp = Cardapp::start().await?;
    cardapp.create_database().await?;
    cardapp.moto.cli(WEST, &["sns", "create-topic", "--name", "on-call"]).await?;
    let kube = Kube::fake().await?;
    cardapp.deploy_api(&kube, 2).await?;
    cardapp.example.write_config().await?;
    cardapp.example.dry_run("database-failover", &[]).await?;
    let _daemon = cardapp.example.start().await?;

    // Twenty sessions waiting for a lock cause a notification, but no action.
    let mut sessions = Vec::new();
    for _ in 0..21 {
        let mut psql = command(bin_dir().join("psql"));
        psql.args(["-XAtq", "-d", &cardapp.db.url(), "-c", "BEGIN; LOCK users; SELECT pg_sleep(60)"]);
        let log = tempfile::NamedTempFile::new()?;
        sessions.push((fleet::child::Proc::start("psql", psql, log.path())?, log));
    }
    eventually(TIMEOUT, "the chat to be told of blocked sessions", async || {
        ensure!(cardapp.slack_received("database-blocked"), "not yet");
        Ok(())
    })
    .await?;
    drop(sessions);
    psql(
        &cardapp.db.url(),
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query LIKE '%pg_sleep%' AND pid <> pg_backend_pid()",
    )?;
    ensure!(cardapp.moto.calls_of("RebootDBInstance").await?.is_empty(), "a failover ends what blocks, and all else");

    let pager = cardapp.moto.create_inbox(WEST, "on-call").await?;
    cardapp.api.set(Some(MockResponse::status(500)));
    cardapp.db.kill9();
    // RDS restarts the instance behind its endpoint, with all committed data.
    let (moto, db, api) = (&cardapp.moto, &mut cardapp.db, &cardapp.api);
    let recovery = async {
        eventually(TIMEOUT, "the reboot", async || {
            ensure!(!moto.calls_of("RebootDBInstance").await?.is_empty(), "not yet");
            Ok(())
        })
        .await?;
        db.restart().await?;
        api.set(None);
        anyhow::Ok(())
    };
    let (finished, recovered) = tokio::join!(cardapp.example.approve("database-down"), recovery);
    recovered?;
    assert_done_except(&finished?, &[])?;

    let instance = cardapp.describe_instance("cardapp").await?;
    assert_eq!(
        (&instance["AvailabilityZone"], &instance["DBInstanceStatus"]),
        (&json!("us-east-1b"), &json!("available"))
    );
    assert_eq!(psql(&cardapp.db.url(), "INSERT INTO users VALUES (2); SELECT count(*) FROM users")?, "2");
    pager.wait_for(TIMEOUT, "database-down").await?;
    eventually(TIMEOUT, "the status page to tell of the repair", async || {
        let stages = received_values(&cardapp.status_page, "status")?;
        ensure!(stages.iter().any(|stage| stage == "identified"), "{stages:?}");
        Ok(())
    })
    .await?;
    let follow_ups = cardapp.example.run_ok(&["follow-up", "list"]).await?;
    ensure!(follow_ups.contains("post-mortem") && follow_ups.contains("5 whys"), "{follow_ups}");
    Ok(())
}

/// A.3: the data is restored to a new instance, and the API switches to it.
#[tokio::test]
#[ignore = "make faults"]
async fn damaged_data_is_restored_to_new_instance() -> Result<()> {
    let mut cardapp = Cardapp::start().await?;
    cardapp.create_database().await?;
    let kube = Kube::fake().await?;
    cardapp.deploy_api(&kube, 4).await?;
    cardapp.moto.create_subnet_group(EAST, "cardapp-private").await?;
    let old = format!("postgresql://api:{PASSWORD}@cardapp.{EAST}.rds.amazonaws.com:5432/cardapp?sslmode=require");
    cardapp.create_secret("cardapp/DATABASE_URL", &old).await?;
    cardapp.example.write_config().await?;
    let recent = "SELECT to_char(now() AT TIME ZONE 'UTC' - interval '1 hour', 'YYYY-MM-DD\"T\"HH24:MI:SS\"Z\"')";
    let restore_time = psql(&cardapp.db.url(), recent)?;
    let parameters = [("restore_time", &*restore_time)];
    cardapp.example.dry_run("restore-database", &parameters).await?;
    let _daemon = cardapp.example.start().await?;
    psql(&cardapp.db.url(), "DROP TABLE users")?;

    // Every host name leads to the one local server, which gets its table back when RDS is asked to restore it.
    let (moto, url) = (&cardapp.moto, cardapp.db.url());
    let restore = async {
        eventually(TIMEOUT, "the restore", async || {
            ensure!(!moto.calls_of("RestoreDBInstanceToPointInTime").await?.is_empty(), "not yet");
            Ok(())
        })
        .await?;
        psql(
            &url,
            "CREATE TABLE users (id serial PRIMARY KEY, invited_by int REFERENCES users) PARTITION BY RANGE (id);
             CREATE TABLE users_all PARTITION OF users DEFAULT;
             INSERT INTO users DEFAULT VALUES",
        )
    };
    let (finished, restored) = tokio::join!(cardapp.example.execute("restore-database", &parameters), restore);
    let (finished, _) = (finished?, restored?);
    assert_done_except(&finished, &[("old-instance", Parked)])?;
    assert_eq!(prompted_steps(&finished), ["database.confirm"]);
    let message = cardapp.complete_task("old-instance").await?;
    let name = message.strip_prefix("The database is now ").and_then(|rest| rest.split('.').next());
    let name = name.filter(|name| *name != "cardapp").with_context(|| message.clone())?;
    let instance = cardapp.describe_instance(name).await?;
    assert_eq!(instance["DeletionProtection"], true);
    assert_eq!(instance["DBSubnetGroup"]["DBSubnetGroupName"], "cardapp-private");
    assert_eq!(instance["VpcSecurityGroups"][0]["VpcSecurityGroupId"], "sg-0123456789abcdef0");
    let endpoint = instance["Endpoint"]["Address"].as_str().context("an endpoint")?;
    let new = cardapp.read_secret("cardapp/DATABASE_URL").await?;
    assert_eq!(new, format!("postgresql://api:{PASSWORD}@{endpoint}:5432/cardapp?sslmode=require"));
    assert_eq!(kube.ready_replicas(NAMESPACE, API).await?, 4);
    // The API was stopped before the secret changed, and started after it.
    let Kube::Fake(double) = &kube else { unreachable!("it is a stand-in") };
    let scaled: Vec<Value> = double
        .recorded_requests()
        .into_iter()
        .filter(|request| request.verb == "patch")
        .map(|request| request.body)
        .collect();
    let replicas: Vec<&Value> = scaled.iter().filter_map(|body| body.pointer("/spec/replicas")).collect();
    assert_eq!(replicas, [&json!(0), &json!(4)]);
    // Later plans address the new instance.
    let plan = cardapp.example.dry_run("database-failover", &[]).await?;
    ensure!(plan.contains(name), "{plan}");
    Ok(())
}

/// B: each cache recovery option.
#[tokio::test]
#[ignore = "make faults"]
async fn cache_is_rebooted_flushed_and_bypassed() -> Result<()> {
    let mut cardapp = Cardapp::start().await?;
    let kube = Kube::fake().await?;
    cardapp.deploy_api(&kube, 2).await?;
    let params = [
        ("CacheClusterId", "cardapp-redis-001"),
        ("Engine", "redis"),
        ("CacheNodeType", "cache.t3.micro"),
        ("NumCacheNodes", "1"),
    ];
    cardapp.moto.query("elasticache", EAST, "CreateCacheCluster", &params).await?;
    // Shorten the wait for the cache to recover.
    cardapp.example.replace("for = \"5s\" },", "for = \"5s\" }, timeout = \"10s\",")?;
    cardapp.example.write_config().await?;
    for plan in ["restart-redis", "flush-redis", "bypass-redis", "use-redis"] {
        cardapp.example.dry_run(plan, &[]).await?;
    }
    let _daemon = cardapp.example.start().await?;

    assert_eq!(redis_cli(&cardapp.redis, &["SET", "session:1", "ada"])?, "OK");
    let finished = cardapp.example.execute("flush-redis", &[]).await?;
    assert_done_except(&finished, &[])?;
    assert_eq!(prompted_steps(&finished), ["approval"]);
    assert_eq!(redis_cli(&cardapp.redis, &["EXISTS", "session:1"])?, "0");

    // The cache hangs, and a reboot recovers it.
    cardapp.redis.kill9();
    let (moto, redis) = (&cardapp.moto, &mut cardapp.redis);
    let recovery = async {
        eventually(TIMEOUT, "the reboot", async || {
            ensure!(!moto.calls_of("RebootCacheCluster").await?.is_empty(), "not yet");
            Ok(())
        })
        .await?;
        redis.restart().await
    };
    let (finished, recovered) = tokio::join!(cardapp.example.approve("redis-down"), recovery);
    recovered?;
    assert_done_except(
        &finished?,
        &[("approval", Skipped), ("bypass-redis.set-env", Skipped), ("bypass-redis.way-back", Skipped)],
    )?;
    assert_eq!(env_var(&kube, "ENABLE_REDIS").await?, None);

    // The cache stays down, and an operator approves bypassing it.
    let no_incident = |status: &StatusView| status.scenarios.iter().all(|scenario| scenario.incident.is_none());
    cardapp.example.wait_for_status("the end of the incident", no_incident).await?;
    cardapp.redis.kill9();
    let finished = cardapp.example.approve("redis-down").await?;
    assert_done_except(&finished, &[("verify-redis", Failed), ("bypass-redis.way-back", Parked)])?;
    assert_eq!(prompted_steps(&finished), ["approval"]);
    assert_eq!(env_var(&kube, "ENABLE_REDIS").await?.as_deref(), Some("false"));

    cardapp.redis.restart().await?;
    let finished = cardapp.example.execute("use-redis", &[]).await?;
    assert_done_except(&finished, &[])?;
    assert_eq!(env_var(&kube, "ENABLE_REDIS").await?.as_deref(), Some("true"));
    let message = cardapp.complete_task("bypass-redis.way-back").await?;
    ensure!(message.contains("use-redis"), "{message}");
    Ok(())
}

/// C: a key of each provider leaks.
#[tokio::test]
#[ignore = "make faults"]
async fn leaked_keys_are_revoked_rotated_and_audited() -> Result<()> {
    let mut cardapp = Cardapp::start().await?;
    let kube = Kube::fake().await?;
    kube.create_deployment(NAMESPACE, "worker", 1).await?;
    cardapp.deploy_api(&kube, 2).await?;
    cardapp.moto.query("iam", EAST, "CreateUser", &[("UserName", "api")]).await?;
    let created = cardapp.moto.cli(EAST, &["iam", "create-access-key", "--user-name", "api"]).await?;
    let key = created["AccessKey"]["AccessKeyId"].as_str().context("a key")?.to_owned();
    let leaked = json!({
        "AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": "leaked", "charges_key": "leaked",
        "issuer_key": "leaked", "kyc_key": "leaked", "SMTP_PASSWORD": "another",
    });
    cardapp.create_secret("cardapp/api", &leaked.to_string()).await?;
    let rows = format!("INSERT INTO audit_logs SELECT '{key}', now() FROM generate_series(1, 3)");
    psql(&cardapp.db.url(), &rows)?;
    psql(&cardapp.db.url(), &format!("INSERT INTO audit_logs VALUES ('{key}', '2026-02-05T10:13:59Z')"))?;
    cardapp.example.write_file("/etc/failoverd/rotated/aws-key-id", "AKIANEW")?;
    let template = cardapp.example.write_file("/etc/failoverd/rotated/aws-secret", "canary-aws")?;
    for vendor in VENDORS {
        // The copy has the permissions that a secret needs.
        let file = template.with_file_name(vendor);
        std::fs::copy(&template, &file)?;
        std::fs::write(&file, format!("canary-{vendor}"))?;
    }
    cardapp.example.write_config().await?;
    let parameters = [("user", "api"), ("key", &*key), ("since", LEAKED_AT)];
    cardapp.example.dry_run("aws-key-leak", &parameters).await?;
    let _daemon = cardapp.example.start().await?;

    let stdout = cardapp.example.run_ok(&["declare", "SEV-1-security", "An AWS key is on GitHub"]).await?;
    let incident = stdout.split_whitespace().next().context("an incident")?.to_owned();
    let finished = cardapp.example.execute_with("aws-key-leak", &parameters, &["--incident", &incident]).await?;
    let open_tasks = [("then.read-audit", Parked)];
    assert_done_except(&finished, &open_tasks)?;
    assert_eq!(prompted_steps(&finished), ["rotate"]);
    let keys = cardapp.moto.cli(EAST, &["iam", "list-access-keys", "--user-name", "api"]).await?;
    assert_eq!(keys["AccessKeyMetadata"][0]["Status"], "Inactive");
    let message = cardapp.complete_task("then.read-audit").await?;
    ensure!(message.starts_with(&format!("3 actions were taken with {key}")), "{message}");
    let follow_ups = cardapp.example.run_ok(&["follow-up", "list"]).await?;
    ensure!(follow_ups.contains("privacy-officer") && follow_ups.contains("72 hours"), "{follow_ups}");
    cardapp.example.run_ok(&["close", &incident]).await?;
    let restarted = patch_count(&kube, API);
    ensure!(restarted == 1 && patch_count(&kube, "worker") == 1, "not all pods were restarted");

    let parameters = [("key", "sk-1"), ("since", LEAKED_AT)];
    for vendor in VENDORS {
        let finished = cardapp.example.execute(&format!("{vendor}-key-leak"), &parameters).await?;
        assert_done_except(&finished, &open_tasks)?;
        assert_eq!(prompted_steps(&finished), ["revoke", "rotate"]);
    }
    assert_eq!(patch_count(&kube, API), 4);
    let actual: Value = serde_json::from_str(&cardapp.read_secret("cardapp/api").await?)?;
    let expected = json!({
        "AWS_ACCESS_KEY_ID": "AKIANEW", "AWS_SECRET_ACCESS_KEY": "canary-aws", "charges_key": "canary-charges",
        "issuer_key": "canary-issuer", "kyc_key": "canary-kyc", "SMTP_PASSWORD": "another",
    });
    assert_eq!(actual, expected);
    ensure!(!cardapp.slack_received("canary-"), "a key was told");

    // Run the shared follow-up plan on its own.
    let finished = cardapp.example.execute("after-key-leak", &parameters).await?;
    assert_done_except(&finished, &[("read-audit", Parked)])?;
    Ok(())
}

/// Returns the number of patches to a deployment.
fn patch_count(kube: &Kube, name: &str) -> usize {
    let Kube::Fake(double) = kube else { unreachable!("it is a stand-in") };
    let path = format!("/deployments/{name}");
    double.recorded_requests().iter().filter(|request| request.verb == "patch" && request.path.ends_with(&path)).count()
}

/// D: the quick fixes, and the alert-only scenarios.
#[tokio::test]
#[ignore = "make faults"]
async fn api_is_repaired_on_a_real_api_server() -> Result<()> {
    let mut cardapp = Cardapp::start().await?;
    let kube = Kube::real().await?;
    cardapp.deploy_api(&kube, 2).await?;
    // There is no kubelet with logs here, so a kubectl test double echoes its arguments.
    let double = cardapp.example.path("/var/lib/failoverd/bin/kubectl");
    std::fs::create_dir_all(double.parent().context("a folder")?)?;
    std::fs::write(&double, "#!/bin/sh\necho \"$*\"\n")?;
    make_executable(&double)?;
    cardapp.example.replace("/usr/local/bin/kubectl", "/var/lib/failoverd/bin/kubectl")?;
    cardapp.example.write_config().await?;
    cardapp.example.dry_run("restart-api", &[("fix", "scale")]).await?;
    let _daemon = cardapp.example.start().await?;

    let revision = async |expected: &str| -> Result<()> {
        let current = fetch_deployment(&kube).await?.metadata.annotations.unwrap_or_default();
        let current = current.get("deployment.kubernetes.io/revision").cloned().unwrap_or_default();
        ensure!(current == expected, "revision {current}, not {expected}");
        Ok(())
    };
    // A bad deploy is restarted first, as the approval request proposes. The undo must still get rid of it.
    kubectl(&kube, &format!("set image deployment/{API} main=bad"), "").await?;
    kubectl(&kube, &format!("rollout status deployment/{API} --timeout=60s"), "").await?;
    for (fix, others, replicas, image) in [
        ("restart", ["undo", "scale"], 2, "bad"),
        ("scale", ["restart", "undo"], 10, "bad"),
        ("undo", ["restart", "scale"], 10, "registry.invalid/main:1"),
    ] {
        let finished = cardapp.example.execute("restart-api", &[("fix", fix)]).await?;
        assert_done_except(&finished, &[(others[0], Skipped), (others[1], Skipped)])?;
        assert_eq!(kube.ready_replicas(NAMESPACE, API).await?, replicas, "{fix}");
        let deployment = format!("get deployment {API}");
        assert_eq!(jsonpath(&kube, &deployment, ".spec.template.spec.containers[0].image").await?, image, "{fix}");
        let log = cardapp.example.path(&format!("state.db.jobs/{}/logs.1/output.log", finished.run.id));
        let log = std::fs::read_to_string(&log).with_context(|| log.display().to_string())?;
        ensure!(log.contains("logs --namespace=default --selector=app=api --tail=100"), "{log}");
    }
    revision("4").await?;

    // If only the API is down, the daemon requests approval, and the restart fixes it.
    cardapp.api.set_path("/health", Some(MockResponse::status(502)));
    let (finished, healed) = tokio::join!(cardapp.example.approve("api-down"), async {
        eventually(TIMEOUT, "the restart", async || revision("5").await).await?;
        cardapp.api.set_path("/health", None);
        anyhow::Ok(())
    });
    healed?;
    assert_done_except(&finished?, &[("undo", Skipped), ("scale", Skipped)])?;

    // An admin dashboard failure causes a notification, but no action.
    cardapp.api.set_path("/admin/", Some(MockResponse::status(500)));
    eventually(TIMEOUT, "the chat to be told of the dashboard", async || {
        ensure!(cardapp.slack_received("admin-slow"), "not yet");
        Ok(())
    })
    .await
}
