//! Finds files that replace each other's definitions by accident.
//!
//! A later file may override keys of an earlier one. Two teams that choose the same name look the same to the merge,
//! so a clash is recognized by what else the files say. It is a warning, because the merged configuration is valid.

use std::collections::{HashMap, HashSet};

use serde_json::Value;

use providers::loader;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::{Path, Segment};
use providers::sdk::config::sources::{Layer, Layers};

/// The code of a clash that leaves something unwatched. The daemon pages for it.
pub(crate) const UNWATCHED: &str = "clash_leaves_unwatched";
/// The code of any other clash.
const CLASH: &str = "clash";

/// The parameters of probes and receivers that say what they connect to.
const TARGET_KEYS: [&str; 24] = [
    "url",
    "address",
    "host",
    "name",
    "instance",
    "cluster",
    "replication_group",
    "table",
    "bucket",
    "query",
    "command",
    "deployment",
    "namespace",
    "context",
    "metrics",
    "steps",
    "probes",
    "topic",
    "channel",
    "to",
    "webhook",
    "key",
    "routing_key",
    "step",
];
/// Maximum number of names in a message.
const MAX_NAMES: usize = 5;
/// The index of the main file among the layers. The defaults come before it.
const MAIN_FILE: usize = 1;

/// One file with its values.
struct Document<'a> {
    index: usize,
    layer: &'a Layer,
    tree: Value,
}

/// Returns `file:line` of the value at `path` in one file, or of its nearest ancestor.
pub(super) fn place(layer: &Layer, path: &Path) -> String {
    let mut node = &layer.root;
    for segment in &path.0 {
        let Segment::Key(key) = segment else { break };
        let Some(child) = node.table.get(key) else { break };
        node = child;
    }
    let start = node.key.as_ref().map_or(node.span.start, |key| key.start);
    format!("{}:{}", layer.name(), layer.text.get(..start).unwrap_or_default().matches('\n').count() + 1)
}

/// Reports each clash at the later of its two places.
pub(super) fn report_clashes(layers: &Layers, report: &mut Report<'_>) {
    if layers.texts.len() <= MAIN_FILE + 1 {
        return;
    }
    let read = |(index, layer): (usize, &Layer)| {
        (index, loader::merge(&Layers { texts: vec![layer.clone()], variables: Vec::new() }).unwrap_or_default())
    };
    let trees = layers.texts.iter().enumerate().skip(MAIN_FILE).map(read);
    let documents: Vec<Document<'_>> =
        trees.map(|(index, tree)| Document { index, layer: &layers.texts[index], tree }).collect();
    report_lists(&documents, report);
    let mut owners: HashMap<(&str, &str), &Document<'_>> = HashMap::new();
    for later in &documents {
        let used = names_used(later, &owners);
        for section in ["probes", "groups", "scenarios", "plans", "services", "notify"] {
            for (name, table) in later.tree[section].as_object().into_iter().flatten() {
                let earlier = *owners.entry((section, name.as_str())).or_insert(later);
                let is_own = used.contains(name.as_str());
                // Files in conf.d are peers, while the main file is there to be overridden.
                let are_peers = earlier.index != MAIN_FILE;
                let has = |key: &str| table.get(key).is_some();
                let is_definition = match section {
                    "probes" | "groups" => is_own || are_peers,
                    "plans" => is_own,
                    "scenarios" => has("severity") && has("when"),
                    "services" => has("regions") && (are_peers || has("rto")),
                    _ => are_peers,
                };
                if earlier.index != later.index && is_definition {
                    report_table(section, name, earlier, later, report);
                }
            }
        }
    }
}

/// Returns the words in the scenarios and groups that a file adds, among them the probes and plans that they name.
fn names_used<'a>(document: &'a Document<'_>, owners: &HashMap<(&str, &str), &Document<'_>>) -> HashSet<&'a str> {
    let mut pending: Vec<&Value> = Vec::new();
    for section in ["scenarios", "groups"] {
        let tables = document.tree[section].as_object().into_iter().flatten();
        pending
            .extend(tables.filter(|(name, _)| !owners.contains_key(&(section, name.as_str()))).map(|(_, table)| table));
    }
    let mut words: HashSet<&str> = HashSet::new();
    while let Some(value) = pending.pop() {
        match value {
            Value::String(text) => words.extend(text.split_whitespace()),
            Value::Array(items) => pending.extend(items),
            Value::Object(fields) => pending.extend(fields.values()),
            _ => {}
        }
    }
    words
}

