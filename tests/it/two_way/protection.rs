//! "Protected" is proved: whatever is changed, the service survives the loss of its region, or the change was named.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};
use providers::postgres::client::connect;
use providers::sdk::config::SecretText;
use serde_json::Value;

use super::BINARY;
use fleet::aws::moto::{Fault as AwsFault, FaultKind};
use fleet::certificates::Certificates;
use fleet::eventually;
use fleet::servers::dns::Dns;
use fleet::servers::redis;
use fleet::two_way::database::{Database, Fault, Location, REGIONS};
use fleet::two_way::pairs::{PostgresPair, RedisPair};
use fleet::two_way::regions::GATE;
use fleet::two_way::{ADDRESSES, Regions, TIMEOUT, Testbed, route53_part};

/// Each setting that a reload changes, with another value that it can have.
const OTHER_VALUES: &str = "SELECT name || ' = ' || quote_literal(CASE vartype \
        WHEN 'bool' THEN (setting = 'off')::text \
        WHEN 'enum' THEN (SELECT min(other) FROM unnest(enumvals) AS other WHERE other <> setting) \
        WHEN 'real' THEN (setting::numeric / 2 + min_val::numeric / 2)::text \
        ELSE least(abs(setting::bigint) * 2 + 5000, max_val::bigint)::text END) \
    FROM pg_settings WHERE context IN ('user', 'superuser', 'sighup') AND vartype <> 'string' \
    AND source NOT IN ('client', 'session', 'override') ORDER BY name";

/// What the double of AWS would have in the first region.
const IN_US_EAST_1: &str = "'route53.amazonaws.com', 'sts.us-east-1.amazonaws.com'";

/// Starts a daemon with a receiver.
async fn start(database: Box<dyn Database>) -> Result<Testbed> {
    let testbed = Testbed::start_with(BINARY, database, Vec::new(), |layout| layout.chat.clone()).await?;
    name_open_port(&testbed).await?;
    Ok(testbed)
}

/// Opens a port on the addresses of both regions, as their applications would, and names it.
pub async fn name_open_port(testbed: &Testbed) -> Result<()> {
    let mut port = 0;
    for address in ADDRESSES {
        let listener = tokio::net::TcpListener::bind((address, port)).await?;
        port = listener.local_addr()?.port();
        tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    }
    testbed.edit_config("every = \"0s\"", &format!("every = \"0s\"\nports = [{port}]\naccepts = [{IN_US_EAST_1}]"))?;
    testbed.output(&["reload"]).await.map(drop)
}

/// Checks the service now. Returns its five claims, and all that `readiness` says.
async fn check(testbed: &Testbed) -> Result<(String, String)> {
    let findings = testbed.command(&["readiness", "--now", "--json"]).run(TIMEOUT).await?.stdout;
    let text = testbed.output(&["services", "shop"]).await?;
    Ok((text.split_whitespace().collect::<Vec<_>>().join(" "), findings))
}

