//! PostgreSQL and its twin, laid out as on Debian, with an agent beside each server of the service.
//!
//! A reboot stops the agent and the server in the order that the agent's unit gives. `TWIN_UNIT=PATH` names the unit of
//! another release.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use fleet::certificates::Certificates;
use fleet::child::{command, run, unprivileged_ids};
use fleet::eventually;
use fleet::servers::postgres::{PASSWORD, PgOptions, Postgres, bin_dir, query};
use fleet::two_way::TIMEOUT;
use fleet::two_way::agent::{Machine, secret_reference};
use fleet::two_way::database::REGIONS;
use rustix::process::{Pid, Signal, kill_process};

use super::{Answers, SETTLING_TIME, Servers, Service, play};

/// The index of the twin among the machines.
const TWIN: usize = 2;
const SYNCHRONOUS: &str = "synchronous_standby_names";

/// Each setting of the catalogue with another value that it can have. Left out is what belongs to the machine, what the
/// manual requires, and what makes any server useless.
const OTHER_VALUES: &str = "SELECT name, CASE vartype \
        WHEN 'bool' THEN (setting = 'off')::text \
        WHEN 'enum' THEN (SELECT min(other) FROM unnest(enumvals) AS other WHERE other <> setting) \
        WHEN 'real' THEN (setting::numeric / 2 + min_val::numeric / 2)::text \
        ELSE least(abs(setting::bigint) * 2 + CASE context WHEN 'postmaster' THEN 1 ELSE 5000 END, max_val::bigint)::text \
    END FROM pg_settings WHERE context <> 'internal' AND vartype <> 'string' AND category <> 'Developer Options' \
    AND source NOT IN ('client', 'session', 'override') AND name !~ \
    '^(port|ssl|huge_page|bonjour|db_user|archive_|recovery_|wal_level|wal_log_hints|hot_standby$|restart_after|max_stack|transaction_)|read_only$' \
    ORDER BY name";

/// Strings, which the catalogue gives no other value for, and the settings that owners change most.
const USUAL_VALUES: [(&str, &[&str]); 12] = [
    (SYNCHRONOUS, &["*", "*", ""]),
    ("default_transaction_isolation", &["serializable", "serializable", "repeatable read"]),
    ("search_path", &["public, pg_catalog", "shop, public"]),
    ("timezone", &["Asia/Kathmandu", "Europe/Paris"]),
    ("datestyle", &["German, DMY", "SQL, MDY"]),
    ("work_mem", &["7MB", "9MB", "11MB"]),
    ("statement_timeout", &["4s", "20s"]),
    ("max_connections", &["40", "60", "80"]),
    ("max_worker_processes", &["4", "12"]),
    ("wal_keep_size", &["32MB", "64MB"]),
    ("standard_conforming_strings", &["off"]),
    ("shop.motto", &["it's \\ #1", "second"]),
];

#[derive(Debug)]
enum Operation {
    Set { name: String, value: String, place: Place, then: Interruption },
    Interrupt(Interruption),
    RotatePassword(String),
    Statement(String),
}

