//! Asks whether the replica's accounts would admit the clients of its primary. An account that was made before the
//! replication, or with `sql_log_bin = 0`, is not replicated, and one that is may name the primary's subnet.
//! <https://dev.mysql.com/doc/refman/8.4/en/connection-access.html>

use std::net::IpAddr;

use super::grants::Grants;
use crate::mysql::client::{Row, Session};
use crate::sdk::failure::Failure;
use crate::sdk::readiness::description::Objection;
use crate::sdk::readiness::logins::{Admission, Client, Mismatch, Network, Origin, Site, admission};

/// The sessions of others than the server's own threads, its replicas and the daemon.
const SESSIONS: &str = "SELECT DISTINCT USER AS name, HOST AS origin FROM information_schema.PROCESSLIST \
    WHERE COMMAND NOT IN ('Daemon', 'Connect') AND COMMAND NOT LIKE 'Binlog Dump%' AND HOST <> '' \
    AND USER <> SUBSTRING_INDEX(CURRENT_USER(), '@', 1) LIMIT 5000";
/// The columns differ between MySQL and MariaDB.
const ACCOUNTS: &str = "SELECT *, SHA2(authentication_string, 256) AS digest FROM mysql.user \
    WHERE user <> SUBSTRING_INDEX(CURRENT_USER(), '@', 1)";
/// MariaDB keeps the lock of an account here.
const LOCKED: &str =
    "SELECT CONCAT(user, '@', host) FROM mysql.global_priv WHERE priv LIKE '%\"account_locked\":true%'";
/// The local users that the server's packages and images make, with a password for each machine.
const OF_THE_MACHINE: [&str; 3] = ["root", "debian-sys-maint", "healthcheck"];
/// The plugin whose hashes have no salt, so that two of them differ only if the passwords do.
const UNSALTED: &str = "mysql_native_password";

#[derive(Clone, Default)]
struct Account {
    user: String,
    host: String,
    plugin: String,
    digest: String,
    /// The same for two accounts with the same privileges.
    rights: Vec<String>,
    /// What it requires of TLS.
    tls: String,
    is_locked: bool,
    is_monitor: bool,
    is_administrator: bool,
}

impl Account {
    fn network(&self) -> Option<Network> {
        if let Some((address, mask)) = self.host.split_once('/') {
            let address = address.parse().ok()?;
            let by_mask = mask.parse().ok().map(|mask| Network::with_mask(address, mask));
            return by_mask.or_else(|| Some(Network { address, bits: mask.parse().ok()? }));
        }
        let Some(start) = self.host.strip_suffix(".%") else {
            let address: IpAddr = self.host.parse().ok()?;
            return Some(Network { address, bits: if address.is_ipv4() { 32 } else { 128 } });
        };
        let start = start.trim_end_matches(".%");
        let missing = 4_usize.checked_sub(start.split('.').count())?;
        let address = format!("{start}{}", ".0".repeat(missing)).parse().ok()?;
        Some(Network { address, bits: 32 - 8 * u32::try_from(missing).ok()? })
    }

    fn covers(&self, origin: &Origin) -> bool {
        match (origin, self.network()) {
            (Origin::Address(address), Some(network)) => network.contains(*address),
            (Origin::Address(address), None) if self.host == "localhost" => address.is_loopback(),
            (Origin::Socket, Some(network)) => network.address.is_loopback(),
            (Origin::Socket, None) => is_like("localhost", &self.host),
            // The server has matched the address too, which it does not show.
            (Origin::Host(_), Some(network)) => !network.address.is_loopback(),
            (_, None) => is_like(&origin.to_string(), &self.host),
        }
    }

    fn is_remote(&self) -> bool {
        self.host != "localhost" && !self.network().is_some_and(|network| network.address.is_loopback())
    }

    fn missing_on_standby(&self) -> Objection {
        let Self { user, host, .. } = self;
        Mismatch::Missing.doubt(user, format!("the standby lacks the account {user}@{host}"))
    }

