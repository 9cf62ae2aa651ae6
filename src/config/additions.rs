//! Separates the keys that no released type holds from the rest of the configuration.

use std::borrow::Cow;

use serde_json::Value;

use kernel::plan::backup::BackupPlan;
use providers::sdk::config::additions::{Added, Addition};
use providers::sdk::config::path::{Path, Segment};

/// The added keys of tables other than the parameters of an action, a probe or a receiver. A row such as
/// `Addition::of::<u32>(&["policy"], "NAME", Added::Value("What it means."))` puts its value into `Loaded::additions`.
static KEYS: &[Addition] = &[Addition::of::<BackupPlan>(
    &["plans", "*"],
    BACKUP_MARK,
    Added::Value("Generated from `[services.NAME.backup]`. The plan follows that service, and gives way to its moves."),
)];

/// The key of a plan that works on the backup of a service.
pub(super) const BACKUP_MARK: &str = "backup_of";

pub(super) fn all() -> Vec<&'static Addition> {
    KEYS.iter().chain(providers::registry::additions()).collect()
}

/// What was taken out of the tree for one addition in one table.
pub(super) struct Taken<'a> {
    pub(super) addition: &'a Addition,
    pub(super) at: Path,
    value: Value,
}

impl Taken<'_> {
    /// Returns the whole value, with the released keys that are left in `tree`.
    pub(super) fn complete(&self, tree: &Value) -> Option<Value> {
        match self.addition.added {
            Added::Value(_) => Some(self.value.clone()),
            Added::Keys(_) => {
                let mut table = self.at.find(tree)?.as_object()?.clone();
                table.extend(self.value.as_object()?.clone());
                Some(table.into())
            }
        }
    }
}

/// Takes the added keys out of `tree`.
pub(super) fn take<'a>(tree: &mut Value, additions: &[&'a Addition]) -> Vec<Taken<'a>> {
    let mut taken = Vec::new();
    for addition in additions {
        visit(tree, addition.parent, &mut Vec::new(), &mut |parent, keys| {
            if let Some(value) = addition.take(parent) {
                taken.push(Taken { addition, at: addition.path(&Path::from_keys(keys)), value });
            }
        });
    }
    taken
}

/// Calls `found` with each value whose path matches `pattern`, and with that path.
fn visit<'t>(
    value: &'t mut Value,
    pattern: &[&str],
    keys: &mut Vec<&'t str>,
    found: &mut dyn FnMut(&mut Value, &[&str]),
) {
    let Some((wanted, rest)) = pattern.split_first() else { return found(value, keys) };
    for (key, inner) in value.as_object_mut().into_iter().flatten().filter(|(key, _)| matches(wanted, key)) {
        keys.push(key);
        visit(inner, rest, keys, found);
        keys.pop();
    }
}

fn matches(pattern: &str, key: &str) -> bool {
    pattern == "*" || pattern == key
}

/// Returns one table of those at `parent`, such as a probe, without its added keys.
pub(super) fn released_part<'a>(table: &'a Value, parent: &[&str]) -> Cow<'a, Value> {
    let mut released = Cow::Borrowed(table);
    for addition in all() {
        if addition.parent == parent && addition.find(table).is_some() {
            addition.take(released.to_mut());
        }
    }
    released
}

/// Returns the added keys that the table at this path takes.
pub(super) fn keys_of(table: &Path) -> Vec<&'static str> {
    let mut keys = Vec::new();
    for addition in all() {
        let mut pattern = addition.parent.iter().copied().chain(addition.name.split('.'));
        let leads_there = table.0.iter().all(|segment| match (pattern.next(), segment) {
            (Some(wanted), Segment::Key(key)) => matches(wanted, key),
            _ => false,
        });
        if !leads_there || table.0.len() < addition.parent.len() {
            continue;
        }
        match (pattern.next(), addition.added) {
            (Some(key), Added::Value(_)) => keys.push(key),
            (None, Added::Keys(added)) => keys.extend(added),
            _ => {}
        }
    }
    keys
}
