//! Patroni's dynamic configuration, and the state that failoverd keeps in it under the key `failoverd`.
//! <https://patroni.readthedocs.io/en/latest/dynamic_configuration.html>

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::sdk::rejoin::receipt::Receipt;

const STANDBY: &str = "standby_cluster";
const STATE: &str = "failoverd";
const READ_ONLY: [&str; 3] = ["postgresql", "parameters", "default_transaction_read_only"];
/// The `restore_command` of a cluster without a source. Patroni needs one to treat it as a standby cluster.
const NO_SOURCE: &str = "false";
const SLOT_PREFIX: &str = "failoverd_";

/// Replaces the characters that the name of a slot or a file should not have.
pub(crate) fn plain_name(name: &str) -> String {
    name.chars().take(50).map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' }).collect()
}

/// Returns the name of the slot from which a region replicates.
pub(crate) fn slot_name(region: &str) -> String {
    format!("{SLOT_PREFIX}{}", plain_name(region))
}

/// The progress of a rejoin, from the time at which the stranded writes are saved.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RejoinRecord {
    pub(crate) stranded: Receipt,
    /// The run that completed the rejoin, or `None` while it is in progress.
    pub(crate) completed_by: Option<String>,
}

/// The dynamic configuration of a cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct DynamicConfig(pub(crate) Value);

/// Reads a boolean as Patroni does.
fn parse_bool(value: &Value) -> Option<bool> {
    match value.as_str().map_or_else(|| value.to_string(), str::to_ascii_lowercase).as_str() {
        "on" | "true" | "yes" | "1" => Some(true),
        "off" | "false" | "no" | "0" => Some(false),
        _ => None,
    }
}

impl DynamicConfig {
    fn get(&self, path: &[&str]) -> &Value {
        path.iter().fold(&self.0, |value, key| &value[*key])
    }

    /// Sets the value at `path`, or removes it if it is null.
    fn set(&mut self, path: &[&str], value: Value) {
        let Some((last, parents)) = path.split_last() else { return };
        if *self.get(path) == value {
            return;
        }
        let table =
            parents.iter().fold(as_table(&mut self.0), |table, key| as_table(table.entry(*key).or_insert(Value::Null)));
        match value {
            Value::Null => table.remove(*last),
            value => table.insert((*last).to_owned(), value),
        };
    }

    pub(crate) fn is_standby(&self) -> bool {
        let is_set = |key: &str| !self.0[STANDBY][key].is_null() && self.0[STANDBY][key] != "";
        is_set("host") || is_set("port") || is_set("restore_command")
    }

    /// True for a former primary cluster that was demoted and has no source yet.
    pub(crate) fn is_detached(&self) -> bool {
        self.0[STANDBY]["host"].is_null() && self.0[STANDBY]["restore_command"] == NO_SOURCE
    }

    pub(crate) fn is_paused(&self) -> bool {
        parse_bool(&self.0["pause"]) == Some(true)
    }

    pub(crate) fn is_read_only(&self) -> bool {
        parse_bool(self.get(&READ_ONLY)) == Some(true)
    }

    /// True if Patroni chooses the synchronous standbys once the cluster is a primary one.
    pub(crate) fn is_synchronous(&self) -> bool {
        let mode = &self.0["synchronous_mode"];
        parse_bool(mode) == Some(true) || mode.as_str().is_some_and(|mode| mode.eq_ignore_ascii_case("quorum"))
    }

    /// Returns the bytes that the owner lets a member lack when it is promoted.
    pub(crate) fn maximum_lag_on_failover(&self) -> u64 {
        const PATRONIS_DEFAULT: u64 = 1 << 20;
        self.0["maximum_lag_on_failover"].as_u64().unwrap_or(PATRONIS_DEFAULT)
    }

    /// True if commits wait also while there is no synchronous standby.
    pub(crate) fn is_strictly_synchronous(&self) -> bool {
        self.is_synchronous() && parse_bool(&self.0["synchronous_mode_strict"]) == Some(true)
    }

    pub(crate) fn uses_rewind(&self) -> bool {
        parse_bool(&self.0["postgresql"]["use_pg_rewind"]) == Some(true)
    }

    pub(crate) fn uses_slots(&self) -> bool {
        parse_bool(&self.0["postgresql"]["use_slots"]) != Some(false)
    }

    /// Returns the epoch of the last run that changed the cluster.
    pub(crate) fn epoch(&self) -> u64 {
        self.0[STATE]["epoch"].as_u64().unwrap_or_default()
    }

    pub(crate) fn rejoin(&self) -> Option<RejoinRecord> {
        RejoinRecord::deserialize(&self.0[STATE]["rejoin"]).ok()
    }

    /// Returns the slot that the cluster read from before its promotion.
    pub(crate) fn former_slot(&self) -> Option<&str> {
        self.0[STATE][STANDBY]["primary_slot_name"].as_str()
    }

