//! The sources of a configuration, and the place in them at which each value was written. Diagnostics point there.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use config::Value;

use super::path::{Path, Segment};

/// The source name of the embedded default configuration in diagnostics.
pub const EMBEDDED_NAME: &str = "embedded failoverd.toml";

/// The spans of a value in a TOML document.
#[derive(Clone, Debug, Default)]
pub struct Node {
    /// The span of the key. `None` at the root and in arrays.
    pub key: Option<Range<usize>>,
    /// The span of the value.
    pub span: Range<usize>,
    /// True for a table or an array, whose diagnostics point at the key instead of the value.
    pub container: bool,
    /// The entries of a table.
    pub table: BTreeMap<String, Node>,
    /// The elements of an array.
    pub array: Vec<Node>,
}

impl Node {
    fn collect_leaf_spans(&self, spans: &mut Vec<Range<usize>>) {
        if self.container {
            self.table.values().chain(&self.array).for_each(|node| node.collect_leaf_spans(spans));
        } else {
            spans.push(self.span.clone());
        }
    }
}

/// One parsed TOML document.
#[derive(Clone, Debug)]
pub struct Layer {
    /// The file, or `None` for the embedded default.
    pub file: Option<PathBuf>,
    /// The raw source. Never display it without [`crate::sdk::sanitize::redact::redact`].
    pub text: String,
    /// The tree of spans.
    pub root: Node,
    /// The parsed values.
    pub values: Arc<BTreeMap<String, Value>>,
}

impl Layer {
    /// Returns the source name used in diagnostics.
    pub fn name(&self) -> String {
        self.file.as_deref().map_or_else(|| EMBEDDED_NAME.to_owned(), |file| file.display().to_string())
    }
}

/// An environment variable that overrides a setting.
#[derive(Clone, Debug, PartialEq)]
pub struct Variable {
    /// The name as it appears in the environment.
    pub name: String,
    /// The raw value.
    pub text: String,
    /// The path of the setting.
    pub path: Path,
}

/// A TOML syntax error.
#[derive(Clone, Debug)]
pub struct SyntaxError {
    /// The byte range of the error.
    pub span: Range<usize>,
    /// The parser's message.
    pub message: String,
}

/// All layers. Later ones override earlier ones.
#[derive(Clone, Debug, Default)]
pub struct Layers {
    /// The TOML documents.
    pub texts: Vec<Layer>,
    /// The environment overrides, which take precedence over all documents.
    pub variables: Vec<Variable>,
}

/// The source location of a value.
#[derive(Clone, Debug, PartialEq)]
pub enum Location {
    /// In a TOML document.
    Text {
        /// The index into [`Layers::texts`].
        layer: usize,
        /// The byte range in the document.
        span: Range<usize>,
        /// True if the span covers the value itself, false if it covers the nearest ancestor.
        whole: bool,
    },
    /// In an environment variable.
    Environment {
        /// The name of the variable.
        name: String,
    },
}

impl Layers {
    /// Returns the location of the value at `path` in the last layer that sets it, or else that of its nearest
    /// ancestor.
    pub fn locate(&self, path: &Path, at_key: bool) -> Location {
        if let Some(variable) = self.variable(path) {
            return Location::Environment { name: variable.name.clone() };
        }
        let mut best = (0, self.texts.len().min(2).saturating_sub(1), 0..0);
        for (layer, text) in self.texts.iter().enumerate().skip(1).rev().chain(self.texts.iter().enumerate().take(1)) {
            let (depth, span) = find_deepest_span(&text.root, path, at_key);
            if depth > best.0 {
                best = (depth, layer, span);
            }
        }
        let is_exact = best.0 == path.0.len();
        // A table may exist only in the environment (`FAILOVERD__DEMON__MODE`).
        match self.variables.iter().find(|variable| !is_exact && variable.path.starts_with(path)) {
            Some(variable) => Location::Environment { name: variable.name.clone() },
            None => Location::Text { layer: best.1, span: best.2, whole: is_exact },
        }
    }

    /// Returns true if a document has a value at exactly this path.
    pub(crate) fn defines(&self, path: &Path) -> bool {
        self.texts.iter().any(|text| find_deepest_span(&text.root, path, false).0 == path.0.len())
    }

    /// Returns the spans of all scalar values at or below `path` in one layer.
    pub fn spans_under(&self, layer: usize, path: &Path) -> Vec<Range<usize>> {
        let mut spans = Vec::new();
        let node = self.texts.get(layer).and_then(|text| {
            path.0.iter().try_fold(&text.root, |node, segment| match segment {
                Segment::Key(key) => node.table.get(key),
                Segment::Index(index) => node.array.get(*index),
            })
        });
        if let Some(node) = node {
            node.collect_leaf_spans(&mut spans);
        }
        spans
    }

    /// Returns the environment variable that sets the value at `path`.
    pub fn variable(&self, path: &Path) -> Option<&Variable> {
        self.variables.iter().rev().find(|variable| path.starts_with(&variable.path))
    }

    /// Returns a sort key that orders values as they appear in the sources.
    pub fn source_order(&self, path: &Path) -> (usize, usize) {
        match self.locate(path, true) {
            Location::Text { layer, span, .. } => (layer, span.start),
            Location::Environment { .. } => (usize::MAX, 0),
        }
    }
}

/// Returns the depth to which `path` exists in the tree, and the span at that depth.
fn find_deepest_span(root: &Node, path: &Path, key: bool) -> (usize, Range<usize>) {
    let mut node = root;
    let mut depth = 0;
    for segment in &path.0 {
        let child = match segment {
            Segment::Key(key) => node.table.get(key),
            Segment::Index(index) => node.array.get(*index),
        };
        match child {
            Some(child) => node = child,
            None => break,
        }
        depth += 1;
    }
    let is_exact = depth == path.0.len();
    match &node.key {
        Some(span) if key || node.container || !is_exact => (depth, span.clone()),
        _ => (depth, node.span.clone()),
    }
}
