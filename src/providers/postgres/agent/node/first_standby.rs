//! Gives an empty server the settings and login rules of its primary, before it becomes a standby for the first time.
//!
//! The WAL carries neither, so the standby would otherwise take over with factory settings. Only what its owner has not
//! set is written, and where each line that the owner writes later outranks it. It is written before the copy, which keeps a machine's own files, so a job that is repeated finds it.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Instant;

use super::first_rules::copy_rules;
use super::server::LocalServer;
use crate::postgres::client::owner::Owner;
use crate::postgres::client::{Session, connect};
use crate::postgres::configuration::SettingLine;
use crate::postgres::configuration::files::{format_line, parse_line, split_lines};
use crate::postgres::replication::description::lasting_harms;
use crate::sdk::action::phases::READ_TIMEOUT;
use crate::sdk::clients::Failure;
use crate::sdk::config::SecretText;
use crate::sdk::host::private_file;

/// The last entry of each setting in the configuration files.
const FILE_SETTINGS: &str = "SELECT DISTINCT ON (lower(name)) lower(name) AS name, setting AS value, \
    sourcefile AS file, sourceline AS line FROM pg_file_settings \
    WHERE name IS NOT NULL ORDER BY lower(name), seqno DESC";

/// What `initdb` writes, where it is the same on each machine.
const FACTORY_VALUES: [(&str, &str); 4] =
    [("max_connections", "100"), ("shared_buffers", "128MB"), ("max_wal_size", "1GB"), ("min_wal_size", "80MB")];
/// How the names begin of what `initdb` writes from the machine's environment.
const FROM_ENVIRONMENT: [&str; 5] = ["timezone", "log_timezone", "datestyle", "lc_", "default_text_search_config"];
/// Parts of the names of the settings that belong to a machine, or that the agent manages.
const OF_MACHINE: [&str; 15] = [
    "_file",
    "_directory",
    "_path",
    "listen_addresses",
    "unix_socket",
    "ssl",
    "krb_",
    "huge_page",
    "shared_memory",
    "io_method",
    "cluster_name",
    "failoverd.",
    "read_only",
    "wal_keep_size",
    "hot_standby",
];
/// Parts of the names of the settings that could do harm on a second server: commands, archives, replication and
/// schedulers.
const FOR_OWNER: [&str; 8] =
    ["_command", "archive_", "recovery_", "primary_", "standby_names", "standby_slots", "cron.", "_bgw."];
/// The libraries that run jobs by themselves.
const SCHEDULERS: [&str; 2] = ["pg_cron", "pg_partman_bgw"];

/// The file beside `postgresql.conf` that holds the copied settings. Only its owner can read it: they may be secrets.
const INHERITED_FILE: &str = "failoverd-inherited.conf";

pub(super) fn is_from_initdb(setting: &SettingLine, main_file: &Path) -> bool {
    setting.file == main_file
        && (FACTORY_VALUES.contains(&(setting.name.as_str(), setting.value.as_str()))
            || FROM_ENVIRONMENT.iter().any(|start| setting.name.starts_with(start)))
}

fn is_of_machine(setting: &SettingLine) -> bool {
    let name = setting.name.as_str();
    name == "port" || (name != "search_path" && OF_MACHINE.iter().any(|part| name.contains(part)))
}

/// True for a setting that a first standby gets from its primary, if the machine can take it.
pub(super) fn may_be_copied(setting: &SettingLine) -> bool {
    !is_of_machine(setting) && !FOR_OWNER.iter().any(|part| setting.name.contains(part))
}

fn sizes_memory(setting: &SettingLine) -> bool {
    ["_buffers", "_mem", "_cache_size"].iter().any(|end| setting.name.ends_with(end))
}

/// True unless it loads a scheduler, or a library that is not in `directory`.
fn can_load(setting: &SettingLine, directory: &Path) -> bool {
    let is_usable = |library: &str| {
        let name = library.trim_start_matches("$libdir/").trim_end_matches(".so");
        !SCHEDULERS.contains(&name) && directory.join(format!("{name}.so")).exists()
    };
    let libraries = setting.value.split(',').map(|library| library.trim().trim_matches('"'));
    !setting.name.ends_with("_libraries") || libraries.filter(|library| !library.is_empty()).all(is_usable)
}

/// Copies what it can, and returns what the owner should know. A standby without these settings is better than none.
pub(super) async fn inherit(server: &LocalServer, primary: &SecretText) -> Vec<String> {
    let deadline = Instant::now() + READ_TIMEOUT;
    let sessions = tokio::try_join!(connect(primary, None, deadline), connect(&server.settings.url, None, deadline));
    let (primary, own) = match sessions {
        Ok(sessions) => sessions,
        Err(failure) => return vec![format!("The primary's settings were not copied: {failure}")],
    };
    let harms = lasting_harms(&primary, &own, true, deadline).await;
    let harms = harms.iter().map(|harm| format!("This server differs: {harm}")).collect();
    let rules = copy_rules(&primary, &own).await;
    let settings = copy_settings(server, &primary, &own).await;
    let settings =
        settings.unwrap_or_else(|failure| vec![format!("The primary's settings were not copied: {failure}")]);
    let rules = rules.unwrap_or_else(|failure| vec![format!("The primary's login rules were not copied: {failure}")]);
    [settings, rules, harms].concat()
}

