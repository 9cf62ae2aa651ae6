use std::assert_matches;

use super::*;
use kernel::model::{EffectKind, HumanDuration, Mode, OnError, Work};

mod aws_actions;
mod database_actions;
mod declared;
mod declared_parts;
mod detection;
mod diagnostics;
mod drills;
mod escalation;
mod health_switch;
mod members;
mod plan_language;
mod renamed;
mod services;
mod teams;
mod witnesses;

fn example(name: &str) -> PathBuf {
    FilePath::new(env!("CARGO_MANIFEST_DIR")).join("config/examples").join(name)
}

/// A temporary directory with `failoverd.toml` and optional fragments in `conf.d`.
struct ConfigDir {
    dir: tempfile::TempDir,
    options: LoadOptions,
}

impl ConfigDir {
    fn new(text: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("failoverd.toml");
        std::fs::write(&file, text).unwrap();
        Self { dir, options: LoadOptions::file_only(file) }
    }

    fn with_fragment(self, name: &str, text: &str) -> Self {
        let conf = self.dir.path().join("conf.d");
        std::fs::create_dir_all(&conf).unwrap();
        std::fs::write(conf.join(name), text).unwrap();
        self
    }

    fn with_env(mut self, name: &str, text: &str) -> Self {
        self.options.environment.insert(name.into(), text.into());
        self
    }

    fn load(&self) -> Result<Loaded, Diagnostics> {
        load(&self.options)
    }

    fn load_ok(&self) -> Loaded {
        self.load().unwrap_or_else(|diagnostics| panic!("{diagnostics}"))
    }

    /// Returns the warnings and errors, whether or not the configuration loads.
    fn diagnostics(&self) -> Diagnostics {
        self.load().map_or_else(|diagnostics| diagnostics, |loaded| loaded.warnings)
    }

    /// Returns the codes of all diagnostics except the `ignored` ones.
    fn codes_except(&self, ignored: &[&str]) -> Vec<String> {
        let diagnostics = self.diagnostics();
        let codes = diagnostics.iter().map(|diagnostic| diagnostic.code);
        codes.filter(|code| !ignored.contains(code)).map(str::to_owned).collect()
    }

    fn errors(&self) -> Diagnostics {
        self.load().err().unwrap_or_default()
    }
}

#[test]
fn first_example_loads_and_only_alerts() {
    let loaded =
        load(&LoadOptions::file_only(example("first.toml"))).unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
    assert!(loaded.warnings.is_empty(), "{}", loaded.warnings);
    assert_eq!(loaded.settings.mode, Mode::AlertOnly, "the first configuration touches nothing");
}

#[test]
fn minimal_example_loads_without_warnings() {
    let loaded =
        load(&LoadOptions::file_only(example("minimal.toml"))).unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
    assert!(loaded.warnings.is_empty(), "{}", loaded.warnings);
    let settings = &loaded.settings;
    assert_eq!(settings.name.as_str(), "shop");
    assert_eq!(settings.domain.as_str(), "shop");
    assert_eq!(settings.safety_percent, 120);
    assert_eq!(settings.anchors.len(), 2);
    assert_eq!(settings.anchors[0].as_str(), "anchor:1.1.1.1:443");
    assert_eq!(loaded.probes.len(), settings.probes.len());
    let scenarios: Vec<&str> = settings.scenarios.iter().map(|scenario| scenario.name.as_str()).collect();
    assert_eq!(scenarios, ["regional-outage", "name-broken"]);
    let scenario = &settings.scenarios[0];
    assert_eq!((settings.mode, scenario.mode), (Mode::Approve, Mode::Auto), "it has none of its own");
    assert_eq!(scenario.service.as_str(), "shop");
    assert_eq!(
        scenario.when.to_string(),
        "at least 2 of (all of (api is down, edge is down), db is down, cache is down)"
    );
    assert_eq!(scenario.requires[0].to_string(), "standby is up");
    let plan = &settings.plans[0];
    let steps: Vec<&str> = plan.steps.iter().map(|step| step.name.as_str()).collect();
    assert_eq!(steps, ["promote", "promote-cache", "scale", "ready", "route", "verify", "tell"]);
    assert_eq!(plan.steps[6].on_error, OnError::Continue);
    assert_eq!(plan.steps[0].on_error, OnError::Park);
    assert_eq!(plan.steps[0].work.action().map(|spec| spec.effect), Some(EffectKind::Promote));
    assert_eq!(loaded.hash.len(), 64);
}

