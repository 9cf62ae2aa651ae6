//! Identifies local callers by their peer credentials (`SO_PEERCRED`) and maps callers to roles.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::accounts::{Accounts, Stamp};
use crate::sync::lock;
use kernel::Command;
use kernel::event::permissions::rule_for;
use kernel::model::access::{SUDO_BY, display_name, is_listed, is_remote, is_same_name, remote_entry, user_name};

pub use kernel::model::access::Role;

/// Returns the minimum role for a command. The daemon may require more, depending on its current state.
pub fn required_role(command: &Command) -> Role {
    rule_for(command).least
}

/// The header in which a command on the socket carries `SUDO_UID`.
pub(crate) const SUDO_HEADER: &str = "failoverd-sudo-uid";

/// The credentials of the process at the other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The user ID.
    pub uid: u32,
    /// The primary group of the calling process.
    pub gid: u32,
}

/// The access lists of `[control]`. Entries are user names, `@group`, or numeric IDs for names known only to a
/// directory service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessLists {
    /// Callers with read access.
    pub viewers: Vec<String>,
    /// Callers that may also pause, resume, acknowledge and abort.
    pub operators: Vec<String>,
    /// Callers that may also approve and fail over.
    pub approvers: Vec<String>,
    /// Approvers that use signed links: the `approver` of each receiver.
    pub linked: Vec<String>,
}

/// The access lists, resolved to user and group IDs.
#[derive(Debug, Default)]
struct ResolvedLists {
    users: HashMap<u32, Role>,
    groups: HashMap<u32, Role>,
    /// `oidc:GROUP` and `certificate:NAME`.
    remote: HashMap<String, Role>,
    accounts: Accounts,
}

/// An entry of an access list that names no account of this host.
#[derive(Debug, thiserror::Error)]
enum UnknownAccount<'a> {
    #[error("user `{0}`")]
    User(&'a str),
    #[error("group `{0}`")]
    Group(&'a str),
}

impl ResolvedLists {
    /// Resolves the lists and returns a warning for each unknown name.
    fn resolve(lists: &AccessLists, accounts: Accounts) -> (Self, Vec<String>) {
        let mut rules = Self { accounts, ..Self::default() };
        let mut warnings = Vec::new();
        let by_role =
            [(Role::Viewer, &lists.viewers), (Role::Operator, &lists.operators), (Role::Approver, &lists.approvers)];
        for (role, entries) in by_role {
            for entry in entries {
                if let Err(missing) = rules.add(role, entry) {
                    warnings.push(format!(
                        "control.{}: no {missing} on this host, so the entry grants nothing; correct the name, or \
                         write the number if only a directory service knows it",
                        role.list()
                    ));
                }
            }
        }
        let unknown_users = lists.linked.iter().filter(|name| rules.accounts.find(name).is_none());
        warnings.extend(unknown_users.map(|name| {
            format!(
                "notify: approver `{name}` is not a user of this host, so it cannot be matched with the names in \
                 [control]; write the name as it is in /etc/passwd"
            )
        }));
        (rules, warnings)
    }

    /// Returns the canonical name of a user, however the name or ID is written.
    fn canonical_name(&self, name: &str) -> String {
        match (self.accounts.find(name), name.trim().parse::<u32>()) {
            (Some(user), _) => user.name.clone(),
            (None, Ok(uid)) => format!("uid {uid}"),
            (None, Err(_)) => name.trim().to_owned(),
        }
    }

    /// Returns all approvers, named as in the journal.
    fn approvers(&self, lists: &AccessLists) -> Vec<String> {
        let approver_ids = |roles: &HashMap<u32, Role>| -> Vec<u32> {
            roles.iter().filter(|(_, role)| role.is_highest()).map(|(id, _)| *id).collect()
        };
        let groups = approver_ids(&self.groups);
        let primary = self.accounts.users().filter(|user| groups.contains(&user.gid)).map(|user| user.uid);
        let users =
            approver_ids(&self.users).into_iter().chain(primary).map(|uid| self.canonical_name(&uid.to_string()));
        let mut names: Vec<String> = users.chain(lists.linked.iter().map(|name| self.canonical_name(name))).collect();
        names.extend(groups.iter().map(|gid| format!("group {gid}")));
        names.extend(lists.approvers.iter().filter(|entry| is_remote(entry)).cloned());
        names.sort_unstable();
        names.dedup();
        names
    }

    fn add<'a>(&mut self, role: Role, entry: &'a str) -> Result<(), UnknownAccount<'a>> {
        if is_remote(entry) {
            grant_role(&mut self.remote, entry.to_owned(), role);
        } else if let Some(name) = entry.strip_prefix('@') {
            let group = self.accounts.group(name);
            let gid = group.map(|group| group.gid).or_else(|| name.parse().ok());
            let gid = gid.ok_or(UnknownAccount::Group(name))?;
            let members: Vec<u32> = group
                .map(|group| {
                    group.members.iter().filter_map(|member| self.accounts.user(member)).map(|user| user.uid).collect()
                })
                .unwrap_or_default();
            grant_role(&mut self.groups, gid, role);
            for uid in members {
                grant_role(&mut self.users, uid, role);
            }
        } else {
            let uid = self.accounts.user(entry).map(|user| user.uid).or_else(|| entry.parse().ok());
            grant_role(&mut self.users, uid.ok_or(UnknownAccount::User(entry))?, role);
        }
        Ok(())
    }

    fn role(&self, peer: Peer) -> Option<Role> {
        let primary = self.accounts.user_by_uid(peer.uid).map(|user| user.gid);
        [self.users.get(&peer.uid), self.groups.get(&peer.gid), primary.and_then(|gid| self.groups.get(&gid))]
            .into_iter()
            .flatten()
            .max()
            .copied()
    }
}

