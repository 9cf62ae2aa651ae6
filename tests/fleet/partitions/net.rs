//! The network namespaces, their links, and the firewall that injects faults.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::fault::Rule;
use super::topology::Node;
use crate::child::{Proc, command, run};
use crate::inject::netns::Namespace;
use crate::{START_TIMEOUT, scratch_dir};

/// The router and its links. Everything is removed on drop, or when the test process dies.
pub struct Network {
    router: Proc,
    nodes: BTreeMap<Node, Proc>,
    dir: tempfile::TempDir,
}

impl Network {
    /// Creates the network with these nodes. Needs root, iproute2, util-linux and nftables.
    pub async fn new(members: &[Node]) -> Result<Self> {
        ensure!(rustix::process::geteuid().is_root(), "network namespaces need root");
        let dir = scratch_dir("net")?;
        let router = spawn_namespace("router", dir.path()).await?;
        let mut nodes = BTreeMap::new();
        for node in members.iter().copied() {
            nodes.insert(node, spawn_namespace(&node.interface_name(), dir.path()).await?);
        }
        let network = Self { router, nodes, dir };
        let script = network.dir.path().join("links.sh");
        std::fs::write(&script, network.link_script())?;
        let mut shell = nsenter_command(&network.router, "sh");
        shell.arg("-eu").arg(&script);
        run(shell, START_TIMEOUT).await.context("connecting the namespaces")?;
        network.apply(&[]).await?;
        Ok(network)
    }

    /// Returns a command that runs `program` in this node's namespace.
    pub fn command_in(&self, node: Node, program: impl AsRef<std::ffi::OsStr>) -> Result<Command> {
        let holder = self.nodes.get(&node).with_context(|| format!("there is no {node}"))?;
        Ok(nsenter_command(holder, program))
    }

    /// Returns this node's namespace, for opening sockets in it.
    pub fn namespace(&self, node: Node) -> Result<Namespace> {
        let holder = self.nodes.get(&node).with_context(|| format!("there is no {node}"))?;
        Namespace::for_process(holder.pid())
    }

    /// Returns the `nsenter` arguments that run a program in this node's namespace.
    pub fn nsenter_args(&self, node: Node) -> Result<Vec<String>> {
        let command = self.command_in(node, "")?;
        let args = command.get_args().map(|arg| arg.to_string_lossy().into_owned());
        Ok(args.filter(|arg| !arg.is_empty()).collect())
    }

    fn link_script(&self) -> String {
        let mut script = "echo 1 > /proc/sys/net/ipv4/ip_forward\n".to_owned();
        for (node, holder) in &self.nodes {
            let (link, pid, address, gateway) = (node.interface_name(), holder.pid(), node.address(), node.gateway());
            script.push_str(&format!(
                "ip link add {link} type veth peer name eth0 netns {pid}\n\
                 ip addr add {gateway}/24 dev {link}\n\
                 ip link set {link} up\n\
                 nsenter -t {pid} -n sh -euc 'ip link set lo up; ip addr add {address}/24 dev eth0; \
                 ip link set eth0 up; ip route add default via {gateway}'\n"
            ));
        }
        script
    }

    /// Replaces all drop rules in one transaction.
    pub async fn apply(&self, rules: &[Rule]) -> Result<()> {
        let file = self.dir.path().join("rules.nft");
        std::fs::write(&file, nft_ruleset(rules))?;
        let mut nft = nsenter_command(&self.router, "nft");
        nft.arg("-f").arg(&file);
        run(nft, START_TIMEOUT).await.map(drop).context("setting the firewall (nftables)")
    }

    /// Returns the number of packets dropped since the rules were set.
    pub async fn dropped_packets(&self) -> Result<u64> {
        let mut nft = nsenter_command(&self.router, "nft");
        nft.args(["list", "table", "ip", "partitions"]);
        Ok(sum_counters(&run(nft, START_TIMEOUT).await?))
    }
}

/// Sums the packet counters in an nftables listing.
fn sum_counters(listing: &str) -> u64 {
    let count = |(_, rest): (&str, &str)| rest.split_whitespace().next()?.parse::<u64>().ok();
    listing.lines().filter_map(|line| line.split_once("counter packets ").and_then(count)).sum()
}

async fn spawn_namespace(name: &str, dir: &Path) -> Result<Proc> {
    let mut program = command("unshare");
    program.args(["-n", "sleep", "infinity"]);
    let mut holder = Proc::start(&format!("the namespace {name}"), program, &dir.join(format!("{name}.log")))?;
    let test_namespace = std::fs::read_link("/proc/self/ns/net")?;
    let namespace_path = format!("/proc/{}/ns/net", holder.pid());
    holder
        .wait_ready(START_TIMEOUT, "a namespace of its own", async || {
            ensure!(std::fs::read_link(&namespace_path)? != test_namespace, "it is in ours still");
            Ok(())
        })
        .await?;
    Ok(holder)
}

fn nsenter_command(holder: &Proc, program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = command("nsenter");
    command.args(["-t", &holder.pid().to_string(), "-n"]).arg(program);
    command
}

fn nft_ruleset(rules: &[Rule]) -> String {
    let addresses = |nodes: &[Node]| {
        let addresses_text: Vec<String> = nodes.iter().map(|node| node.address().to_string()).collect();
        addresses_text.join(", ")
    };
    // Declare the table first, so that deleting it also works the first time.
    let mut ruleset = "table ip partitions\ndelete table ip partitions\ntable ip partitions {\n  chain forward {\n    \
                    type filter hook forward priority 0; policy accept;\n"
        .to_owned();
    for Rule { from, to, percent } in rules {
        let sampling = if *percent >= 100 { String::new() } else { format!("numgen random mod 100 < {percent} ") };
        let (from, to) = (addresses(from), addresses(to));
        ruleset.push_str(&format!("    ip saddr {{ {from} }} ip daddr {{ {to} }} {sampling}counter drop\n"));
    }
    ruleset.push_str("  }\n}\n");
    ruleset
}
