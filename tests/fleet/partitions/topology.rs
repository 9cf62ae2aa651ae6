//! The test topology: the nodes, each in its own network namespace, and the sites that fail together. Cluster tests use
//! a separate network ([`super::super::inject::netns`]).

use std::net::Ipv4Addr;

/// Number of clients.
pub const CLIENTS: u8 = 5;
/// Number of anchors. One that responds is enough.
pub const ANCHORS: u8 = 2;

/// One machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Node {
    /// Serves the clients: the application and a test double for its database.
    Primary,
    /// The witness in the primary's region.
    East,
    /// Would serve the clients after a failover.
    Backup,
    /// `failoverd run`, in the backup's region.
    Daemon,
    /// The witness outside both regions.
    Eu,
    /// Sends requests to the primary, as customers do.
    Client(u8),
    /// Always responds, unless the sender is cut off.
    Anchor(u8),
    /// A member of a daemon cluster.
    Member(u8),
    /// The cluster's state store.
    Store,
}

/// The node's name in firewall rules, certificates and tables.
impl std::fmt::Display for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Primary => f.write_str("primary"),
            Self::East => f.write_str("witness east"),
            Self::Backup => f.write_str("backup"),
            Self::Daemon => f.write_str("daemon"),
            Self::Eu => f.write_str("witness eu"),
            Self::Client(number) => write!(f, "client {number}"),
            Self::Anchor(number) => write!(f, "anchor {number}"),
            Self::Member(number) => write!(f, "member {number}"),
            Self::Store => f.write_str("store"),
        }
    }
}

/// The three vantages.
pub const VANTAGES: [Node; 3] = [Node::Daemon, Node::East, Node::Eu];

impl Node {
    /// Returns all nodes of the two-region topology.
    pub fn all() -> Vec<Self> {
        let fixed = [Self::Primary, Self::East, Self::Backup, Self::Daemon, Self::Eu];
        let clients = (0..CLIENTS).map(Self::Client);
        fixed.into_iter().chain(clients).chain((0..ANCHORS).map(Self::Anchor)).collect()
    }

    fn number(self) -> u8 {
        match self {
            Self::Primary => 1,
            Self::East => 2,
            Self::Backup => 3,
            Self::Daemon => 4,
            Self::Eu => 5,
            Self::Client(number) => 10 + number,
            Self::Anchor(number) => 20 + number,
            Self::Member(number) => 30 + number,
            Self::Store => 40,
        }
    }

    /// Returns the node's address, which exists only inside the namespaces.
    pub fn address(self) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, self.number(), 2)
    }

    /// Returns the router's address on the node's link.
    pub fn gateway(self) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, self.number(), 1)
    }

    /// Returns the name of the node's interface on the router.
    pub fn interface_name(self) -> String {
        format!("n{}", self.number())
    }
}

/// A group of nodes that share their fate when the network between regions fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Site {
    /// The primary's region, with one of the clients.
    A,
    /// The backup's region, with one of the clients.
    B,
    /// A third region, with one of the clients.
    C,
    /// Everything else: two clients, and the anchors.
    Internet,
}

impl Site {
    /// Returns the nodes at this site.
    pub fn nodes(self) -> Vec<Node> {
        match self {
            Self::A => vec![Node::Primary, Node::East, Node::Client(0)],
            Self::B => vec![Node::Backup, Node::Daemon, Node::Client(1)],
            Self::C => vec![Node::Eu, Node::Client(2)],
            Self::Internet => vec![Node::Client(3), Node::Client(4), Node::Anchor(0), Node::Anchor(1)],
        }
    }

    /// Returns the nodes at all other sites.
    pub fn other_nodes(self) -> Vec<Node> {
        let local = self.nodes();
        Node::all().into_iter().filter(|node| !local.contains(node)).collect()
    }
}
