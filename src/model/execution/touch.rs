//! Identifies the resources that a step changes. Steps with overlapping touches change the same resource: a drill would
//! then affect production, and two runs would conflict.
//!
//! This module holds the types and the comparison. Each action declares its own touches beside its parameters
//! (`services`).

use std::collections::BTreeMap;
use std::fmt;

/// Marks the part of a name that is known only at run time. It is a Unicode noncharacter, so no configuration string
/// contains it.
pub const UNRESOLVED: &str = "\u{FFFF}";

/// The kind of a resource, which determines the meaning of the names in a [`Touch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ResourceKind {
    /// An AWS resource: service, region, account, and the resource part of its ARN.
    Aws,
    /// A DNS record: the zone's provider, the zone, the name.
    DnsRecord,
    /// A local file or directory: the components of its path.
    File,
    /// A health switch of failoverd: its name.
    HealthSwitch,
    /// Kubernetes objects: cluster, namespace, resource, name, and label selector.
    Kubernetes,
    /// A MySQL or MariaDB server: its address, and a database.
    Mysql,
    /// A PostgreSQL server: its address, and a database.
    Postgres,
    /// A program, which may change anything: its command line.
    Program,
    /// A Redis server: its address, and a database.
    Redis,
    /// An HTTP endpoint with side effects: the URL, and its query.
    Url,
    /// A resource identified only by its human-readable target line.
    Other,
}

/// A resource that a step changes, or a set of resources that differ only in their narrowest names.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Touch {
    kind: ResourceKind,
    names: Vec<String>,
}

impl Touch {
    /// Returns the names, from the outermost resource inwards.
    #[doc(hidden)]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// Creates a touch from its names, widest first. Omitting trailing names covers everything below.
    pub fn new<N: Into<String>>(kind: ResourceKind, names: impl IntoIterator<Item = N>) -> Self {
        Self { kind, names: names.into_iter().map(Into::into).collect() }
    }

    /// Returns the key that overlapping touches share: the kind and the widest name. The name is `None` if it is not
    /// known yet.
    pub fn bucket(&self) -> (ResourceKind, Option<&str>) {
        (self.kind, self.names.first().map(String::as_str).filter(|name| !name.contains(UNRESOLVED)))
    }

    /// Returns true if both may be the same resource, or one may contain the other. Unknown parts match anything.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.kind == other.kind && self.names.iter().zip(&other.names).all(|(left, right)| may_match(left, right))
    }
}

/// Values by resource. A lookup compares only touches whose known names agree, not those of every other service.
#[derive(Debug)]
#[doc(hidden)]
pub struct TouchIndex<T> {
    entries: Vec<(Touch, T)>,
    /// The positions in `entries`, by the names before the first one that is not known yet.
    by_known_names: BTreeMap<Touch, Vec<usize>>,
}

impl<T> Default for TouchIndex<T> {
    fn default() -> Self {
        Self { entries: Vec::new(), by_known_names: BTreeMap::new() }
    }
}

impl<T> TouchIndex<T> {
    #[doc(hidden)]
    pub fn insert(&mut self, touch: Touch, value: T) {
        self.by_known_names.entry(known_names(&touch)).or_default().push(self.entries.len());
        self.entries.push((touch, value));
    }

    /// Returns the values whose resources overlap `touch`, in insertion order.
    #[doc(hidden)]
    pub fn overlapping(&self, touch: &Touch) -> Vec<&T> {
        let mut key = known_names(touch);
        let narrower = self.by_known_names.range(&key..);
        let narrower = narrower.take_while(|(other, _)| other.kind == key.kind && other.names.starts_with(&key.names));
        let mut positions: Vec<usize> = narrower.flat_map(|(_, positions)| positions).copied().collect();
        while key.names.pop().is_some() {
            positions.extend(self.by_known_names.get(&key).into_iter().flatten());
        }
        positions.sort_unstable();
        let candidates = positions.into_iter().map(|position| &self.entries[position]);
        candidates.filter(|(other, _)| other.overlaps(touch)).map(|(_, value)| value).collect()
    }
}

fn known_names(touch: &Touch) -> Touch {
    Touch::new(touch.kind, touch.names.iter().take_while(|name| !name.contains(UNRESOLVED)))
}

