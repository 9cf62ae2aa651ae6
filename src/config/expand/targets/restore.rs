//! Expands a restore with `switch` into the steps that restore, check, ask, fence and switch.

use serde_json::{Map, Value, json};

use super::fill::field;
use super::fill::restored_backup;
use super::lookup::Named;
use kernel::model::template::template_identifier;
use providers::sdk::action::server_use::Backup;

/// The keys that every step of the restore inherits.
const INHERITED_KEYS: [&str; 2] = ["post_recovery", "scope"];
/// The keys that stay with the last step.
const FINAL_KEYS: [&str; 2] = ["switch", "roles"];

/// A step that restores a database and makes the copy its primary.
pub(super) struct Restore<'a> {
    pub(super) name: &'a str,
    pub(super) kind: &'a str,
    /// The restored server, as the steps between the restore and the switch name it.
    pub(super) copy: Named<'a>,
    pub(super) old: Named<'a>,
    pub(super) is_drill: bool,
}

impl Restore<'_> {
    /// Returns the name of the step that does the restore itself.
    pub(super) fn first_step(name: &str) -> String {
        format!("{name}.restore")
    }

    /// Turns `step` into the switch, and returns the steps that precede it, in order.
    pub(super) fn expand(&self, step: &mut Map<String, Value>) -> Vec<(String, Value)> {
        let pick = |keys: &[&str]| -> Map<String, Value> {
            keys.iter().filter_map(|key| Some(((*key).to_owned(), step.get(*key)?.clone()))).collect()
        };
        let (mut shared, last) = (pick(&INHERITED_KEYS), pick(&FINAL_KEYS));
        let identity = pick(&crate::config::expand::aws_role::KEYS);
        let (options, mut uses) = (step["switch"].clone(), step["roles"].clone());
        uses["assigns"] = json!([]);
        let first = Self::first_step(self.name);
        shared.insert("when".into(), json!({ "step": first, "ended": "done" }));

        let mut restore = std::mem::replace(step, last);
        restore.remove("switch");
        restore.insert("roles".into(), uses.clone());
        let mut steps = vec![(first.clone(), Value::Object(restore))];
        let parts = [
            ("compare", self.compare()),
            ("writable", self.sql("verify_write", Map::new())),
            ("check", self.check(&options["check"])),
            ("confirm", self.confirm(&options["confirm"])),
            ("fence", self.fence(&options["fence"], identity)),
        ];
        let mut previous = first.clone();
        for (part, table) in parts {
            let Some(Value::Object(mut table)) = table else { continue };
            table.extend(shared.clone());
            table.insert("after".into(), json!([previous]));
            table.insert("auto_timing".into(), true.into());
            table.insert("roles".into(), uses.clone());
            previous = format!("{}.{part}", self.name);
            steps.push((previous.clone(), Value::Object(table)));
        }
        if let Some(copy) = self.copy.server.as_ref().filter(|copy| !copy.created_by.is_empty()) {
            // The switch has no outputs of its own until it is done.
            step["roles"]["assigns"][0]["address"] = copy.address.clone();
        }
        step.extend(shared);
        step.insert("after".into(), json!([previous]));
        step.insert("gather".into(), json!({ "of": [first], "minimum": 0 }));
        steps
    }

    fn engine(&self) -> &'static str {
        let is_mysql = |url: Value| url.to_string().contains("mysql://") || url.to_string().contains("mariadb://");
        match field(&self.old, "engine") {
            Some(engine) if engine == "mysql" => "mysql",
            None if field(&self.old, "url").is_some_and(is_mysql) => "mysql",
            _ => "postgres",
        }
    }

    /// Returns an action of the database's engine on the copy, if the target has a login.
    fn sql(&self, verb: &str, parameters: Map<String, Value>) -> Option<Value> {
        action_on(&self.copy, self.engine(), verb, parameters)
    }

    fn compare(&self) -> Option<Value> {
        let live = field(&self.old, "url")?;
        if self.engine() != "postgres" || self.is_drill {
            return None;
        }
        self.sql("compare_live", Map::from_iter([("live".to_owned(), live)]))
    }

    /// Returns the template that says what the copy is.
    fn description(&self) -> String {
        let output =
            |part: &str, name: &str| format!("{{{{ step[\"{}_{part}\"].{name} }}}}", template_identifier(self.name));
        let taken = output("restore", "taken");
        let source = match restored_backup(self.kind) {
            Some(Backup::Dump) => format!(" The run has {}.", output("restore", "summary")),
            Some(Backup::Snapshot) => format!(" It is the snapshot {} of {taken}.", output("restore", "snapshot")),
            Some(Backup::PointInTime) => format!(" It has the data as of {taken}."),
            _ => String::new(),
        };
        source + &self.compare().map(|_| format!(" {}.", output("compare", "summary"))).unwrap_or_default()
    }

    fn check(&self, check: &Value) -> Option<Value> {
        let parameters = match check {
            Value::Null => return None,
            Value::Object(parameters) if parameters.contains_key("statement") => parameters.clone(),
            statement => Map::from_iter([("statement".to_owned(), statement.clone()), ("expect".into(), "0".into())]),
        };
        self.sql(if self.engine() == "mysql" { "query" } else { "sql" }, parameters)
    }

    fn confirm(&self, confirm: &Value) -> Option<Value> {
        let name = self.old.target.written_name();
        let default = format!("Make the restored copy the primary of {name}? It lacks the writes since its backup.");
        let message = format!("{}{}", confirm.as_str().unwrap_or(&default), self.description());
        (*confirm != false && !self.is_drill).then(|| json!({ "approval": { "message": message } }))
    }

    fn fence(&self, need: &Value, identity: Map<String, Value>) -> Option<Value> {
        let mut step = match restored_backup(self.kind) {
            _ if *need == false => return None,
            Some(Backup::Dump) => action_on(&self.old, "postgres", "fence", Map::new())?,
            // RDS has no way to cut off a cluster, and allows no fence through SQL.
            Some(Backup::Cluster) => return None,
            _ => {
                let (region, instance) = (field(&self.old, "region")?, field(&self.old, "instance")?);
                let mut step = identity;
                let fence = json!({ "fence": { "region": region, "instance": instance, "if_primary": true } });
                step.insert("rds".into(), fence);
                Value::Object(step)
            }
        };
        step["fence"] = Value::from(if *need == "required" { "required" } else { "best-effort" });
        Some(step)
    }
}

fn action_on(named: &Named<'_>, family: &str, verb: &str, mut parameters: Map<String, Value>) -> Option<Value> {
    parameters.insert("url".into(), field(named, "url")?);
    parameters.extend(field(named, "ca_file").map(|file| ("ca_file".to_owned(), file)));
    Some(json!({ family: { verb: parameters } }))
}
