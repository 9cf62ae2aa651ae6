//! Sets of global transaction identifiers.
//!
//! MySQL numbers the transactions of each server separately: `UUID[:TAG]:1-5:7`. MariaDB numbers those of a domain in
//! one sequence, and reports the last one of each server: `DOMAIN-SERVER-5`.
//! <https://dev.mysql.com/doc/refman/8.4/en/replication-gtids-concepts.html>, <https://mariadb.com/kb/en/gtid/>

use std::collections::BTreeMap;
use std::fmt;

use crate::mysql::client::Flavor;

/// The first and the last number of a range.
type Range = (u64, u64);

/// A set of transactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Gtids {
    flavor: Flavor,
    /// Sorted, disjoint ranges by UUID and tag, or by domain and server. No list is empty.
    ranges: BTreeMap<(String, String), Vec<Range>>,
}

impl Gtids {
    /// Returns the empty set.
    pub(crate) fn empty(flavor: Flavor) -> Self {
        Self { flavor, ranges: BTreeMap::new() }
    }

    /// Parses a set as the server prints it. The result has only characters that are safe in a statement.
    pub(crate) fn parse(flavor: Flavor, text: &str) -> Option<Self> {
        let mut gtids = Self::empty(flavor);
        for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            match flavor {
                Flavor::Mysql => gtids.add_mysql(item)?,
                Flavor::Mariadb => {
                    let numbers: Vec<u64> = item.split('-').map(|part| part.parse().ok()).collect::<Option<_>>()?;
                    let [domain, server, last] = numbers[..] else { return None };
                    gtids.add((domain.to_string(), server.to_string()), (last.min(1), last));
                }
            }
        }
        Some(gtids.normalized())
    }

    fn add_mysql(&mut self, item: &str) -> Option<()> {
        let is_name = |name: &&str| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_');
        let mut parts = item.split(':');
        let (uuid, mut tag) = (parts.next().filter(is_name)?, "");
        for part in parts {
            if !part.starts_with(|c: char| c.is_ascii_digit()) {
                tag = Some(part).filter(is_name)?;
                continue;
            }
            // `gtid_owned` adds `#THREAD`.
            let range = part.split('#').next()?;
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let (first, last): Range = (first.parse().ok()?, last.parse().ok()?);
            if first > last {
                return None;
            }
            self.add((uuid.to_ascii_lowercase(), tag.to_owned()), (first, last));
        }
        Some(())
    }

    fn add(&mut self, key: (String, String), range: Range) {
        self.ranges.entry(key).or_default().push(range);
    }

    fn normalized(mut self) -> Self {
        for ranges in self.ranges.values_mut() {
            ranges.sort_unstable();
            ranges.dedup_by(|next, kept| {
                let is_adjacent = next.0 <= kept.1.saturating_add(1);
                if is_adjacent {
                    kept.1 = kept.1.max(next.1);
                }
                is_adjacent
            });
        }
        self
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Returns the transactions of both sets.
    pub(crate) fn union(&self, other: &Self) -> Self {
        let mut all = self.clone();
        for (key, ranges) in &other.ranges {
            all.ranges.entry(key.clone()).or_default().extend(ranges.iter().copied());
        }
        all.normalized()
    }

    /// Returns the transactions that did not originate on the server with the identity `origin`.
    pub(crate) fn without_origin(mut self, origin: &str) -> Self {
        self.ranges.retain(|(uuid, server), _| match self.flavor {
            Flavor::Mysql => uuid != origin,
            Flavor::Mariadb => server != origin,
        });
        self
    }

    /// True if a transaction originated on the server with the identity `origin`.
    pub(crate) fn has_origin(&self, origin: &str) -> bool {
        self.clone().without_origin(origin) != *self
    }

    pub(crate) fn is_within(&self, other: &Self) -> bool {
        self.missing_from(other, "").is_empty()
    }

    /// MySQL: returns each UUID with its ranges that have no tag.
    pub(crate) fn untagged(&self) -> impl Iterator<Item = (&str, &[Range])> {
        let untagged = self.ranges.iter().filter(|((_, tag), _)| tag.is_empty());
        untagged.map(|((uuid, _), ranges)| (uuid.as_str(), ranges.as_slice()))
    }

    /// True if `other` lacks a transaction of this set that originated on the server with the identity `origin`.
    pub(crate) fn has_more_of(&self, origin: &str, other: &Self) -> bool {
        if self.flavor == Flavor::Mysql {
            return self.missing_from(other, "").position(origin) > 0;
        }
        let last_of_origin = |servers: &[(u64, &str)]| servers.iter().find(|(_, id)| *id == origin).map(|own| own.0);
        let theirs = other.domains();
        self.domains().iter().any(|(domain, servers)| {
            let known = theirs.get(domain).map_or(&[][..], Vec::as_slice);
            // A server that was restored from a backup does not list the primaries before that backup.
            last_of_origin(servers) > last_of_origin(known).or(known.last().map(|newest| newest.0))
        })
    }

    /// Returns the transactions that both sets have.
    pub(crate) fn shared_with(&self, other: &Self) -> Self {
        if self.flavor == Flavor::Mysql {
            return self.missing_from(&self.missing_from(other, ""), "");
        }
        let mut shared = Self::empty(self.flavor);
        for (key, own) in &self.ranges {
            if let Some(last) = own.last().min(other.ranges.get(key).and_then(|theirs| theirs.last())) {
                shared.add(key.clone(), *last);
            }
        }
        shared
    }

    /// True if both sets have a transaction of the same server.
    pub(crate) fn shares_history(&self, other: &Self) -> bool {
        self.ranges.keys().any(|key| other.ranges.contains_key(key))
    }

    /// Returns the number of transactions in a result of [`Self::missing_from`].
    pub(crate) fn count(&self) -> u64 {
        self.ranges.values().map(|ranges| count(ranges)).fold(0, u64::saturating_add)
    }

    /// Returns the number of transactions in the log of the primary `origin`. Errant transactions of a MySQL replica
    /// have another UUID, so they cannot stand in for missing ones.
    pub(crate) fn position(&self, origin: &str) -> u64 {
        match self.flavor {
            Flavor::Mysql => {
                let own = self.ranges.iter().filter(|((uuid, _), _)| uuid == origin);
                own.map(|(_, ranges)| count(ranges)).fold(0, u64::saturating_add)
            }
            Flavor::Mariadb => self
                .domains()
                .values()
                .filter_map(|servers| servers.last())
                .fold(0, |sum, (last, _)| last.saturating_add(sum)),
        }
    }

    /// MariaDB: returns the last number of each server by domain, in ascending order.
    fn domains(&self) -> BTreeMap<&str, Vec<(u64, &str)>> {
        let mut domains: BTreeMap<&str, Vec<(u64, &str)>> = BTreeMap::new();
        for ((domain, server), ranges) in &self.ranges {
            domains.entry(domain.as_str()).or_default().extend(ranges.last().map(|range| (range.1, server.as_str())));
        }
        domains.values_mut().for_each(|servers| servers.sort_unstable());
        domains
    }

    /// MariaDB: formats the last GTID of each domain, as in `gtid_slave_pos`.
    pub(crate) fn last_per_domain(&self) -> String {
        let domains = self.domains();
        let last = domains.iter().filter_map(|(domain, servers)| {
            servers.last().map(|(number, server)| format!("{domain}-{server}-{number}"))
        });
        last.collect::<Vec<_>>().join(",")
    }

    /// MariaDB: formats the last GTID of each domain and server, as in `gtid_binlog_state`.
    pub(crate) fn last_per_server(&self) -> String {
        let mut gtids = Vec::new();
        for (domain, servers) in self.domains() {
            gtids.extend(servers.iter().map(|(number, server)| format!("{domain}-{server}-{number}")));
        }
        gtids.join(",")
    }

    /// Returns the transactions that `other` lacks. `own_id` is the ID of the server that has this set, if they might be
    /// errant ones, and otherwise empty.
    pub(crate) fn missing_from(&self, other: &Self, own_id: &str) -> Self {
        let mut missing = Self::empty(self.flavor);
        if self.flavor == Flavor::Mysql {
            for (key, ranges) in &self.ranges {
                for range in subtract(ranges, other.ranges.get(key).map_or(&[][..], Vec::as_slice)) {
                    missing.add(key.clone(), range);
                }
            }
            return missing;
        }
        for (domain, servers) in self.domains() {
            let key = |server: &str| (domain.to_owned(), server.to_owned());
            let theirs =
                |server: &str| other.ranges.get(&key(server)).and_then(|ranges| ranges.last()).map(|range| range.1);
            let shared = servers.iter().filter_map(|&(last, server)| Some(last.min(theirs(server)?)));
            let mut counted = shared.max().unwrap_or_default();
            for (index, &(last, server)) in servers.iter().enumerate() {
                // A server that was restored from a backup does not list the primaries before that backup.
                let is_missing = match theirs(server) {
                    Some(theirs) => theirs < last,
                    None => index + 1 == servers.len() || server == own_id,
                };
                if is_missing {
                    missing.add(key(server), (counted.saturating_add(1).min(last), last));
                    counted = counted.max(last);
                }
            }
        }
        missing
    }
}

