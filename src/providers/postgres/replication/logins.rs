//! Asks whether the standby's `pg_hba.conf` would admit the clients of its primary. Roles, passwords and rights are
//! replicated, and the rules are not. <https://www.postgresql.org/docs/current/auth-pg-hba-conf.html>

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Instant;

use serde::Deserialize;

use crate::postgres::client::Session;
use crate::sdk::clients::Failure;
use crate::sdk::readiness::description::Objection;
use crate::sdk::readiness::logins::{Admission, Client, Mismatch, Network, Origin, Sessions, Site, admission};

const SERVER: &str = "SELECT host(inet_server_addr()) AS address, current_setting('ssl')::bool AS has_tls";
/// The sessions of others, without those that copy the whole server. `is_own_role` marks the daemon's role.
const SESSIONS: &str = "SELECT DISTINCT usename AS role, datname AS database, host(client_addr) AS address, \
    coalesce(ssl, false) AS uses_tls, usename = session_user AS is_own_role \
    FROM pg_stat_activity LEFT JOIN pg_stat_ssl USING (pid) \
    WHERE client_port IS NOT NULL AND usename IS NOT NULL AND datname IS NOT NULL \
    AND application_name !~ '^(failoverd|Patroni|pg_rewind)' AND pid <> pg_backend_pid() LIMIT 5000";
const MONITORS: &str =
    "SELECT rolname::text FROM pg_roles WHERE NOT rolsuper AND pg_has_role(oid, 'pg_monitor', 'MEMBER')";
/// The roles that can log in.
const ROLES: &str = "SELECT rolname AS name, rolpassword IS NOT NULL AND coalesce(rolvaliduntil > now(), true) AS has_password, \
    coalesce(rolpassword LIKE 'SCRAM-%', false) AS has_scram, rolreplication OR rolsuper AS can_replicate, \
    NOT rolsuper AND pg_has_role(oid, 'pg_monitor', 'MEMBER') AS is_monitor \
    FROM pg_authid WHERE rolcanlogin AND rolconnlimit <> 0";
/// The rules in their order, with groups and patterns replaced by the names that they match. The options may hold a
/// password, so only their digest is read. A superuser has every role for `pg_has_role`, and not for a rule, so the
/// search starts at the groups that a login was granted.
const RULES: &str = "SELECT type AS kind, address, netmask, auth_method AS method, \
    encode(sha256(convert_to(concat(options), 'UTF8')), 'hex') AS options, \
    user_name || ARRAY(SELECT rolname::text FROM pg_roles AS login, unnest(user_name) AS who WHERE rolcanlogin \
        AND CASE left(who, 1) WHEN '/' THEN rolname ~ substr(who, 2) \
        WHEN '+' THEN EXISTS (SELECT FROM pg_auth_members WHERE member = login.oid \
            AND pg_has_role(roleid, to_regrole(quote_ident(substr(who, 2))), 'MEMBER')) OR rolname = substr(who, 2) \
        ELSE false END) AS users, \
    database || ARRAY(SELECT datname::text FROM pg_database, unnest(database) AS what \
        WHERE CASE left(what, 1) WHEN '/' THEN datname ~ substr(what, 2) ELSE false END) AS databases \
    FROM pg_hba_file_rules WHERE error IS NULL";
/// The files that the server has not loaded as they are now. The views show the files, and not what is in force. A file
/// with an invalid rule is not loaded at all.
const UNLOADED: &str = "SELECT setting FROM pg_settings \
    WHERE name = 'hba_file' AND EXISTS (SELECT FROM pg_hba_file_rules WHERE type IS NULL) \
    UNION SELECT setting FROM pg_settings WHERE CASE WHEN setting <> '' AND (name IN ('hba_file', 'ident_file') \
        OR name IN ('ssl_cert_file', 'ssl_ca_file') AND current_setting('ssl')::bool) \
    THEN (pg_stat_file(setting, true)).modification > pg_conf_load_time() END";
const DATABASES: &str = "SELECT datname::text FROM pg_database WHERE datallowconn AND NOT datistemplate \
    ORDER BY oid DESC LIMIT 50";
/// The word of `pg_hba.conf` for physical replication, which `all` does not cover.
const REPLICATION: &str = "replication";
/// The methods that ask for the password which the server stores.
const BY_PASSWORD: [&str; 3] = ["scram-sha-256", "md5", "password"];

#[derive(Deserialize)]
struct ServerRow {
    address: Option<String>,
    has_tls: bool,
}

#[derive(Deserialize)]
struct SessionRow {
    role: String,
    database: String,
    address: Option<String>,
    uses_tls: bool,
    is_own_role: bool,
}

