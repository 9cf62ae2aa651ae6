//! The faults that can be injected, their packet rules, and their meaning for the ground truth.

use std::fmt;
use std::time::Duration;

use super::topology::{ANCHORS, Node, Site, VANTAGES};

/// Drops packets from any node in `from` to any node in `to`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    pub from: Vec<Node>,
    pub to: Vec<Node>,
    /// Percentage of packets dropped; 100 is a partition.
    pub percent: u8,
}

/// The two ends of a faulty link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkEnds {
    /// All nodes of one site and all nodes of another.
    Sites(Site, Site),
    /// A vantage and the primary that it probes.
    Target(Node),
    /// The daemon and a witness that it polls.
    Vote(Node),
    /// A client and the primary.
    Client(u8),
    /// A vantage and all anchors.
    Anchors(Node),
}

/// The packets that a faulty link drops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropMode {
    /// Packets from the first side: an asymmetric partition.
    Forward,
    /// Packets from the second side: an asymmetric partition.
    Reverse,
    /// All packets.
    Both,
    /// This percentage of packets in each direction.
    Loss(u8),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// A faulty link. The primary keeps serving, so this is never a reason to fail over.
    Link(LinkEnds, DropMode),
    /// A node other than the primary is cut off from all others.
    Isolated(Node),
    /// The primary's processes received SIGKILL: an outage.
    Killed,
    /// The primary's processes received SIGSTOP: an outage.
    Frozen,
    /// The primary's region is cut off from all other nodes: an outage.
    CutOff(DropMode),
}

/// A scheduled fault, with times relative to the start of its episode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fault {
    pub kind: FaultKind,
    pub from: Duration,
    pub until: Duration,
}

impl LinkEnds {
    /// Returns the nodes on each side.
    pub fn sides(self) -> (Vec<Node>, Vec<Node>) {
        match self {
            Self::Sites(first, second) => (first.nodes(), second.nodes()),
            Self::Target(vantage) => (vec![vantage], vec![Node::Primary]),
            Self::Vote(witness) => (vec![Node::Daemon], vec![witness]),
            Self::Client(number) => (vec![Node::Client(number)], vec![Node::Primary]),
            Self::Anchors(vantage) => (vec![vantage], (0..ANCHORS).map(Node::Anchor).collect()),
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Sites(..) => "region – region",
            Self::Target(_) => "vantage – target",
            Self::Vote(_) => "daemon – witness",
            Self::Client(_) => "client – region",
            Self::Anchors(_) => "vantage – anchors",
        }
    }
}

impl DropMode {
    fn label(self) -> &'static str {
        match self {
            Self::Forward | Self::Reverse => "one way",
            Self::Both => "both ways",
            Self::Loss(_) => "loss",
        }
    }
}

impl FaultKind {
    /// Returns the label of this kind in the report table.
    pub fn label(self) -> String {
        match self {
            Self::Link(ends, mode) => format!("{}, {}", ends.label(), mode.label()),
            Self::Isolated(_) => "node isolated".to_owned(),
            Self::Killed => "outage: killed".to_owned(),
            Self::Frozen => "outage: frozen".to_owned(),
            Self::CutOff(mode) => format!("outage: region cut off, {}", mode.label()),
        }
    }

    /// Returns true if the primary really stops serving.
    pub fn is_outage(self) -> bool {
        matches!(self, Self::Killed | Self::Frozen | Self::CutOff(_))
    }

    /// Returns true for a partition in only one direction.
    pub fn is_asymmetric(self) -> bool {
        matches!(self, Self::Link(_, DropMode::Forward | DropMode::Reverse))
    }

    /// Returns the packet rules that implement this fault.
    pub fn rules(self) -> Vec<Rule> {
        let ((first, second), mode) = match self {
            Self::Link(ends, mode) => (ends.sides(), mode),
            Self::Isolated(node) => {
                let others = Node::all().into_iter().filter(|second| *second != node).collect();
                ((vec![node], others), DropMode::Both)
            }
            Self::CutOff(mode) => ((Site::A.nodes(), Site::A.other_nodes()), mode),
            Self::Killed | Self::Frozen => return Vec::new(),
        };
        let rule = |from: &[Node], to: &[Node], percent| Rule { from: from.to_vec(), to: to.to_vec(), percent };
        match mode {
            DropMode::Forward => vec![rule(&first, &second, 100)],
            DropMode::Reverse => vec![rule(&second, &first, 100)],
            DropMode::Both => vec![rule(&first, &second, 100), rule(&second, &first, 100)],
            DropMode::Loss(percent) => vec![rule(&first, &second, percent), rule(&second, &first, percent)],
        }
    }

    /// Returns true if the fault affects traffic between these nodes in either direction.
    pub fn affects(self, first: Node, second: Node) -> bool {
        let covers = |rule: &Rule, from, to| rule.from.contains(&from) && rule.to.contains(&to);
        self.rules().iter().any(|rule| covers(rule, first, second) || covers(rule, second, first))
    }

    /// Returns the vantages that this fault cuts off from the primary while it still serves.
    pub fn blinded_vantages(self) -> Vec<Node> {
        let is_blinded = |vantage: &Node| !self.is_outage() && self.affects(*vantage, Node::Primary);
        VANTAGES.into_iter().filter(is_blinded).collect()
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Link(LinkEnds::Sites(first, second), mode) => {
                write!(f, "region {first:?} – region {second:?}, {mode:?}")
            }
            Self::Link(LinkEnds::Target(vantage), mode) => write!(f, "{vantage} – primary, {mode:?}"),
            Self::Link(LinkEnds::Vote(witness), mode) => write!(f, "daemon – {witness}, {mode:?}"),
            Self::Link(LinkEnds::Client(number), mode) => write!(f, "client {number} – primary, {mode:?}"),
            Self::Link(LinkEnds::Anchors(vantage), mode) => write!(f, "{vantage} – anchors, {mode:?}"),
            Self::Isolated(node) => write!(f, "{node} isolated"),
            Self::Killed => f.write_str("primary killed"),
            Self::Frozen => f.write_str("primary frozen"),
            Self::CutOff(mode) => write!(f, "region A cut off, {mode:?}"),
        }
    }
}

/// Returns true if a quorum can detect an outage under these faults. That requires the daemon and at least one witness
/// to reach each other, an anchor each, and the backup.
pub fn quorum_can_detect(faults: &[FaultKind]) -> bool {
    let is_connected = |first, second| !faults.iter().any(|fault| fault.affects(first, second));
    let can_observe = |vantage| {
        let anchor = (0..ANCHORS).any(|number| is_connected(vantage, Node::Anchor(number)));
        anchor && is_connected(vantage, Node::Backup)
    };
    can_observe(Node::Daemon)
        && [Node::East, Node::Eu].into_iter().any(|witness| can_observe(witness) && is_connected(Node::Daemon, witness))
}
