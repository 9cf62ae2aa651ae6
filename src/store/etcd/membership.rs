//! The key that says which cluster a journal belongs to.
//!
//! Two clusters that are given the same etcd and prefix would elect one leader, which would carry out the commands of
//! both: a switchover that is typed on staging would move production. So each member stores what its configuration says
//! of the cluster, and a daemon takes part only once a member lists it. Until then it writes nothing, and copies nothing.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use kernel::model::VantageId;

/// What one member's configuration says of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemberList {
    /// The URL of each of `[members]`, including this one. It is empty if it is not known.
    pub(crate) urls: BTreeMap<VantageId, String>,
    /// The fingerprints of the authorities that sign the members' certificates.
    pub(crate) authorities: BTreeSet<String>,
}

/// The value of the key: the list of each member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ClusterRecord {
    lists: BTreeMap<VantageId, MemberList>,
}

/// A daemon that wants to take part.
pub(super) struct Applicant<'a> {
    pub(super) name: &'a VantageId,
    pub(super) list: &'a MemberList,
    /// True if its replica of the journal is not empty.
    pub(super) has_records: bool,
}

impl ClusterRecord {
    /// True if the daemon is one of the members.
    ///
    /// A name is not enough, because staging's members may be named like production's. Two of three things must fit
    /// too: its address, its authority, and that it has run before. So a member can move, get a new authority or get
    /// an empty disk, while a new daemon at another address, or of another authority, stays out.
    pub(super) fn admits(&self, Applicant { name, list, has_records }: &Applicant<'_>) -> bool {
        let mut urls = self.lists.values().filter_map(|stored| stored.urls.get(*name)).peekable();
        if urls.peek().is_none() {
            return false;
        }
        // The members may reach each other through tunnels, so only a member's own URL can contradict.
        let has_address = !self.has_list_of(name) || urls.any(|url| list.urls.get(*name) == Some(url));
        let has_authority = list.authorities.is_empty()
            || self.lists.values().all(|stored| stored.authorities.is_empty())
            || self.lists.values().any(|stored| !stored.authorities.is_disjoint(&list.authorities));
        [has_address, has_authority, *has_records].into_iter().filter(|fits| *fits).count() >= 2
    }

    pub(super) fn has_list_of(&self, name: &VantageId) -> bool {
        self.lists.contains_key(name)
    }

    /// Returns the record with a member's present list, or `None` if it has that list.
    pub(super) fn updated(&self, name: &VantageId, list: &MemberList) -> Option<Self> {
        if self.lists.get(name) == Some(list) {
            return None;
        }
        let mut record = self.clone();
        record.lists.insert(name.clone(), list.clone());
        let removed: Vec<VantageId> = record
            .lists
            .keys()
            .filter(|other| *other != name && (record.is_removed(other) || record.is_outvoted(other, name)))
            .cloned()
            .collect();
        record.lists.retain(|member, _| !removed.contains(member));
        Some(record)
    }

    /// True once all of a member's fellows have left it out. One wrong file must not expel a member.
    fn is_removed(&self, name: &VantageId) -> bool {
        let is_listed = self.lists.iter().any(|(owner, list)| owner != name && list.urls.contains_key(name));
        let mut fellows = self.lists.get(name).into_iter().flat_map(|list| list.urls.keys());
        !is_listed && fellows.all(|fellow| self.lists.contains_key(fellow))
    }

    /// True if a member was removed together with others, which still list each other. A majority of its fellows must list
    /// only each other, so that no wrong file of a few expels the rest.
    fn is_outvoted(&self, name: &VantageId, by: &VantageId) -> bool {
        let (Some(own), Some(rest)) = (self.lists.get(name), self.lists.get(by)) else { return false };
        let agrees = |member| self.lists.get(member).is_some_and(|list| list.urls.keys().eq(rest.urls.keys()));
        let fellows = own.urls.keys().filter(|fellow| rest.urls.contains_key(*fellow)).count();
        !rest.urls.contains_key(name) && rest.urls.keys().all(agrees) && fellows * 2 > own.urls.len()
    }

    /// Returns each member as `NAME at URL`.
    pub(super) fn describe_members(&self) -> Vec<String> {
        let urls: BTreeMap<_, _> = self.lists.values().flat_map(|list| &list.urls).collect();
        urls.into_iter().map(|(name, url)| format!("{name} at {url}")).collect()
    }
}

