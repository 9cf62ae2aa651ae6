//! Keys that have a better name now. The old name keeps working: it is read as the new one, layer by
//! layer, so that a later layer may use either.

use std::sync::Arc;

use config::{Value, ValueKind};

use crate::settings::layers::{Layers, Node};
use crate::settings::path::{Path, Segment};
use crate::settings::report::Report;

/// One key, below tables of which `*` is any.
#[derive(Clone, Copy, Debug)]
pub struct Renamed {
    /// Where it is.
    pub table: &'static [&'static str],
    /// What it was called.
    pub old: &'static str,
    /// What it is called.
    pub new: &'static str,
}

/// All of them.
pub const RENAMED: &[Renamed] = &[
    Renamed { table: &["scenarios", "*"], old: "ask_replicas", new: "replica_veto" },
    Renamed { table: &["scenarios", "*"], old: "lower_layers_first", new: "local_failover_first" },
    Renamed { table: &["severities", "*"], old: "duties", new: "follow_ups" },
    Renamed { table: &["audit"], old: "anchor_every", new: "checkpoint_every" },
    Renamed { table: &[], old: "links", new: "console" },
];

/// An old name that was found, at the path of the new one.
#[derive(Debug)]
pub struct Found {
    of: Renamed,
    at: Path,
    /// The new name is in the same text.
    twice: bool,
}

/// Gives every old name its new one.
pub fn apply(layers: &mut Layers) -> Vec<Found> {
    let mut found = Vec::new();
    for of in RENAMED {
        for text in &mut layers.texts {
            if text.root.table.contains_key(*of.table.first().unwrap_or(&of.old)) {
                let values = Arc::make_mut(&mut text.values);
                let mut root = std::mem::take(values).into_iter().collect();
                in_table(of, &Path::of(&[]), of.table, &mut root, &mut text.root, &mut found);
                values.extend(root);
            }
        }
        for variable in &mut layers.variables {
            let at = of.table.len();
            let within = |(segment, wanted): (&Segment, &&str)| *wanted == "*" || is_key(segment, wanted);
            if variable.path.0.get(at).is_some_and(|segment| is_key(segment, of.old))
                && variable.path.0.iter().zip(of.table).all(within)
            {
                variable.path.0[at] = Segment::Key(of.new.to_owned());
                found.push(Found { of: *of, at: Path(variable.path.0[..=at].to_vec()), twice: false });
            }
        }
    }
    found
}

/// Tells the new name, once for each key.
pub fn tell(found: &[Found], report: &mut Report<'_>) {
    for (place, Found { of: Renamed { old, new, .. }, at, twice }) in found.iter().enumerate() {
        if *twice {
            let message = format!("{old} is the earlier name of {new}, and both are written here");
            report.error_at_key("written_twice", at, message, format!("keep {new}"));
        } else if !found[..place].iter().any(|other| other.of.old == *old) {
            let message = format!("{old} is called {new} now; the earlier name keeps working");
            report.warn_at_key("renamed", at, message, format!("write {new}"));
        }
    }
}

fn is_key(segment: &Segment, wanted: &str) -> bool {
    matches!(segment, Segment::Key(key) if key == wanted)
}

fn in_table(
    of: &Renamed,
    at: &Path,
    below: &[&str],
    values: &mut config::Map<String, Value>,
    node: &mut Node,
    found: &mut Vec<Found>,
) {
    let Some((next, below)) = below.split_first() else {
        if let Some(known) = node.table.remove(of.old) {
            let twice = node.table.contains_key(of.new);
            if let (false, Some(value)) = (twice, values.remove(of.old)) {
                node.table.insert(of.new.to_owned(), known);
                values.insert(of.new.to_owned(), value);
            }
            found.push(Found { of: *of, at: at.key(of.new), twice });
        }
        return;
    };
    let names: Vec<String> = node.table.keys().filter(|name| *next == "*" || *name == next).cloned().collect();
    for name in names {
        let inner = values.get_mut(&name).map(|value| &mut value.kind);
        if let (Some(node), Some(ValueKind::Table(values))) = (node.table.get_mut(&name), inner) {
            in_table(of, &at.key(&name), below, values, node, found);
        }
    }
}