    fn only_from_lost_network(&self) -> Objection {
        let Self { user, host, .. } = self;
        Mismatch::Subnet.doubt(
            user,
            format!("{user} logs in from {host}, the primary's network: add an account for a subnet of the standby"),
        )
    }

    /// Compares its password with that of an account on the primary.
    fn password_objection(&self, own: &Self, is_certain: bool) -> Option<Objection> {
        let user = &own.user;
        let has_other_password = (&self.plugin, &self.digest) != (&own.plugin, &own.digest);
        if has_other_password && is_certain && self.plugin == UNSALTED && own.plugin == UNSALTED {
            Some(Mismatch::Password.refusal(user, format!("{user} has another password there")))
        } else if has_other_password {
            Some(Mismatch::Password.doubt(
                user,
                format!("the password of {user} has another hash on the standby: set it on the primary again"),
            ))
        } else {
            None
        }
    }

    /// Compares its privileges with those of an account on the primary.
    fn rights_objection(&self, own: &Self) -> Option<Objection> {
        let user = &own.user;
        let text = format!("{user} has other privileges or requirements on the standby: compare `SHOW GRANTS`");
        ((&self.rights, &self.tls) != (&own.rights, &own.tls)).then(|| Mismatch::Rights.doubt(user, text))
    }
}

/// Matches a host's name against a pattern with `%`.
fn is_like(name: &str, pattern: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('%') else { return pattern.is_empty() || name == pattern };
    let (middle, end) = rest.rsplit_once('%').unwrap_or(("", rest));
    let between = name.strip_prefix(start).and_then(|name| name.strip_suffix(end));
    between.is_some_and(|name| middle.split('%').all(|part| name.contains(part)))
}

struct ServerAccounts {
    site: Site,
    /// The most specific host first, as the server sorts them.
    accounts: Vec<Account>,
}

impl ServerAccounts {
    fn new(address: Option<IpAddr>, mut accounts: Vec<Account>) -> Self {
        accounts.sort_by_key(|own| std::cmp::Reverse(own.host.find('%').unwrap_or(usize::MAX)));
        Self { site: Site { address, networks: accounts.iter().filter_map(Account::network).collect() }, accounts }
    }

    async fn fetch(session: &mut Session) -> Result<Self, Failure> {
        let rows = session.query(ACCOUNTS).await?;
        let is_mariadb = rows.first().is_some_and(|row| row.name("is_role").is_some());
        let grants = Grants::fetch(session, is_mariadb).await?;
        let locked = if is_mariadb { session.query(LOCKED).await? } else { Vec::new() };
        let mut accounts = Vec::new();
        for row in rows.iter().filter(|row| row.text("is_role") != "Y") {
            let (user, host) = (row.text("user"), row.text("host"));
            accounts.push(Account {
                user: user.to_owned(),
                host: host.to_ascii_lowercase(),
                plugin: row.text("plugin").to_owned(),
                digest: row.text("digest").to_owned(),
                rights: grants.effective(user, host),
                tls: row.text("ssl_type").to_owned(),
                is_monitor: is_monitor(row),
                is_administrator: row.text("super_priv") == "Y",
                is_locked: row.text("account_locked") == "Y"
                    || row.text("password_expired") == "Y"
                    || locked.iter().any(|own| own.first() == format!("{user}@{host}")),
            });
        }
        Ok(Self::new(Some(session.ip), accounts))
    }

    fn account_for(&self, user: &str, origin: &Origin) -> Option<&Account> {
        self.accounts.iter().find(|own| own.user == user && own.covers(origin)).filter(|own| !own.is_locked)
    }

    fn usable_accounts(&self) -> impl Iterator<Item = &Account> {
        self.accounts.iter().filter(|own| !own.is_locked && !own.user.is_empty())
    }
}

