//! Our lines, on files as an owner has them.

use std::fs;
use std::path::Path;

use super::files::{Files, parse_line};
use super::lines::{self, Line};
use super::recovery::{self, Limits};
use super::standby_names::{self, FENCE_NAME};
use super::upkeep::{self, NextStart};
use super::{AUTO_CONF, Configuration, earlier_release};

const NAMES: Line = lines::STANDBY_NAMES;

struct ServerFiles(tempfile::TempDir);

impl ServerFiles {
    fn new(main: &str, auto: &str) -> Self {
        let server = Self(tempfile::tempdir().unwrap());
        server.write("postgresql.conf", main);
        server.write(AUTO_CONF, auto);
        server
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    fn edit(&self, change: impl FnOnce(&mut Configuration)) -> Configuration {
        Files { data_directory: self.0.path(), config_directory: None }.edit(change).unwrap()
    }

    fn auto(&self) -> String {
        fs::read_to_string(self.0.path().join(AUTO_CONF)).unwrap()
    }

    fn value(&self, line: Line) -> Option<String> {
        self.edit(|_| {}).value(line).map(str::to_owned)
    }

    fn set_names(&self, names: &str) {
        self.edit(|configuration| standby_names::set(configuration, names, "loaded"));
    }

    fn lift(&self) {
        self.edit(|configuration| standby_names::lift(configuration, "loaded"));
    }

    fn tidy(&self, next_start: NextStart, limits: &Limits) {
        self.edit(|configuration| upkeep::tidy(configuration, next_start, limits));
        assert!(!self.edit(|configuration| upkeep::tidy(configuration, next_start, limits)).has_edits(), "it settles");
    }
}

#[test]
fn lifted_fence_leaves_the_files_as_they_were() {
    let own = "synchronous_standby_names = 'b'\n";
    for (main, auto) in [("", ""), ("synchronous_standby_names = a", ""), ("synchronous_standby_names = a", own)] {
        let server = ServerFiles::new(main, auto);
        server.set_names(FENCE_NAME);
        server.tidy(NextStart::HeldPrimary, &Limits::new());
        assert_eq!(server.value(NAMES).as_deref(), Some(FENCE_NAME));
        server.lift();
        assert_eq!(server.auto(), auto);
    }
}

#[test]
fn change_during_a_fence_counts_once_it_is_lifted() {
    let server = ServerFiles::new("", "");
    server.set_names("mirrored");
    server.set_names(FENCE_NAME);
    server.lift();
    assert_eq!(server.value(NAMES).as_deref(), Some("mirrored"));

    server.set_names(FENCE_NAME);
    server.write("postgresql.conf", "synchronous_standby_names = '*'");
    server.tidy(NextStart::Primary, &Limits::new());
    assert_eq!(server.value(NAMES).as_deref(), Some(FENCE_NAME), "only its lift ends a fence");
    server.lift();
    assert_eq!(server.auto(), "");
}

#[test]
fn line_gives_way_to_a_later_change_and_to_nothing_else() {
    let server = ServerFiles::new("synchronous_standby_names = a", "");
    server.set_names("");
    server.write("postgresql.conf", "work_mem = 1MB\nsynchronous_standby_names = 'a' # as before");
    server.tidy(NextStart::Primary, &Limits::new());
    assert_eq!((server.value(NAMES), server.value(lines::SUSPENDED_NAMES)), (Some("".into()), Some("a".into())));

    server.write("postgresql.conf", "synchronous_standby_names = b");
    assert!(upkeep::hidden_settings(&server.edit(|_| {}))[0].contains("RESET synchronous_standby_names"));
    server.tidy(NextStart::Primary, &Limits::new());
    assert_eq!(server.auto(), "");
}

#[test]
fn displaced_line_returns_only_while_ours_is_unchanged() {
    let server = ServerFiles::new("", "wal_keep_size = '64'\n");
    server.edit(|configuration| configuration.replace(lines::WAL_KEEP_SIZE, "1000"));
    server.write(AUTO_CONF, &server.auto().replace("wal_keep_size = '1000'", "wal_keep_size = '5'"));
    server.edit(|configuration| configuration.take_back(lines::WAL_KEEP_SIZE));
    assert_eq!(server.auto(), "wal_keep_size = '5'\n");
}

#[test]
fn hold_ignores_old_targets_and_a_recovery_of_the_owner_does_not() {
    let server =
        ServerFiles::new("recovery_target_xid = 7\nhot_standby = off", "recovery_target_timeline = 'current'\n");
    server.edit(|configuration| recovery::prepare_hold(configuration, &Limits::new()));
    server.tidy(NextStart::HeldPrimary, &Limits::new());
    let values = [lines::TARGET_XID, lines::TARGET_TIMELINE, lines::TARGET_TIME, lines::HOT_STANDBY];
    assert_eq!(values.map(|line| server.value(line)), [Some("".into()), None, None, Some("on".into())]);
    server.tidy(NextStart::OwnersRecovery, &Limits::new());
    assert_eq!(server.auto(), "");
}

#[test]
fn limit_stays_for_as_long_as_a_recovery_needs_it() {
    let needs = |connections| Limits::from([("max_connections".to_owned(), connections)]);
    let server = ServerFiles::new("max_connections = 50", "");
    server.tidy(NextStart::HeldPrimary, &needs(200));
    assert_eq!(server.value(lines::MAX_CONNECTIONS).as_deref(), Some("+200"));
    assert!(recovery::lowers_limit(&server.edit(|_| {}), &needs(200)));
    server.tidy(NextStart::ReadOnlyPrimary, &needs(200));
    assert_eq!(server.auto(), "");

    server.edit(|configuration| configuration.replace(lines::MAX_CONNECTIONS, "+200"));
    assert!(!recovery::lowers_limit(&server.edit(|_| {}), &needs(200)), "it was raised for a rejoin");
    server.write("postgresql.conf", "max_connections = 150");
    server.tidy(NextStart::Standby, &needs(200));
    assert_eq!(server.value(lines::MAX_CONNECTIONS).as_deref(), Some("+200"));
    server.tidy(NextStart::Standby, &needs(150));
    assert_eq!(server.auto(), "");
}

#[test]
fn limit_that_the_owner_sets_back_stays_set_back() {
    let (server, needed) =
        (ServerFiles::new("", "max_connections = '20'\n"), Limits::from([("max_connections".to_owned(), 100)]));
    server.tidy(NextStart::Standby, &needed);
    assert_eq!(server.value(lines::MAX_CONNECTIONS).as_deref(), Some("+100"));
    server.write(AUTO_CONF, &server.auto().replace("max_connections = '+100'", "max_connections = '100'"));
    server.tidy(NextStart::Primary, &needed);
    assert_eq!(server.auto(), "max_connections = '100'\n");
}

#[test]
fn what_an_earlier_release_has_left_is_removed_or_named() {
    let left = "work_mem = '9MB'\nprimary_conninfo = ''\nprimary_slot_name = ''\nfailoverd.own_timelines = ''\n\
                synchronous_standby_names = ''\nfailoverd.suspended_standby_names = ''\nfailoverd.held = 'off'\n";
    let server = ServerFiles::new("work_mem = 5MB", left);
    let doubtful = earlier_release::doubtful_lines(&server.edit(|_| {}), |entry| entry.name == "work_mem");
    server.tidy(NextStart::HeldPrimary, &Limits::new());
    assert_eq!(server.auto(), "work_mem = '9MB'\n");
    assert_eq!(earlier_release::hidden_by(&server.edit(|_| {}), &doubtful)[0].name, "work_mem");

    let moved = "failoverd.epoch_2 = 'agent'\nsynchronous_standby_names = ''\n";
    for (main, is_named) in [("", false), ("synchronous_standby_names = '*'", true)] {
        let server = ServerFiles::new(main, moved);
        server.edit(|configuration| assert_eq!(!earlier_release::examine(configuration).is_empty(), is_named));
        assert_eq!(server.auto() == moved, is_named);
    }

    let fenced = "failoverd.suspended_standby_names = 'a'\nsynchronous_standby_names = 'failoverd_fence'\n";
    for main in ["synchronous_standby_names = a", ""] {
        let server = ServerFiles::new(main, fenced);
        server.tidy(NextStart::HeldPrimary, &Limits::new());
        assert_eq!(server.value(NAMES).as_deref(), Some(FENCE_NAME));
        server.lift();
        assert_eq!((server.value(NAMES).as_deref(), server.auto().is_empty()), (Some("a"), !main.is_empty()));
    }
}

#[test]
fn files_are_read_as_the_server_reads_them() {
    let server = ServerFiles::new("include_dir 'conf.d'\r\ninclude_if_exists = 'none.conf'\n#hot_standby = off", "");
    fs::create_dir(server.0.path().join("conf.d")).unwrap();
    server.write("conf.d/b.conf", r"Restore_Command='it''s \'#\101' # no 'part'");
    for name in ["a.conf", ".c.conf", "d.conf.bak"] {
        server.write(&format!("conf.d/{name}"), "restore_command other");
    }
    assert_eq!(server.value(lines::RESTORE_COMMAND).as_deref(), Some("it's '#A"));
    assert_eq!(server.value(lines::HOT_STANDBY), None);

    server.write("conf.d/a.conf", "include '../postgresql.conf'");
    assert!(!server.edit(|_| {}).is_complete());
    fs::write(server.0.path().join(AUTO_CONF), b"# caf\xe9").unwrap();
    server.edit(|configuration| configuration.set(lines::HELD, "on"));
    assert_eq!(fs::read(server.0.path().join(AUTO_CONF)).unwrap(), b"# caf\xe9\nfailoverd.held = 'on'\n");
}

proptest::proptest! {
    #[test]
    fn any_line_is_parsed_and_any_value_read_back(text in r"[a-z0-9_.=#' \\é\n]{0,24}") {
        let _no_panic = parse_line(&text);
        let line = super::files::format_line("name", &text);
        proptest::prop_assert_eq!(parse_line(&line), Some(("name".to_owned(), text)));
    }
}

/// `UPDATE_REFERENCE=1` writes the table.
#[test]
fn manual_lists_each_line() {
    let name = |line: &Line| format!("`{}{}`", line.name(), if line.name().ends_with('_') { "…" } else { "" });
    let mut table = "| Line | Why | It goes when |\n|---|---|---|\n".to_owned();
    for row in lines::TABLE {
        let names: Vec<String> = row.lines.iter().map(name).collect();
        table += &format!("| {} | {} | {} |\n", names.join(", "), row.why, row.until);
    }
    for row in lines::OTHER_FILES {
        table += &format!("| {} |\n", row.join(" | "));
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/edge-cases.md");
    let page = fs::read_to_string(&path).unwrap();
    let start = page.find("### Lines in a PostgreSQL configuration").expect("the section");
    let start = start + page[start..].find("| Line |").expect("the table");
    let end = start + page[start..].find("\n\n").expect("its end") + 1;
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        return fs::write(&path, [&page[..start], &table, &page[end..]].concat()).unwrap();
    }
    assert_eq!(&page[start..end], table);
}
