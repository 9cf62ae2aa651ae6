//! Generates the plans of `[services.NAME.backup]`. For each region, one tests the backup, one compares a copy with the
//! live database, and one brings rows back.

use serde_json::{Map, Value, json};

use super::output::Output;
use super::parts::{DeclaredPart, without_nulls};
use super::service::Service;
use crate::config::additions::BACKUP_MARK;
use crate::config::deserialize::{from_table, read_table};
use crate::config::expand::regional::{Scope, Written};
use crate::config::raw::backup::BackupTable;
use kernel::model::HumanDuration;
use kernel::plan::backup::{BackupPlan, BackupUse, QUESTION_STEP, TEST_TARGET};
use providers::copies::{ALL_ROWS, ALL_TABLES};
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::part::Tier;

const DEFAULT_TIMEOUT: HumanDuration = HumanDuration::secs(6 * 3600);
/// The estimate of a step, until runs have measured it.
const ESTIMATE: HumanDuration = HumanDuration::secs(900);
const COPY_STEP: &str = "copy";

/// The keys that say how a copy is made on this machine.
const LOCAL_KEYS: [&str; 7] =
    ["restore", "base_backup", "wal_archive", "restore_command", "env", "directory", "bin_directory"];

const QUESTION: &str = "Bring back the missing rows of {{ param.tables }}\
    {% if param.where != 'true' %} where {{ param.where }}{% endif %}, as of {{ param.time }}? \
    {{ step.compare.summary }}. Rows that were deleted on purpose since then return too. \
    {% if param.overwrite %}Changed rows get their old values, which reverts their later updates.\
    {% else %}Changed rows stay as they are: --overwrite brings their values back, and reverts later updates.{% endif %}";

/// A valid backup in one active region.
struct Backup<'a> {
    service: &'a Service<'a>,
    part: &'a DeclaredPart,
    /// The table for each of the service's regions.
    tables: &'a [Value],
    region: usize,
    timeout: HumanDuration,
}

pub(super) fn generate(service: &Service<'_>, output: &mut Output, report: &mut Report<'_>) {
    let Some(written) = service.key("backup") else { return };
    let Some(part) = service.parts_of(Tier::Database).find(|part| is_postgres(part)) else {
        let message = "a backup can be declared for PostgreSQL only, and this service has none";
        let fix = "add `database.postgres`, `database.patroni` or `database.rds`, or write plans of your own";
        return report.error_at_key("no_effect", &written.at, message, fix);
    };
    if service.declaration.drills.as_ref().is_some_and(|drills| drills.get(TEST_TARGET).is_some()) {
        let at = service.written.at.key("drills").key(TEST_TARGET);
        report.error_at_key("ambiguous_name", &at, "this also names the test of the backup", "rename the drill");
    }
    let tables: Vec<Value> = service.regions().iter().map(|region| written.resolve(Scope::of(region))).collect();
    for (region, name) in service.regions().iter().enumerate() {
        // The resolved table is not in the file, so it gets a path of its own for its diagnostics.
        let at = Path::from_keys(&["backups", &format!("{}-{name}", service.name)]);
        report.set_origin(at.clone(), written.origin(name));
        let Some(table) = read_table(&tables[region], &at, from_table::<BackupTable>, report) else { return };
        let backup =
            Backup { service, part, tables: &tables, region, timeout: table.timeout.unwrap_or(DEFAULT_TIMEOUT) };
        if !backup.validate(&written.at, report) {
            return;
        }
        for does in [BackupUse::Test, BackupUse::Compare, BackupUse::Rows] {
            backup.add_plan(does, &written, output, report);
        }
    }
}

fn is_postgres(part: &DeclaredPart) -> bool {
    match part.kind.name {
        "rds" => {
            part.regions[0].table["engine"].as_str().is_none_or(|engine| engine == "postgres")
                && part.probe(0).is_some_and(|probe| probe.get("mysql").is_none())
        }
        name => matches!(name, "postgres" | "patroni"),
    }
}