/// Each runbook example is a directory with a configuration and a README table.
#[test]
fn runbook_examples_load_without_warnings() {
    let dirs: Vec<PathBuf> = std::fs::read_dir(example(""))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_dir())
        .collect();
    assert!(!dirs.is_empty());
    for dir in dirs {
        let file = dir.join("failoverd.toml");
        let loaded = load(&LoadOptions::file_only(&file)).unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
        assert!(loaded.warnings.is_empty(), "{}", loaded.warnings);
        let readme = std::fs::read_to_string(dir.join("README.md")).unwrap();
        let is_generated = |plan: &str| {
            let mut declared = loaded.settings.services.iter().filter(|service| service.placement.is_some());
            declared.any(|service| plan.starts_with(&format!("{}-", service.name)))
        };
        for plan in loaded.settings.plans.iter().filter(|plan| !is_generated(plan.name.as_str())) {
            assert!(readme.contains(&format!("`{}`", plan.name)), "{}: {} is not told", dir.display(), plan.name);
        }
        let empty = readme.lines().filter(|line| line.starts_with('|') && line.contains("|  |")).count();
        assert_eq!(empty, 0, "{}: an empty cell", dir.display());
    }
}

#[test]
fn empty_file_loads_embedded_defaults() {
    let config = ConfigDir::new("");
    let loaded = config.load_ok();
    assert!(loaded.warnings.is_empty(), "{}", loaded.warnings);
    assert_eq!(loaded.settings.mode, Mode::Approve);
    assert_eq!(loaded.file.metrics.listen.as_deref(), Some("127.0.0.1:9464"));
    assert_eq!(loaded.sources, std::slice::from_ref(&config.options.file));
}

/// The commented-out examples in the embedded defaults must be valid too.
#[test]
fn commented_examples_in_defaults_load() {
    let examples: Vec<&str> = EMBEDDED
        .lines()
        .skip_while(|line| !line.starts_with("# From here on: examples."))
        .filter(|line| line.starts_with('#') && !line.starts_with("# ") && !line.starts_with("#:"))
        .map(|line| &line[1..])
        .collect();
    let text = examples.join("\n");
    assert!(text.contains("[plans.regional-failover.steps.ask]"), "{text}");
    let loaded = ConfigDir::new(&text).load().unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
    assert_eq!(loaded.settings.plans[0].steps.len(), 11);
}

#[test]
fn later_layers_win_key_by_key() {
    let config = ConfigDir::new(
        "[daemon]\nname = \"file\"\n[policy]\ncool_down = \"2h\"\n[probes.a]\ntcp = { address = \"a:1\" }",
    )
    .with_fragment("20-b.toml", "[daemon]\nname = \"twenty\"\n[probes.a]\nfall = 7")
    .with_fragment("10-a.toml", "[daemon]\nname = \"ten\"\nmode = \"auto\"")
    .with_fragment(".30-c.toml.swp.toml", "[daemon]\nname = \"hidden\"")
    .with_fragment("notes.txt", "not toml")
    .with_env("FAILOVERD__POLICY__FAILOVER_LIMIT", "9")
    .with_env("FAILOVERD__PROBES__A__RISE", "4")
    .with_env("FAILOVERDX", "nothing of ours");
    let loaded = config.load_ok();
    assert_eq!(loaded.settings.name.as_str(), "twenty");
    assert_eq!(loaded.settings.mode, Mode::Auto);
    assert_eq!(loaded.settings.cool_down, HumanDuration::secs(7200));
    assert_eq!(loaded.settings.startup_grace, HumanDuration::secs(30));
    assert_eq!(loaded.settings.failover_limit, 9);
    let probe = &loaded.settings.probes[0];
    assert_eq!((probe.fall, probe.rise), (7, 4));
    let names: Vec<String> =
        loaded.sources.iter().filter_map(|file| file.file_name()).map(|name| name.to_string_lossy().into()).collect();
    assert_eq!(names, ["failoverd.toml", "10-a.toml", "20-b.toml"]);
}