    pub(crate) fn set_epoch(&mut self, epoch: u64) {
        self.set(&[STATE, "epoch"], epoch.into());
    }

    pub(crate) fn set_read_only(&mut self, is_on: bool) {
        self.set(&READ_ONLY, is_on.then_some("on").into());
    }

    pub(crate) fn set_rejoin(&mut self, record: Option<&RejoinRecord>) {
        self.set(&[STATE, "rejoin"], json!(record));
    }

    pub(crate) fn resume(&mut self) {
        self.set(&["pause"], Value::Null);
    }

    pub(crate) fn add_slot(&mut self, name: &str) {
        if self.uses_slots() && self.get(&["slots", name]).is_null() {
            self.set(&["slots", name], json!({ "type": "physical" }));
        }
    }

    /// Removes the slots of other regions, which would hold back WAL for ever.
    pub(crate) fn remove_region_slots(&mut self, also: Option<&str>) {
        if let Some(slots) = self.0.get_mut("slots").and_then(Value::as_object_mut) {
            slots.retain(|name, _| !name.starts_with(SLOT_PREFIX) && Some(name.as_str()) != also);
        }
    }

    /// Makes it a standby cluster without a source. Patroni has nothing to rewind its members from, so they keep their
    /// data.
    pub(crate) fn detach(&mut self) {
        self.set_read_only(true);
        self.set(&[STANDBY], json!({ "restore_command": NO_SOURCE }));
        self.set_rejoin(None);
    }

    /// Makes it a primary cluster, and retains the settings that it had as a standby cluster.
    pub(crate) fn promote(&mut self) {
        if self.is_standby() && !self.is_detached() {
            self.set(&[STATE, STANDBY], self.0[STANDBY].clone());
        }
        self.set(&[STANDBY], Value::Null);
        self.set_rejoin(None);
    }

    /// Sets the source. Other settings, such as `restore_command`, are those that it last had as a standby cluster.
    pub(crate) fn follow(&mut self, hosts: &str, port: u16, slot: Option<&str>) {
        if self.is_detached() {
            self.set(&[STANDBY], self.0[STATE][STANDBY].clone());
        }
        self.set(&[STANDBY, "host"], hosts.into());
        // Patroni ignores a change from `"5432"` to `5432`.
        if self.0[STANDBY]["port"].as_str().and_then(|text| text.parse::<u16>().ok()) != Some(port) {
            self.set(&[STANDBY, "port"], port.into());
        }
        self.set(&[STANDBY, "primary_slot_name"], slot.into());
    }
}

/// Returns the value as a table, and replaces it with an empty one if it is something else.
fn as_table(value: &mut Value) -> &mut Map<String, Value> {
    match value {
        Value::Object(table) => table,
        other => {
            *other = json!({});
            as_table(other)
        }
    }
}

/// Returns the body of a `PATCH /config` that turns `old` into `new`, and leaves concurrent changes of other keys.
pub(crate) fn diff(old: &Value, new: &Value) -> Value {
    let (Value::Object(old), Value::Object(new)) = (old, new) else { return new.clone() };
    let removed = old.keys().filter(|key| !new.contains_key(*key)).map(|key| (key.clone(), Value::Null));
    let changed = new.iter().filter(|(key, value)| old.get(*key) != Some(*value));
    let changed = changed.map(|(key, value)| (key.clone(), diff(old.get(key).unwrap_or(&Value::Null), value)));
    Value::Object(removed.chain(changed).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standby_settings_survive_a_promotion() {
        let standby = json!({ "host": "a", "port": 1, "primary_slot_name": "west", "restore_command": "fetch %f" });
        let mut config = DynamicConfig(json!({ "standby_cluster": standby, "ttl": 30 }));
        config.promote();
        assert_eq!((config.is_standby(), config.former_slot()), (false, Some("west")));
        config.detach();
        assert!(config.is_standby() && config.is_detached() && config.is_read_only());
        config.follow("b,c", 2, None);
        assert_eq!(config.0[STANDBY], json!({ "host": "b,c", "port": 2, "restore_command": "fetch %f" }));
        assert!(!config.is_detached());
    }

    #[test]
    fn patch_holds_only_what_changes() {
        let old = json!({ "pause": "on", "postgresql": 7, "slots": { "failoverd_a": {}, "west": {}, "cdc": {} } });
        let mut config = DynamicConfig(old.clone());
        assert!(config.is_paused());
        config.set_read_only(false);
        config.resume();
        config.remove_region_slots(Some("west"));
        assert_eq!(diff(&old, &config.0), json!({ "pause": null, "slots": { "failoverd_a": null, "west": null } }));
        config.set_read_only(true);
        assert!(config.is_read_only(), "a value that is no table is replaced");
    }
}