#[derive(Deserialize)]
struct Role {
    name: String,
    has_password: bool,
    has_scram: bool,
    can_replicate: bool,
    is_monitor: bool,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
struct Rule {
    kind: String,
    address: Option<String>,
    netmask: Option<String>,
    method: String,
    options: String,
    users: Vec<String>,
    databases: Vec<String>,
}

impl Rule {
    fn network(&self) -> Option<Network> {
        Some(Network::with_mask(self.address.as_ref()?.parse().ok()?, self.netmask.as_ref()?.parse().ok()?))
    }

    /// Returns the host name that it has in place of a network.
    fn host_name(&self) -> Option<&str> {
        let is_keyword = |name: &&str| ["all", "samehost", "samenet", "localhost"].contains(name);
        self.address.as_deref().filter(|name| self.netmask.is_none() && !is_keyword(name))
    }

    fn is_remote(&self) -> bool {
        self.kind != "local"
            && !self.network().is_some_and(|network| network.address.is_loopback())
            && !matches!(self.address.as_deref(), Some("localhost" | "samehost"))
    }

    fn names(&self, user: &str, database: &str) -> bool {
        let names_database = |name: &String| match name.as_str() {
            "all" | "samerole" | "samegroup" => true,
            "sameuser" => user == database,
            name => name == database,
        };
        self.users.iter().any(|name| name == "all" || name == user) && self.databases.iter().any(names_database)
    }

    fn is_usable_by(&self, role: &Role) -> bool {
        self.method != "reject" && (role.has_password || !BY_PASSWORD.contains(&self.method.as_str()))
    }

    /// True if whatever satisfies the primary's rule satisfies this one.
    fn asks_no_more_than(&self, own: &Self, role: &Role) -> bool {
        let takes_password = BY_PASSWORD.contains(&own.method.as_str())
            && BY_PASSWORD.contains(&self.method.as_str())
            && (role.has_scram || self.method != "scram-sha-256");
        self.method == "trust" || (self.options == own.options && (self.method == own.method || takes_password))
    }
}

struct LoginRules {
    site: Site,
    has_tls: bool,
    rules: Vec<Rule>,
    /// The rules for physical replication, which backup tools use too.
    replication: Vec<Rule>,
}

impl LoginRules {
    fn new(address: Option<IpAddr>, has_tls: bool, mut rules: Vec<Rule>) -> Self {
        let replication =
            rules.iter().filter(|rule| rule.databases.iter().any(|name| name == REPLICATION)).cloned().collect();
        rules.retain(|rule| rule.databases != [REPLICATION]);
        let site = Site { address, networks: rules.iter().filter_map(Rule::network).collect() };
        Self { site, has_tls, rules, replication }
    }

    fn admits_replication(&self, role: &Role) -> bool {
        let admits = |rule: &Rule| rule.is_remote() && rule.is_usable_by(role) && rule.names(&role.name, REPLICATION);
        role.can_replicate && self.replication.iter().any(admits)
    }

    /// Returns the rule for a client that may or may not use TLS.
    fn rule_either_way(&self, client: &Client, origin: &Origin) -> Option<&Rule> {
        self.rule_for(client, origin, true).or_else(|| self.rule_for(client, origin, false))
    }

    async fn fetch(session: &Session, deadline: Instant) -> Result<Self, Failure> {
        let ((address, has_tls), rules) =
            tokio::try_join!(fetch_server(session, deadline), session.query_all(RULES, deadline))?;
        Ok(Self::new(address, has_tls, rules))
    }

    /// Returns the first rule that matches, unless it rejects the client. Only the server could resolve a host name, so
    /// such a rule matches unless it rejects.
    fn rule_for(&self, client: &Client, origin: &Origin, uses_tls: bool) -> Option<&Rule> {
        let covers = |rule: &Rule, address: IpAddr| {
            let is_own_machine = address.is_loopback() || self.site.address == Some(address);
            match (rule.network(), rule.address.as_deref()) {
                (Some(network), _) => network.contains(address),
                (None, Some("localhost")) => address.is_loopback(),
                (None, Some("samehost")) => is_own_machine,
                (None, Some("all")) => true,
                (None, _) => rule.method != "reject",
            }
        };
        let matches = |rule: &&Rule| {
            let is_of_origin = match (origin, rule.kind.as_str()) {
                (Origin::Socket, kind) => kind == "local",
                (_, "local" | "hostgssenc") | (Origin::Host(_), _) => false,
                (_, "hostssl") if !uses_tls => false,
                (_, "hostnossl") if uses_tls => false,
                (Origin::Address(address), _) => covers(rule, *address),
            };
            is_of_origin && rule.names(&client.user, &client.database)
        };
        self.rules.iter().find(matches).filter(|rule| rule.method != "reject")
    }

