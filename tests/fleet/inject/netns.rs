//! Runs each daemon in its own network namespace and the store in another, so that a firewall can drop individual
//! packets between them.
//!
//! ```text
//!   member 0 ──┐
//!   member 1 ──┼─ router (nftables) ── store: a proxy to each member of the etcd cluster
//!   member 2 ──┘
//! ```
//! The other fixtures stay on the host's loopback interface. A daemon reaches them without loss through a gateway: a
//! proxy that listens on the same port on the daemon's own loopback. The host's network is not changed, and there is no
//! route out of a namespace.

use std::collections::BTreeSet;
use std::fs::File;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;

use anyhow::{Context, Result};
use regex::Regex;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::inject::proxy::{Endpoint, Mode, Proxy};
use crate::partitions::fault::Rule;
use crate::partitions::net::Network;
use crate::partitions::topology::Node;

/// A handle to a network namespace, in which this process can create sockets.
#[derive(Clone)]
pub struct Namespace(Arc<File>);

impl Namespace {
    /// Opens the network namespace of a process.
    pub fn for_process(pid: i32) -> Result<Self> {
        let path = format!("/proc/{pid}/ns/net");
        Ok(Self(Arc::new(File::open(&path).with_context(|| path)?)))
    }

    /// Runs `operation` inside the namespace. Uses a new thread, because a thread that enters a namespace stays in it.
    pub fn enter<T: Send>(&self, operation: impl FnOnce() -> std::io::Result<T> + Send) -> std::io::Result<T> {
        let run_inside = || {
            move_into_link_name_space(self.0.as_fd(), Some(LinkNameSpaceType::Network))?;
            operation()
        };
        std::thread::scope(|scope| scope.spawn(run_inside).join()).map_err(|_| std::io::Error::other("it panicked"))?
    }
}

/// A network with one namespace per daemon and one for the store.
pub struct NamespacedNetwork {
    network: Network,
    gateways: Vec<(usize, Proxy)>,
}

/// The direction in which packets are dropped.
#[derive(Clone, Copy, Debug)]
pub enum Direction {
    /// From the members to the store.
    ToStore,
    /// From the store to the members.
    FromStore,
}

/// Returns the node of a member. Clusters are small, so the index fits in a `u8`.
fn member_node(index: usize) -> Node {
    Node::Member(u8::try_from(index).unwrap_or(u8::MAX))
}

impl NamespacedNetwork {
    /// Creates the network for the given number of members.
    pub async fn start(members: usize) -> Result<Self> {
        let nodes: Vec<Node> = (0..members).map(member_node).chain([Node::Store]).collect();
        Ok(Self { network: Network::new(&nodes).await?, gateways: Vec::new() })
    }

    /// Gives a daemon access to every host loopback address that appears in `contents`.
    pub async fn open_gateways(&mut self, index: usize, contents: &[String]) -> Result<()> {
        let address = Regex::new(r"(?:127\.0\.0\.1|localhost):(\d+)").context("a pattern")?;
        let ports: BTreeSet<u16> = contents
            .iter()
            .flat_map(|text| address.captures_iter(text).map(|captures| captures[1].parse()))
            .collect::<Result<_, _>>()?;
        for port in ports {
            let gateway =
                Proxy::between(Endpoint::local(Some(self.namespace(index)?), port), Endpoint::local(None, port)).await;
            self.gateways
                .push((index, gateway.with_context(|| format!("a gate at {port} of {}", member_node(index)))?));
        }
        Ok(())
    }

    /// Cuts a daemon off from everything but the store, and resets its open connections.
    pub async fn close_gateways(&self, index: usize) -> Result<()> {
        for (_, gateway) in self.gateways.iter().filter(|(owner, _)| *owner == index) {
            gateway.set(Mode::Refuse).await?;
        }
        Ok(())
    }

    fn namespace(&self, index: usize) -> Result<Namespace> {
        self.network.namespace(member_node(index))
    }

    /// Returns an endpoint on a daemon's own loopback interface.
    pub fn member_endpoint(&self, index: usize, port: u16) -> Result<Endpoint> {
        Ok(Endpoint::local(Some(self.namespace(index)?), port))
    }

    /// Returns the store's endpoint at `port`.
    pub fn store_endpoint(&self, port: u16) -> Result<Endpoint> {
        Ok(Endpoint {
            namespace: Some(self.network.namespace(Node::Store)?),
            addr: SocketAddr::new(Node::Store.address().into(), port),
        })
    }

    /// Returns the command prefix that runs a program in this daemon's namespace.
    pub fn command_prefix(&self, index: usize) -> Result<Vec<String>> {
        self.network.nsenter_args(member_node(index))
    }

    /// Replaces the firewall rules: drops `percent` of the packets between these members and the store, in the given
    /// directions.
    pub async fn set_packet_loss(&self, percent: u8, directions: &[Direction], indices: &[usize]) -> Result<()> {
        let members: Vec<Node> = indices.iter().copied().map(member_node).collect();
        let rule = |direction: &Direction| match direction {
            Direction::ToStore => Rule { from: members.clone(), to: vec![Node::Store], percent },
            Direction::FromStore => Rule { from: vec![Node::Store], to: members.clone(), percent },
        };
        let rules: Vec<Rule> = directions.iter().map(rule).collect();
        self.network.apply(&rules).await
    }

    /// Returns the number of packets dropped since the rules were last set.
    pub async fn dropped_packets(&self) -> Result<u64> {
        self.network.dropped_packets().await
    }
}