fn grant_role<K: Eq + std::hash::Hash>(map: &mut HashMap<K, Role>, key: K, role: Role) {
    map.entry(key).and_modify(|current| *current = (*current).max(role)).or_insert(role);
}

/// Maps callers to roles. Picks up edits of `/etc/passwd` and `/etc/group` automatically.
#[derive(Debug)]
pub struct Gate {
    own_uid: u32,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    lists: AccessLists,
    stamp: Stamp,
    rules: ResolvedLists,
    denials: HashMap<u32, (Instant, u32)>,
}

/// Maximum number of denials audited per user and minute. The rest are only counted, so that an unauthorized user
/// cannot fill the disk with audit records.
const MAX_AUDITS_PER_MINUTE: u32 = 20;

impl Gate {
    /// Creates a gate and returns a warning for each unknown name. `own_uid` is the daemon's user; it and root have
    /// every permission.
    pub fn new(own_uid: u32, lists: AccessLists) -> (Self, Vec<String>) {
        let stamp = Accounts::stamp();
        let (rules, warnings) = ResolvedLists::resolve(&lists, Accounts::read());
        (Self { own_uid, inner: Mutex::new(Inner { lists, stamp, rules, denials: HashMap::new() }) }, warnings)
    }

    /// Creates a gate for the user that this process runs as.
    pub fn for_this_process(lists: AccessLists) -> (Self, Vec<String>) {
        Self::new(rustix::process::geteuid().as_raw(), lists)
    }

    /// Replaces the access lists and returns a warning for each unknown name.
    pub fn reload(&self, lists: AccessLists) -> Vec<String> {
        let mut inner = self.lock();
        inner.stamp = Accounts::stamp();
        let (rules, warnings) = ResolvedLists::resolve(&lists, Accounts::read());
        inner.rules = rules;
        inner.lists = lists;
        warnings
    }

    /// Returns true for root and the daemon's own user, which are exempt from the connection limits.
    pub fn is_privileged(&self, peer: Peer) -> bool {
        peer.uid == 0 || peer.uid == self.own_uid
    }

    /// Returns true if the identity is root or the daemon's own user. These accounts are shared, and name no person.
    pub(crate) fn is_shared_account(&self, identity: &str) -> bool {
        let inner = self.lock_refreshed();
        [0, self.own_uid].iter().any(|uid| is_same_name(&inner.rules.canonical_name(&uid.to_string()), identity))
    }

    /// Returns the name under which the journal records a user, however the name or ID is written.
    pub(crate) fn canonical_name(&self, name: &str) -> String {
        self.lock_refreshed().rules.canonical_name(name)
    }

    /// Returns the caller's role, or `None` if it has no access.
    pub fn role(&self, peer: Peer) -> Option<Role> {
        if self.is_privileged(peer) {
            return Some(Role::Approver);
        }
        self.lock_refreshed().rules.role(peer)
    }

