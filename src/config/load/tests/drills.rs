//! Tests of drill expansion and validation.

use super::*;
use kernel::model::{Arguments, DrillPart, DrillSettings};

/// A plan with `for_each` and a child plan. A drill must account for `db`, `scale.*` and `tell.chat`.
const PLANS: &str = r#"
[anchors]
tcp = ["1.1.1.1:443"]
[probes.api]
tcp = { address = "api:1" }
[probes.standby]
postgres = { url = "postgresql://standby" }
[scenarios.outage]
severity = "P0"
when = "api is down"
requires = ["standby"]
confirm_for = "30s"
rto = "15m"
rpo = "1m"
replication = [{ standby = "standby" }]
plan = "failover"
[plans.failover]
parameters.replicas = { type = "integer", default = 3 }
[plans.failover.steps.db]
postgres.promote = { url = "postgresql://standby.example/shop", system_identifier = "1" }
[plans.failover.steps.scale]
for_each = ["api", "jobs"]
kubernetes.scale = { context = "backup", deployment = { join = ["shop/", { item = "value" }] }, replicas = { param = "replicas" } }
[plans.failover.steps.tell]
after = ["db", "scale"]
run_plan = { plan = "tell" }
[plans.tell.steps.chat]
http.request = { url = "https://hooks.example/done", effect = "notify", idempotent = true }
[plans.reseed.parameters.host]
[plans.reseed.steps.again]
http.request = { url = "https://hooks.example/reseed", idempotent = true, body = "{{ param.host }}" }
"#;

const STAGING: &str = r#"
[plans.failover.drills.staging]
with = { replicas = 1 }
skip = ["tell"]
as_is = ["scale"]
cleanup = { plan = "reseed", with = { host = "staging" } }
stop_when = ["api"]
outcome = ["standby"]
schedule = "0 10 * * 2 Europe/Berlin"
blocked = [{ from = "2026-12-20", to = "2027-01-05" }, { from = "Fri 16:00", to = "Mon 06:00" }]
[plans.failover.drills.staging.steps.db]
postgres.promote = { url = "postgresql://staging.example/shop" }
timeout = "2m"
"#;

/// Returns `code path` for each diagnostic of the configuration with `drill` added.
fn diagnose(drill: &str) -> Vec<String> {
    let diagnostics = ConfigDir::new(&format!("{PLANS}{drill}")).diagnostics();
    let relevant =
        diagnostics.iter().filter(|diagnostic| !["one_route", "any_replica", "no_ping"].contains(&diagnostic.code));
    relevant
        .map(|diagnostic| {
            assert!(diagnostic.line > 0, "{diagnostic:?}");
            format!("{} {}", diagnostic.code, diagnostic.path)
        })
        .collect()
}

fn staging_drill() -> DrillSettings {
    ConfigDir::new(&format!("{PLANS}{STAGING}")).load_ok().settings.drills.all.remove(0)
}

#[test]
fn drill_applies_substitutes_to_plan() {
    let drill = staging_drill();
    assert_eq!((drill.plan.name.as_str(), drill.terms.target.as_str()), ("failover", "staging"));
    let plan = drill.plan.bind(&Arguments::new()).unwrap();
    let step = |name: &str| plan.step(&name.into()).unwrap_or_else(|| panic!("{name}"));
    let db = step("db").work.action().unwrap();
    assert_eq!(db.target, "PostgreSQL at postgresql://staging.example/shop");
    assert_eq!(db.params.pointer("/postgres/promote/system_identifier").unwrap(), "1", "the rest is the plan's");
    assert_eq!(step("db").timeout, HumanDuration::secs(120));
    assert_eq!(step("scale.api").work.action().unwrap().params.pointer("/kubernetes/scale/replicas").unwrap(), 1);
    let steps_in =
        |part| plan.steps.iter().filter(move |step| step.terms.drill == part).map(|step| step.name.to_string());
    assert_eq!(steps_in(DrillPart::LeftOut).collect::<Vec<_>>(), ["tell.chat", "tell"]);
    assert_eq!(steps_in(DrillPart::Cleanup).collect::<Vec<_>>(), ["cleanup.again", "cleanup"]);
    assert_eq!(plan.point_of_no_return, Some("db".into()));
    assert_eq!(drill.schedule.as_ref().unwrap().to_string(), "0 10 * * 2 Europe/Berlin");
    assert_eq!(drill.blocked.len(), 2);
    assert_eq!(drill.terms.stop_when[0].to_string(), "api is down");
    assert_eq!(drill.terms.outcome[0].to_string(), "standby is up");
}

#[test]
fn drill_leaves_plans_unchanged() {
    let without = ConfigDir::new(PLANS).load_ok().settings;
    let with = ConfigDir::new(&format!("{PLANS}{STAGING}")).load_ok().settings;
    assert_eq!((without.plans, without.scenarios), (with.plans, with.scenarios));
    assert_eq!(diagnose(STAGING), Vec::<String>::new());
}