impl Applicant<'_> {
    /// True if the daemon may write the key, which a new journal lacks, and so does one of a release up to 0.5.0. The
    /// members of such a release are known only while they run.
    pub(super) fn may_found(&self, leader: Option<&VantageId>, live: &[&VantageId]) -> bool {
        let is_fellow = |name: &VantageId| self.list.urls.contains_key(name);
        // An entry under its own name is of its last process, or of another cluster. Only the first expires.
        let has_namesake = !self.has_records && live.contains(&self.name);
        !has_namesake && leader.is_none_or(is_fellow) && (live.is_empty() || live.iter().any(|name| is_fellow(name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a member, whose URL is in `network`.
    fn list(names: &str, network: &str, authority: &str) -> MemberList {
        let urls = names.chars().map(|name| (name.to_string().as_str().into(), format!("https://{name}.{network}")));
        MemberList { urls: urls.collect(), authorities: [authority.to_owned()].into() }
    }

    /// Returns the record after these members have started with these lists.
    fn record(starts: &[(&str, &str)]) -> ClusterRecord {
        starts.iter().fold(ClusterRecord::default(), |record, (name, names)| {
            record.updated(&(*name).into(), &list(names, "prod", "ca")).unwrap_or(record)
        })
    }

    const RUNNING: [(&str, &str); 3] = [("a", "abc"), ("b", "abc"), ("c", "abc")];

    #[test]
    fn another_cluster_stays_out_and_a_changed_member_does_not() {
        for (name, list, has_records, is_admitted) in [
            ("x", list("xy", "staging", "other"), false, false),
            ("x", list("abcx", "prod", "ca"), true, false),
            ("a", list("abc", "staging", "other"), false, false),
            ("a", list("abc", "staging", "other"), true, false),
            ("a", list("abc", "staging", "ca"), false, false),
            ("a", list("abc", "prod", "other"), false, false),
            ("a", list("abc", "prod", "ca"), false, true),
            ("a", list("abc", "moved", "ca"), true, true),
            ("a", list("abc", "prod", "renewed"), true, true),
        ] {
            let applicant = Applicant { name: &name.into(), list: &list, has_records };
            assert_eq!(record(&RUNNING).admits(&applicant), is_admitted, "{name}, {list:?}, {has_records}");
        }
    }

    #[test]
    fn one_member_can_add_another_and_it_takes_all_to_remove_one() {
        let members = |starts: &[(&str, &str)]| {
            let (record, list) = (record(starts), list("abcd", "prod", "ca"));
            let is_admitted = |name: &&VantageId| record.admits(&Applicant { name, list: &list, has_records: false });
            list.urls.keys().filter(is_admitted).map(VantageId::as_str).collect::<String>()
        };
        assert_eq!(members(&[("a", "abc"), ("b", "b")]), "abc");
        assert_eq!(members(&[&RUNNING[..], &[("a", "abd")]].concat()), "abcd");
        assert_eq!(members(&[&RUNNING[..], &[("a", "abd"), ("b", "abd")]].concat()), "abd");
        assert_eq!(members(&[&RUNNING[..], &[("a", "ab"), ("b", "ab"), ("a", "abc")]].concat()), "abc");

        let five = ["a", "b", "c", "d", "e"].map(|name| (name, "abcde"));
        assert_eq!(members(&[&five[..], &RUNNING[..2]].concat()), "abcd");
        assert_eq!(members(&[&five[..], &RUNNING[..]].concat()), "abc");
        assert_eq!(members(&[&five[..], &[("a", "ab"), ("b", "ab")]].concat()), "abcd");
    }

    #[test]
    fn journal_of_an_earlier_release_is_claimed_only_by_its_own_members() {
        let ([a, b, x], list) = (["a", "b", "x"].map(VantageId::from), list("abc", "prod", "ca"));
        let applicant = |has_records| Applicant { name: &a, list: &list, has_records };
        assert!(applicant(false).may_found(None, &[]));
        assert!(applicant(true).may_found(Some(&b), &[&a, &b, &x]));
        assert!(!applicant(true).may_found(Some(&x), &[&b, &x]));
        assert!(!applicant(false).may_found(None, &[&x]));
        assert!(!applicant(false).may_found(Some(&b), &[&a, &b]));
    }
}
