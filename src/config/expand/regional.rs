//! Values that differ by region: `{region}` in a text, and tables by region.

use std::sync::Arc;

use serde_json::{Map, Value};

use kernel::model::Reference;
use providers::sdk::config::diagnostics::report::{Origin, Report};
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::{Path, Segment};

const REGION: &str = "region";
const FROM: &str = "from";
/// The key whose table by region may leave a region out. That region is the daemon's own cluster.
const KUBECONFIG: &str = "kubeconfig";

/// A value of a declaration, as the user wrote it.
#[derive(Clone, Debug)]
pub(super) struct Written {
    pub at: Path,
    pub value: Arc<Value>,
}

/// The regions for which a value is resolved.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scope<'a> {
    /// Fills `{region}`, and selects the entry of a table by region.
    pub region: &'a str,
    /// Fills `{from}`.
    pub from: Option<&'a str>,
}

impl<'a> Scope<'a> {
    pub(super) fn of(region: &'a str) -> Self {
        Self { region, from: None }
    }
}

impl Written {
    pub(super) fn new(at: Path, value: Value) -> Self {
        Self { at, value: Arc::new(value) }
    }

    /// Returns the value for one region.
    pub(super) fn resolve(&self, scope: Scope<'_>) -> Value {
        resolve(&self.value, scope)
    }

    /// Returns the value of a key, also where this value is a table by region whose entries have that key.
    pub(super) fn child(&self, key: &str, regions: &[String]) -> Option<Self> {
        if let Some(value) = self.value.get(key) {
            return Some(Self::new(self.at.key(key), value.clone()));
        }
        let entry = |region: &String| (region.clone(), self.value[region][key].clone());
        let by_region: Map<String, Value> = regions.iter().map(entry).collect();
        by_region.values().any(|value| !value.is_null()).then(|| Self::new(self.at.key(key), by_region.into()))
    }

    /// Returns the origin of the tables that are generated from this value for one region.
    pub(super) fn origin(&self, region: &str) -> Arc<dyn Origin> {
        Arc::new(RegionalOrigin { written: self.clone(), region: region.to_owned() })
    }
}

/// Returns the name of a part within its service: `redis` for the first of that kind, then `redis-2`.
pub(super) fn part_label(kind: &str, index: usize) -> String {
    if index == 0 { kind.to_owned() } else { format!("{kind}-{}", index + 1) }
}

/// Returns the name of a part's probe in one region.
pub(crate) fn part_probe(service: &str, label: &str, region: &str) -> String {
    format!("{service}-{label}-{region}")
}

fn resolve(value: &Value, scope: Scope<'_>) -> Value {
    match value {
        Value::String(text) => fill(text, scope).into(),
        Value::Array(items) => items.iter().map(|item| resolve(item, scope)).collect(),
        Value::Object(table) => match table.get(scope.region) {
            Some(entry) => resolve(entry, scope),
            None => {
                let entries = table.iter().filter(|(key, entry)| !is_left_out(key, entry, scope.region));
                entries.map(|(key, entry)| (fill(key, scope), resolve(entry, scope))).collect()
            }
        },
        other => other.clone(),
    }
}

/// True for a `kubeconfig` by region that does not name this region.
fn is_left_out(key: &str, value: &Value, region: &str) -> bool {
    is_kubeconfig_by_region(key, value) && value.get(region).is_none()
}

fn is_kubeconfig_by_region(key: &str, value: &Value) -> bool {
    key == KUBECONFIG && value.is_object() && Reference::from_value(value).is_none()
}

/// Iterates over the `{word}`s of a text, each with the offset of its brace. `{{word}}` belongs to a message template,
/// and `${word}` to a shell.
fn placeholders(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.match_indices('{').filter_map(|(start, _)| {
        let (word, _) = text[start + 1..].split_once(|c: char| !c.is_ascii_alphabetic() && c != '_')?;
        let is_closed = text[start + 1 + word.len()..].starts_with('}');
        (is_closed && !text[..start].ends_with(['{', '$'])).then_some((start, word))
    })
}

fn fill(text: &str, scope: Scope<'_>) -> String {
    let (mut filled, mut copied) = (String::new(), 0);
    for (start, word) in placeholders(text) {
        let value = match (word, scope.from) {
            (REGION, _) => scope.region,
            (FROM, Some(from)) => from,
            _ => continue,
        };
        filled.extend([&text[copied..start], value]);
        copied = start + word.len() + 2;
    }
    filled + &text[copied..]
}