#[test]
fn mutating_step_must_be_substituted_or_listed() {
    let drill = "[plans.failover.drills.x]\ncleanup = { plan = \"reseed\", with = { host = \"x\" } }";
    let expected = "touches_production plans.failover.drills.x";
    assert_eq!(diagnose(drill), [expected, expected, expected, expected], "db, scale.api, scale.jobs, tell.chat");
    let diagnose_with = |extra: &str| diagnose(&format!("{drill}\n{extra}"));
    assert_eq!(diagnose_with("skip = [\"db\", \"tell\"]\nas_is = [\"scale\"]"), Vec::<String>::new());
    // Changing a parameter is not a substitution, and another step's target is also production.
    assert_eq!(diagnose_with("skip = [\"db\", \"tell\", \"scale.jobs\"]\nwith = { replicas = 1 }"), [expected]);
    let jobs = "[plans.failover.drills.x.steps.\"scale.api\"]\nkubernetes.scale = { deployment = \"shop/jobs\" }";
    assert_eq!(diagnose_with(&format!("skip = [\"db\", \"tell\", \"scale.jobs\"]\n{jobs}")), [expected]);
    let other = "[plans.failover.drills.x.steps.\"scale.api\"]\nkubernetes.scale = { deployment = \"staging/api\" }";
    assert_eq!(diagnose_with(&format!("skip = [\"db\", \"tell\", \"scale.jobs\"]\n{other}")), Vec::<String>::new());
}

/// A restore writes to where its backup came from, so another backup in the same cluster is not a substitute.
#[test]
fn implicit_target_needs_another_cluster() {
    let plan = "[plans.failover.steps.files]\nvelero.restore = { context = \"backup\", backup = \"nightly\" }\n\
                [plans.failover.drills.x]\ncleanup = { plan = \"reseed\", with = { host = \"x\" } }\n\
                skip = [\"db\", \"tell\", \"scale\"]\n[plans.failover.drills.x.steps.files]\n";
    let diagnose_drill = |parameters: &str| diagnose(&format!("{plan}velero.restore = {{ {parameters} }}"));
    assert_eq!(diagnose_drill("backup = \"older\""), ["touches_production plans.failover.drills.x"]);
    assert_eq!(diagnose_drill("context = \"staging\""), Vec::<String>::new());
}

/// The full name is only known at run time, but its prefix can be declared.
#[test]
fn name_prefix_distinguishes_substitute_from_production() {
    let diagnose_drill = |begins: &str, staging: &str| {
        diagnose(&format!(
            "[plans.failover.steps.which]\naddress.read = {{ file = \"/var/lib/db.url\"{begins} }}\n\
             [plans.failover.steps.cache]\nafter = [\"which\"]\n\
             rds.failover = {{ region = \"us-east-1\", instance = {{ step = \"which\", output = \"name\" }} }}\n\
             [plans.failover.drills.x]\ncleanup = {{ plan = \"reseed\", with = {{ host = \"x\" }} }}\n\
             skip = [\"db\", \"tell\", \"scale\"]\n\
             [plans.failover.drills.x.steps.cache]\nrds.failover = {{ instance = \"{staging}\" }}"
        ))
        .into_iter()
        .filter(|found| !found.starts_with("stale_address"))
        .collect::<Vec<_>>()
    };
    let begins = ", begins = \"shop-prod\"";
    assert_eq!(diagnose_drill(begins, "shop-staging"), Vec::<String>::new());
    for (begins, staging) in [("", "shop-staging"), (begins, "shop-prod-restored")] {
        assert_eq!(diagnose_drill(begins, staging), ["touches_production plans.failover.drills.x"], "{staging}");
    }
}

