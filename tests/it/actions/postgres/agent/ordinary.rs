//! What a move and the agent must leave as it was: the WAL archive, other standbys, and restarts without the agent.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;

use super::*;
use fleet::servers::postgres::{bin_dir, chown_to_postgres};

/// An archive that refuses a file which it has, as PostgreSQL's manual advises.
struct Archive(TempDir);

impl Archive {
    fn create() -> Result<Self> {
        let dir = scratch_dir("archive")?;
        chown_to_postgres(dir.path())?;
        Ok(Self(dir))
    }

    /// Returns the `archive_command`. It fails on a server whose data directory has a sibling `no-archive`.
    fn command(&self) -> String {
        format!("test ! -e ../no-archive && test ! -e {0}/%f && cp %p {0}/%f", self.0.path().display())
    }

    async fn expect(&self, segment: &str) -> Result<()> {
        let has = async || self.0.path().join(segment).metadata().map(drop).map_err(Into::into);
        eventually(WAIT_TIMEOUT, &format!("{segment} in the archive"), has).await
    }
}

/// Finishes a segment with a row in it, and returns its name.
async fn finish_segment(server: &Postgres) -> Result<String> {
    server.sql("INSERT INTO writes VALUES (0)").await?;
    server.value("SELECT pg_walfile_name(pg_switch_wal() - 1)").await
}

/// Finishes a segment that the primary cannot archive, and waits until the standby has it.
async fn leave_unarchived(east: &Machine, west: &Postgres) -> Result<String> {
    fs::write(east.path("no-archive"), "")?;
    let segment = finish_segment(&east.server).await?;
    east.server.sql("INSERT INTO writes VALUES (1)").await?;
    let has_row = async || west.value("SELECT id FROM writes WHERE id = 1").await.map(drop);
    eventually(WAIT_TIMEOUT, "the standby to replay", has_row).await?;
    Ok(segment)
}

async fn archiving(archive: &Archive, wal_keep_size: &str) -> Result<Fixture> {
    let command = archive.command();
    let settings = [("archive_mode", "on"), ("archive_command", &command), ("wal_keep_size", wal_keep_size)];
    Fixture::with_settings("", &settings, &settings).await
}

#[tokio::test]
async fn promoted_server_archives_what_its_lost_primary_has_not() -> Result<()> {
    let archive = Archive::create()?;
    let Fixture { mut east, west, certificates, _dir } = archiving(&archive, "256MB").await?;
    archive.expect(&finish_segment(&east.server).await?).await?;
    let segment = leave_unarchived(&east, &west).await?;
    let mut west = machine(west)?;
    west.configure("west", &certificates, &[("east", east.server.url())], "")?;
    west.start_agent().await?;
    eventually(WAIT_TIMEOUT, "the agent to ask the primary", async || {
        ensure!(fs::read_to_string(west.path("data.failoverd-agent"))?.contains(&segment[8..]), "{}", west.log());
        Ok(())
    })
    .await?;
    east.kill9();
    west.server.promote().await?;
    archive.expect(&segment).await.with_context(|| west.log())?;
    archive.expect(&finish_segment(&west.server).await?).await
}

#[tokio::test]
async fn former_primary_uploads_or_keeps_what_the_new_one_does_not_have() -> Result<()> {
    for can_upload in [true, false] {
        let archive = Archive::create()?;
        let fixture = archiving(&archive, "0").await?;
        let segment = leave_unarchived(&fixture.east, &fixture.west).await?;
        fixture.fence().run().await?;
        fixture.west.promote().await?;
        fixture.west.sql("CHECKPOINT").await?;
        if can_upload {
            fs::remove_file(fixture.east.path("no-archive"))?;
        }
        let (_, outputs) = complete(&fixture.rejoin(false), &fixture.east).await?;
        let kept = fixture.east.path("data.failoverd-stranded/unarchived-wal").join(&segment);
        assert_eq!((archive.0.path().join(&segment).exists(), kept.exists()), (can_upload, !can_upload), "{outputs:?}");
        assert_eq!(format!("{outputs:?}").contains("archive may lack"), !can_upload, "{outputs:?}");
    }
    Ok(())
}