    /// Returns the caller's name for the audit log: `alice (uid 1000)`. If the role comes only from the calling
    /// process's group, the name includes that group, so that the role can be checked again later.
    pub fn name(&self, peer: Peer) -> String {
        let inner = self.lock_refreshed();
        let without_group = Peer { gid: u32::MAX, ..peer };
        let by_group = !self.is_privileged(peer) && inner.rules.role(peer) > inner.rules.role(without_group);
        match (inner.rules.accounts.user_by_uid(peer.uid), by_group) {
            (Some(user), false) => format!("{} (uid {})", user.name, peer.uid),
            (Some(user), true) => format!("{} (uid {}, group {})", user.name, peer.uid, peer.gid),
            (None, false) => format!("uid {}", peer.uid),
            (None, true) => format!("uid {} (group {})", peer.uid, peer.gid),
        }
    }

    /// Returns the name of a root who says that it is this user with sudo. Nobody else is believed, and it grants nothing.
    pub(crate) fn name_with_sudo(&self, peer: Peer, sudo_uid: u32) -> Option<String> {
        let name = self.name(peer);
        let root = name.strip_suffix(')').filter(|_| peer.uid == 0 && sudo_uid != 0)?;
        Some(format!("{root}{SUDO_BY}{})", self.canonical_name(&sudo_uid.to_string())))
    }

    /// Returns all current approvers, by name or as `group N`.
    pub fn approvers(&self) -> Vec<String> {
        let inner = self.lock_refreshed();
        let mut names = inner.rules.approvers(&inner.lists);
        names.extend([0, self.own_uid].map(|uid| inner.rules.canonical_name(&uid.to_string())));
        names
    }

    /// Returns the audit name for a signed link issued to `name`, or `None` if that user is no longer an approver.
    pub fn link_approver(&self, name: &str) -> Option<String> {
        let by = self.lock_refreshed().rules.canonical_name(name);
        self.approvers().iter().any(|approver| is_same_name(approver, &by)).then(|| format!("{by} (signed link)"))
    }

    /// Returns the role, under this member's lists, of a caller whose command another member forwarded.
    pub fn role_of(&self, by: &str) -> Option<Role> {
        let by = display_name(by);
        if let Some(entry) = remote_entry(by) {
            return self.role_of_entry(entry);
        }
        // Only root and the daemon's own user can send a signal.
        if matches!(by, "signal SIGUSR1" | "signal SIGUSR2") || is_listed(by, &self.approvers()) {
            return Some(Role::Approver);
        }
        let inner = self.lock_refreshed();
        let name = user_name(by);
        let user = inner.rules.accounts.find(name.strip_prefix("uid ").unwrap_or(name));
        let uid = user.map(|user| user.uid).or_else(|| name.strip_prefix("uid ")?.parse().ok())?;
        let group = by.rsplit_once("group ").and_then(|(_, gid)| gid.trim_end_matches(')').parse().ok());
        inner.rules.role(Peer { uid, gid: group.unwrap_or(u32::MAX) })
    }

    /// Returns the role of `oidc:GROUP` or `certificate:NAME`.
    pub fn role_of_entry(&self, entry: &str) -> Option<Role> {
        self.lock().rules.remote.get(entry).copied()
    }

    /// Explains why the caller is denied and how to get access.
    pub fn denial_message(&self, peer: Peer, required: Role) -> String {
        let name = self.name(peer);
        let list = required.list();
        match self.role(peer) {
            None => format!(
                "{name} is in no list of [control]: run the command as root or as the daemon's user, or have the \
                 name added to `{list}` under [control] in the configuration and reload"
            ),
            Some(role) => format!(
                "{name} is {role}; this needs {required}: run it as root or as the daemon's user, or have the name \
                 added to `{list}` under [control] in the configuration and reload"
            ),
        }
    }

    /// Counts a denial and returns true if it is within this user's audit limit for the minute.
    pub fn should_audit(&self, peer: Peer) -> bool {
        let now = Instant::now();
        let mut inner = self.lock();
        if inner.denials.len() > 1024 {
            inner.denials.clear();
        }
        let (since, count) = inner.denials.entry(peer.uid).or_insert((now, 0));
        if now.duration_since(*since) > Duration::from_secs(60) {
            (*since, *count) = (now, 0);
        }
        *count = count.saturating_add(1);
        *count <= MAX_AUDITS_PER_MINUTE
    }

