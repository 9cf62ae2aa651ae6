//! Aliases for renamed keys. The old name is rewritten to the new one in each layer, so a later layer may use either.

use std::sync::Arc;

use config::{Value, ValueKind};

use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::{Path, Segment};
use providers::sdk::config::sources::{Layers, Node};

#[doc(hidden)]
pub use crate::compat::config::renamed::*;

/// A renamed key.
#[derive(Clone, Copy, Debug)]
pub struct Renamed {
    /// The path of the containing table. `*` matches any key.
    pub table: &'static [&'static str],
    /// The deprecated name.
    pub old: &'static str,
    /// The current name.
    pub new: &'static str,
}

/// All renamed keys.
pub const RENAMED: &[Renamed] = &[
    Renamed { table: &["scenarios", "*"], old: "ask_replicas", new: "replica_veto" },
    Renamed { table: &["scenarios", "*"], old: "lower_layers_first", new: "local_failover_first" },
    Renamed { table: &["severities", "*"], old: "duties", new: "follow_ups" },
    Renamed { table: &["audit"], old: "anchor_every", new: "checkpoint_every" },
    Renamed { table: &[], old: "links", new: "console" },
];

/// A use of a deprecated name, located at the path of the new name.
#[derive(Debug)]
pub struct DeprecatedKeyUse {
    rename: Renamed,
    path: Path,
    /// True if the same layer also sets the new name.
    conflicts: bool,
}

/// Rewrites deprecated keys to their new names and returns each use.
pub fn apply(layers: &mut Layers) -> Vec<DeprecatedKeyUse> {
    let mut uses = Vec::new();
    for rename in RENAMED {
        for layer in &mut layers.texts {
            if layer.root.table.contains_key(*rename.table.first().unwrap_or(&rename.old)) {
                let values = Arc::make_mut(&mut layer.values);
                let mut root = std::mem::take(values).into_iter().collect();
                rename_in_table(rename, &Path::from_keys(&[]), rename.table, &mut root, &mut layer.root, &mut uses);
                values.extend(root);
            }
        }
        for variable in &mut layers.variables {
            let depth = rename.table.len();
            let segment_matches =
                |(segment, expected): (&Segment, &&str)| *expected == "*" || is_key(segment, expected);
            if variable.path.0.get(depth).is_some_and(|segment| is_key(segment, rename.old))
                && variable.path.0.iter().zip(rename.table).all(segment_matches)
            {
                variable.path.0[depth] = Segment::Key(rename.new.to_owned());
                uses.push(DeprecatedKeyUse {
                    rename: *rename,
                    path: Path(variable.path.0[..=depth].to_vec()),
                    conflicts: false,
                });
            }
        }
    }
    uses
}

/// Warns once for each deprecated key, and reports an error where both names are set.
pub fn report_uses(uses: &[DeprecatedKeyUse], report: &mut Report<'_>) {
    for (index, DeprecatedKeyUse { rename: Renamed { old, new, .. }, path: at, conflicts: twice }) in
        uses.iter().enumerate()
    {
        if *twice {
            let message = format!("{old} is the former name of {new}, and both are set here");
            report.error_at_key("written_twice", at, message, format!("keep {new}"));
        } else if !uses[..index].iter().any(|other| other.rename.old == *old) {
            let message = format!("{old} is called {new} now; the earlier name keeps working");
            report.warn_at_key("renamed", at, message, format!("write {new}"));
        }
    }
}

fn is_key(segment: &Segment, expected: &str) -> bool {
    matches!(segment, Segment::Key(key) if key == expected)
}

fn rename_in_table(
    rename: &Renamed,
    at: &Path,
    remaining: &[&str],
    values: &mut config::Map<String, Value>,
    node: &mut Node,
    uses: &mut Vec<DeprecatedKeyUse>,
) {
    let Some((next, remaining)) = remaining.split_first() else {
        if let Some(old_node) = node.table.remove(rename.old) {
            let conflicts = node.table.contains_key(rename.new);
            if let (false, Some(value)) = (conflicts, values.remove(rename.old)) {
                node.table.insert(rename.new.to_owned(), old_node);
                values.insert(rename.new.to_owned(), value);
            }
            uses.push(DeprecatedKeyUse { rename: *rename, path: at.key(rename.new), conflicts });
        }
        return;
    };
    let names: Vec<String> = node.table.keys().filter(|name| *next == "*" || *name == next).cloned().collect();
    for name in names {
        let inner = values.get_mut(&name).map(|value| &mut value.kind);
        if let (Some(node), Some(ValueKind::Table(values))) = (node.table.get_mut(&name), inner) {
            rename_in_table(rename, &at.key(&name), remaining, values, node, uses);
        }
    }
}