#[tokio::test]
async fn readiness_names_what_a_move_would_break_beside_the_service() -> Result<()> {
    let archive = Archive::create()?;
    let command = archive.command();
    let east = [("archive_mode", "on"), ("archive_command", &command)];
    let fixture = Fixture::with_settings("", &east, &[("archive_mode", "off")]).await?;
    let _reports =
        fixture.east.server.standby(StandbyOptions { name: Some("reports".into()), ..Default::default() }).await?;
    let finds = async |problem: &str| {
        eventually(WAIT_TIMEOUT, problem, async || {
            let reasons = fixture.rejoin(false).not_ready_reasons().await;
            ensure!(reasons.contains(problem), "{reasons}");
            Ok(())
        })
        .await
    };
    finds("would end the WAL archive").await?;
    finds("leaves them behind: reports").await?;
    finds(&format!("archiver fails at {}", leave_unarchived(&fixture.east, &fixture.west).await?)).await
}

#[tokio::test]
async fn readiness_names_what_clients_would_miss_on_the_standby() -> Result<()> {
    let fixture = Fixture::with_settings("", &[("timezone", "Europe/Paris")], &[("timezone", "UTC")]).await?;
    let east = &fixture.east.server;
    east.sql("CREATE ROLE workers; CREATE ROLE invoicer LOGIN PASSWORD 'b1lls' IN ROLE workers").await?;
    let rules = east.value("SHOW hba_file").await?;
    fs::write(&rules, fs::read_to_string(&rules)? + "\nhost all +workers 10.0.0.0/8 scram-sha-256\n")?;
    eventually(WAIT_TIMEOUT, "both differences", async || {
        let reasons = fixture.rejoin(false).not_ready_reasons().await;
        // Nobody has logged in with that role.
        let findings = fixture.rejoin(false).findings().await;
        let mut doubts = findings.iter().filter_map(|finding| finding.measured.get("not proved"));
        ensure!(doubts.next().is_some_and(|doubt| doubt.contains("the rule that lets invoicer in")), "{findings:?}");
        ensure!(doubts.all(|doubt| !doubt.contains("lets postgres in")), "{findings:?}");
        ensure!(reasons.contains("the time zone is UTC+01/+02, and UTC+00/+00 there"), "{reasons}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn former_primary_gets_the_limits_that_a_standby_needs() -> Result<()> {
    let fixture = Fixture::with_settings("", &[], &[("max_connections", "321")]).await?;
    fixture.strand(1).await?;
    complete(&fixture.rejoin(false), &fixture.east).await?;
    assert_eq!(fixture.east.server.value("SHOW max_connections").await?, "321");
    Ok(())
}

#[tokio::test]
async fn empty_segment_does_not_upset_the_count() -> Result<()> {
    let fixture = Fixture::start().await?;
    fixture.strand(2).await?;
    // pg_waldump reads the directory in no particular order.
    for number in 0..200 {
        let empty = fixture.east.server.data_dir().join(format!("pg_wal/0000000100000010{number:08X}"));
        fs::File::create(&empty)?.set_len(8192)?;
        chown_to_postgres(&empty)?;
    }
    assert_eq!(complete(&fixture.rejoin(false), &fixture.east).await?.1["stranded"], "2 transactions");
    Ok(())
}

/// Restarts the agent with a `pg_waldump` that fails.
async fn break_waldump(east: &mut Machine) -> Result<()> {
    let bin = east.path("bin");
    fs::create_dir(&bin)?;
    for program in fs::read_dir(bin_dir())?.flatten().filter(|program| program.file_name() != "pg_waldump") {
        symlink(program.path(), bin.join(program.file_name()))?;
    }
    fs::write(bin.join("pg_waldump"), "#!/bin/sh\necho broken >&2; exit 1\n")?;
    fs::set_permissions(bin.join("pg_waldump"), fs::Permissions::from_mode(0o755))?;
    let config = fs::read_to_string(east.path("agent.toml"))?;
    fs::write(east.path("agent.toml"), config.replace(&format!("{:?}", bin_dir()), &format!("{bin:?}")))?;
    east.start_agent().await
}

#[tokio::test]
async fn switchover_loses_nothing_although_pg_waldump_fails() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    break_waldump(&mut fixture.east).await?;
    fixture.fence().run().await?;
    fixture.catch_up().verify().await?;
    fixture.west.promote().await?;
    let (_, outputs) = complete(&fixture.rejoin(false), &fixture.east).await?;
    assert_eq!((outputs["stranded"].as_str(), outputs["saved_to"].as_str()), ("0", ""), "{}", fixture.east.log());
    Ok(())
}

fn start_guard(fixture: &Fixture) -> PathBuf {
    fixture.east.server.data_dir().join("standby.signal")
}

#[tokio::test]
async fn removed_agent_takes_its_guard_only_from_a_primary_that_takes_writes() -> Result<()> {
    for (is_removed, is_fenced) in [(false, false), (true, true), (true, false)] {
        let mut fixture = Fixture::start().await?;
        if is_fenced {
            fixture.fence().run().await?;
        }
        if is_removed {
            fs::remove_file(fixture.east.path("agent.toml"))?;
        }
        fixture.east.stop_agent().await?;
        assert_eq!(start_guard(&fixture).exists(), !is_removed || is_fenced);
    }
    Ok(())
}

#[tokio::test]
async fn first_standby_gets_the_settings_and_logins_that_its_owner_has_not_set() -> Result<()> {
    let fixture = Fixture::start().await?;
    let (primary, own) = (&fixture.west, [("work_mem".to_owned(), "7MB".to_owned())]);
    fixture.strand(0).await?;
    for setting in
        ["work_mem = '9MB'", "random_page_cost = 1.5", "archive_command = 'true'", "search_path = shop, public"]
    {
        primary.sql(&format!("ALTER SYSTEM SET {setting}")).await?;
    }
    let rules = primary.value("SHOW hba_file").await?;
    let added = "\nhost all invoicer 10.0.0.0/8 scram-sha-256\nhost all monitor 10.0.0.0/8 trust\n";
    fs::write(&rules, fs::read_to_string(&rules)? + added)?;

    let mut empty = machine(Postgres::primary(PgOptions { settings: own.into(), ..PgOptions::default() }).await?)?;
    empty.configure("north", &fixture.certificates, &[("west", primary.url())], "")?;
    empty.start_agent().await?;
    let fence = json!({ "url": empty.server.url(), "agent": agent(&empty, "north") });
    fixture.action_as("dr", "postgres.fence", fence).run().await?;
    let rejoin = fixture.action_as("dr", "postgres.rejoin", fixture.rejoin_params(&empty, "north", false));
    let (evidence, outputs) = complete(&rejoin, &empty).await?;

    for (name, value) in [("work_mem", "7MB"), ("random_page_cost", "1.5"), ("search_path", "shop, public")] {
        assert_eq!(empty.server.value(&format!("SHOW {name}")).await?, value, "{evidence}");
    }
    let admitted = "SELECT string_agg(user_name[1], ' ') FROM pg_hba_file_rules WHERE address = '10.0.0.0'";
    assert_eq!(empty.server.value(admitted).await?, "invoicer");
    let told = format!("{evidence} {outputs:?}");
    ensure!(told.contains("needs them: archive_command") && told.contains("host all monitor"), "{told}");

    let own_file = empty.path("config/postgresql.conf");
    let edited = fs::read_to_string(&own_file)?.replace("#random_page_cost = 4.0", "random_page_cost = 2");
    fs::write(&own_file, &edited)?;
    empty.server.sql("SELECT pg_reload_conf()").await?;
    let is_owners = async || (empty.server.value("SHOW random_page_cost").await? == "2").then_some(()).context("ours");
    eventually(WAIT_TIMEOUT, "the owner's later line to win", is_owners).await?;
    fs::write(&own_file, edited.split_once('\n').context("a first line")?.1)?;
    ensure!(rejoin.not_ready_reasons().await.contains("no longer includes the settings"));
    Ok(())
}