#[test]
fn env_overrides_match_hyphenated_names() {
    let text = std::fs::read_to_string(example("minimal.toml")).unwrap();
    let config = ConfigDir::new(&text)
        .with_env("FAILOVERD__SCENARIOS__REGIONAL_OUTAGE__RTO", "20m")
        .with_env("FAILOVERD__REGIONS__US_EAST_1__ROLE", "witness")
        .with_env("FAILOVERD__DAEMON__NAME", "007")
        .with_env("FAILOVERD__ANCHORS__TCP", "[\"192.0.2.1:443\"]")
        .with_env("FAILOVERD__METRICS__LISTEN", "");
    let loaded = config.load_ok();
    assert_eq!(loaded.settings.scenarios[0].rto, HumanDuration::secs(1200));
    assert_eq!(loaded.settings.name.as_str(), "007", "a text stays the text that it is");
    assert_eq!(loaded.settings.anchors.len(), 1);
    assert_eq!(loaded.file.metrics.listen.as_deref(), Some(""));
}

#[test]
fn env_diagnostic_names_the_variable() {
    let diagnostics = ConfigDir::new("")
        .with_env("FAILOVERD__DAEMON__MODE", "atuo")
        .with_env("FAILOVERD__POLICY__FAILOVER_LIMIT", "many")
        .with_env("FAILOVERD__DEMON__MODE", "auto")
        .with_env("FAILOVERD____X", "1")
        .errors();
    let summaries: Vec<String> =
        diagnostics.iter().map(|diagnostic| format!("{} {}", diagnostic.code, diagnostic.location())).collect();
    assert_eq!(
        summaries,
        [
            "unknown_value environment FAILOVERD__DAEMON__MODE",
            "unknown_key environment FAILOVERD__DEMON__MODE",
            "wrong_value environment FAILOVERD__POLICY__FAILOVER_LIMIT",
            "unknown_key environment FAILOVERD____X",
        ]
    );
    assert!(diagnostics.render(false).contains("environment FAILOVERD__DAEMON__MODE"));
}

#[test]
fn diagnostic_points_at_layer_that_set_the_value() {
    let config = ConfigDir::new("[probes.a]\nfall = 0\ntcp = { address = \"a:1\" }")
        .with_fragment("b.toml", "\n[probes.a]\nrise = 0");
    let diagnostics = config.errors();
    let locations: Vec<String> =
        diagnostics.iter().map(|diagnostic| diagnostic.location().rsplit('/').next().unwrap().to_owned()).collect();
    assert_eq!(locations, ["failoverd.toml:2:8", "b.toml:3:8"]);
}

#[test]
fn hash_depends_only_on_content() {
    let baseline = ConfigDir::new("[daemon]\nname = \"a\"").load_ok().hash;
    assert_eq!(baseline, ConfigDir::new("# a comment\n[daemon]\nname = \"a\"\n").load_ok().hash);
    assert_ne!(baseline, ConfigDir::new("[daemon]\nname = \"b\"").load_ok().hash);
}

#[test]
fn timing_defaults_follow_the_interval() {
    let text = "[defaults.probe]\nfast_interval = \"1s\"\nmax_age = \"8s\"\n\
        [probes.slow]\ninterval = \"1m\"\ntimeout = \"5s\"\ntcp = { address = \"a:1\" }\n\
        [probes.quick]\ninterval = \"200ms\"\ntcp = { address = \"a:1\" }";
    let loaded = ConfigDir::new(text).load_ok();
    let probe = |name: &str| loaded.settings.probe(&name.into()).unwrap().clone();
    assert_eq!(probe("slow").max_age, HumanDuration::secs(185));
    assert_eq!(probe("slow").fast_interval, HumanDuration::secs(1));
    assert_eq!(probe("quick").max_age, HumanDuration::secs(8));
    assert_eq!(probe("quick").fast_interval, HumanDuration::millis(200));
}

#[test]
fn long_wait_extends_default_timeout() {
    let text = "[plans.p.steps.s]\nwait = \"30m\"\n[plans.p.steps.t]\nwait = \"1s\"";
    let loaded = ConfigDir::new(text).load_ok();
    let steps = &loaded.settings.plans[0].steps;
    assert_matches!(steps[0].work, Work::Wait { .. });
    assert_eq!(steps[0].timeout, HumanDuration::secs(3600));
    assert_eq!(steps[1].timeout, HumanDuration::secs(600));
}

/// Loads an alert-only daemon with one scenario in `mode` and one without a mode.
fn load_two_scenarios(mode: &str) -> Loaded {
    let text = "[daemon]\nmode = \"alert-only\"\n[probes.a]\ntcp = { address = \"a:1\" }\n\
        [scenarios.own]\nseverity = \"P1\"\nwhen = \"a\"\nconfirm_for = \"1s\"\nrto = \"1h\"\nmode = \"MODE\"\n\
        [scenarios.none]\nseverity = \"P1\"\nwhen = \"a\"\nconfirm_for = \"1s\"\nrto = \"1h\"";
    ConfigDir::new(&text.replace("MODE", mode)).load_ok()
}

