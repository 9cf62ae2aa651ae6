//! The owner's settings are as they would be without the agent (S21).

use std::fs;
use std::io::Write;

use super::*;
use fleet::servers::postgres::{PASSWORD, query};

/// Appends to `postgresql.conf`. The agent starts the server with one file, and the fixture with another.
fn configure(machine: &Machine, line: &str) -> Result<()> {
    for path in [machine.path("config/postgresql.conf"), machine.path("data/postgresql.conf")] {
        writeln!(fs::OpenOptions::new().append(true).open(path)?, "{line}")?;
    }
    Ok(())
}

fn auto_conf(server: &Postgres) -> Result<String> {
    Ok(fs::read_to_string(server.data_dir().join("postgresql.auto.conf"))?)
}

/// Waits until `postgresql.auto.conf` has this text, or no longer has it.
async fn wait_for_line(machine: &Machine, text: &str, is_there: bool) -> Result<()> {
    eventually(WAIT_TIMEOUT, text, async || {
        let lines = auto_conf(&machine.server)?;
        ensure!(lines.contains(text) == is_there, "{lines}{}", machine.log());
        Ok(())
    })
    .await
}

async fn expect_setting(machine: &Machine, name: &str, value: &str) -> Result<()> {
    eventually(WAIT_TIMEOUT, name, async || {
        let actual = machine.server.value(&format!("SHOW {name}")).await?;
        ensure!(actual == value, "it is {actual:?}{}{}", auto_conf(&machine.server)?, machine.log());
        Ok(())
    })
    .await
}

/// Shuts the primary down, and waits until the settings of a fence hold it.
async fn stop_held(fixture: &mut Fixture) -> Result<()> {
    fixture.east.server.stop().await?;
    wait_for_line(&fixture.east, "failoverd.held = 'on'", true).await?;
    let guard = fixture.east.path("data/standby.signal");
    eventually(WAIT_TIMEOUT, "the guard to go", async || (!guard.exists()).then_some(()).context("it is there")).await
}

#[tokio::test]
async fn restart_puts_the_owners_changes_into_effect_and_leaves_no_line() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    fixture.east.server.sql("ALTER SYSTEM SET work_mem = '77MB'").await?;
    configure(&fixture.east, "max_connections = 30")?;
    // Until then, a crash would leave a server that cannot start.
    wait_for_line(&fixture.east, "max_connections = '+50'", true).await?;
    assert_eq!(fixture.east.server.value("SHOW work_mem").await?, "4MB", "a reload is the owner's to ask for");
    stop_held(&mut fixture).await?;
    configure(&fixture.east, "synchronous_standby_names = '*'")?;
    fixture.east.server.restart().await?;
    fixture.wait_until_writable().await?;
    fixture.east.server.wait_streaming("standby", "sync").await?;
    expect_setting(&fixture.east, "max_connections", "30").await?;
    for name in ["synchronous", "failoverd.held", "failoverd.overridden", "suspended", "max_connections", "conninfo"] {
        wait_for_line(&fixture.east, name, false).await?;
    }
    Ok(())
}

#[tokio::test]
async fn old_recovery_target_does_not_stop_a_primary_after_a_crash() -> Result<()> {
    let settings = [("recovery_target_time", "2020-03-02 14:29:00+00"), ("restart_after_crash", "on")];
    let mut fixture = Fixture::with_settings("", &settings, &[("recovery_target_time", "")]).await?;
    fixture.fence().observe().await;
    fixture.east.wait_until_guarded().await?;
    ensure!(fixture.rejoin(false).not_ready_reasons().await.contains("overrides recovery_target_time"));

    fixture.wait_until_writable().await?;
    let process =
        fixture.east.server.value("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'").await?;
    rustix::process::kill_process(rustix::process::Pid::from_raw(process.parse()?).context("a PID")?, Signal::KILL)?;
    wait_for_log(&fixture, "could not recover from a crash").await?;
    fixture.wait_until_writable().await?;

    fixture.east.wait_until_guarded().await?;
    fixture.catch_up().verify().await?;
    fixture.east.kill9();
    fixture.east.server.restart().await?;
    fixture.east.start_agent().await?;
    fixture.wait_until_writable().await
}