impl Backup<'_> {
    fn is_rds(&self) -> bool {
        self.part.kind.name == "rds"
    }

    fn key(&self, key: &str) -> &Value {
        &self.tables[self.region][key]
    }

    fn url(&self) -> &Value {
        Some(self.key("url")).filter(|url| !url.is_null()).unwrap_or(&self.part.regions[self.region].table["url"])
    }

    /// Returns false, and reports why, if the keys do not suit the kind of database.
    fn validate(&self, at: &Path, report: &mut Report<'_>) -> bool {
        let (foreign, place): (&[&str], _) = if self.is_rds() {
            (&LOCAL_KEYS[..6], "RDS makes the copy")
        } else {
            (&["parameter_group"], "it is for RDS")
        };
        if let Some(key) = foreign.iter().find(|key| !self.key(key).is_null()) {
            report.error_at_key(
                "no_effect",
                &at.key(key),
                format!("`{key}` has no effect here: {place}"),
                "leave it out",
            );
        } else if self.is_rds() && self.url().is_null() {
            report.error("missing_key", at, "a backup on RDS needs a login", "add `url`, here or to `database.rds`");
        } else if !self.is_rds() && self.key("directory").is_null() {
            let fix = "add `directory = \"/srv/restore\"`, with room for a copy of the server";
            report.error("missing_key", at, "`directory` is missing", fix);
        }
        !report.has_errors_below(at)
    }

    fn live(&self) -> Value {
        let part = &self.part.regions[self.region].table;
        match self.url() {
            Value::Null => json!({ "patroni": part, "database": self.key("database") }),
            url => json!({ "url": url, "ca_file": part["ca_file"], "database": self.key("database") }),
        }
    }

    /// Returns the active region's instance, and for a time in the past those that may have been the primary then. One
    /// step has one AWS identity, which does not reach another account.
    fn sites(&self, does: BackupUse) -> Vec<Value> {
        let is_reachable = |other: &usize| self.part.identity(*other) == self.part.identity(self.region);
        let others = (0..self.tables.len()).filter(|other| *other != self.region && does != BackupUse::Test);
        let site = |index: usize| {
            let own = &self.part.regions[index];
            let parameter_group = &self.tables[index]["parameter_group"];
            json!({ "region": own.region, "instance": own.table["instance"], "parameter_group": parameter_group })
        };
        std::iter::once(self.region).chain(others.filter(is_reachable)).map(site).collect()
    }

    fn on_rds(&self, verb: &str, parameters: Value) -> Value {
        let mut step = Map::from_iter([("rds".to_owned(), json!({ verb: parameters }))]);
        self.part.add_identity(&mut step, self.region);
        step.into()
    }

    fn copy_step(&self, does: BackupUse) -> Value {
        // `check` asks for what the service has today, which an earlier time may lack.
        let (time, check) = match does {
            BackupUse::Test => (json!("latest"), self.key("check")),
            BackupUse::Compare | BackupUse::Rows => (json!({ "param": "time" }), &Value::Null),
        };
        let mut copy = json!({ "time": time, "check": check });
        if self.is_rds() {
            copy["sites"] = self.sites(does).into();
            for key in ["url", "ca_file", "database"] {
                copy[key] = self.live()[key].clone();
            }
            return self.on_rds("restore_copy", copy);
        }
        copy["live"] = self.live();
        for key in LOCAL_KEYS {
            copy[key] = self.key(key).clone();
        }
        json!({ "postgres": { "restore_copy": copy } })
    }

    fn remove_step(&self, does: BackupUse) -> Value {
        if self.is_rds() {
            return self.on_rds("remove_copy", json!({ "sites": self.sites(does), "of": COPY_STEP }));
        }
        json!({ "postgres": { "remove_copy": { "of": COPY_STEP } } })
    }

    /// Returns the parameters that select the same rows in the comparison and in the restore.
    fn selection(&self) -> Value {
        let source = match self.is_rds() {
            true => json!({ "at": { "url": self.url(), "host": { "step": COPY_STEP, "output": "address" } } }),
            false => json!({ "step": COPY_STEP, "output": "url" }),
        };
        json!({ "live": self.live(), "source": source, "tables": { "param": "tables" }, "where": { "param": "where" } })
    }

    fn steps(&self, does: BackupUse) -> Vec<(&'static str, Value)> {
        let mut steps = vec![(COPY_STEP, self.copy_step(does))];
        if does != BackupUse::Test {
            let mut compare = self.selection();
            compare["must_differ"] = (does == BackupUse::Rows).into();
            steps.push(("compare", json!({ "postgres": { "compare_rows": compare } })));
        }
        if does == BackupUse::Rows {
            let mut rows = self.selection();
            (rows["overwrite"], rows["bin_directory"]) =
                (json!({ "param": "overwrite" }), self.key("bin_directory").clone());
            steps.push((QUESTION_STEP, json!({ "approval": { "message": QUESTION } })));
            steps.push(("rows", json!({ "postgres": { "return_rows": rows } })));
        }
        for (_, step) in &mut steps {
            // Undoing the run removes its copy.
            step["on_error"] = "compensate".into();
            (step["timeout"], step["estimate"]) = (json!(self.timeout), json!(ESTIMATE.min(self.timeout)));
        }
        let mut remove = self.remove_step(does);
        remove["post_recovery"] = (does == BackupUse::Test).into();
        steps.push(("remove", remove));
        steps
    }

    fn add_plan(&self, does: BackupUse, written: &Written, output: &mut Output, report: &mut Report<'_>) {
        let (service, region) = (self.service.name, &self.service.regions()[self.region]);
        let (name, steps) = (does.plan_name(service, region), self.steps(does));
        let order: Vec<String> = steps.iter().map(|(name, _)| (*name).to_owned()).collect();
        let mut tables = Map::new();
        for (index, (name, mut step)) in steps.into_iter().enumerate() {
            step["after"] = json!(order[index.saturating_sub(1)..index]);
            tables.insert(name.to_owned(), step);
        }
        let mark =
            BackupPlan { service: service.into(), region: region.as_str().into(), is_initial: self.region == 0, does };
        let mut plan = json!({ BACKUP_MARK: mark, "steps": tables });
        if does == BackupUse::Test {
            plan["description"] = format!("restores the backup of {service}, asks it, and removes the copy").into();
            plan["rto"] = json!(self.timeout);
            plan["drills"][TEST_TARGET] = json!({ "as_is": order, "schedule": self.key("test"), "announce": "0s" });
            let schedule = Path::from_keys(&["plans", name.as_str(), "drills", TEST_TARGET, "schedule"]);
            report.set_origin(schedule, Written::new(written.at.key("test"), Value::Null).origin(region));
        } else {
            plan["description"] = format!("for `failoverd restore {service}`").into();
            plan["parameters"] = json!({
                "time": { "type": "time", "description": "the last moment before the damage" },
                "tables": { "description": "the tables, separated by commas" },
                "where": { "default": ALL_ROWS, "description": "an SQL condition for their rows" },
            });
        }
        match does {
            BackupUse::Test => {}
            BackupUse::Compare => plan["parameters"]["tables"]["default"] = ALL_TABLES.into(),
            BackupUse::Rows => {
                let description = "whether changed rows get their old values";
                plan["parameters"]["overwrite"] =
                    json!({ "type": "boolean", "default": false, "description": description });
            }
        }
        output.add_ordered_plan(name.as_str(), without_nulls(plan), order, written.origin(region), report);
    }
}
