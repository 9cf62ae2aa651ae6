//! Who calls, by the kernel's word (`SO_PEERCRED`), and what they may do.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::accounts::{Accounts, Stamp};
use kernel::Command;
use kernel::event::rights::rule_of;
use kernel::model::access::{is_listed, is_remote, is_same_name, person, remote_entry};

pub use kernel::model::access::Role;

/// What a command takes at least; whether that is enough may depend on what is in force, and the daemon decides it.
pub fn needed(command: &Command) -> Role {
    rule_of(command).least
}

/// Who is at the other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The user.
    pub uid: u32,
    /// The primary group of the calling process.
    pub gid: u32,
}

/// The lists of `[control]`: user names, `@group`, or numbers where only a directory knows the name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lists {
    /// May look.
    pub viewers: Vec<String>,
    /// May also pause, resume, acknowledge, and abort.
    pub operators: Vec<String>,
    /// May also approve and fail over.
    pub approvers: Vec<String>,
    /// Approve by signed links: the `approver` of each route.
    pub linked: Vec<String>,
}

/// The lists, resolved to numbers.
#[derive(Debug, Default)]
struct Rules {
    users: HashMap<u32, Role>,
    groups: HashMap<u32, Role>,
    /// `oidc:GROUP` and `certificate:NAME`.
    remote: HashMap<String, Role>,
    accounts: Accounts,
}

impl Rules {
    /// Resolves the lists, and says which names nobody has.
    fn resolve(lists: &Lists, accounts: Accounts) -> (Self, Vec<String>) {
        let mut rules = Self { accounts, ..Self::default() };
        let mut warnings = Vec::new();
        let all =
            [(Role::Viewer, &lists.viewers), (Role::Operator, &lists.operators), (Role::Approver, &lists.approvers)];
        for (role, entries) in all {
            for entry in entries {
                if let Err(what) = rules.add(role, entry) {
                    warnings.push(format!(
                        "control.{}: no {what} on this host, so nobody is admitted by it; correct the name, or write \
                         the number where only a directory service knows it",
                        role.list()
                    ));
                }
            }
        }
        let strangers = lists.linked.iter().filter(|name| rules.accounts.find(name).is_none());
        warnings.extend(strangers.map(|name| {
            format!(
                "notify: approver `{name}` is no user of this host, so it cannot be told whether it is also somebody in \
                 [control]; write the name as it is in /etc/passwd"
            )
        }));
        (rules, warnings)
    }

    /// How a person is named, however the name is written.
    fn named(&self, name: &str) -> String {
        match (self.accounts.find(name), name.trim().parse::<u32>()) {
            (Some(user), _) => user.name.clone(),
            (None, Ok(uid)) => format!("uid {uid}"),
            (None, Err(_)) => name.trim().to_owned(),
        }
    }

    /// Everybody whose approval counts, as they are named in the journal.
    fn approvers(&self, lists: &Lists) -> Vec<String> {
        let highest = |all: &HashMap<u32, Role>| -> Vec<u32> {
            all.iter().filter(|(_, role)| role.is_highest()).map(|(number, _)| *number).collect()
        };
        let groups = highest(&self.groups);
        let primary = self.accounts.users().filter(|user| groups.contains(&user.gid)).map(|user| user.uid);
        let users = highest(&self.users).into_iter().chain(primary).map(|uid| self.named(&uid.to_string()));
        let mut all: Vec<String> = users.chain(lists.linked.iter().map(|name| self.named(name))).collect();
        all.extend(groups.iter().map(|gid| format!("group {gid}")));
        all.extend(lists.approvers.iter().filter(|entry| is_remote(entry)).cloned());
        all.sort_unstable();
        all.dedup();
        all
    }