/// Returns true if two names may be equal once their unknown parts are resolved.
fn may_match(left: &str, right: &str) -> bool {
    let affixes = |name: &'_ str| {
        let (prefix, rest) = name.split_once(UNRESOLVED)?;
        Some((prefix.to_owned(), rest.rsplit(UNRESOLVED).next().unwrap_or_default().to_owned()))
    };
    let fits = |name: &str, (prefix, suffix): (String, String)| {
        name.len() >= prefix.len() + suffix.len() && name.starts_with(&prefix) && name.ends_with(&suffix)
    };
    match (affixes(left), affixes(right)) {
        (None, None) => left == right,
        (None, Some(pattern)) => fits(left, pattern),
        (Some(pattern), None) => fits(right, pattern),
        (Some((prefix, suffix)), Some((other_prefix, other_suffix))) => {
            (prefix.starts_with(&other_prefix) || other_prefix.starts_with(&prefix))
                && (suffix.ends_with(&other_suffix) || other_suffix.ends_with(&suffix))
        }
    }
}

impl fmt::Display for Touch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (label, separator) = match self.kind {
            ResourceKind::Aws => ("AWS ", ":"),
            ResourceKind::DnsRecord => ("DNS record ", "/"),
            ResourceKind::File => ("file /", "/"),
            ResourceKind::HealthSwitch => ("health switch ", "/"),
            ResourceKind::Kubernetes => ("Kubernetes ", "/"),
            ResourceKind::Mysql => ("MySQL ", "/"),
            ResourceKind::Postgres => ("PostgreSQL ", "/"),
            ResourceKind::Program => ("program ", " "),
            ResourceKind::Redis => ("Redis ", "/"),
            ResourceKind::Url | ResourceKind::Other => ("", "/"),
        };
        // The query of a URL may contain secrets.
        let visible_count = if self.kind == ResourceKind::Url { 1 } else { self.names.len() };
        let non_empty = self.names.iter().take(visible_count).filter(|name| !name.is_empty());
        let names: Vec<String> = non_empty.map(|name| name.replace(UNRESOLVED, "*")).collect();
        write!(f, "{label}{}", names.join(separator))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str) -> Touch {
        Touch::new(ResourceKind::File, path.split('/').skip(1))
    }

    #[test]
    fn index_finds_what_a_scan_finds() {
        let unknown = format!("/a/{UNRESOLVED}x/c");
        let paths = ["/a", "/a/b", "/a/b/c", "/a/bx", "/a/bx/c", "/ab", "/b/b", unknown.as_str(), "/a/b", ""];
        let mut touches: Vec<Touch> = paths.into_iter().map(file).collect();
        touches.extend([file(&format!("/{UNRESOLVED}/b")), Touch::new(ResourceKind::Url, ["a"])]);
        let mut index = TouchIndex::default();
        touches.iter().enumerate().for_each(|(position, touch)| index.insert(touch.clone(), position));
        for touch in &touches {
            let scanned: Vec<usize> = (0..touches.len()).filter(|other| touches[*other].overlaps(touch)).collect();
            assert_eq!(index.overlapping(touch).into_iter().copied().collect::<Vec<_>>(), scanned, "{touch:?}");
        }
    }

    #[test]
    fn resource_overlaps_itself_and_its_children() {
        assert!(file("/a/b").overlaps(&file("/a/b")));
        assert!(file("/a").overlaps(&file("/a/b")) && file("/a/b").overlaps(&file("/a")));
        assert!(!file("/a/b").overlaps(&file("/a/c")) && !file("/a").overlaps(&file("/ab")));
        assert!(!file("/a").overlaps(&Touch::new(ResourceKind::Program, ["a"])));
        assert_eq!(file("/a/b").to_string(), "file /a/b");
    }

    #[test]
    fn unresolved_part_matches_any_string() {
        let same = |left: &str, right: &str| {
            let touch = |name: &str| Touch::new(ResourceKind::Redis, [name.replace('?', UNRESOLVED)]);
            assert_eq!(touch(left).overlaps(&touch(right)), touch(right).overlaps(&touch(left)));
            touch(left).overlaps(&touch(right))
        };
        for (left, right) in [("?", "shop"), ("?", "?"), ("shop-?", "shop-2"), ("shop-?", "?-2"), ("a?b?c", "abxbc")] {
            assert!(same(left, right), "{left} {right}");
        }
        for (left, right) in [("shop-?", "shop"), ("shop-?", "auth-?"), ("?-1", "?-2"), ("ab?ba", "aba")] {
            assert!(!same(left, right), "{left} {right}");
        }
    }
}