#[test]
fn drill_errors_point_at_drill_definition() {
    let diagnose_drill = |extra: &str| {
        let drill = format!(
            "[plans.failover.drills.x]\nskip = [\"db\", \"tell\", \"scale\"]\ncleanup = {{ plan = \"reseed\", with = {{ host = \"x\" }} }}\n{extra}"
        );
        let reported = diagnose(&drill).into_iter().map(|reported| reported.replace("plans.failover.drills.x.", "."));
        reported.collect::<Vec<_>>()
    };
    assert_eq!(diagnose_drill(""), Vec::<String>::new());
    assert_eq!(diagnose_drill("as_is = [\"sclae\"]"), ["unknown_name .as_is[0]"]);
    assert_eq!(diagnose_drill("schedule = \"0 10 * *\""), ["bad_schedule .schedule"]);
    assert_eq!(diagnose_drill("schedule = \"0 10 * * 2 Europe/Atlantis\""), ["bad_schedule .schedule"]);
    assert_eq!(diagnose_drill("blocked = [{ from = \"Fry 16:00\", to = \"Mon 06:00\" }]"), ["bad_window .blocked[0]"]);
    assert_eq!(diagnose_drill("stop_when = [\"apii\"]"), ["unknown_name .stop_when[0]"]);
    assert_eq!(diagnose_drill("with = { replica = 1 }"), ["unknown_name .with.replica"]);
    assert_eq!(diagnose_drill("with = { replicas = \"one\" }"), ["wrong_value .with.replicas"]);
    assert_eq!(diagnose_drill("bogus = 1"), ["unknown_key .bogus"]);
    assert_eq!(diagnose_drill("[plans.failover.drills.x.steps.bd]\nwait = \"1s\""), ["unknown_name .steps.bd"]);
    assert_eq!(
        diagnose_drill("[plans.failover.drills.x.steps.\"scale.api\"]\nkubernetes.scale = { deploymnt = \"a/b\" }"),
        ["unknown_key .steps.\"scale.api\".kubernetes.scale.deploymnt"]
    );
    assert_eq!(
        diagnose_drill("[plans.failover.drills.x.steps.\"scale.api\"]\nafter = [\"db\"]"),
        ["unknown_key .steps.\"scale.api\".after"]
    );
}

#[test]
fn incomplete_drills_are_reported() {
    let drill = |extra: &str| diagnose(&format!("[plans.failover.drills.x]\nskip = [\"tell\", \"scale\"]\n{extra}"));
    let promotes = "[plans.failover.drills.x.steps.db]\npostgres.promote = { url = \"postgresql://x/shop\" }";
    assert_eq!(drill(promotes), ["not_undone plans.failover.drills.x"]);
    let cleanup = |plan: &str| drill(&format!("cleanup = {{ plan = \"{plan}\" }}\n{promotes}"));
    assert!(cleanup("reseed").contains(&"missing_parameter plans.failover.drills.x.cleanup".to_owned()));
    assert!(cleanup("reeseed").contains(&"unknown_name plans.failover.drills.x.cleanup.plan".to_owned()));
    let no_value = "[plans.restore.parameters.at]\n[plans.restore.steps.a]\nwait = \"1s\"\n[plans.restore.drills.x]";
    assert_eq!(diagnose(no_value), ["missing_parameter plans.restore.drills.x"]);
    assert_eq!(diagnose("[plans.tell]\ndrill_every = \"30d\""), ["no_drill plans.tell.drill_every"]);
    assert!(diagnose("[plans.\"a@b\".steps.x]\nwait = \"1s\"").iter().any(|reported| reported.starts_with("bad_name")));
}

/// A fetch overwrites its destination file regardless of the source.
#[test]
fn different_source_with_same_destination_touches_production() {
    let fetch = |bucket: &str, to: &str| {
        format!("s3.fetch = {{ region = \"us-west-2\", bucket = \"{bucket}\", key = \"k\", to = \"{to}\" }}\n")
    };
    let diagnose_drill = |bucket: &str, to: &str| {
        diagnose(&format!(
            "[plans.failover.steps.files]\n{}[plans.failover.drills.x]\nskip = [\"db\", \"tell\", \"scale\"]\n\
             [plans.failover.drills.x.steps.files]\n{}",
            fetch("live", "/srv/data"),
            fetch(bucket, to)
        ))
    };
    assert_eq!(diagnose_drill("drill", "/srv/data"), ["touches_production plans.failover.drills.x"]);
    assert_eq!(diagnose_drill("live", "/srv/drill"), Vec::<String>::new());
}

#[test]
fn scheduled_plan_needs_no_person() {
    let with_step = |step: &str| diagnose(&format!("[plans.nightly]\nschedule = '0 3 * * *'\nsteps = [{{ {step} }}]"));
    assert_eq!(with_step("rds.snapshot = { region = 'us-east-1', instance = 'shop' }"), [""; 0]);
    for step in ["approval = 'Go?'", "task = 'Go.'", "kubernetes.scale = { deployment = 'a/b', replicas = 1 }"] {
        assert_eq!(with_step(step), ["bad_schedule plans.nightly.schedule"], "{step}");
    }
}

#[test]
fn only_a_drill_discards_what_its_restore_replaces() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/config/examples/regional-failover/failoverd.toml");
    let options = LoadOptions { inspect: false, ..LoadOptions::new(path) };
    let (settings, name) = (load(&options).unwrap().settings, "restore-dump".into());
    let plans = [settings.plan(&name).unwrap(), &settings.drills.for_plan(&name).next().unwrap().plan];
    let params = plans.map(|plan| &plan.step(&"restore".into()).unwrap().work.action().unwrap().params);
    assert_eq!(params.map(|params| params["postgres"]["restore"]["discard"] == true), [false, true]);
}
