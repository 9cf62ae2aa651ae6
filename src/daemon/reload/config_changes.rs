//! Lists the changed settings for the log.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use crate::config::Loaded;
use crate::config::load::SourceTexts;

/// Maximum number of changed settings to list.
const MAX_LISTED_SETTINGS: usize = 12;

pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// A fingerprint of the active configuration.
pub(crate) struct ConfigFingerprint {
    /// A hash of each `table.key`.
    settings: BTreeMap<Box<str>, u64>,
    pub(super) files: Arc<SourceTexts>,
}

impl ConfigFingerprint {
    pub(crate) fn new(loaded: &Loaded) -> Self {
        let mut settings = BTreeMap::new();
        // Hash each table as text, because a JSON tree of thousands of probes would take many times the memory.
        type Table<'a> = BTreeMap<String, &'a serde_json::value::RawValue>;
        let text = serde_json::to_string(&loaded.file).unwrap_or_default();
        for (table, keys) in serde_json::from_str::<Table<'_>>(&text).unwrap_or_default() {
            let keys = serde_json::from_str::<Table<'_>>(keys.get()).unwrap_or_default();
            settings.extend(keys.into_iter().map(|(key, value)| (format!("{table}.{key}"), hash(value.get()))));
        }
        // The retained form of the file lacks the references of steps, so mix in the plan hash.
        for plan in &loaded.settings.plans {
            settings
                .entry(format!("plans.{}", plan.name))
                .and_modify(|existing| *existing = hash((*existing, plan.hash())));
        }
        let files = Arc::clone(&loaded.texts);
        // Collected in order, the nodes of the map are full.
        Self { settings: settings.into_iter().map(|(key, hash)| (key.into_boxed_str(), hash)).collect(), files }
    }

    /// Lists the changed settings by name only, because a value may be a secret.
    pub(crate) fn describe_changes(&self, new: &Self) -> String {
        let removed =
            self.settings.keys().filter(|key| !new.settings.contains_key(*key)).map(|key| format!("{key} removed"));
        let added_or_changed = new.settings.iter().filter_map(|(key, current)| match self.settings.get(key) {
            None => Some(format!("{key} added")),
            Some(previous) => (previous != current).then(|| format!("{key} changed")),
        });
        let changes: Vec<String> = removed.chain(added_or_changed).collect();
        match changes.len() {
            0 => "no setting has changed".into(),
            1..=MAX_LISTED_SETTINGS => changes.join(", "),
            count => format!("{}, and {} more", changes[..MAX_LISTED_SETTINGS].join(", "), count - MAX_LISTED_SETTINGS),
        }
    }

    pub(super) fn has_same_settings(&self, other: &Self) -> bool {
        self.settings == other.settings
    }
}
