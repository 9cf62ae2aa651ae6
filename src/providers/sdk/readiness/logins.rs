//! Remembers who logs in to a primary, and works out from where each client would log in after a move.
//!
//! Only names and addresses are kept. A password's hash is compared by the database's own module, and never leaves it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Instant;

use serde::{Deserialize, Serialize};

use super::description::{Comparison, Harm, Objection};
use super::{CLIENT_BESIDE_STANDBY, COMPARED};
use crate::sdk::action::phases::run_blocking;
use crate::sdk::clients::Clients;
use crate::sdk::config::SecretText;
use crate::sdk::failure::one_line;
use crate::sdk::hex;
use crate::sdk::host::private_file;
use model::Finding;

const MAX_CLIENTS: usize = 256;
/// A client is forgotten after this many days without a session. A weekly job is still known.
const MAX_IDLE_DAYS: i64 = 8;

/// From where a client logs in.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Origin {
    #[display("the local socket")]
    Socket,
    #[display("{_0}")]
    Address(IpAddr),
    /// The server shows a host name in place of the address.
    #[display("{_0}")]
    Host(String),
}

impl Origin {
    /// True on the server's own machine, whatever that server is.
    pub(crate) fn is_local(&self) -> bool {
        match self {
            Self::Socket => true,
            Self::Address(address) => address.is_loopback(),
            Self::Host(_) => false,
        }
    }
}

/// A client that has had a session with the primary.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Client {
    pub(crate) user: String,
    /// Empty if no rule of the server depends on it.
    pub(crate) database: String,
    pub(crate) origin: Origin,
    pub(crate) uses_tls: bool,
}

impl Client {
    /// The machines of one subnet count as one client, so that a fleet of pods does not push the others out.
    fn key(&self) -> Self {
        let origin = match self.origin {
            Origin::Address(address) => Origin::Address(Network::around(address).address),
            ref other => other.clone(),
        };
        Self { origin, ..self.clone() }
    }
}

/// The way in which a login differs on the standby. Each is accepted by itself, so that accepting a user's lesser rights
/// does not hide that it has another password later.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Mismatch {
    /// It has no rule or account.
    Missing,
    Password,
    Rights,
    Method,
    /// It is admitted only from the primary's network.
    Subnet,
}

impl Mismatch {
    /// Returns the objection that the standby would refuse a client that was seen.
    pub(crate) fn refusal(self, user: &str, text: String) -> Objection {
        Objection { harm: Some(Harm::LOGINS), ..self.doubt(user, text) }
    }

    /// Returns the objection that the standby may refuse a login.
    pub(crate) fn doubt(self, user: &str, text: String) -> Objection {
        let name = match self {
            Self::Missing => format!("login {user}"),
            Self::Password => format!("password of {user}"),
            Self::Rights => format!("rights of {user}"),
            Self::Method => format!("method of {user}"),
            Self::Subnet => format!("subnet of {user}"),
        };
        Objection { name, harm: None, text }
    }
}

/// The sessions that a primary has now.
#[derive(Default)]
pub(crate) struct Sessions {
    pub(crate) clients: Vec<Client>,
    /// Those of the clients that only monitor the server.
    pub(crate) monitors: Vec<Client>,
    /// The addresses of the primary and of its standby.
    pub(crate) servers: Option<(IpAddr, IpAddr)>,
}

impl Sessions {
    /// Takes in the clients that were seen earlier. A pool closes its idle connections, and keeps its addresses.
    pub(crate) fn with_remembered(self, seen: &[Client], monitoring_users: &[String]) -> Self {
        let monitors = seen.iter().filter(|client| monitoring_users.contains(&client.user)).cloned().collect();
        Self { clients: seen.to_vec(), monitors, ..self }
    }

    /// Returns a finding for each user that logs in from the standby's network.
    ///
    /// That is the standby region's application. It would outlive the primary, and its health check passes until then
    /// even if it has no other address of the database. The daemon knows whether a move changes a name for it.
    pub(crate) fn beside_standby(&self, comparison: &Comparison<'_>) -> Vec<Finding> {
        let Some((primary, standby)) = self.servers else { return Vec::new() };
        let mut by_user = BTreeMap::new();
        for client in self.clients.iter().filter(|client| !client.origin.is_local() && !self.monitors.contains(client))
        {
            if matches!(client.origin, Origin::Address(address) if is_beside(address, standby, primary)) {
                by_user.entry(one_line(&client.user)).or_insert(&client.origin);
            }
        }
        let finding = |(user, origin): (String, &Origin)| {
            Finding::ready(format!("{} (client {user} from {origin})", comparison.subject), comparison.aspect)
                .with_measurement(CLIENT_BESIDE_STANDBY, user)
                .with_measurement(COMPARED, "1 value")
        };
        by_user.into_iter().take(MAX_CLIENTS).map(finding).collect()
    }
}