#[derive(Clone, Copy, Debug)]
enum Place {
    /// Where the file has the setting or its comment, as in an editor.
    OwnLine,
    EndOfFile,
    AlterSystem,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Interruption {
    Reload,
    Restart,
    Reboot,
    PowerLoss,
    /// One process is killed, as for want of memory, and the server recovers by itself.
    BackendCrash,
}

struct PostgresServers {
    machines: [Machine; 3],
    certificates: Certificates,
    dir: PathBuf,
    /// The names of the settings that the owner has set.
    settings: BTreeSet<String>,
    tables: u32,
    is_region_lost: bool,
    has_standby: bool,
}

fn as_postgres(program: impl AsRef<std::ffi::OsStr>) -> Result<Command> {
    let mut command = command(program);
    command.current_dir("/").env("PGPASSWORD", PASSWORD);
    if let Some((user, group)) = unprivileged_ids("postgres")? {
        command.uid(user).gid(group);
    }
    Ok(command)
}

async fn pg_ctl(machine: &Machine, verb: &str) -> Result<()> {
    let mut pg_ctl = as_postgres(bin_dir().join("pg_ctl"))?;
    let directory = if verb == "start" { machine.path("config") } else { machine.server.data_dir() };
    pg_ctl.args([verb, "-D"]).arg(directory).arg("-l").arg(machine.server.data_dir().join("failoverd-start.log"));
    run(pg_ctl, TIMEOUT).await.map(drop)
}

/// Runs statements as an administrator, whatever the server's settings are. Returns the first value.
async fn sql(machine: &Machine, statements: &str) -> Result<String> {
    let options = "-c%20default_transaction_isolation%3Dread%5C%20committed%20-c%20synchronous_commit%3Dlocal\
        %20-c%20search_path%3Dpublic%20-c%20statement_timeout%3D0%20-c%20standard_conforming_strings%3Don";
    let rows = query(&format!("{}&options={options}", machine.server.url()), statements).await?;
    Ok(rows.into_iter().flatten().flatten().next().unwrap_or_default())
}

async fn write_setting(machine: &Machine, name: &str, value: &str, place: Place) -> Result<()> {
    let path = machine.path("config/postgresql.conf");
    let mut lines: Vec<String> = fs::read_to_string(&path)?.lines().map(str::to_owned).collect();
    let new = format!("{name} = '{}'", value.replace('\\', "\\\\").replace('\'', "''"));
    let sets = |line: &str| line.to_lowercase().starts_with(&format!("{} =", name.to_lowercase()));
    let own_line = lines.iter().rposition(|line| sets(line.trim_start_matches('#')));
    match (place, own_line) {
        // `ALTER SYSTEM` would quote a list as one element, and knows no custom setting.
        (Place::AlterSystem, _) if name != "search_path" && !name.contains('.') => {
            return sql(machine, &format!("ALTER SYSTEM SET {name} = '{value}'")).await.map(drop);
        }
        (Place::OwnLine, Some(index)) => lines[index] = new,
        _ => lines.push(new),
    }
    Ok(fs::write(path, lines.join("\n") + "\n")?)
}

/// Takes a backup with pgBackRest, and restores it to a point in time. That leaves its target in the settings.
async fn restore_with_pgbackrest(machine: &Machine) -> Result<()> {
    let (data, home) = (machine.server.data_dir(), machine.path(""));
    let options = [
        "--stanza=shop".to_owned(),
        "--log-level-file=off".to_owned(),
        format!("--pg1-path={}", data.display()),
        format!("--repo1-path={}", machine.path("repository").display()),
        format!("--lock-path={}", home.display()),
    ];
    let pgbackrest = async |arguments: &[&str]| {
        let mut program = as_postgres("pgbackrest")?;
        program.args(&options).args(arguments);
        run(program, TIMEOUT).await.map(drop)
    };
    let archive = format!("pgbackrest {} archive-push %p", options.join(" "));
    let socket = home.display().to_string();
    for (name, value) in [("archive_mode", "on"), ("archive_command", &archive), ("unix_socket_directories", &socket)] {
        write_setting(machine, name, value, Place::EndOfFile).await?;
    }
    pg_ctl(machine, "stop").await?;
    pg_ctl(machine, "start").await?;
    let (port, socket) = (format!("--pg1-port={}", machine.server.port()), format!("--pg1-socket-path={socket}"));
    pgbackrest(&[&port, &socket, "stanza-create"]).await?;
    pgbackrest(&[&port, &socket, "--start-fast", "--compress-type=none", "backup"]).await?;
    let time = sql(machine, "SELECT to_char(now() AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.US')").await?;
    sql(machine, "DELETE FROM orders").await?;
    pg_ctl(machine, "stop").await?;
    let info = fs::read_dir(machine.path("repository/backup/shop"))?.flatten().map(|entry| entry.file_name());
    let set = info.filter_map(|name| name.into_string().ok()).find(|name| name.ends_with('F')).context("no backup")?;
    let (set, target) = (format!("--set={set}"), format!("--target={time}+00"));
    pgbackrest(&["--delta", &set, "--type=time", &target, "--target-action=promote", "restore"]).await?;
    for (name, value) in [("archive_mode", "off"), ("unix_socket_directories", "")] {
        write_setting(machine, name, value, Place::EndOfFile).await?;
    }
    pg_ctl(machine, "start").await?;
    wait_until_writable(machine).await
}

async fn wait_until_writable(machine: &Machine) -> Result<()> {
    let write = async || sql(machine, "BEGIN; DELETE FROM orders; ROLLBACK").await.map(drop);
    eventually(SETTLING_TIME, "the server to take writes", write).await
}

fn agent_outlasts_server() -> Result<bool> {
    let shipped = Path::new(env!("CARGO_MANIFEST_DIR")).join("systemd/failoverd-agent.service");
    let unit = fs::read_to_string(std::env::var_os("TWIN_UNIT").map_or(shipped, PathBuf::from))?;
    Ok(unit.lines().any(|line| line.starts_with("Before=") && line.contains("system-postgresql.slice")))
}

impl PostgresServers {
    /// Writes the URLs of the daemon and the agents.
    fn write_secrets(&self, password: &str) -> Result<()> {
        for (index, region) in REGIONS.into_iter().enumerate() {
            let url = format!("postgresql://dr:{password}@127.0.0.1:{}/postgres", self.machines[index].server.port());
            secret_reference(&self.dir.join(format!("{region}.url")), &url)?;
            secret_reference(&self.machines[1 - index].path(&format!("{region}.url")), &url)?;
        }
        Ok(())
    }

