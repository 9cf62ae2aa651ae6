//! Edits of the configuration: that there was one, what it changes, and whether it looks like a file that was cut off.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::mpsc;

use crate::config::Loaded;

const EVERY: Duration = Duration::from_secs(1);
/// So many settings are named.
const NAMED: usize = 12;

fn hash(what: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    what.hash(&mut hasher);
    hasher.finish()
}

/// What is kept of the configuration in force.
pub(super) struct InForce {
    /// A hash of each `table.key`.
    settings: BTreeMap<String, u64>,
    texts: Vec<(PathBuf, Vec<u8>)>,
}

impl InForce {
    pub(super) fn of(loaded: &Loaded) -> Self {
        let mut settings = BTreeMap::new();
        // Table by table as text: a tree of thousands of probes would take many times the memory.
        type Table<'a> = BTreeMap<String, &'a serde_json::value::RawValue>;
        let text = serde_json::to_string(&loaded.file).unwrap_or_default();
        for (table, keys) in serde_json::from_str::<Table<'_>>(&text).unwrap_or_default() {
            let keys = serde_json::from_str::<Table<'_>>(keys.get()).unwrap_or_default();
            settings.extend(keys.into_iter().map(|(key, value)| (format!("{table}.{key}"), hash(value.get()))));
        }
        // The references of steps are not in the file as it is kept.
        for plan in &loaded.settings.plans {
            settings.entry(format!("plans.{}", plan.name)).and_modify(|known| *known = hash((*known, plan.hash())));
        }
        let texts = loaded.sources.iter().filter_map(|path| Some((path.clone(), std::fs::read(path).ok()?))).collect();
        Self { settings, texts }
    }

    /// Names only: a value may be a secret.
    pub(super) fn changes(&self, new: &Self) -> String {
        let gone =
            self.settings.keys().filter(|key| !new.settings.contains_key(*key)).map(|key| format!("{key} removed"));
        let others = new.settings.iter().filter_map(|(key, is)| match self.settings.get(key) {
            None => Some(format!("{key} added")),
            Some(was) => (was != is).then(|| format!("{key} changed")),
        });
        let all: Vec<String> = gone.chain(others).collect();
        match all.len() {
            0 => "no setting has changed".into(),
            1..=NAMED => all.join(", "),
            many => format!("{}, and {} more", all[..NAMED].join(", "), many - NAMED),
        }
    }

    /// A file that is only the beginning of what it was, as a full disk or a broken copy leaves it.
    pub(super) fn cut_off<'a>(&self, new: &'a Self) -> Option<&'a Path> {
        let is_cut = |(path, is): &&(PathBuf, Vec<u8>)| {
            self.texts.iter().any(|(known, was)| known == path && was.len() > is.len() && was.starts_with(is))
        };
        new.texts.iter().find(is_cut).filter(|_| self.settings != new.settings).map(|(path, _)| path.as_path())
    }
}

/// By content, since the kubelet swaps a link and keeps no times.
fn content(file: &Path) -> u64 {
    let beside =
        std::fs::read_dir(file.with_file_name("conf.d")).into_iter().flatten().flatten().map(|entry| entry.path());
    let files = beside.filter(|path| path.extension().is_some_and(|end| end == "toml")).chain([file.to_owned()]);
    hash(files.map(|path| (std::fs::read(&path).ok(), path)).collect::<std::collections::BTreeSet<_>>())
}

/// Tells of each edit once the files have stayed the same for a moment, until nobody listens.
pub(super) fn watch(file: PathBuf) -> mpsc::Receiver<()> {
    let ((edited, edits), first) = (mpsc::channel(1), content(&file));
    tokio::spawn(async move {
        let (mut told, mut seen) = (first, first);
        while tokio::time::timeout(EVERY, edited.closed()).await.is_err() {
            let file = file.clone();
            let Ok(now) = tokio::task::spawn_blocking(move || content(&file)).await else { return };
            if now == seen && now != told && edited.try_send(()).is_ok() {
                told = now;
            }
            seen = now;
        }
    });
    edits
}