/// True if the address is that of `server`, or lies with it in a network of a usual size that the `other` is not in.
fn is_beside(address: IpAddr, server: IpAddr, other: IpAddr) -> bool {
    let sizes = if server.is_ipv4() { [16, 24, 32] } else { [56, 64, 128] };
    let networks = sizes.map(|bits| Network { address: server, bits });
    networks.iter().any(|network| network.contains(address) && !network.contains(other))
}

/// Each client with the day on which it was last seen.
type Memory = Vec<(Client, i64)>;

fn merge(memory: &Memory, present: Vec<Client>, today: i64) -> Memory {
    let recent = memory.iter().filter(|(_, day)| today - day <= MAX_IDLE_DAYS);
    let mut by_key: BTreeMap<Client, (Client, i64)> = recent.map(|entry| (entry.0.key(), entry.clone())).collect();
    for client in present {
        let entry = by_key.entry(client.key()).or_insert((client.clone(), today));
        if entry.1 != today {
            *entry = (client, today);
        }
    }
    let mut merged: Memory = by_key.into_values().collect();
    merged.sort_by_key(|(_, day)| -day);
    merged.truncate(MAX_CLIENTS);
    merged
}

fn update_file(file: &Path, present: Vec<Client>, today: i64) -> Memory {
    let stored: Memory = std::fs::read(file).ok().and_then(|own| serde_json::from_slice(&own).ok()).unwrap_or_default();
    let merged = merge(&stored, present, today);
    // `readiness --local` may run as root, whose files the daemon could not replace.
    let owner = file.ancestors().skip(1).find_map(|folder| folder.metadata().ok()).map(|folder| folder.uid());
    if merged != stored && owner == Some(rustix::process::geteuid().as_raw()) {
        let written = (file.parent().map_or(Ok(()), std::fs::create_dir_all))
            .and_then(|()| private_file::replace(file, &serde_json::to_vec(&merged)?));
        if let Err(error) = written {
            tracing::debug!(file = %file.display(), %error, "the clients of a database are not remembered");
        }
    }
    merged
}

/// Adds the `present` clients of a server to those that were seen before, and returns them all.
pub(crate) async fn remember(
    clients: &Clients,
    server: &SecretText,
    present: Vec<Client>,
    deadline: Instant,
) -> Vec<Client> {
    let today = jiff::Timestamp::now().as_second() / 86_400;
    let mut memory = merge(&Memory::new(), present.clone(), today);
    if let Some(directory) = &clients.home().capacity {
        let file = directory.join(format!("{}.clients", hex::sha256_prefix(server.to_string(), 12)));
        memory = run_blocking(deadline, move || update_file(&file, present, today)).await.unwrap_or(memory);
    }
    memory.into_iter().map(|(client, _)| client).collect()
}

/// The addresses that a login rule admits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Network {
    pub(crate) address: IpAddr,
    pub(crate) bits: u32,
}

impl Network {
    pub(crate) fn with_mask(address: IpAddr, mask: IpAddr) -> Self {
        Self { address, bits: left_aligned(mask).leading_ones() }
    }

    /// Returns the usual subnet of an address.
    fn around(address: IpAddr) -> Self {
        match address {
            IpAddr::V4(own) => Self { address: IpAddr::V4((own.to_bits() & !0xff).into()), bits: 24 },
            IpAddr::V6(own) => Self { address: IpAddr::V6((own.to_bits() >> 64 << 64).into()), bits: 64 },
        }
    }

    /// False for a single machine.
    fn is_subnet(self) -> bool {
        self.bits < if self.address.is_ipv4() { 32 } else { 128 }
    }