pub(super) async fn expect_claim(testbed: &Testbed, expected: &str) -> Result<String> {
    eventually(TIMEOUT, expected, async || {
        let (claims, _) = check(testbed).await?;
        ensure!(claims.contains(expected), "{claims}");
        Ok(claims)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn login_that_the_standby_lacks_breaks_a_claim_and_refuses_a_switchover() -> Result<()> {
    let mut testbed = start(Box::new(RedisPair::start_durable().await?)).await?;
    let [master, replica] = [0, 1].map(|region| testbed.regions.database.urls(region, Location::Inside).remove(0));
    let add_user = ["ACL", "SETUSER", "invoicer", "on", "nopass", "+ping"];
    redis::call::<()>(&master, &add_user).await?;
    expect_claim(&testbed, "The standby is like the primary: not proved").await?;
    let address = url::Url::parse(&master)?.socket_addrs(|| None)?;
    let mut session = tokio::net::TcpStream::connect(&address[..]).await?;
    tokio::io::AsyncWriteExt::write_all(&mut session, b"AUTH invoicer any\r\nPING\r\n").await?;
    let claims = expect_claim(&testbed, "The standby is like the primary: broken").await?;
    ensure!(claims.contains("(differs)") && claims.contains("[\"shop:login invoicer\"]"), "{claims}");
    ensure!(claims.contains("user invoicer is present, and missing there"), "{claims}");
    let file = testbed.regions.dir().join("new.toml");
    let init = fleet::process::Failoverd::new(BINARY).args(["init", "--database", &master, "--database", &replica]);
    let told = init.arg("--config").arg(file).run(TIMEOUT).await?;
    ensure!(told.stdout.contains("invoicer"), "{told:?}");
    let refused = testbed.command(&["switchover", "shop", "--yes"]).run(TIMEOUT).await?;
    ensure!(!refused.status.success() && refused.stderr.contains("invoicer"), "{refused:?}");

    redis::call::<()>(&replica, &add_user).await?;
    testbed.output(&["notify", "test", "--resolve-after", "0s"]).await?;
    expect_claim(&testbed, "The standby is like the primary: proved").await?;
    let claims = expect_claim(&testbed, "The data is there: proved").await?;
    for line in ["yes, not proved", "It would notice: proved", "hear: proved", "It could act: not proved: this daemon"]
    {
        ensure!(claims.contains(line), "{line}: {claims}");
    }
    testbed.switch_over().await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn no_kind_of_receiver_is_proved_while_it_takes_no_notice() -> Result<()> {
    let testbed = start(Box::new(RedisPair::start_durable().await?)).await?;
    let (port, working) = (fleet::port()?, testbed.regions.layout.chat.as_str());
    let url = format!("http://127.0.0.1:{port}");
    let secret = fleet::two_way::agent::secret_reference(&testbed.regions.dir().join("key"), "k3y-of-a-dead-pager")?;
    let secret_url =
        fleet::two_way::agent::secret_reference(&testbed.regions.dir().join("url"), &format!("{url}/h00k"))?;
    for kind in providers::notify::KINDS {
        let table = match *kind {
            "webhook" | "alertmanager" | "teams" => format!("url = {secret_url}"),
            "slack" => format!("webhook = {secret_url}"),
            "pagerduty" => format!("routing_key = {secret}, url = '{url}'"),
            "opsgenie" | "jsm" => format!("key = {secret}, url = '{url}'"),
            "email" => format!("host = '127.0.0.1', port = {port}, from = 'a@shop.example', to = ['b@shop.example']"),
            "sns" => "topic = 'arn:aws:sns:eu-west-1:123456789012:missing'".to_owned(),
            "eventbridge" => "region = 'eu-west-1'".to_owned(),
            // They are not for operators.
            "statuspage" | "s3" => continue,
            new => anyhow::bail!("say how {new} is broken"),
        };
        if *kind == "eventbridge" {
            testbed.regions.moto.inject_fault(AwsFault::new(FaultKind::AccessDenied).action("PutEvents")).await?;
        }
        testbed.output(&["notify", "test", "--resolve-after", "0s"]).await?;
        let claims = testbed.output(&["services", "shop"]).await?;
        ensure!(claims.contains("hear: proved"), "{claims}");
        let broken = format!("[notify.chat]\n{kind} = {{ {table} }}\n");
        testbed.edit_config(working, &broken)?;
        testbed.output(&["reload"]).await?;
        let test = testbed.command(&["notify", "test", "--resolve-after", "0s"]).run(TIMEOUT).await?;
        let claims = testbed.output(&["services", "shop"]).await?;
        ensure!(!test.status.success() && claims.contains("chat has not accepted"), "{kind}: {test:?} {claims}");
        testbed.edit_config(&broken, working)?;
        testbed.output(&["reload"]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn name_server_is_proved_by_a_write_once_the_daemon_may_act() -> Result<()> {
    let dns = Dns::start("shop.example", &["api 60 A 127.0.1.1"]).await?;
    let regions = Regions::start(Box::new(RedisPair::start_durable().await?), Vec::new()).await?;
    let key = regions.dir().join("key");
    let key_reference = fleet::two_way::agent::secret_reference(&key, "bm90IHRoZSBrZXk=")?;
    let traffic = format!(
        "traffic.dns = {{ server = '{}', zone = 'shop.example', name = 'api.shop.example', key_name = '{}', \
         key = {key_reference}, values = {{ {} = ['127.0.1.1'], {} = ['127.0.2.1'] }} }}",
        dns.addr(),
        dns.key().name,
        REGIONS[0],
        REGIONS[1],
    );
    let service = regions.layout.declaration.replace(&route53_part(&regions.layout.zone, "api.shop.example"), &traffic);
    let testbed = Testbed::launch(BINARY, regions, &service)?;
    eventually(TIMEOUT, "the daemon", async || testbed.output(&["mode", "alert-only"]).await).await?;
    name_open_port(&testbed).await?;
    eventually(TIMEOUT, "the write to be left out", async || {
        let (_, findings) = check(&testbed).await?;
        ensure!(findings.contains("none is tried in mode alert-only"), "{findings}");
        Ok(())
    })
    .await?;

    testbed.output(&["mode", "auto"]).await?;
    expect_claim(&testbed, "It could act: broken: update of").await?;
    std::fs::write(&key, &dns.key().secret)?;
    expect_claim(&testbed, "yes, not proved").await?;
    assert_eq!(dns.dig("api.shop.example", "A").await?, ["127.0.1.1"]);
    Ok(())
}

/// Does what a guide asks for beside the service: it names the daemon's place, and tests the receiver.
pub(super) async fn finish_setup(testbed: &Testbed) -> Result<()> {
    testbed.edit_config("mode = \"auto\"", "mode = \"auto\"\nfailure_domain = \"elsewhere\"")?;
    testbed.output(&["reload"]).await?;
    testbed.output(&["notify", "test", "--resolve-after", "0s"]).await.map(drop)
}

/// Waits until all five claims are proved, and returns them.
pub(super) async fn expect_plain_yes(testbed: &Testbed) -> Result<String> {
    let active = REGIONS[testbed.regions.active];
    expect_claim(testbed, &format!("shop {active} yes us-")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn move_proves_a_step_of_the_owner_until_its_settings_change() -> Result<()> {
    let database = Box::new(RedisPair::start_durable().await?);
    let mut testbed = Testbed::start_with(BINARY, database, Vec::new(), |own| own.gate.clone() + &own.chat).await?;
    name_open_port(&testbed).await?;
    finish_setup(&testbed).await?;
    let unproved = "It could act: not proved: gate:";
    let claims = expect_claim(&testbed, unproved).await?;
    ensure!(claims.contains("`failoverd switchover shop --to us-west-2` would prove it"), "{claims}");

    testbed.switch_over().await?;
    testbed.switch_over().await?;
    ensure!(expect_plain_yes(&testbed).await?.contains(" has done gate"));
    testbed.daemon.shut_down().await?;
    testbed.restart_daemon(None)?;
    testbed.wait_until_protected().await?;
    expect_plain_yes(&testbed).await?;

    testbed.edit_config(GATE, "/another")?;
    testbed.output(&["reload"]).await?;
    expect_claim(&testbed, unproved).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn routine_work_leaves_a_plain_yes_and_a_foreign_server_in_the_region_does_not() -> Result<()> {
    let mut testbed = start(Box::new(PostgresPair::start(BINARY.as_ref()).await?)).await?;
    finish_setup(&testbed).await?;
    expect_plain_yes(&testbed).await?;
    let sizes =
        ["shared_buffers = '32MB'", "work_mem = '9MB'", "effective_cache_size = '3GB'", "random_page_cost = 1.1"];
    for size in sizes {
        sql(&testbed, 1, &[&format!("ALTER SYSTEM SET {size}")]).await?;
    }
    sql(&testbed, 0, &["CREATE ROLE web LOGIN PASSWORD 'old'", "ALTER ROLE web PASSWORD 'new'"]).await?;
    testbed.regions.database.kill(1).await?;
    testbed.regions.database.restart(1).await?;
    testbed.wait_until_protected().await?;
    ensure!(expect_plain_yes(&testbed).await?.contains("work_mem is"), "a harmless difference is shown");

    // Neither of these shows in `pg_settings`.
    let append = |region: usize, file: &'static str, line: &'static str| {
        let testbed = &testbed;
        async move {
            let path = sql(testbed, region, &[&format!("SHOW {file}")]).await?;
            std::fs::write(&path, std::fs::read_to_string(&path)? + line)?;
            sql(testbed, region, &["SELECT pg_reload_conf()"]).await
        }
    };
    for (file, line, expected) in [
        ("config_file", "app.tenant = 'shop'\n", "app.tenant is set, and missing there"),
        ("ident_file", "jobs cron web\n", "the user map jobs is cron web, and missing there"),
    ] {
        append(0, file, line).await?;
        expect_claim(&testbed, expected).await?;
        append(1, file, line).await?;
        expect_plain_yes(&testbed).await?;
    }

    // The rules were edited after the last reload.
    let rules = sql(&testbed, 1, &["SHOW hba_file"]).await?;
    let file = std::fs::File::options().append(true).open(rules)?;
    file.set_modified(SystemTime::now() + Duration::from_secs(3600))?;
    expect_claim(&testbed, "pg_hba.conf as it is now: run `SELECT pg_reload_conf()`").await?;
    file.set_modified(SystemTime::UNIX_EPOCH)?;
    expect_plain_yes(&testbed).await?;

    let create = "CREATE SERVER ledger FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host 'ledger.shop.example')";
    sql(&testbed, 0, &["CREATE EXTENSION postgres_fdw", create]).await?;
    expect_claim(&testbed, "connects to ledger.shop.example, whose region is unknown").await?;
    for (region, expected) in [(REGIONS[0], "like the primary: broken"), (REGIONS[1], "like the primary: proved")] {
        let host = format!("ALTER SERVER ledger OPTIONS (SET host 'ledger.{region}.shop.example')");
        sql(&testbed, 0, &[&host]).await?;
        expect_claim(&testbed, expected).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn redis_replica_needs_a_certificate_of_the_same_authority() -> Result<()> {
    let testbed = start(Box::new(RedisPair::start_durable().await?)).await?;
    let [own, other] = ["own", "other"].map(|name| Certificates::create(&testbed.regions.dir().join(name)));
    let (own, other) = (own?, other?);
    let offer_tls = async |region: usize, authority: &Certificates| {
        let url = testbed.regions.database.urls(region, Location::Inside).remove(0);
        let [ca, certificate, key] = authority.files("dr").map(|path| path.display().to_string());
        let port = fleet::port()?.to_string();
        let files = ["tls-ca-cert-file", &ca, "tls-cert-file", &certificate, "tls-key-file", &key];
        redis::call::<()>(&url, &[&["CONFIG", "SET", "tls-port", &port], &files[..]].concat()).await
    };
    offer_tls(0, &own).await?;
    expect_claim(&testbed, "the primary offers TLS, and the standby does not").await?;
    offer_tls(1, &other).await?;
    expect_claim(&testbed, "another authority of that name there").await?;
    offer_tls(1, &own).await?;
    expect_claim(&testbed, "like the primary: proved").await.map(drop)
}

/// Runs statements on the PostgreSQL server of a region, and returns the first value of the last.
async fn sql(testbed: &Testbed, region: usize, statements: &[&str]) -> Result<String> {
    let url = SecretText::Plain(testbed.regions.database.urls(region, Location::Inside).remove(0));
    let (deadline, mut value) = (Instant::now() + TIMEOUT, None);
    let session = connect(&url, None, deadline).await?;
    for statement in statements {
        value = session.query(statement, deadline).await?.first.into_iter().flatten().flatten().next();
    }
    Ok(value.unwrap_or_default())
}

/// One change to the standby, the rights or the receivers.
#[derive(Debug)]
enum Change<'a> {
    /// `name = value`, on the standby.
    Setting(&'a str),
    /// An action of the printed policy is denied.
    Denial(&'a str),
    NoReceiver,
}

impl Change<'_> {
    /// Makes the change or takes it back. `standby` is the region that was the standby when it was made.
    async fn set(&self, testbed: &Testbed, standby: usize, is_made: bool) -> Result<()> {
        let moto = &testbed.regions.moto;
        match *self {
            Self::Setting(assignment) => {
                let verb = if is_made { format!("SET {assignment}") } else { format!("RESET {}", self.name()) };
                sql(testbed, standby, &[&format!("ALTER SYSTEM {verb}"), "SELECT pg_reload_conf()"]).await?;
            }
            Self::Denial(action) if is_made => {
                let operation = action.split_once(':').context("an action has a service")?.1;
                moto.inject_fault(AwsFault::new(FaultKind::AccessDenied).action(operation)).await?;
                moto.deny(action, "implicitDeny").await?;
            }
            Self::Denial(action) => {
                moto.clear_faults().await?;
                moto.deny(action, "allowed").await?;
            }
            Self::NoReceiver => {
                let (with, without) = (testbed.regions.layout.chat.as_str(), "# no receiver\n");
                let (from, to) = if is_made { (with, without) } else { (without, with) };
                testbed.edit_config(from, to)?;
                testbed.output(&["reload"]).await?;
            }
        }
        Ok(())
    }

    /// Returns the words by which a person would recognize it.
    fn name(&self) -> &str {
        match *self {
            Self::Setting(assignment) => assignment.split(' ').next().unwrap_or_default(),
            Self::Denial(action) => action.rsplit(':').next().unwrap_or_default(),
            Self::NoReceiver => "nobody would be paged",
        }
    }
}

/// True if a claim names the change, or a finding that shows a problem or a difference.
fn is_named(change: &Change<'_>, (claims, findings): &(String, String)) -> Result<bool> {
    fn remarks(value: &Value) -> String {
        match value {
            Value::Object(finding) if finding.contains_key("subject") => {
                format!("{:?} {:?}", finding.get("reason"), finding.get("measured"))
            }
            Value::Object(fields) => fields.values().map(remarks).collect(),
            Value::Array(values) => values.iter().map(remarks).collect(),
            _ => String::new(),
        }
    }
    Ok(claims.contains(change.name()) || remarks(&serde_json::from_str(findings)?).contains(change.name()))
}

/// `DRAWS=200 SEED=7` draws more changes, and others.
#[tokio::test(flavor = "multi_thread")]
async fn each_change_is_named_or_the_service_survives_its_region() -> Result<()> {
    let number = |name: &str, default: u64| std::env::var(name).map_or(Ok(default), |text| text.parse());
    let mut random = fastrand::Rng::with_seed(number("SEED", 1)?);
    let mut testbed = start(Box::new(PostgresPair::start(BINARY.as_ref()).await?)).await?;
    let settings =
        sql(&testbed, 1, &[&format!("SELECT string_agg(own, ';') FROM ({OTHER_VALUES}) AS all_of(own)")]).await?;
    let settings: Vec<&str> = settings.split(';').collect();
    let policy: Value = serde_json::from_str(&testbed.output(&["iam", "--document"]).await?)?;
    let statements = policy["Statement"].as_array().context("a policy has statements")?;
    let actions = statements.iter().flat_map(|statement| statement["Action"].as_array()).flatten();
    let actions: Vec<&str> = actions.filter_map(Value::as_str).collect();

    for draw in 0..number("DRAWS", 4)? {
        let change = match draw % 4 {
            0 | 2 => Change::Setting(random.choice(&settings).context("there are settings")?),
            _ if random.u8(..8) == 0 => Change::NoReceiver,
            _ => Change::Denial(random.choice(&actions).context("there are actions")?),
        };
        eventually(TIMEOUT, "a service that is protected, without that remark", async || {
            let shown = check(&testbed).await?;
            ensure!(shown.0.contains("is protected") && !is_named(&change, &shown)?, "{change:?}: {shown:?}");
            Ok(())
        })
        .await?;
        let standby = 1 - testbed.regions.active;
        change.set(&testbed, standby, true).await?;
        let is_named = is_named(&change, &check(&testbed).await?)?;
        if !is_named {
            testbed.lose_active_region(Fault::Kill, drop).await.with_context(|| format!("{change:?} was not named"))?;
        }
        println!("{change:?}: {}", if is_named { "named" } else { "survived" });
        change.set(&testbed, standby, false).await?;
    }
    Ok(())
}