/// Returns the effective modes of both scenarios, the one without a mode first, after the daemon's mode is set at run
/// time.
fn effective_modes(loaded: &Loaded, runtime_mode: Option<Mode>) -> Vec<Mode> {
    let now = kernel::model::Now::default();
    let mut engine = kernel::Engine::from_records(loaded.settings.clone(), &[], now).unwrap();
    let command = kernel::Command::Mode { mode: runtime_mode };
    let _ = engine.process(now, kernel::EngineEvent::Command { by: "ann".into(), role: Default::default(), command });
    engine.status(now).scenarios.iter().map(|scenario| scenario.mode).collect()
}

#[test]
fn daemon_mode_caps_scenario_mode() {
    let loaded = load_two_scenarios("auto");
    assert!(loaded.warnings.iter().any(|diagnostic| diagnostic.code == "mode_has_no_effect" && diagnostic.line == 10));
    assert_eq!(effective_modes(&loaded, None), [Mode::AlertOnly, Mode::AlertOnly]);
}

/// `failoverd mode auto` overrides the daemon's configured mode, but not a scenario's own.
#[test]
fn runtime_mode_override_applies_to_scenarios() {
    for (scenario_mode, runtime_mode, expected) in [
        ("auto", Mode::Auto, [Mode::Auto, Mode::Auto]),
        ("approve", Mode::Auto, [Mode::Auto, Mode::Approve]),
        ("alert-only", Mode::Auto, [Mode::Auto, Mode::AlertOnly]),
        ("auto", Mode::Approve, [Mode::Approve, Mode::Approve]),
    ] {
        assert_eq!(
            effective_modes(&load_two_scenarios(scenario_mode), Some(runtime_mode)),
            expected,
            "own mode {scenario_mode}, set at run time: {runtime_mode}"
        );
    }
}

/// Negations are normalized because the precheck, the outage start and the data loss search for down probes.
#[test]
fn negated_health_is_normalized() {
    let text = "[probes.a]\ntcp = { address = \"a:1\" }\n[groups.g]\nall = [\"a is not up\", { any = [\"a is not unknown\"] }]\n\
        [scenarios.s]\nseverity = \"P1\"\nwhen = \"g\"\nunless = [\"a is not down\"]\nconfirm_for = \"1s\"\nrto = \"1h\"";
    let loaded = ConfigDir::new(text).load_ok();
    let scenario = &loaded.settings.scenarios[0];
    assert_eq!(scenario.when.to_string(), "all of (a is down, any of (a is not unknown))");
    assert_eq!(scenario.when.down_probes(), ["a".into()]);
    assert_eq!(scenario.unless[0].to_string(), "a is up");
}

/// A reload uses the fingerprint to keep observations only for unchanged targets.
#[test]
fn fingerprint_depends_only_on_target() {
    let target = |probe: &str| {
        let loaded = ConfigDir::new(&format!("[probes.a]\n{probe}")).load_ok();
        loaded.settings.probes[0].target.clone()
    };
    let baseline = target("postgres = { url = { env = \"DB_URL\" } }");
    assert_eq!(baseline, target("interval = \"7s\"\nfall = 9\npostgres = { url = { env = \"DB_URL\" } }"));
    assert_ne!(baseline, target("postgres = { url = { env = \"OTHER_URL\" } }"));
    assert_ne!(target("tcp = { address = \"a:1\" }"), target("tcp = { address = \"a:2\" }"));
}

#[test]
fn missing_file_is_reported_by_path() {
    let diagnostics = load(&LoadOptions::file_only("/nowhere/failoverd.toml")).unwrap_err();
    assert_eq!(diagnostics.0.len(), 1);
    assert_eq!(diagnostics.0[0].location(), "/nowhere/failoverd.toml");
    assert_eq!(diagnostics.0[0].code, "file_not_readable");
}