    async fn draw_setting(&self, random: &mut Rng) -> Result<(String, String)> {
        let twin = &self.machines[TWIN];
        let catalogue = query(&twin.server.url(), OTHER_VALUES).await?;
        loop {
            // Half of the usual ones are set for a second time.
            let is_again = random.bool();
            let usual = USUAL_VALUES.iter().filter(|(name, _)| !is_again || self.settings.contains(*name));
            let (name, value) = match random.choice(usual.collect::<Vec<_>>()).filter(|_| random.u8(..3) > 0) {
                Some((name, values)) => (name.to_string(), random.choice(*values).context("no value")?.to_string()),
                None => match &random.choice(&catalogue).context("no catalogue")?[..] {
                    [Some(name), Some(value)] => (name.to_lowercase(), value.clone()),
                    _ => continue,
                },
            };
            let mut check = as_postgres(bin_dir().join("postgres"))?;
            check.args(["-C", "port", "-c", &format!("{name}={value}"), "-D"]).arg(twin.path("config"));
            // Without a standby, every commit would hang.
            if (name != SYNCHRONOUS || self.has_standby) && run(check, TIMEOUT).await.is_ok() {
                return Ok((name, value));
            }
        }
    }

    async fn interrupt_one(&mut self, index: usize, how: Interruption) -> Result<()> {
        let (machine, has_agent) = (&mut self.machines[index], index != TWIN);
        match how {
            Interruption::Reload => return pg_ctl(machine, "reload").await,
            Interruption::Reboot if has_agent && agent_outlasts_server()? => {
                pg_ctl(machine, "stop").await?;
                machine.stop_agent().await?;
            }
            Interruption::Reboot if has_agent => {
                machine.stop_agent().await?;
                pg_ctl(machine, "stop").await?;
            }
            Interruption::Restart | Interruption::Reboot => pg_ctl(machine, "stop").await?,
            Interruption::PowerLoss => machine.kill9(),
            Interruption::BackendCrash => {
                let writer = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'background writer'";
                let before = sql(machine, writer).await?;
                kill_process(Pid::from_raw(before.parse()?).context("no process")?, Signal::KILL)?;
                return eventually(SETTLING_TIME, "the recovery", async || {
                    ensure!(sql(machine, writer).await? != before, "it has not noticed the crash");
                    Ok(())
                })
                .await;
            }
        }
        // In mode `auto`, the daemon may start a stopped standby first.
        let started = pg_ctl(machine, "start").await;
        if how != Interruption::Restart && has_agent {
            machine.start_agent().await?;
        }
        let answers = eventually(SETTLING_TIME, "the server to start", async || sql(machine, "SELECT 1").await).await;
        answers.map(drop).with_context(|| format!("{started:?}"))
    }