/// Validates the tables by region and the placeholders in a value.
pub(super) struct Validator<'a> {
    /// The regions of the service.
    pub regions: &'a [String],
    /// The entries of `[regions]`. A table that several services share may name more regions than one of them uses.
    pub known: &'a Map<String, Value>,
    /// True where `{from}` is filled in.
    pub has_from: bool,
}

impl Validator<'_> {
    pub(super) fn validate(&self, value: &Value, at: &Path, report: &mut Report<'_>) {
        match value {
            Value::String(text) => self.validate_placeholders(text, at, report),
            Value::Array(items) => {
                items.iter().enumerate().for_each(|(index, item)| self.validate(item, &at.index(index), report));
            }
            Value::Object(table) => {
                let is_kubeconfig =
                    matches!(at.0.last(), Some(Segment::Key(key)) if is_kubeconfig_by_region(key, value));
                if is_kubeconfig || self.regions.iter().any(|region| table.contains_key(region)) {
                    self.validate_table_by_region(table, usize::from(is_kubeconfig), at, report);
                }
                table.iter().for_each(|(key, entry)| self.validate(entry, &at.key(key), report));
            }
            _ => {}
        }
    }

    fn validate_table_by_region(
        &self,
        table: &Map<String, Value>,
        may_lack: usize,
        at: &Path,
        report: &mut Report<'_>,
    ) {
        let names = || self.regions.iter().map(String::as_str);
        let is_unknown = |key: &&String| !self.regions.contains(key) && !self.known.contains_key(*key);
        let unknown: Vec<&String> = table.keys().filter(is_unknown).collect();
        for key in &unknown {
            let message = format!("`{key}` is not a region of this service");
            report.error_at_key("unknown_name", &at.key(key), message, suggest::fix(key, "region", names()));
        }
        if let Some(missing) = names().filter(|region| unknown.is_empty() && !table.contains_key(*region)).nth(may_lack)
        {
            let message = format!("this table by region has no value for `{missing}`");
            report.error("missing_region", at, message, format!("add `{missing} = …`"));
        }
    }

    fn validate_placeholders(&self, text: &str, at: &Path, report: &mut Report<'_>) {
        // In a step or a command, these may be meant for a shell or a message template.
        let is_plain =
            !self.has_from && !at.0.iter().any(|segment| matches!(segment, Segment::Key(key) if key == "argv"));
        let foreign = ["${region}", "$region", "{{region}}", "{{ region }}", "<region>"];
        if let Some(written) = foreign.into_iter().find(|written| is_plain && text.contains(written)) {
            report.error("unknown_placeholder", at, format!("`{written}` is not filled in"), "write `{region}`");
        }
        for (_, word) in placeholders(text) {
            let is_misspelled = word != REGION && suggest::nearest(word, [REGION]).is_some();
            if is_misspelled || (word == FROM && !self.has_from) {
                let message = format!("`{{{word}}}` is not filled in here");
                report.error("unknown_placeholder", at, message, "write `{region}`");
            }
        }
    }
}

/// Traces the values of a generated table to the keys of the same name in a declaration.
#[derive(Debug)]
struct RegionalOrigin {
    written: Written,
    region: String,
}

impl Origin for RegionalOrigin {
    fn locate(&self, within: &[Segment]) -> Path {
        let (mut path, mut value) = (self.written.at.clone(), &*self.written.value);
        // Segments that the declaration lacks, such as the name of an action, are skipped.
        let mut segments = within.iter();
        loop {
            if let Some(entry) = value.get(&self.region) {
                (path, value) = (path.key(&self.region), entry);
            }
            let found = segments.find_map(|segment| match segment {
                Segment::Key(key) => Some((path.key(key), value.get(key)?)),
                Segment::Index(index) => Some((path.index(*index), value.get(index)?)),
            });
            match found {
                Some(child) => (path, value) = child,
                None => return path,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fills_only_its_own_placeholders() {
        let scope = Scope { region: "b", from: Some("a") };
        for (text, expected) in [
            ("db.{region}.example/{from}{region}", "db.b.example/ab"),
            ("{{region}} {{ region }} ${region} {other} {region", "{{region}} {{ region }} ${region} {other} {region"),
            (r#"{"to":"{region}"} é{}é{"#, r#"{"to":"b"} é{}é{"#),
        ] {
            assert_eq!(fill(text, scope), expected);
        }
    }
}