#[test]
fn file_permissions_are_validated() {
    use std::os::unix::fs::PermissionsExt;
    let mode = |path: &FilePath, mode| std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
    let mut config = ConfigDir::new("");
    let secret = config.dir.path().join("secret");
    let text = format!("[probes.a]\nredis = {{ url = {{ file = {:?} }} }}", secret.display().to_string());
    std::fs::write(&secret, "redis://x\n").unwrap();
    std::fs::write(&config.options.file, text).unwrap();
    config.options.inspect = true;

    mode(&config.options.file, 0o666);
    mode(&secret, 0o602);
    let codes: Vec<(Level, &str, usize)> =
        config.errors().iter().map(|diagnostic| (diagnostic.level, diagnostic.code, diagnostic.line)).collect();
    assert_eq!(codes, [(Level::Error, "writable_by_all", 0), (Level::Error, "writable_by_all", 2)]);

    mode(&config.options.file, 0o644);
    mode(&secret, 0o644);
    let codes: Vec<&str> = config.load_ok().warnings.iter().map(|diagnostic| diagnostic.code).collect();
    assert_eq!(codes, ["readable_by_all"]);

    mode(&secret, 0o600);
    assert!(config.load_ok().warnings.is_empty());
    std::fs::remove_file(&secret).unwrap();
    let codes: Vec<&str> = config.load_ok().warnings.iter().map(|diagnostic| diagnostic.code).collect();
    assert_eq!(codes, ["secret_not_there"]);
}

#[test]
#[ignore = "needs root: make test-long"]
fn untrusted_files_are_rejected_at_their_reference() {
    use std::os::unix::fs::{PermissionsExt, chown};
    let mode = |path: &FilePath, mode| std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
    let mut config = ConfigDir::new("");
    config.options.inspect = true;
    config.options.user = Some(rustix::process::geteuid().as_raw());
    let root = config.dir.path().to_owned();
    let path_of = |name: &str| root.join(name).display().to_string();
    std::fs::create_dir(root.join("state")).unwrap();
    for name in ["ca.pem", "own.pem", "own.key", "link.key"] {
        std::fs::write(root.join(name), "x").unwrap();
        mode(&root.join(name), 0o600);
    }
    let text = format!(
        "[daemon]\nstate = \"sqlite:{}\"\n[vantage_tls]\nca_file = {:?}\ncertificate_file = {:?}\nkey_file = {:?}\n\
         [console]\nurl = \"https://a.example\"\nlisten = \"127.0.0.1:9798\"\nkey = {{ file = {:?} }}\n",
        path_of("state/state.db"),
        path_of("ca.pem"),
        path_of("own.pem"),
        path_of("own.key"),
        path_of("link.key"),
    );
    std::fs::write(&config.options.file, text).unwrap();
    mode(&config.options.file, 0o600);
    assert!(config.errors().is_empty(), "{}", config.errors());
    // Each path with the line that refers to it. Line 0 means the configuration file itself.
    for (name, line) in
        [("state", 2), ("ca.pem", 4), ("own.pem", 5), ("own.key", 6), ("link.key", 10), ("failoverd.toml", 0)]
    {
        let path = root.join(name);
        let original_mode = std::fs::metadata(&path).unwrap().permissions().mode() & 0o7777;
        let assert_reported = |code: &str| {
            let diagnostics = config.errors();
            assert!(
                diagnostics.iter().any(|diagnostic| (diagnostic.code, diagnostic.line) == (code, line)),
                "{name} {code}: {diagnostics}"
            );
            let displayed = path.display().to_string();
            assert!(diagnostics.iter().all(|diagnostic| diagnostic.fix.ends_with(&displayed)), "{diagnostics}");
        };
        mode(&path, original_mode | 0o002);
        assert_reported("writable_by_all");
        mode(&path, original_mode);
        chown(&path, Some(4242), None).expect("the tests run as root");
        assert_reported("foreign_owner");
        chown(&path, Some(0), None).unwrap();
    }
    assert!(config.errors().is_empty(), "{}", config.errors());
}

#[test]
fn inline_secret_is_not_echoed() {
    let console =
        |key: &str| format!("[console]\nurl = \"https://a.example\"\nlisten = \"127.0.0.1:1\"\nkey = {key}\n");
    for text in [console("\"canary-1\""), "[notify.x]\nopsgenie = { key = 987654 }\n".to_owned()] {
        let diagnostics = ConfigDir::new(&text).errors();
        let output = diagnostics.render(false) + &diagnostics.to_json().to_string();
        assert!(
            output.contains("wrong_value") && !output.contains("canary-1") && !output.contains("987654"),
            "{output}"
        );
    }
}