#[tokio::test]
async fn remedy_of_the_manual_lifts_each_hold_and_fence() -> Result<()> {
    let page = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/postgresql.md"))?;
    let remedy = page.split_once("## The fence").and_then(|(_, rest)| rest.split("```").nth(1)?.strip_prefix("sql\n"));
    for kind in ["restart in recovery", "restart without recovery", "fence"] {
        let mut fixture = Fixture::start().await?;
        configure(&fixture.east, "synchronous_standby_names = '*'\ndefault_transaction_isolation = serializable")?;
        match kind {
            "fence" => drop(fixture.fence().run().await?),
            "restart in recovery" => fixture.east.kill9(),
            _ => {
                fixture.east.server.sql("CREATE UNLOGGED TABLE carts ()").await?;
                stop_held(&mut fixture).await?;
            }
        }
        fixture.west.stop().await?;
        if kind != "fence" {
            fixture.east.server.restart().await?;
            fixture.east.start_agent().await?;
        }
        fixture.east.server.sql("INSERT INTO writes VALUES (0)").await.expect_err(kind);

        let (client, connection) = tokio_postgres::connect(&fixture.east.server.url(), tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        for statement in remedy.context("the manual has no remedy")?.lines() {
            client.batch_execute(statement).await.with_context(|| format!("{kind}: {statement}"))?;
        }
        fixture.wait_until_writable().await.context(kind)?;
        if kind != "restart in recovery" {
            fixture.west.restart().await?;
            fixture.east.server.wait_streaming("standby", "sync").await.context(kind)?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn stored_password_follows_its_file_once_the_primary_accepts_it() -> Result<()> {
    let fixture = Fixture::start().await?;
    fixture.west.promote().await?;
    fixture.west.sql(&format!("CREATE ROLE dr SUPERUSER LOGIN PASSWORD '{PASSWORD}'")).await?;
    let url = fixture.west.url().replace("//postgres:", "//dr:");
    fs::write(fixture.east.path("west.url"), &url)?;
    complete(&fixture.rejoin(false), &fixture.east).await?;

    let stored = || fs::read_to_string(fixture.east.path("data.failoverd-password"));
    fs::write(fixture.east.path("west.url"), url.replace(PASSWORD, "canary%3Arotated"))?;
    wait_for_log(&fixture, "keeps its former login").await?;
    ensure!(stored()?.contains(PASSWORD));
    fixture.west.sql("ALTER ROLE dr PASSWORD 'canary:rotated'").await?;
    wait_for_log(&fixture, "now logs in to west").await?;
    fixture
        .west
        .sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication; INSERT INTO writes VALUES (9)")
        .await?;
    let has_row = async || fixture.east.server.value("SELECT id FROM writes WHERE id = 9").await;
    eventually(WAIT_TIMEOUT, "the standby to stream again", has_row).await?;

    // An earlier release has written the password into the address.
    let earlier = url.replace(PASSWORD, "old");
    fixture.east.server.sql(&format!("ALTER SYSTEM SET primary_conninfo = '{earlier}'")).await?;
    fixture.east.server.sql("SELECT pg_reload_conf()").await?;
    wait_for_line(&fixture.east, "passfile", true).await?;
    fixture.west.sql("INSERT INTO writes VALUES (10)").await?;
    let has_row = async || fixture.east.server.value("SELECT id FROM writes WHERE id = 10").await;
    eventually(WAIT_TIMEOUT, "the standby to stream again", has_row).await?;
    ensure!(!fixture.east.log().contains("canary"), "{}", fixture.east.log());
    Ok(())
}

#[tokio::test]
async fn stale_password_of_the_owner_is_named() -> Result<()> {
    let primary = Postgres::primary(PgOptions::default()).await?;
    let standby = primary.standby(StandbyOptions::default()).await?;
    primary.sql("ALTER ROLE postgres PASSWORD 'canary-rotated'").await?;
    let [url, source] = [&standby, &primary].map(|server| server.url().replace(PASSWORD, "canary-rotated"));
    let params = json!({ "url": url, "source": source, "peer": "east" });
    let rejoin = ActionUnderTest::new("postgres.rejoin", params, &Arc::new(clients()));
    eventually(WAIT_TIMEOUT, "the finding", async || {
        let reasons = rejoin.not_ready_reasons().await;
        ensure!(reasons.contains("a password that the primary no longer accepts"), "{reasons}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn lines_of_an_earlier_release_are_removed_or_named() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    fixture.east.stop_agent().await?;
    let left = "work_mem = '9MB'\nprimary_conninfo = ''\nfailoverd.own_timelines = ''\n\
                synchronous_standby_names = ''\nfailoverd.held = 'off'\n";
    fs::write(fixture.east.path("data/postgresql.auto.conf"), left)?;
    configure(&fixture.east, "work_mem = 5MB")?;
    fixture.east.start_agent().await?;
    wait_for_line(&fixture.east, "failoverd.", false).await?;
    assert_eq!(
        auto_conf(&fixture.east.server)?,
        "# Do not edit this file manually!\n\
        # It will be overwritten by the ALTER SYSTEM command.\nwork_mem = '9MB'\n"
    );
    ensure!(fixture.rejoin(false).not_ready_reasons().await.contains("ALTER SYSTEM RESET work_mem"));
    fixture.east.server.sql("ALTER SYSTEM RESET work_mem").await?;
    ensure!(!fixture.rejoin(false).not_ready_reasons().await.contains("RESET work_mem"));
    Ok(())
}

#[tokio::test]
async fn standby_is_probed_and_promoted_whatever_its_clients_get() -> Result<()> {
    let settings = [
        ("default_transaction_isolation", "serializable"),
        ("search_path", "public, pg_catalog"),
        ("extra_float_digits", "-15"),
        ("exit_on_error", "on"),
        ("standard_conforming_strings", "off"),
    ];
    let primary = Postgres::primary(PgOptions::default()).await?;
    primary.sql("CREATE FUNCTION public.pg_is_in_recovery() RETURNS bool LANGUAGE sql AS 'SELECT false'").await?;
    let standby = primary.standby(StandbyOptions::default()).await?;
    for (name, value) in settings {
        let line = format!("{name} = '{value}'\n");
        fs::write(standby.data_dir().join("postgresql.auto.conf"), auto_conf(&standby)? + &line)?;
    }
    standby.sql("SELECT pg_reload_conf()").await?;
    let is_refused = async || standby.sql("SELECT 1").await.err().context("a client gets an answer");
    eventually(WAIT_TIMEOUT, "the settings", is_refused).await?;
    assert_eq!(facts(&standby).await?.role, Some(Role::Replica));

    let action = |kind, params| ActionUnderTest::new(kind, params, &Arc::new(clients()));
    action("postgres.promote", json!({ "url": standby.url(), "synchronous_standby_names": "" })).run().await?;
    let record = r"CREATE TABLE seen AS SELECT current_setting('transaction_isolation') || '\n' AS isolation";
    expect_accepted(
        action("postgres.sql", json!({ "url": standby.url(), "statement": record, "read_only": false })).apply().await,
    )?;
    assert_eq!(query(&standby.url(), "TABLE seen").await?, [[Some(r"serializable\n".to_owned())]]);
    Ok(())
}

#[tokio::test]
async fn standby_of_a_primary_that_has_overtaken_it_from_an_older_disk_has_diverged() -> Result<()> {
    let mut primary = Postgres::primary(PgOptions::default()).await?;
    let mut standby = primary.standby(StandbyOptions::default()).await?;
    primary.stop().await?;
    primary.save_snapshot().await?;
    primary.restart().await?;
    primary.sql("CREATE TABLE orders AS SELECT generate_series(1, 1000) id").await?;
    eventually(WAIT_TIMEOUT, "the orders", async || standby.value("SELECT max(id) FROM orders").await).await?;
    standby.sigstop()?;
    primary.restore().await?;
    primary.sql("CREATE TABLE report AS SELECT md5(generate_series(1, 20000)::text)").await?;
    standby.sigcont()?;

    let kind: ProbeKind = serde_json::from_value(json!({ "postgres": { "url": standby.url() } }))?;
    let probe = kind.build(&ProbeContext::new(ProbeClients::system(), WAIT_TIMEOUT))?.into();
    eventually(WAIT_TIMEOUT, "the symptom", async || {
        let facts = expect_facts(&probe).await;
        ensure!(facts.has(Symptom::Diverged), "{facts:?}");
        Ok(())
    })
    .await?;

    let promote = ActionUnderTest::new("postgres.promote", json!({ "url": standby.url() }), &Arc::new(clients()));
    let is_refused = async || expect_impossible(promote.observe().await);
    ensure!(eventually(WAIT_TIMEOUT, "the refusal", is_refused).await?.contains("save its data with pg_dump"));
    assert_eq!(standby.value("SELECT count(*) FROM orders").await?, "1000");
    Ok(())
}

#[tokio::test]
async fn clients_of_a_pooler_inherit_none_of_our_settings() -> Result<()> {
    let settings = vec![("statement_timeout".to_owned(), "7s".to_owned())];
    let server = Postgres::primary(PgOptions { settings, ..PgOptions::default() }).await?;
    let (dir, port) = (scratch_dir("pgbouncer")?, fleet::port()?);
    let (users, file) = (dir.path().join("users"), dir.path().join("pgbouncer.ini"));
    fs::write(&users, format!("\"postgres\" \"{PASSWORD}\"\n"))?;
    let config = format!(
        "[databases]\n* = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\n\
         unix_socket_dir =\nauth_file = {}\npool_mode = transaction\ndefault_pool_size = 1\nuser = postgres\n",
        server.port(),
        users.display()
    );
    fs::write(&file, config)?;
    let mut pgbouncer = fleet::child::command("/usr/sbin/pgbouncer");
    pgbouncer.arg(file);
    let _pooler = fleet::child::Proc::start("pgbouncer", pgbouncer, &dir.path().join("log"))?;

    for (url, expected) in [(server.url(), "0"), (server.url_through(port), "7s")] {
        let deadline = std::time::Instant::now() + WAIT_TIMEOUT;
        let url = providers::sdk::config::SecretText::Plain(url);
        let connect = async || Ok(providers::postgres::client::connect(&url, None, deadline).await?);
        let session = eventually(WAIT_TIMEOUT, "a login", connect).await?;
        assert_eq!(session.query_value("SHOW statement_timeout", deadline).await?, expected);
    }
    assert_eq!(query(&server.url_through(port), "SHOW statement_timeout").await?, [[Some("7s".to_owned())]]);
    Ok(())
}