    /// Interrupts each server in turn. A standby's limits must never be below its primary's.
    async fn interrupt(&mut self, active: usize, how: Interruption, is_primary_first: bool) -> Result<()> {
        let order = if is_primary_first { [TWIN, active, 1 - active] } else { [TWIN, 1 - active, active] };
        let mut carts = Vec::new();
        for index in order {
            let is_primary = index != 1 - active;
            if is_primary {
                let fill = "INSERT INTO orders (note) VALUES ('before a stop'); \
                    DO $$ BEGIN TRUNCATE carts; INSERT INTO carts VALUES (1); EXCEPTION WHEN undefined_table THEN END $$";
                sql(&self.machines[index], fill).await?;
            } else if self.has_standby && how != Interruption::Reload {
                sql(&self.machines[active], "CHECKPOINT").await?;
                self.wait_for_standby(active).await?;
                sql(&self.machines[index], "CHECKPOINT").await?;
                // The agent holds a lower limit back until it has seen that the primary has it too.
                let settings = self.machines[index].server.data_dir().join("postgresql.auto.conf");
                let is_free =
                    async || (!fs::read_to_string(&settings)?.contains(r#":"changed""#)).then_some(()).context("held");
                eventually(SETTLING_TIME, "the standby's limits", is_free).await?;
            }
            self.interrupt_one(index, how).await?;
            if is_primary {
                wait_until_writable(&self.machines[index]).await?;
                carts.push(sql(&self.machines[index], "SELECT count(*) FROM carts").await.ok());
            }
            if self.has_standby && index != TWIN {
                self.wait_for_standby(active).await?;
            }
        }
        ensure!(carts[0] == carts[1], "the unlogged table has {:?} rows, but the twin's has {:?}", carts[1], carts[0]);
        Ok(())
    }

    async fn wait_for_standby(&self, active: usize) -> Result<()> {
        eventually(SETTLING_TIME, "the standby to stream", async || self.check_caught_up(active).await).await
    }
}

impl Servers for PostgresServers {
    type Operation = Operation;

    async fn start(binary: &Path, dir: &Path, random: &mut Rng) -> Result<Self> {
        let certificates = Certificates::create(dir)?;
        let mut machines = Vec::new();
        for (index, region) in [REGIONS[0], REGIONS[1], "twin"].into_iter().enumerate() {
            let settings = vec![("restart_after_crash".to_owned(), "on".to_owned())];
            let mut machine = Machine::new(Postgres::primary(PgOptions { settings, durable: false }).await?, binary)?;
            machine.configure(region, &certificates, &[(REGIONS[1 - index % 2], String::new())], "")?;
            sql(&machine, "CREATE ROLE dr SUPERUSER LOGIN PASSWORD 'canary-first'").await?;
            machine.server.stop().await?;
            pg_ctl(&machine, "start").await?;
            machines.push(machine);
        }
        let machines = machines.try_into().ok().context("three machines")?;
        let (settings, dir) = (BTreeSet::new(), dir.to_owned());
        let mut this =
            Self { machines, certificates, dir, settings, tables: 0, is_region_lost: false, has_standby: false };
        this.write_secrets("canary-first")?;

        // What the primary has been through before `failoverd` came.
        let (was_restored, has_carts) = (random.u8(..3) == 0, random.bool());
        let mut tuning = Vec::new();
        for _ in 0..3 {
            tuning.push(this.draw_setting(random).await?);
        }
        println!("  restored: {was_restored}, unlogged table: {has_carts}, settings: {tuning:?}");
        for index in [0, TWIN] {
            let machine = &this.machines[index];
            sql(machine, "CREATE TABLE orders (note text); INSERT INTO orders SELECT generate_series(1, 100)").await?;
            if has_carts {
                sql(machine, "CREATE UNLOGGED TABLE carts (id int)").await?;
            }
            if was_restored {
                restore_with_pgbackrest(machine).await?;
            }
            for (name, value) in &tuning {
                write_setting(machine, name, value, Place::EndOfFile).await?;
            }
            pg_ctl(machine, "stop").await?;
            pg_ctl(machine, "start").await?;
        }
        // The fixture's own settings count as the owner's, so the second server would keep those.
        let fixtures = fs::read_to_string(this.machines[1].path("config/postgresql.conf"))?;
        for (name, value) in tuning {
            if fixtures.contains(&format!("\n{name} = '")) {
                write_setting(&this.machines[1], &name, &value, Place::EndOfFile).await?;
            }
            this.settings.insert(name);
        }
        for machine in &mut this.machines[..TWIN] {
            machine.start_agent().await?;
        }
        Ok(this)
    }

    fn declaration(&self) -> String {
        let part = |(index, region): (usize, &str)| {
            let (url, port) = (self.dir.join(format!("{region}.url")), self.machines[index].agent_port);
            format!(
                "database.postgres.url.{region}.file = {url:?}\ndatabase.postgres.agent.{region} = 'https://127.0.0.1:{port}'\n"
            )
        };
        REGIONS.into_iter().enumerate().map(part).collect::<String>() + &self.certificates.table("dr")
    }

    async fn draw(&mut self, random: &mut Rng) -> Result<Operation> {
        use Interruption::{BackendCrash, PowerLoss, Reboot, Reload, Restart};
        self.has_standby = sql(&self.machines[0], "SELECT system_identifier FROM pg_control_system()").await?
            == sql(&self.machines[1], "SELECT system_identifier FROM pg_control_system()").await?;
        Ok(match random.u8(..10) {
            0..5 => {
                let (name, value) = self.draw_setting(random).await?;
                let context = format!("SELECT context FROM pg_settings WHERE lower(name) = '{name}'");
                let needs_restart = sql(&self.machines[TWIN], &context).await? == "postmaster";
                let place = [Place::OwnLine, Place::OwnLine, Place::EndOfFile, Place::AlterSystem][random.usize(..4)];
                Operation::Set {
                    name,
                    value,
                    place,
                    then: if needs_restart || random.bool() { Restart } else { Reload },
                }
            }
            5..8 => Operation::Interrupt([Restart, Reboot, Reboot, PowerLoss, BackendCrash][random.usize(..5)]),
            8 => Operation::RotatePassword(format!("canary-{}", random.u32(..))),
            _ => {
                self.tables += 1;
                let table = format!("t{}", self.tables);
                Operation::Statement(format!(
                    "CREATE TABLE {table} AS SELECT generate_series(1, 50) AS id; ALTER TABLE orders ADD {table} int DEFAULT 7; \
                     CREATE ROLE {table} LOGIN PASSWORD '{PASSWORD}'; ALTER ROLE {table} SET work_mem = '3MB'"
                ))
            }
        })
    }

    async fn apply(&mut self, operation: &Operation, service: &Service) -> Result<()> {
        let active = service.active;
        match operation {
            Operation::Set { name, value, place, then } => {
                let current = sql(&self.machines[TWIN], &format!("SELECT current_setting('{name}', true)")).await?;
                let is_lowered = value.parse::<u64>().ok() < current.parse().ok();
                for machine in &self.machines {
                    write_setting(machine, name, value, *place).await?;
                }
                self.settings.insert(name.clone());
                self.interrupt(active, *then, is_lowered).await
            }
            Operation::Interrupt(how) => self.interrupt(active, *how, false).await,
            Operation::RotatePassword(password) => {
                for index in [active, TWIN].into_iter().chain((!self.has_standby).then_some(1 - active)) {
                    // The daemon fences an empty server that takes writes.
                    let rotate = format!("SET transaction_read_only = off; ALTER ROLE dr PASSWORD '{password}'");
                    sql(&self.machines[index], &rotate).await?;
                }
                self.write_secrets(password)
            }
            Operation::Statement(statement) => {
                tokio::try_join!(sql(&self.machines[active], statement), sql(&self.machines[TWIN], statement)).map(drop)
            }
        }
    }

    async fn answers(&self, region: Option<usize>) -> Result<Answers> {
        let url = self.machines[region.unwrap_or(TWIN)].server.url();
        let ask = async |url: &str, statement: &str| match query(url, statement).await {
            Ok(rows) => format!("{rows:?}"),
            Err(error) => format!("{error:#}"),
        };
        let mut answers = Answers::new();
        // The manual says that these two differ until there is a standby again.
        let is_suspended = |name: &str| self.is_region_lost && [SYNCHRONOUS, "wal_keep_size"].contains(&name);
        for name in self.settings.iter().filter(|name| !is_suspended(name)) {
            // Readiness names a setting when both servers differ. That excuses no line of ours that hides the owner's.
            let subject = if name == SYNCHRONOUS { "waiting of commits".to_owned() } else { name.clone() };
            answers.insert(subject, ask(&url, &format!("SHOW {name}")).await);
        }
        let rows = "SELECT md5(string_agg(orders::text, ',' ORDER BY orders::text)) FROM public.orders";
        answers.insert("orders".into(), ask(&url, rows).await);
        answers.insert("a write".into(), ask(&url, "BEGIN; DELETE FROM public.orders; ROLLBACK").await);
        for table in (1..=self.tables).map(|number| format!("t{number}")) {
            let login = url.replace("//postgres:", &format!("//{table}:"));
            let answer =
                ask(&url, &format!("SELECT sum(id) FROM public.{table}")).await + &ask(&login, "SHOW work_mem").await;
            answers.insert(table, answer);
        }
        Ok(answers)
    }

    fn subjects(&self) -> Vec<String> {
        self.settings.iter().cloned().collect()
    }

    async fn check_caught_up(&self, active: usize) -> Result<()> {
        let end = sql(&self.machines[active], "SELECT pg_current_wal_flush_lsn()").await?;
        let check =
            format!("SELECT pg_last_wal_replay_lsn() >= '{end}' FROM pg_stat_wal_receiver WHERE status = 'streaming'");
        ensure!(sql(&self.machines[1 - active], &check).await? == "t", "the standby does not stream, or is behind");
        // The agent guards a primary a moment after its standby has begun to stream.
        ensure!(self.machines[active].server.data_dir().join("standby.signal").exists(), "the primary has no guard");
        Ok(())
    }

    async fn kill(&mut self, region: usize) -> Result<()> {
        self.machines[region].kill9();
        self.is_region_lost = true;
        Ok(())
    }

    async fn boot(&mut self, region: usize) -> Result<()> {
        pg_ctl(&self.machines[region], "start").await?;
        self.is_region_lost = false;
        self.machines[region].start_agent().await
    }

    fn log(&self) -> String {
        let describe = |machine: &Machine| {
            let settings = fs::read_to_string(machine.server.data_dir().join("postgresql.auto.conf"));
            format!("{}postgresql.auto.conf:\n{}", machine.log(), settings.unwrap_or_default())
        };
        self.machines[..TWIN].iter().map(describe).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn postgresql_answers_as_its_twin() -> Result<()> {
    play::<PostgresServers>(1, 3).await
}