    /// True for a subnet that has the primary and not its standby. Whoever logs in from it is lost with the primary.
    pub(crate) fn is_only_of_primary(self, (primary, standby): (&Site, &Site)) -> bool {
        let servers = primary.address.zip(standby.address);
        self.is_subnet()
            && servers.is_some_and(|(own, other)| !own.is_loopback() && self.contains(own) && !self.contains(other))
    }

    pub(crate) fn contains(self, address: IpAddr) -> bool {
        self.address.is_ipv4() == address.is_ipv4() && shared_bits(self.address, address) >= self.bits
    }
}

fn left_aligned(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(own) => u128::from(own.to_bits()) << 96,
        IpAddr::V6(own) => own.to_bits(),
    }
}

fn shared_bits(one: IpAddr, other: IpAddr) -> u32 {
    if one.is_ipv4() == other.is_ipv4() { (left_aligned(one) ^ left_aligned(other)).leading_zeros() } else { 0 }
}

/// One server's address, and the networks that its login rules name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Site {
    pub(crate) address: Option<IpAddr>,
    pub(crate) networks: Vec<Network>,
}

/// Whether the standby has a rule for a client, from where that will run.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Admission<Rule> {
    By(Rule),
    /// Only from its present address, which seems to lie in the primary's region, or from a machine that may be another's.
    OnlyFromLostNetwork,
    Refused,
}