    /// True if some rule lets the role in to the database, from other machines or else from the server's own.
    fn admits(&self, role: &Role, database: &str, is_remote: bool) -> bool {
        let mut rules = self.rules.iter().filter(|rule| rule.is_remote() || !is_remote);
        rules.any(|rule| rule.is_usable_by(role) && rule.names(&role.name, database))
    }
}

async fn fetch_server(session: &Session, deadline: Instant) -> Result<(Option<IpAddr>, bool), Failure> {
    let row = session.query_all::<ServerRow>(SERVER, deadline).await?.pop();
    Ok(row.map_or((None, false), |row| (row.address.and_then(|text| text.parse().ok()), row.has_tls)))
}

/// Returns the sessions that the primary has now.
pub(super) async fn fetch_sessions(
    primary: &Session,
    standby: &Session,
    deadline: Instant,
) -> Result<Sessions, Failure> {
    let (rows, (of_primary, _), (of_standby, _)) = tokio::try_join!(
        primary.query_all::<SessionRow>(SESSIONS, deadline),
        fetch_server(primary, deadline),
        fetch_server(standby, deadline)
    )?;
    let mut sessions = Sessions { servers: of_primary.zip(of_standby), ..Sessions::default() };
    for row in rows {
        let address = row.address.and_then(|text| text.parse::<IpAddr>().ok()).map(|own| own.to_canonical());
        // The standby's agent runs PostgreSQL's own programs, which do not carry our name.
        if row.is_own_role && address.is_some() && address == of_standby {
            continue;
        }
        let origin = address.map_or(Origin::Socket, Origin::Address);
        sessions.clients.push(Client { user: row.role, database: row.database, origin, uses_tls: row.uses_tls });
    }
    Ok(sessions)
}

/// Returns the roles that only monitor the server.
pub(super) async fn fetch_monitors(primary: &Session, deadline: Instant) -> Result<Vec<String>, Failure> {
    primary.query_column(MONITORS, deadline).await
}

/// Returns what speaks against the standby's admitting the clients that were `seen`, and the primary's other logins.
pub(super) async fn objections(
    primary: &Session,
    standby: &Session,
    seen: &[Client],
    deadline: Instant,
) -> Result<Vec<Objection>, Failure> {
    let (own, other, roles, databases, unloaded) = tokio::try_join!(
        LoginRules::fetch(primary, deadline),
        LoginRules::fetch(standby, deadline),
        primary.query_all(ROLES, deadline),
        primary.query_column(DATABASES, deadline),
        standby.query_column(UNLOADED, deadline)
    )?;
    let mut objections = Pair { primary: own, standby: other, roles, databases }.objections(seen);
    if !unloaded.is_empty() {
        let text = format!(
            "the standby has not loaded {} as it is now: run `SELECT pg_reload_conf()` there, and read its log",
            unloaded.join(" and ")
        );
        objections.push(Objection { name: "reload".to_owned(), harm: None, text });
    }
    Ok(objections)
}

struct Pair {
    primary: LoginRules,
    standby: LoginRules,
    roles: Vec<Role>,
    databases: Vec<String>,
}

impl Pair {
    fn objections(&self, seen: &[Client]) -> Vec<Objection> {
        let mut objections: Vec<Objection> = seen.iter().filter_map(|client| self.check_client(client)).collect();
        let named: BTreeSet<String> = objections.iter().map(|objection| objection.name.clone()).collect();
        let is_new = |objection: &Objection| !named.contains(&objection.name);
        if self.primary.rules != self.standby.rules {
            objections.extend(self.roles.iter().filter_map(|role| self.check_role(role)).filter(is_new));
        }
        objections.extend(self.check_subnet_of_primary().into_iter().filter(is_new));
        objections.extend(self.roles.iter().filter_map(|role| self.check_replication(role)));
        objections
    }