/// Reports two definitions of one name, if they differ in what they are about.
fn report_table(section: &str, name: &str, earlier: &Document<'_>, later: &Document<'_>, report: &mut Report<'_>) {
    let (first, second) = (&earlier.tree[section][name], &later.tree[section][name]);
    let (differs, consequence) = match section {
        "probes" => (has_other_target(first, second), "so the first target is not watched"),
        "notify" => (has_other_target(first, second), "so the first receiver gets no notices"),
        "plans" => (
            first.get("steps").is_some() && second.get("steps").is_some_and(|steps| *steps != first["steps"]),
            "so both scenarios run the steps of both",
        ),
        _ => (watches_other(first, second), "so what the first one describes is not watched"),
    };
    if differs {
        let at = Path::from_keys(&[section, name]);
        let (first, second) = (place(earlier.layer, &at), place(later.layer, &at));
        let message = format!("`{at}` is defined in {first} and again in {second}; they become one, {consequence}");
        let code = if section == "plans" { CLASH } else { UNWATCHED };
        report.warn_at_key(code, &at, message, "rename one of them, or make the change in the first file");
    }
}

fn is_replaced(first: &Value, second: &Value, key: &str) -> bool {
    first.get(key).zip(second.get(key)).is_some_and(|(first, second)| first != second)
}

/// True if two probes or receivers are of different kinds, or connect to different targets.
pub(super) fn has_other_target(first: &Value, second: &Value) -> bool {
    let kind = |table: &Value| {
        let mut fields = table.as_object()?.iter();
        fields.find(|(key, value)| value.is_object() && *key != "causes").map(|(key, _)| key.clone())
    };
    kind(first).zip(kind(second)).is_some_and(|(kind, other)| {
        kind != other || TARGET_KEYS.iter().any(|key| is_replaced(&first[kind.as_str()], &second[kind.as_str()], key))
    })
}

/// True if two scenarios, groups or services describe different things.
pub(super) fn watches_other(first: &Value, second: &Value) -> bool {
    let keys = ["when", "service", "any", "all", "of", "health", "database", "compute", "traffic"];
    keys.iter().any(|key| is_replaced(first, second, key))
}

/// Reports the lists that several teams add to. A later list replaces an earlier one.
fn report_lists(documents: &[Document<'_>], report: &mut Report<'_>) {
    let mut last: HashMap<Path, (&Document<'_>, &Vec<Value>)> = HashMap::new();
    for later in documents {
        let templates = later.tree["each"].as_object().into_iter().flat_map(serde_json::Map::keys);
        let names = templates.map(|name| (UNWATCHED, Path::from_keys(&["each", name, "of"])));
        let roles = ["viewers", "operators", "approvers"].map(|role| (CLASH, Path::from_keys(&["control", role])));
        for (code, at) in names.chain(roles) {
            let Some(list) = at.find(&later.tree).and_then(Value::as_array) else { continue };
            let Some((earlier, replaced)) = last.insert(at.clone(), (later, list)) else { continue };
            let kept: HashSet<&str> = list.iter().filter_map(Value::as_str).collect();
            let lost: Vec<&str> =
                replaced.iter().filter_map(Value::as_str).filter(|name| !kept.contains(name)).collect();
            if lost.is_empty() {
                continue;
            }
            let mut names = lost[..lost.len().min(MAX_NAMES)].join(", ");
            if lost.len() > MAX_NAMES {
                names = format!("{names} and {} more", lost.len() - MAX_NAMES);
            }
            let (first, second) = (place(earlier.layer, &at), place(later.layer, &at));
            let consequence = if code == UNWATCHED { "no longer watched" } else { "no longer in it" };
            let message = format!("the list `{at}` in {second} replaces the one in {first}; {consequence}: {names}");
            report.warn_at_key(code, &at, message, "lists are not merged: keep all names in one list");
        }
    }
}