    /// Locks the state, first reloading the host's accounts if they changed.
    fn lock_refreshed(&self) -> std::sync::MutexGuard<'_, Inner> {
        let stamp = Accounts::stamp();
        let mut inner = self.lock();
        if inner.stamp != stamp {
            inner.rules = ResolvedLists::resolve(&inner.lists, Accounts::read()).0;
            inner.stamp = stamp;
        }
        inner
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Inner> {
        lock(&self.inner)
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

    fn lists(viewers: &[&str], operators: &[&str], approvers: &[&str]) -> AccessLists {
        let to_strings = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
        AccessLists {
            viewers: to_strings(viewers),
            operators: to_strings(operators),
            approvers: to_strings(approvers),
            ..AccessLists::default()
        }
    }

    fn peer(uid: u32, gid: u32) -> Peer {
        Peer { uid, gid }
    }

    #[test]
    fn highest_listed_role_wins() {
        let (rules, warnings) = ResolvedLists::resolve(&lists(&["alice", "@sre"], &["carol"], &["bob"]), accounts());
        assert!(warnings.is_empty());
        assert_eq!(rules.role(peer(1000, 100)), Some(Role::Viewer));
        assert_eq!(rules.role(peer(1001, 2000)), Some(Role::Approver), "in two lists: the higher one");
        assert_eq!(rules.role(peer(1002, 100)), Some(Role::Operator));
        assert_eq!(rules.role(peer(1003, 100)), None);
    }

    #[test]
    fn group_matches_members_primary_group_and_process_group() {
        let (rules, _) = ResolvedLists::resolve(&lists(&[], &["@sre"], &[]), accounts());
        assert_eq!(rules.role(peer(1002, 100)), Some(Role::Operator), "named in /etc/group");
        assert_eq!(rules.role(peer(1001, 100)), Some(Role::Operator), "its primary group in /etc/passwd");
        assert_eq!(rules.role(peer(4242, 2000)), Some(Role::Operator), "the process's group");
        assert_eq!(rules.role(peer(1000, 100)), None);
    }

    #[test]
    fn numeric_ids_need_no_local_account() {
        let (rules, warnings) = ResolvedLists::resolve(&lists(&["70001"], &["@70002"], &[]), accounts());
        assert!(warnings.is_empty());
        assert_eq!(rules.role(peer(70001, 1)), Some(Role::Viewer));
        assert_eq!(rules.role(peer(5, 70002)), Some(Role::Operator));
    }

    #[test]
    fn unknown_name_warns_and_grants_nothing() {
        let (rules, warnings) = ResolvedLists::resolve(&lists(&["mallory"], &["@nogroup"], &[""]), accounts());
        assert_eq!(warnings.len(), 3);
        assert!(warnings[0].starts_with("control.viewers: no user `mallory` on this host"), "{}", warnings[0]);
        assert!(warnings[1].starts_with("control.operators: no group `nogroup`"), "{}", warnings[1]);
        assert!(rules.users.is_empty() && rules.groups.is_empty());
    }

    #[test]
    fn root_and_daemon_user_are_approvers() {
        let (gate, _) = Gate::new(998, AccessLists::default());
        assert_eq!(gate.role(peer(0, 0)), Some(Role::Approver));
        assert_eq!(gate.role(peer(998, 5)), Some(Role::Approver));
        assert_eq!(gate.role(peer(64_999, 64_999)), None);
        let text = gate.denial_message(peer(64_999, 64_999), Role::Operator);
        assert!(text.contains("uid 64999") && text.contains("`operators`"), "{text}");
    }

    #[test]
    fn audits_are_rate_limited_per_user() {
        let (gate, _) = Gate::new(998, AccessLists::default());
        let audited = (0..1000).filter(|_| gate.should_audit(peer(7, 7))).count();
        assert_eq!(audited, 20);
        assert!(gate.should_audit(peer(8, 8)), "another user is not affected");
    }

    #[test]
    fn signed_link_requires_a_current_approver() {
        let (mut rules, _) = ResolvedLists::resolve(&lists(&[], &[], &["bob"]), accounts());
        for spelling in ["alice", "Alice ", "1000"] {
            assert_eq!(rules.canonical_name(spelling), "alice");
        }
        let linked = AccessLists { linked: vec!["1000".into()], ..AccessLists::default() };
        assert_eq!(rules.approvers(&linked), ["alice", "bob"]);
        rules = ResolvedLists::resolve(&AccessLists::default(), accounts()).0;
        assert!(rules.approvers(&AccessLists::default()).is_empty());
        let (gate, _) = Gate::new(0, AccessLists { linked: vec!["somebody-else".into()], ..AccessLists::default() });
        assert_eq!(gate.link_approver("somebody-else").as_deref(), Some("somebody-else (signed link)"));
        assert_eq!(gate.role_of("somebody-else (signed link)"), Some(Role::Approver));
        gate.reload(AccessLists::default());
        assert_eq!((gate.link_approver("somebody-else"), gate.role_of("somebody-else (signed link)")), (None, None));
    }
}
