//! A value of a file together with its spans, so that the two are moved as one.

use std::ops::Range;
use std::sync::Arc;

use config::{Map, Value, ValueKind};

use providers::sdk::config::sources::{Layer, Node};

/// A value and its spans. The methods for tables do nothing on any other value.
#[derive(Clone)]
pub(super) struct Item {
    value: Value,
    pub node: Node,
}

impl Item {
    /// Creates a value that is not in the file. Its diagnostics point at `span`.
    pub(super) fn new(kind: ValueKind, span: &Range<usize>) -> Self {
        let container = matches!(kind, ValueKind::Table(_) | ValueKind::Array(_));
        let node = Node { key: Some(span.clone()), span: span.clone(), container, ..Node::default() };
        Self { value: Value::new(None, kind), node }
    }

    pub(super) fn table(span: &Range<usize>) -> Self {
        Self::new(ValueKind::Table(Map::new()), span)
    }

    pub(super) fn list(items: Vec<Self>, span: &Range<usize>) -> Self {
        let (values, nodes): (Vec<Value>, Vec<Node>) = items.into_iter().map(|item| (item.value, item.node)).unzip();
        let mut list = Self::new(ValueKind::Array(values), span);
        list.node.array = nodes;
        list
    }

    /// Lets `change` modify the root table of a file.
    pub(super) fn edit_layer(layer: &mut Layer, change: &mut dyn FnMut(&mut Self)) {
        let values = Arc::make_mut(&mut layer.values);
        let table = ValueKind::Table(std::mem::take(values).into_iter().collect());
        let mut root = Self { value: Value::new(None, table), node: std::mem::take(&mut layer.root) };
        change(&mut root);
        layer.root = root.node;
        if let ValueKind::Table(table) = root.value.kind {
            values.extend(table);
        }
    }

    pub(super) fn is_table(&self) -> bool {
        matches!(self.value.kind, ValueKind::Table(_))
    }

    pub(super) fn is_list(&self) -> bool {
        matches!(self.value.kind, ValueKind::Array(_))
    }

    /// Returns the span of the key, or that of the value if it has no key.
    pub(super) fn place(&self) -> Range<usize> {
        self.node.key.as_ref().unwrap_or(&self.node.span).clone()
    }

    /// Returns the value at `keys` below this one.
    pub(super) fn get(&self, keys: &[&str]) -> Option<&ValueKind> {
        keys.iter().try_fold(&self.value.kind, |kind, key| match kind {
            ValueKind::Table(table) => table.get(*key).map(|value| &value.kind),
            _ => None,
        })
    }

    /// Returns the text at `keys` below this value.
    pub(super) fn text(&self, keys: &[&str]) -> Option<&str> {
        match self.get(keys)? {
            ValueKind::String(text) => Some(text),
            _ => None,
        }
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.node.table.contains_key(key)
    }

    pub(super) fn take(&mut self, key: &str) -> Option<Self> {
        let ValueKind::Table(table) = &mut self.value.kind else { return None };
        Some(Self { value: table.remove(key)?, node: self.node.table.remove(key)? })
    }

    pub(super) fn put(&mut self, key: &str, item: Self) {
        if let ValueKind::Table(table) = &mut self.value.kind {
            table.insert(key.to_owned(), item.value);
            self.node.table.insert(key.to_owned(), item.node);
        }
    }

    /// Returns the elements of a list. Any other value is a list of one.
    pub(super) fn into_elements(self) -> Vec<Self> {
        match self.value.kind {
            ValueKind::Array(values) => {
                values.into_iter().zip(self.node.array).map(|(value, node)| Self { value, node }).collect()
            }
            kind => vec![Self { value: Value::new(None, kind), node: self.node }],
        }
    }

    /// Lets `change` modify each value at `pattern`, in which `*` matches any key. It also gets the value's keys.
    pub(super) fn edit(&mut self, pattern: &[&str], keys: &[&str], change: &mut dyn FnMut(&[&str], &mut Self)) {
        let Some((next, rest)) = pattern.split_first() else {
            change(keys, self);
            return;
        };
        let names: Vec<String> =
            if *next == "*" { self.node.table.keys().cloned().collect() } else { vec![(*next).to_owned()] };
        for name in names {
            if let Some(mut child) = self.take(&name) {
                child.edit(rest, &[keys, &[name.as_str()]].concat(), change);
                self.put(&name, child);
            }
        }
    }
}