/// Asks `rule_for` about each address that the client may have after the loss of the primary's region.
///
/// Nothing says in which region an address lies. One that shares more leading bits with the primary than with the standby
/// is taken to be lost with it. Its successor has an address that nobody knows yet, so any network counts that is nearer
/// to the standby. Each region may list its own subnets, so a subnet also counts that the standby names in place of the
/// client's. One that it names beside it, or a single machine elsewhere, is for somebody else, such as an administrator. A
/// single machine beside the standby counts only if the primary lists the client by itself too: it may be a bastion.
pub(crate) fn admission<Rule>(
    origin: &Origin,
    (primary, standby): (&Site, &Site),
    rule_for: impl Fn(&Origin) -> Option<Rule>,
) -> Admission<Rule> {
    let (Origin::Address(address), false) = (origin, origin.is_local()) else {
        return rule_for(origin).map_or(Admission::Refused, Admission::By);
    };
    let is_nearer = |address: IpAddr, site: &Site, other: &Site| {
        site.address
            .zip(other.address)
            .is_some_and(|(own, other)| shared_bits(address, own) > shared_bits(address, other))
    };
    let is_lost = is_nearer(*address, primary, standby);
    let is_admitted_where_it_is = rule_for(origin).is_some();
    let is_successor = |network: &&Network| {
        let is_own = !primary.networks.contains(network)
            && !network.contains(*address)
            && !primary.address.is_some_and(|own| network.contains(own));
        if network.address.is_loopback() {
            false
        } else if is_nearer(network.address, standby, primary) {
            is_lost || is_own
        } else {
            is_own && network.is_subnet() && !is_admitted_where_it_is
        }
    };
    let is_listed_alone = primary.networks.iter().any(|network| !network.is_subnet() && network.contains(*address));
    let (successors, machines): (Vec<&Network>, Vec<&Network>) =
        standby.networks.iter().filter(is_successor).partition(|network| network.is_subnet() || is_listed_alone);
    let rule_at = |address: IpAddr| rule_for(&Origin::Address(address));
    let expected_at = if is_lost { standby.address } else { Some(*address) };
    match expected_at.into_iter().chain(successors.iter().map(|network| network.address)).find_map(rule_at) {
        Some(rule) => Admission::By(rule),
        None if is_admitted_where_it_is || machines.iter().any(|machine| rule_at(machine.address).is_some()) => {
            Admission::OnlyFromLostNetwork
        }
        None => Admission::Refused,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(user: &str, address: &str) -> Client {
        let origin = Origin::Address(address.parse().unwrap());
        Client { user: user.into(), database: String::new(), origin, uses_tls: false }
    }

    #[test]
    fn memory_is_bounded_and_outlasts_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("capacity/server.clients");
        let pods = (1..200).map(|host| client("web", &format!("10.1.1.{host}")));
        assert_eq!(update_file(&file, pods.chain([client("job", "10.1.1.9")]).collect(), 0).len(), 2);
        assert_eq!(update_file(&file, vec![client("web", "10.1.1.7")], 8).len(), 2);
        assert_eq!(update_file(&file, Vec::new(), 9), [(client("web", "10.1.1.7"), 8)]);
        let many = (0..1000).map(|number| client(&format!("user{number}"), "10.1.1.1"));
        assert_eq!(update_file(&file, many.collect(), 9).len(), MAX_CLIENTS);
    }

    #[test]
    fn only_an_application_in_the_network_of_the_standby_is_named() {
        let comparison = Comparison { subject: "db", aspect: model::Aspect::Matches, impact_of: |_| unreachable!() };
        for (from, primary, standby, is_named) in [
            ("10.2.7.7", "10.1.0.5", "10.2.0.5", true),
            ("10.9.2.7", "10.9.1.5", "10.9.2.5", true),
            ("10.9.1.6", "10.9.1.5", "10.9.1.6", true),
            ("10.9.1.7", "10.9.1.5", "10.9.1.6", false),
            ("10.3.0.7", "10.1.0.5", "10.2.0.5", false),
            ("10.1.0.7", "10.1.0.5", "10.2.0.5", false),
            ("10.1.0.5", "10.1.0.5", "10.1.0.5", false),
            ("127.0.0.2", "127.0.0.1", "127.0.0.2", false),
        ] {
            let sessions = Sessions {
                clients: vec![client("web", from), client("exporter", from)],
                monitors: vec![client("exporter", from)],
                servers: primary.parse().ok().zip(standby.parse().ok()),
            };
            assert_eq!(sessions.beside_standby(&comparison).len(), usize::from(is_named), "{from}, {standby}");
            let idle = Sessions { servers: sessions.servers, ..Sessions::default() };
            let idle = idle.with_remembered(&sessions.clients, &["exporter".to_owned()]);
            assert_eq!(idle.beside_standby(&comparison).len(), usize::from(is_named), "{from}, {standby}, idle");
        }
    }

    #[test]
    fn client_beside_the_primary_needs_a_rule_for_the_other_region() {
        let network = |text: &str| {
            let (address, bits) = text.split_once('/').unwrap();
            Network { address: address.parse().unwrap(), bits: bits.parse().unwrap() }
        };
        let site = |address: &str, rules: &str| Site {
            address: address.parse().ok(),
            networks: rules.split(' ').map(network).collect(),
        };
        for (from, own, other, expected) in [
            ("10.1.1.7", "10.0.0.0/8", "10.0.0.0/8", Admission::By(())),
            ("10.1.1.7", "10.1.1.0/24", "10.2.7.0/24", Admission::By(())),
            ("10.1.1.7", "10.1.1.0/24", "172.16.0.0/16", Admission::By(())),
            ("10.1.1.7", "10.1.1.0/24", "10.1.1.0/24", Admission::OnlyFromLostNetwork),
            ("10.1.1.7", "10.1.1.0/24", "10.1.0.0/16", Admission::OnlyFromLostNetwork),
            ("10.1.1.7", "10.1.1.0/24", "10.1.1.0/24 192.168.0.0/24", Admission::OnlyFromLostNetwork),
            ("10.1.1.7", "10.1.1.0/24", "10.1.1.0/24 10.2.7.0/24", Admission::By(())),
            ("10.1.1.7", "10.1.1.0/24", "192.168.0.7/32", Admission::Refused),
            ("10.1.1.7", "10.1.1.0/24", "10.1.1.0/24 10.2.7.200/32", Admission::OnlyFromLostNetwork),
            ("10.1.1.7", "10.1.1.0/24", "10.2.7.200/32", Admission::OnlyFromLostNetwork),
            ("10.1.1.7", "10.1.1.7/32", "10.2.7.7/32", Admission::By(())),
            ("10.1.1.7", "10.1.1.0/24", "127.0.0.1/32", Admission::Refused),
            ("192.0.2.7", "192.0.2.0/24", "192.0.2.0/24", Admission::By(())),
        ] {
            let admits = |address: IpAddr| other.split(' ').any(|rule| network(rule).contains(address));
            let rule_for = |origin: &Origin| matches!(origin, Origin::Address(at) if admits(*at)).then_some(());
            let sites = (&site("10.1.5.1", own), &site("10.2.5.1", other));
            assert_eq!(admission(&client("web", from).origin, sites, rule_for), expected, "{from}, {own}, {other}");
        }
    }
}
