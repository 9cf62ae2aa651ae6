//! The users and groups of this host, from `/etc/passwd` and `/etc/group`.
//!
//! The files are read directly, not through the C library, so that a hanging directory service cannot block the socket
//! during an outage. Users and groups known only to a directory service are identified by number.

use std::path::Path;
use std::time::SystemTime;

const PASSWD: &str = "/etc/passwd";
const GROUP: &str = "/etc/group";

/// No host needs a larger file, and a bad one must not exhaust memory.
const MAX_FILE_BYTES: u64 = 16 * 1024 * 1024;

/// An entry of `/etc/passwd`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The user name.
    pub name: String,
    /// The user ID.
    pub uid: u32,
    /// The primary group ID.
    pub gid: u32,
}

/// An entry of `/etc/group`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The group name.
    pub name: String,
    /// The group ID.
    pub gid: u32,
    /// Names of the members, excluding users whose primary group this is.
    pub members: Vec<String>,
}

/// The users and groups of this host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Accounts {
    users: Vec<User>,
    groups: Vec<Group>,
}

/// Modification time and size of both files, used to detect changes.
pub type Stamp = [Option<(SystemTime, u64)>; 2];

impl Accounts {
    /// Parses the contents of both files. Malformed lines are skipped, as the C library does, so that one bad line does
    /// not lock everyone out.
    pub fn parse(passwd: &str, group: &str) -> Self {
        let users = passwd.lines().filter_map(|line| {
            let mut fields = line.split(':');
            let name = fields.next().filter(|name| is_valid_name(name))?.to_owned();
            let uid = fields.nth(1)?.parse().ok()?;
            let gid = fields.next()?.parse().ok()?;
            Some(User { name, uid, gid })
        });
        let groups = group.lines().filter_map(|line| {
            let mut fields = line.split(':');
            let name = fields.next().filter(|name| is_valid_name(name))?.to_owned();
            let gid = fields.nth(1)?.parse().ok()?;
            let members = fields.next().unwrap_or_default().split(',');
            let members = members.map(str::trim).filter(|member| !member.is_empty()).map(str::to_owned).collect();
            Some(Group { name, gid, members })
        });
        Self { users: users.collect(), groups: groups.collect() }
    }

    /// Reads both files. An unreadable file counts as empty, because a container may have none.
    pub fn read() -> Self {
        Self::parse(&read_or_empty(PASSWD.as_ref()), &read_or_empty(GROUP.as_ref()))
    }

    /// Returns a value that changes when either file is edited.
    pub fn stamp() -> Stamp {
        [PASSWD, GROUP].map(|path| {
            let meta = std::fs::metadata(path).ok()?;
            Some((meta.modified().ok()?, meta.len()))
        })
    }

    /// Looks up a user by name.
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.iter().find(|user| user.name == name)
    }

    /// Looks up a user by ID.
    pub fn user_by_uid(&self, uid: u32) -> Option<&User> {
        self.users.iter().find(|user| user.uid == uid)
    }

    /// Returns all users.
    pub fn users(&self) -> impl Iterator<Item = &User> {
        self.users.iter()
    }

    /// Resolves a name or numeric ID as an operator would type it, ignoring case.
    pub fn find(&self, name_or_id: &str) -> Option<&User> {
        let name_or_id = name_or_id.trim();
        let case_insensitive = || self.users.iter().find(|user| user.name.eq_ignore_ascii_case(name_or_id));
        let user =
            self.user(name_or_id).or_else(|| self.user_by_uid(name_or_id.parse().ok()?)).or_else(case_insensitive)?;
        // Two names with the same ID are one user.
        self.user_by_uid(user.uid)
    }

    /// Looks up a group by name.
    pub fn group(&self, name: &str) -> Option<&Group> {
        self.groups.iter().find(|group| group.name == name)
    }
}

/// Returns true unless the name is empty, a comment or a NIS inclusion (`+`, `-`).
fn is_valid_name(name: &str) -> bool {
    !name.is_empty() && !name.starts_with(['#', '+', '-'])
}

fn read_or_empty(path: &Path) -> String {
    match std::fs::metadata(path) {
        Ok(meta) if meta.len() <= MAX_FILE_BYTES => {}
        Ok(_) | Err(_) => return String::new(),
    }
    std::fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_users_and_groups() {
        let accounts = Accounts::parse(
            "root:x:0:0:root:/root:/bin/bash\nalice:x:1000:100:Alice,,,:/home/alice:/bin/sh\n",
            "root:x:0:\nsre:x:2000:alice, bob\nempty:x:2001:\nshort:x:2002\n",
        );
        assert_eq!(accounts.user("alice"), Some(&User { name: "alice".into(), uid: 1000, gid: 100 }));
        assert_eq!(accounts.user_by_uid(0).map(|user| user.name.as_str()), Some("root"));
        assert_eq!(accounts.group("sre").map(|group| group.members.clone()), Some(vec!["alice".into(), "bob".into()]));
        assert_eq!(accounts.group("empty").map(|group| group.members.len()), Some(0));
        assert_eq!(accounts.group("short").map(|group| group.gid), Some(2002));
        assert_eq!(accounts.group("nobody"), None);
    }

    #[test]
    fn skips_malformed_lines() {
        let accounts = Accounts::parse(
            "# a comment\n\n+::::::\n:x:5:5::\nbroken\nbig:x:99999999999:1::\nneg:x:-1:1::\nok:x:7:7::\n",
            "+:::\n-x:x:1:\nodd:x:abc:\nok:x:8:a,,b,\n",
        );
        assert_eq!(accounts.users.len(), 1);
        assert_eq!(accounts.user("ok").map(|user| user.uid), Some(7));
        assert_eq!(accounts.groups, [Group { name: "ok".into(), gid: 8, members: vec!["a".into(), "b".into()] }]);
    }
}