    fn add(&mut self, role: Role, entry: &str) -> Result<(), String> {
        if is_remote(entry) {
            raise(&mut self.remote, entry.to_owned(), role);
        } else if let Some(name) = entry.strip_prefix('@') {
            let group = self.accounts.group(name);
            let gid = group.map(|group| group.gid).or_else(|| name.parse().ok());
            let gid = gid.ok_or_else(|| format!("group `{name}`"))?;
            let members: Vec<u32> = group
                .map(|group| {
                    group.members.iter().filter_map(|member| self.accounts.user(member)).map(|user| user.uid).collect()
                })
                .unwrap_or_default();
            raise(&mut self.groups, gid, role);
            for uid in members {
                raise(&mut self.users, uid, role);
            }
        } else {
            let uid = self.accounts.user(entry).map(|user| user.uid).or_else(|| entry.parse().ok());
            raise(&mut self.users, uid.ok_or_else(|| format!("user `{entry}`"))?, role);
        }
        Ok(())
    }

    fn role(&self, peer: Peer) -> Option<Role> {
        let primary = self.accounts.uid(peer.uid).map(|user| user.gid);
        [self.users.get(&peer.uid), self.groups.get(&peer.gid), primary.and_then(|gid| self.groups.get(&gid))]
            .into_iter()
            .flatten()
            .max()
            .copied()
    }
}

fn raise<K: Eq + std::hash::Hash>(map: &mut HashMap<K, Role>, who: K, role: Role) {
    map.entry(who).and_modify(|held| *held = (*held).max(role)).or_insert(role);
}

/// Decides who may do what. Follows edits of `/etc/passwd` and `/etc/group` by itself.
#[derive(Debug)]
pub struct Gate {
    own_uid: u32,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    lists: Lists,
    stamp: Stamp,
    rules: Rules,
    refusals: HashMap<u32, (Instant, u32)>,
}

/// So many refusals of one user are audited a minute; the rest is counted only, so that somebody
/// who may do nothing cannot fill the disk with the record of it.
const AUDITED_A_MINUTE: u32 = 20;

impl Gate {
    /// A gate for these lists, with a warning for each name that nobody has. `own_uid` is the
    /// daemon's own user; it and root may do everything.
    pub fn new(own_uid: u32, lists: Lists) -> (Self, Vec<String>) {
        let stamp = Accounts::stamp();
        let (rules, warnings) = Rules::resolve(&lists, Accounts::read());
        (Self { own_uid, inner: Mutex::new(Inner { lists, stamp, rules, refusals: HashMap::new() }) }, warnings)
    }

    /// A gate for the user that this process runs as.
    pub fn for_this_process(lists: Lists) -> (Self, Vec<String>) {
        Self::new(rustix::process::geteuid().as_raw(), lists)
    }

    /// Takes other lists, from now on.
    pub fn reload(&self, lists: Lists) -> Vec<String> {
        let mut inner = self.lock();
        inner.stamp = Accounts::stamp();
        let (rules, warnings) = Rules::resolve(&lists, Accounts::read());
        inner.rules = rules;
        inner.lists = lists;
        warnings
    }

    /// Is it root or the daemon's own user? They are let in even when the socket is crowded.
    pub fn is_privileged(&self, peer: Peer) -> bool {
        peer.uid == 0 || peer.uid == self.own_uid
    }

    /// What this caller may do; `None` where it may do nothing.
    pub fn role(&self, peer: Peer) -> Option<Role> {
        if self.is_privileged(peer) {
            return Some(Role::Approver);
        }
        self.fresh().rules.role(peer)
    }

    /// How the caller is named in the audit: `alice (uid 1000)`. Whoever is admitted only by the group of the calling
    /// process is named with it, so that it can be told later whether they still are.
    pub fn name(&self, peer: Peer) -> String {
        let inner = self.fresh();
        let without = Peer { gid: u32::MAX, ..peer };
        let by_group = !self.is_privileged(peer) && inner.rules.role(peer) > inner.rules.role(without);
        match (inner.rules.accounts.uid(peer.uid), by_group) {
            (Some(user), false) => format!("{} (uid {})", user.name, peer.uid),
            (Some(user), true) => format!("{} (uid {}, group {})", user.name, peer.uid, peer.gid),
            (None, false) => format!("uid {}", peer.uid),
            (None, true) => format!("uid {} (group {})", peer.uid, peer.gid),
        }
    }