/// Returns the clients that have a session with the primary now.
pub(crate) async fn fetch_clients(primary: &mut Session) -> Result<Vec<Client>, Failure> {
    let mut clients = Vec::new();
    for row in primary.query(SESSIONS).await? {
        let host = row.text("origin");
        let host = host.rsplit_once(':').map_or(host, |(host, _port)| host).trim_matches(['[', ']']);
        let origin = match host.parse::<IpAddr>() {
            Ok(address) => Origin::Address(address.to_canonical()),
            Err(_) if host == "localhost" => Origin::Socket,
            Err(_) => Origin::Host(host.to_ascii_lowercase()),
        };
        clients.push(Client { user: row.text("name").to_owned(), database: String::new(), origin, uses_tls: false });
    }
    Ok(clients)
}

/// Returns the users that only monitor the server.
pub(crate) async fn fetch_monitors(primary: &mut Session) -> Result<Vec<String>, Failure> {
    let rows = primary.query(ACCOUNTS).await?;
    Ok(rows.iter().filter(|row| is_monitor(row)).map(|row| row.text("user").to_owned()).collect())
}

/// True for an account that may see all sessions, and has no global right to write.
fn is_monitor(account: &Row) -> bool {
    account.text("process_priv") == "Y" && account.text("insert_priv") != "Y"
}

/// Returns what speaks against the standby's admitting the clients that were `seen`, and the primary's other logins.
pub(crate) async fn objections(
    primary: &mut Session,
    standby: &mut Session,
    seen: &[Client],
) -> Result<Vec<Objection>, Failure> {
    let (primary, standby) = tokio::try_join!(ServerAccounts::fetch(primary), ServerAccounts::fetch(standby))?;
    Ok(compare(&primary, &standby, seen))
}