fn count(ranges: &[Range]) -> u64 {
    ranges.iter().map(|(first, last)| (last - first).saturating_add(1)).fold(0, u64::saturating_add)
}

fn subtract(ranges: &[Range], removed: &[Range]) -> Vec<Range> {
    let mut rest = Vec::new();
    for &(first, last) in ranges {
        let mut next = Some(first);
        let overlapping = &removed[removed.partition_point(|range| range.1 < first)..];
        for &(start, end) in overlapping.iter().take_while(|range| range.0 <= last) {
            rest.extend(next.filter(|next| *next < start).map(|next| (next, start - 1)));
            next = end.checked_add(1);
        }
        rest.extend(next.filter(|next| *next <= last).map(|next| (next, last)));
    }
    rest
}

impl fmt::Display for Gtids {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut items = Vec::new();
        for ((name, qualifier), ranges) in &self.ranges {
            let prefix = match self.flavor {
                Flavor::Mariadb => format!("{name}-{qualifier}-"),
                Flavor::Mysql if qualifier.is_empty() => format!("{name}:"),
                Flavor::Mysql => format!("{name}:{qualifier}:"),
            };
            items.extend(ranges.iter().map(|(first, last)| match self.flavor {
                _ if first == last => format!("{prefix}{last}"),
                Flavor::Mysql => format!("{prefix}{first}-{last}"),
                Flavor::Mariadb => format!("{prefix}{first} to {prefix}{last}"),
            }));
        }
        f.write_str(&items.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_transactions_of_one_origin_are_found() {
        let has_more = |flavor, source, own| {
            Gtids::parse(flavor, source).unwrap().has_more_of("1", &Gtids::parse(flavor, own).unwrap())
        };
        for own in ["0-1-5", "0-1-5,0-2-20", "0-3-2", ""] {
            assert!(has_more(Flavor::Mariadb, "0-1-9,0-2-20", own), "{own}");
        }
        for own in ["0-1-9", "0-1-12", "0-2-15"] {
            assert!(!has_more(Flavor::Mariadb, "0-1-9,0-2-20", own), "{own}");
        }
        assert!(has_more(Flavor::Mysql, "1:1-9,2:1-20", "1:1-5"));
        assert!(!has_more(Flavor::Mysql, "1:1-9,2:1-20", "1:1-9"));
    }

    fn missing(flavor: Flavor, own: &str, other: &str) -> (u64, String) {
        let parse = |text| Gtids::parse(flavor, text).unwrap();
        let missing = parse(own).missing_from(&parse(other), "1");
        (missing.count(), missing.to_string())
    }

    #[test]
    fn mysql_sets_are_subtracted_by_uuid_and_tag() {
        for (own, other, count, text) in [
            ("a:1-10", "A:1-10,\nb:1-5", 0, ""),
            ("a:1-10:20", "a:1-3:5-6:9-19", 4, "a:4, a:7-8, a:20"),
            ("a:1-3:batch:1-2", "a:1-3", 2, "a:batch:1-2"),
            ("a:1-3,a:4#17:5#18", "a:1-3", 2, "a:4-5"),
        ] {
            assert_eq!(missing(Flavor::Mysql, own, other), (count, text.to_owned()), "{own}");
        }
    }

    #[test]
    fn mariadb_transactions_are_counted_from_the_fork() {
        for (own, other, count) in [
            ("0-1-100", "0-1-100,0-2-150", 0),
            // The new primary has reused the numbers, and is further ahead.
            ("0-1-120", "0-1-100,0-2-150", 20),
            ("0-2-150,0-1-200", "0-1-100,0-2-155", 50),
            // An errant transaction that later ones have covered.
            ("0-1-90,0-2-150", "0-2-150", 1),
            ("0-7-40,0-2-150", "0-2-160", 0),
            ("0-2-150,5-1-3", "0-2-150", 3),
        ] {
            assert_eq!(missing(Flavor::Mariadb, own, other).0, count, "{own}");
        }
    }

    #[test]
    fn position_ignores_errant_transactions() {
        assert_eq!(Gtids::parse(Flavor::Mysql, "a:1-10:t:1,b:1-500").unwrap().position("a"), 11);
        let state = Gtids::parse(Flavor::Mariadb, "0-2-7,0-1-9,3-2-2").unwrap();
        assert_eq!((state.position("1"), state.last_per_domain().as_str()), (11, "0-1-9,3-2-2"));
        assert_eq!(state.last_per_server(), "0-2-7,0-1-9,3-2-2");
    }

    #[test]
    fn malformed_set_is_rejected() {
        for (flavor, text) in
            [(Flavor::Mysql, "a:5-1"), (Flavor::Mysql, "a':1"), (Flavor::Mariadb, "0-1"), (Flavor::Mariadb, "0-1-x")]
        {
            assert_eq!(Gtids::parse(flavor, text), None, "{text}");
        }
    }
}