    /// Everybody whose approval counts now, by name or `group N`.
    pub fn approvers(&self) -> Vec<String> {
        let inner = self.fresh();
        let mut all = inner.rules.approvers(&inner.lists);
        all.extend([0, self.own_uid].map(|uid| inner.rules.named(&uid.to_string())));
        all
    }

    /// Who answers with a link that was made for this person; `None` where they have no say any more.
    pub fn linked(&self, name: &str) -> Option<String> {
        let by = self.fresh().rules.named(name);
        self.approvers().iter().any(|known| is_same_name(known, &by)).then(|| format!("{by} (signed link)"))
    }

    /// What somebody may do whose command another member hands on, by this member's own lists.
    pub fn role_of(&self, by: &str) -> Option<Role> {
        if let Some(entry) = remote_entry(by) {
            return self.role_of_entry(entry);
        }
        // Only root and the daemon's own user can send one.
        if matches!(by, "signal SIGUSR1" | "signal SIGUSR2") || is_listed(by, &self.approvers()) {
            return Some(Role::Approver);
        }
        let inner = self.fresh();
        let name = person(by);
        let user = inner.rules.accounts.find(name.strip_prefix("uid ").unwrap_or(name));
        let uid = user.map(|user| user.uid).or_else(|| name.strip_prefix("uid ")?.parse().ok())?;
        let group = by.rsplit_once("group ").and_then(|(_, gid)| gid.trim_end_matches(')').parse().ok());
        inner.rules.role(Peer { uid, gid: group.unwrap_or(u32::MAX) })
    }

    /// The role of `oidc:GROUP` or `certificate:NAME`.
    pub fn role_of_entry(&self, entry: &str) -> Option<Role> {
        self.lock().rules.remote.get(entry).copied()
    }

    /// Why the caller may not, and what to do about it.
    pub fn refusal(&self, peer: Peer, needed: Role) -> String {
        let name = self.name(peer);
        let list = needed.list();
        match self.role(peer) {
            None => format!(
                "{name} is in no list of [control], so this needs somebody else: run it as root or as the daemon's \
                 user, or have the name added to `{list}` under [control] in the configuration and reload"
            ),
            Some(role) => format!(
                "{name} is {role}; this needs {needed}: run it as root or as the daemon's user, or have the name \
                 added to `{list}` under [control] in the configuration and reload"
            ),
        }
    }

    /// Is this refusal to be audited, or has this user had enough of them within the minute?
    pub fn audits(&self, peer: Peer) -> bool {
        let now = Instant::now();
        let mut inner = self.lock();
        if inner.refusals.len() > 1024 {
            inner.refusals.clear();
        }
        let (since, count) = inner.refusals.entry(peer.uid).or_insert((now, 0));
        if now.duration_since(*since) > Duration::from_secs(60) {
            (*since, *count) = (now, 0);
        }
        *count = count.saturating_add(1);
        *count <= AUDITED_A_MINUTE
    }

    /// The inner part, after a look whether the host's accounts were edited.
    fn fresh(&self) -> std::sync::MutexGuard<'_, Inner> {
        let stamp = Accounts::stamp();
        let mut inner = self.lock();
        if inner.stamp != stamp {
            inner.rules = Rules::resolve(&inner.lists, Accounts::read()).0;
            inner.stamp = stamp;
        }
        inner
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accounts() -> Accounts {
        Accounts::parse(
            "root:x:0:0::\nalice:x:1000:100::\nbob:x:1001:2000::\ncarol:x:1002:100::\ndave:x:1003:100::\n",
            "users:x:100:\nsre:x:2000:carol,ghost\n",
        )
    }

    fn lists(viewers: &[&str], operators: &[&str], approvers: &[&str]) -> Lists {
        let own = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
        Lists { viewers: own(viewers), operators: own(operators), approvers: own(approvers), ..Lists::default() }
    }

    fn peer(uid: u32, gid: u32) -> Peer {
        Peer { uid, gid }
    }