async fn copy_settings(server: &LocalServer, primary: &Session, own: &Session) -> Result<Vec<String>, Failure> {
    let deadline = Instant::now() + READ_TIMEOUT;
    let wanted: Vec<SettingLine> = primary.query_all(FILE_SETTINGS, deadline).await?;
    let existing: Vec<SettingLine> = own.query_all(FILE_SETTINGS, deadline).await?;
    let libraries = own.query_value("SELECT setting FROM pg_config WHERE name = 'PKGLIBDIR'", deadline).await?;
    let buffers =
        primary.query_count("SELECT pg_size_bytes(current_setting('shared_buffers'))::text", deadline).await?;
    // PostgreSQL's manual advises against buffers of more than 40 % of the memory.
    let fits = memory_size().is_some_and(|size| buffers <= size / 5 * 2);

    let main_file = own.query_value("SELECT current_setting('config_file')", deadline).await?;
    let main_file = Path::new(&main_file);

    let (mut copied, mut left_out) = (Vec::new(), Vec::new());
    for setting in wanted.iter().filter(|setting| !is_of_machine(setting)) {
        let current = existing.iter().find(|own| own.name == setting.name);
        if current.is_some_and(|own| own.value == setting.value || !is_from_initdb(own, main_file)) {
            continue;
        }
        let is_safe = may_be_copied(setting)
            && (fits || !sizes_memory(setting))
            && can_load(setting, Path::new(&libraries))
            && server.accepts_setting(&setting.name, &setting.value).await?;
        if is_safe {
            copied.push(Copied { setting, line_of_initdb: current.map(|own| own.line) });
        } else {
            left_out.push(setting.name.as_str());
        }
    }
    let mut notes = Vec::new();
    if !copied.is_empty() {
        match write_settings(main_file, &copied, server.owner()?) {
            Ok(()) => {
                notes.push(format!("{} settings of the primary were copied to {}", copied.len(), main_file.display()))
            }
            Err(error) => {
                notes.push(format!("The primary's settings cannot be written to {}: {error}", main_file.display()));
                left_out.extend(copied.iter().map(|copied| copied.setting.name.as_str()));
            }
        }
    }
    if wanted.iter().any(|setting| setting.name == ISOLATION && setting.value.eq_ignore_ascii_case("serializable")) {
        notes.push(format!("A standby answers no serializable transaction, so its readers must set {ISOLATION}"));
    }
    if !left_out.is_empty() {
        notes.push(format!("Set these yourself, if this machine needs them: {}", left_out.join(", ")));
    }
    Ok(notes)
}

const ISOLATION: &str = "default_transaction_isolation";

/// A setting of the primary for this server.
struct Copied<'a> {
    setting: &'a SettingLine,
    /// The number of the line of `postgresql.conf` in which `initdb` has set it.
    line_of_initdb: Option<usize>,
}

/// Writes the settings below the owner's in rank. Of several lines the last one counts, so they are included at the top of
/// `postgresql.conf`. A line of `initdb` would then hide ours. It gets the value itself, and stays the line to edit.
fn write_settings(main_file: &Path, copied: &[Copied<'_>], owner: Owner) -> io::Result<()> {
    let inherited_file = main_file.with_file_name(INHERITED_FILE);
    let mut main = split_lines(&fs::read(main_file)?);
    let mut inherited = match fs::read(&inherited_file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            b"# Copied from the primary by failoverd. Each line of your own outranks these.\n".to_vec()
        }
        existing => existing?,
    };
    let sets = |line: &[u8], name: &str| parse_line(&String::from_utf8_lossy(line)).is_some_and(|(own, _)| own == name);
    for Copied { setting, line_of_initdb } in copied {
        let new = format_line(&setting.name, &setting.value);
        let line = line_of_initdb.and_then(|number| main.get_mut(number.checked_sub(1)?));
        match line.filter(|line| sets(line, &setting.name)) {
            Some(line) => *line = format!("{}\t# copied from the primary by failoverd\n", new.trim_end()).into_bytes(),
            None => inherited.extend(new.into_bytes()),
        }
    }
    let include = format!("include_if_exists = '{INHERITED_FILE}'\t# added by failoverd\n").into_bytes();
    if !main.contains(&include) {
        main.insert(0, include);
    }
    private_file::replace(&inherited_file, &inherited)?;
    owner.chown(&inherited_file)?;
    private_file::replace(main_file, &main.concat())
}

/// Returns a problem if `postgresql.conf` has lost the line that includes the copied settings, as to a template.
pub(super) fn check_inclusion(server: &LocalServer) -> Option<String> {
    let main_file = server.files().main_file();
    let inherited = main_file.with_file_name(INHERITED_FILE);
    let has_settings = fs::read_to_string(&inherited).ok()?.lines().any(|line| parse_line(line).is_some());
    let (configuration, sources) = server.files().read().ok()?;
    (has_settings && configuration.is_complete() && !sources.has(&inherited)).then(|| {
        format!(
            "postgresql.conf no longer includes the settings that were copied from the primary: move them from {} into \
             your own files, and delete it",
            inherited.display()
        )
    })
}

/// Returns the bytes of memory that the machine has, or its container if that has fewer.
fn memory_size() -> Option<u64> {
    let info = fs::read_to_string("/proc/meminfo").ok()?;
    let kibibytes: u64 = info.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse().ok()?;
    let system = kibibytes.saturating_mul(1024);
    let container = fs::read_to_string("/sys/fs/cgroup/memory.max").ok().and_then(|text| text.trim().parse().ok());
    Some(system.min(container.unwrap_or(u64::MAX)))
}