    /// Checks the logins that the primary admits from its own subnet. Equal rules on both servers do not do for them.
    fn check_subnet_of_primary(&self) -> Vec<Objection> {
        let sites = (&self.primary.site, &self.standby.site);
        let is_of_subnet = |rule: &&Rule| rule.network().is_some_and(|network| network.is_only_of_primary(sites));
        let rules: Vec<&Rule> = self.primary.rules.iter().filter(is_of_subnet).collect();
        let Some(origin) = self.primary.site.address.map(Origin::Address) else { return Vec::new() };
        let check = |role: &Role, database: &String| {
            let own = rules.iter().find(|rule| rule.is_usable_by(role) && rule.names(&role.name, database))?;
            let client =
                Client { user: role.name.clone(), database: database.clone(), origin: origin.clone(), uses_tls: false };
            let rule_for = |origin: &Origin| self.standby.rule_either_way(&client, origin);
            if admission(&origin, sites, rule_for) != Admission::OnlyFromLostNetwork {
                return None;
            }
            let (name, Network { address, bits }) = (&role.name, own.network()?);
            let text = format!(
                "the standby's pg_hba.conf admits {name} to {database} only from {address}/{bits}, the primary's network: add its own"
            );
            Some(Mismatch::Subnet.doubt(name, text))
        };
        self.roles.iter().filter_map(|role| self.databases.iter().find_map(|name| check(role, name))).collect()
    }

    fn check_client(&self, client: &Client) -> Option<Objection> {
        let Client { user, database, origin, uses_tls } = client;
        // A client that the primary no longer admits has been retired.
        let role = self.roles.iter().find(|role| role.name == *user)?;
        let own = self.primary.rule_for(client, origin, *uses_tls).filter(|rule| rule.is_usable_by(role))?;
        // By default a client takes TLS where a server offers it, and goes without elsewhere.
        let may_use_tls = self.standby.has_tls && (*uses_tls || !self.primary.has_tls);
        let rule_for = |origin: &Origin| {
            let with_tls = if may_use_tls { self.standby.rule_for(client, origin, true) } else { None };
            with_tls.or_else(|| self.standby.rule_for(client, origin, false))
        };
        let who = format!("{user}, which logs in to {database} from {origin}");
        match admission(origin, (&self.primary.site, &self.standby.site), rule_for) {
            Admission::By(rule) if !rule.asks_no_more_than(own, role) => Some(Mismatch::Method.doubt(
                user,
                format!(
                    "the standby's pg_hba.conf has another method or other options for {who}: {}, and {} there",
                    own.method, rule.method
                ),
            )),
            Admission::By(rule) => {
                let is_new = |name: &&str| self.primary.rules.iter().all(|own| own.host_name() != Some(*name));
                let name = rule.host_name().filter(|name| is_new(name) && own.host_name().is_none())?;
                Some(
                    Mismatch::Subnet
                        .doubt(user, format!("only the standby can tell whether its rule for {name} admits {who}")),
                )
            }
            Admission::OnlyFromLostNetwork => Some(Mismatch::Subnet.doubt(
                user,
                format!("the standby's pg_hba.conf admits {who}, only from the primary's network or from single machines: add its own subnet"),
            )),
            Admission::Refused if origin.is_local() && self.has_counterpart(role) => None,
            Admission::Refused => {
                Some(Mismatch::Missing.refusal(user, format!("its pg_hba.conf lacks a rule for {who}")))
            }
        }
    }

    /// Checks a login that may never have been seen.
    fn check_role(&self, role: &Role) -> Option<Objection> {
        let lacks_rule = |database: &&String| {
            let lacks = |is_remote| {
                self.primary.admits(role, database, is_remote) && !self.standby.admits(role, database, is_remote)
            };
            lacks(true) || (lacks(false) && !self.has_counterpart(role)) || self.refuses_some_network(role, database)
        };
        let (name, database) = (&role.name, self.databases.iter().find(lacks_rule)?);
        Some(
            Mismatch::Missing
                .doubt(name, format!("the standby's pg_hba.conf lacks the rule that lets {name} in to {database}")),
        )
    }

    /// True if the primary lets the role in from some network, and the standby's rules refuse it from there, and from
    /// wherever it would run after a move.
    fn refuses_some_network(&self, role: &Role, database: &str) -> bool {
        let refuses = |rule: &Rule| {
            let Some(network) = rule.network() else { return false };
            // A rule for the standby's own machine is for its maintenance.
            if Some(network.address) == self.standby.site.address {
                return false;
            }
            // If the rule spans both regions, a subnet outside it is not the other region's.
            let mut site = self.standby.site.clone();
            if site.address.is_some_and(|address| network.contains(address)) {
                site.networks.retain(|own| network.contains(own.address));
            }
            let sites = (&self.primary.site, &site);
            let address = self.primary.site.address.filter(|own| network.contains(*own)).unwrap_or(network.address);
            let (user, origin) = (role.name.clone(), Origin::Address(address));
            let client = Client { user, database: database.to_owned(), origin, uses_tls: false };
            let rule_for = |origin: &Origin| self.standby.rule_either_way(&client, origin);
            self.primary.rule_either_way(&client, &client.origin).is_some()
                && admission(&client.origin, sites, rule_for) == Admission::Refused
        };
        let is_its = |rule: &&Rule| rule.is_remote() && rule.is_usable_by(role) && rule.names(&role.name, database);
        self.primary.rules.iter().filter(is_its).any(refuses)
    }