    #[test]
    fn users_and_groups_get_the_highest_role_of_their_lists() {
        let (rules, warnings) = Rules::resolve(&lists(&["alice", "@sre"], &["carol"], &["bob"]), accounts());
        assert!(warnings.is_empty());
        assert_eq!(rules.role(peer(1000, 100)), Some(Role::Viewer));
        assert_eq!(rules.role(peer(1001, 2000)), Some(Role::Approver), "in two lists: the higher one");
        assert_eq!(rules.role(peer(1002, 100)), Some(Role::Operator));
        assert_eq!(rules.role(peer(1003, 100)), None);
    }

    #[test]
    fn a_group_admits_members_primary_members_and_processes_that_run_under_it() {
        let (rules, _) = Rules::resolve(&lists(&[], &["@sre"], &[]), accounts());
        assert_eq!(rules.role(peer(1002, 100)), Some(Role::Operator), "named in /etc/group");
        assert_eq!(rules.role(peer(1001, 100)), Some(Role::Operator), "its primary group in /etc/passwd");
        assert_eq!(rules.role(peer(4242, 2000)), Some(Role::Operator), "the process's group");
        assert_eq!(rules.role(peer(1000, 100)), None);
    }

    #[test]
    fn numbers_stand_for_what_only_a_directory_knows() {
        let (rules, warnings) = Rules::resolve(&lists(&["70001"], &["@70002"], &[]), accounts());
        assert!(warnings.is_empty());
        assert_eq!(rules.role(peer(70001, 1)), Some(Role::Viewer));
        assert_eq!(rules.role(peer(5, 70002)), Some(Role::Operator));
    }

    #[test]
    fn an_unknown_name_admits_nobody_and_is_told() {
        let (rules, warnings) = Rules::resolve(&lists(&["mallory"], &["@nogroup"], &[""]), accounts());
        assert_eq!(warnings.len(), 3);
        assert!(warnings[0].starts_with("control.viewers: no user `mallory` on this host"), "{}", warnings[0]);
        assert!(warnings[1].starts_with("control.operators: no group `nogroup`"), "{}", warnings[1]);
        assert!(rules.users.is_empty() && rules.groups.is_empty());
    }

    #[test]
    fn root_and_the_daemons_user_may_everything() {
        let (gate, _) = Gate::new(998, Lists::default());
        assert_eq!(gate.role(peer(0, 0)), Some(Role::Approver));
        assert_eq!(gate.role(peer(998, 5)), Some(Role::Approver));
        assert_eq!(gate.role(peer(64_999, 64_999)), None);
        let text = gate.refusal(peer(64_999, 64_999), Role::Operator);
        assert!(text.contains("uid 64999") && text.contains("`operators`"), "{text}");
    }

    #[test]
    fn refusals_of_one_user_are_audited_within_bounds() {
        let (gate, _) = Gate::new(998, Lists::default());
        let audited = (0..1000).filter(|_| gate.audits(peer(7, 7))).count();
        assert_eq!(audited, 20);
        assert!(gate.audits(peer(8, 8)), "another user is not affected");
    }

    #[test]
    fn a_link_is_for_whoever_has_a_say_now_however_they_are_written() {
        let (mut rules, _) = Rules::resolve(&lists(&[], &[], &["bob"]), accounts());
        for written in ["alice", "Alice ", "1000"] {
            assert_eq!(rules.named(written), "alice");
        }
        let linked = Lists { linked: vec!["1000".into()], ..Lists::default() };
        assert_eq!(rules.approvers(&linked), ["alice", "bob"]);
        rules = Rules::resolve(&Lists::default(), accounts()).0;
        assert!(rules.approvers(&Lists::default()).is_empty());
        let (gate, _) = Gate::new(0, Lists { linked: vec!["somebody-else".into()], ..Lists::default() });
        assert_eq!(gate.linked("somebody-else").as_deref(), Some("somebody-else (signed link)"));
        assert_eq!(gate.role_of("somebody-else (signed link)"), Some(Role::Approver));
        gate.reload(Lists::default());
        assert_eq!((gate.linked("somebody-else"), gate.role_of("somebody-else (signed link)")), (None, None));
    }
}