fn compare(primary: &ServerAccounts, standby: &ServerAccounts, seen: &[Client]) -> Vec<Objection> {
    // Such as the exporter on each machine.
    let has_counterpart = |own: &Account| {
        let is_own = |other: &Account| primary.accounts.iter().all(|any| any.user != other.user);
        standby.usable_accounts().any(|other| !other.is_remote() && other.rights == own.rights && is_own(other))
    };
    let of_client = |Client { user, origin, .. }: &Client| {
        let own = primary.account_for(user, origin)?;
        match admission(origin, (&primary.site, &standby.site), |origin| standby.account_for(user, origin)) {
            // Each machine may have a password of its own for a local account. That is usual for these two kinds.
            Admission::By(other)
                if !own.is_remote() && !other.is_remote() && OF_THE_MACHINE.contains(&user.as_str()) =>
            {
                None
            }
            Admission::By(other) if !own.is_remote() && !other.is_remote() && own.is_monitor => {
                other.rights_objection(own)
            }
            Admission::By(other) => {
                // Each region's application may have an account of its own. The primary then has the other one too.
                let same = primary.usable_accounts().find(|same| same.user == other.user && same.host == other.host);
                let is_certain = own.is_remote() || other.is_remote();
                other.password_objection(same.unwrap_or(own), is_certain).or_else(|| other.rights_objection(own))
            }
            Admission::OnlyFromLostNetwork => Some(own.only_from_lost_network()),
            Admission::Refused if !own.is_remote() && has_counterpart(own) => None,
            Admission::Refused => Some(
                Mismatch::Missing.refusal(user, format!("it lacks an account for {user}, which logs in from {origin}")),
            ),
        }
    };
    let of_account = |own: &Account| {
        let others: Vec<_> =
            standby.usable_accounts().filter(|other| other.user == own.user && other.is_remote()).collect();
        if others.is_empty() {
            return Some(own.missing_on_standby());
        }
        let sites = (&primary.site, &standby.site);
        if own.network().is_some_and(|network| network.is_only_of_primary(sites)) {
            let origin = Origin::Address(primary.site.address?);
            let admission = admission(&origin, sites, |origin| standby.account_for(&own.user, origin));
            if matches!(admission, Admission::OnlyFromLostNetwork) {
                return Some(own.only_from_lost_network());
            }
        }
        let objection = |other: &&Account| other.password_objection(own, false).or_else(|| other.rights_objection(own));
        others.iter().map(objection).collect::<Option<Vec<_>>>()?.pop()
    };
    // Such as that of a nightly job. Packages make administrators under names of their own.
    let of_local_account = |own: &Account| match standby.account_for(&own.user, &Origin::Socket) {
        _ if own.is_administrator => None,
        Some(other) => other.rights_objection(own),
        None if has_counterpart(own) => None,
        None => Some(own.missing_on_standby()),
    };
    let unseen = primary
        .usable_accounts()
        .filter_map(|own| if own.is_remote() { of_account(own) } else { of_local_account(own) });
    seen.iter().filter_map(of_client).chain(unseen).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_must_admit_each_client_from_where_it_will_run() {
        let server = |address: &str, host: &str, plugin: &str, digest: &str| {
            let (host, plugin, digest) = (host.into(), plugin.into(), digest.into());
            ServerAccounts::new(
                address.parse().ok(),
                vec![Account { user: "web".into(), host, plugin, digest, ..Account::default() }],
            )
        };
        let origin = Origin::Address([10, 1, 7, 7].into());
        let seen = [Client { user: "web".into(), database: String::new(), origin, uses_tls: false }];
        let (broken, not_proved) = (Some(true), Some(false));
        for (host, plugin, digest, expected) in [
            ("%", UNSALTED, "a", None),
            ("10.2.%", UNSALTED, "a", None),
            ("10.2.0.0/255.255.0.0", UNSALTED, "a", None),
            ("10.1.%", UNSALTED, "a", not_proved),
            ("localhost", UNSALTED, "a", broken),
            ("%", UNSALTED, "b", broken),
            ("%", "caching_sha2_password", "b", not_proved),
        ] {
            let (primary, standby) =
                (server("10.1.0.1", "10.1.%", plugin, "a"), server("10.2.0.1", host, plugin, digest));
            let objections = compare(&primary, &standby, &seen);
            assert_eq!(objections.first().map(|own| own.harm.is_some()), expected, "{host}: {objections:?}");
            // A login that was never seen gets the same objections, and none of them breaks the claim.
            let unseen = compare(&primary, &standby, &[]);
            assert_eq!(unseen.first().map(|own| own.harm.is_some()), expected.and(not_proved), "{host}: {unseen:?}");
        }
    }

    #[test]
    fn local_accounts_count_and_each_region_may_have_its_own_password() {
        // Each account is `host password rights`.
        let server = |address: &str, accounts: &str| {
            let account = |text: &str| {
                let [host, digest, rights] = text.split(' ').collect::<Vec<_>>()[..] else { panic!("{text}") };
                Account {
                    user: "web".into(),
                    host: host.into(),
                    plugin: UNSALTED.into(),
                    digest: digest.into(),
                    rights: vec![rights.into()],
                    is_monitor: rights == "process",
                    is_administrator: rights == "super",
                    ..Account::default()
                }
            };
            ServerAccounts::new(address.parse().ok(), accounts.split_terminator("; ").map(account).collect())
        };
        let (local, remote) = (Some(Origin::Socket), Some(Origin::Address([10, 1, 7, 7].into())));
        for (origin, own, other, expected) in [
            (&local, "localhost a write", "localhost a read", Some("rights of web")),
            (&local, "localhost a write", "localhost b write", Some("password of web")),
            (&local, "localhost a process", "localhost b process", None),
            (&local, "localhost a super", "localhost b super", Some("password of web")),
            (&None, "localhost a write", "", Some("login web")),
            (&None, "localhost a write", "localhost a read", Some("rights of web")),
            (&None, "localhost a super", "", None),
            (&remote, "10.1.% a write; 10.2.% b write", "10.1.% a write; 10.2.% b write", None),
            (&remote, "10.1.% a write; 10.2.% b write", "10.1.% a write; 10.2.% a write", Some("password of web")),
            (&remote, "10.1.% a write; 10.2.% b read", "10.1.% a write; 10.2.% b read", Some("rights of web")),
        ] {
            let client = |origin| Client { user: "web".into(), database: String::new(), origin, uses_tls: false };
            let seen = origin.clone().map(client);
            let objections = compare(&server("10.1.0.1", own), &server("10.2.0.1", other), seen.as_slice());
            assert_eq!(objections.first().map(|own| own.name.as_str()), expected, "{own}, {other}");
        }
    }
}