    /// Checks the login of a backup tool or of a further standby.
    fn check_replication(&self, role: &Role) -> Option<Objection> {
        let name = &role.name;
        (self.primary.admits_replication(role) && !self.standby.admits_replication(role)).then(|| Objection {
            name: format!("replication by {name}"),
            harm: None,
            text: format!("the standby's pg_hba.conf lacks the `replication` rule for {name}"),
        })
    }

    /// True for a monitor, if the standby admits another one in its place.
    fn has_counterpart(&self, role: &Role) -> bool {
        let is_of_standby = |other: &Role| {
            let mut databases = self.databases.iter();
            databases.any(|name| self.standby.admits(other, name, false) && !self.primary.admits(other, name, false))
        };
        role.is_monitor && self.roles.iter().any(|other| other.is_monitor && is_of_standby(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each rule is `kind database user network method`, and networks have 16 bits.
    fn server(address: &str, rules: &str) -> LoginRules {
        let rule = |line: &str| {
            let [kind, database, user, network, method] = line.split(' ').collect::<Vec<_>>()[..] else {
                panic!("{line}")
            };
            Rule {
                kind: kind.into(),
                address: Some(network.into()),
                netmask: Some("255.255.0.0".into()),
                method: method.into(),
                options: String::new(),
                users: vec![user.into()],
                databases: vec![database.into()],
            }
        };
        LoginRules::new(address.parse().ok(), true, rules.split("; ").map(rule).collect())
    }

    #[test]
    fn standby_must_admit_each_client_from_where_it_will_run() {
        let (broken, not_proved) = (Some(true), Some(false));
        for (from, standby, expected) in [
            (Some("10.1.7.7"), "host all all 10.2.0.0 md5; local all all - peer", None),
            (Some("10.1.7.7"), "host all all 10.1.0.0 md5; local all all - peer", not_proved),
            (Some("10.1.7.7"), "host all all 10.2.0.0 ldap; local all all - peer", not_proved),
            (Some("10.1.7.7"), "host blog all 10.2.0.0 md5; local all all - peer", broken),
            (Some("10.1.7.7"), "hostssl all all 10.2.0.0 md5; local all all - peer", broken),
            (Some("10.1.7.7"), "host all web 10.2.0.0 reject; host all all 10.2.0.0 md5; local all all - peer", broken),
            (Some("socket"), "host all all 10.2.0.0 md5", broken),
            (None, "local all all - peer", not_proved),
            (None, "host all all 10.1.0.0 scram-sha-256; local all all - peer", not_proved),
            (None, "host all web 10.2.0.0 md5; local all all - peer", None),
            (None, "host all web 10.2.0.0 reject; host all all 10.2.0.0 md5; local all all - peer", not_proved),
        ] {
            let role = |name: &str, has_password| Role {
                name: name.into(),
                has_password,
                has_scram: true,
                can_replicate: false,
                is_monitor: false,
            };
            let pair = Pair {
                primary: server("10.1.0.1", "host all all 10.1.0.0 scram-sha-256; local all all - peer"),
                standby: server("10.2.0.1", standby),
                roles: vec![role("web", true), role("expired", false)],
                databases: vec!["shop".into()],
            };
            let origin = from.map(|text| text.parse().map_or(Origin::Socket, Origin::Address));
            let seen =
                origin.map(|origin| Client { user: "web".into(), database: "shop".into(), origin, uses_tls: false });
            let objections = pair.objections(seen.as_slice());
            // Without a password, a role can use only the local rule.
            assert!(objections.len() <= 1 || !standby.contains("local"), "{standby}: {objections:?}");
            assert_eq!(objections.first().map(|own| own.harm.is_some()), expected, "{standby}: {objections:?}");
        }
    }

    #[test]
    fn standby_needs_the_replication_rule_of_a_backup_tool() {
        let own = "host all all 10.0.0.0 md5; host replication barman 10.7.0.0 md5";
        for (standby, expected) in [(own, 0), ("host all all 10.0.0.0 md5", 1)] {
            let barman = Role {
                name: "barman".into(),
                has_password: true,
                has_scram: true,
                can_replicate: true,
                is_monitor: false,
            };
            let (primary, databases) = (server("10.1.0.1", own), vec!["shop".into()]);
            let pair = Pair { primary, standby: server("10.2.0.1", standby), roles: vec![barman], databases };
            assert_eq!(pair.objections(&[]).len(), expected, "{standby}");
        }
    }
}
