//! A declared service in two regions of real servers, whose active region can be lost any number of times. The tests,
//! the benchmarks and the demo share it.

pub mod agent;
pub mod campaign;
pub mod cloudnativepg;
pub mod database;
pub mod mysql;
pub mod pairs;
pub mod patroni;
pub mod regions;
pub mod sentinel;
pub mod testbed;
pub mod writers;

use std::time::Duration;

use self::database::{Database, Location, REGIONS};
pub use self::regions::{ADDRESSES, Layout, Regions, route53_part};
pub use self::testbed::{Outage, Testbed};
use crate::inject::line::Line;

/// Timeout for every wait, long enough for a loaded machine.
pub const TIMEOUT: Duration = Duration::from_secs(150);

/// The default timeout of a probe.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the URLs at which clients outside both regions try to write.
pub fn public_urls(database: &dyn Database) -> Vec<String> {
    (0..REGIONS.len()).flat_map(|region| database.urls(region, Location::Outside)).collect()
}

/// Like [`public_urls`], for clients that are beside each server.
pub fn local_urls(database: &dyn Database) -> Vec<String> {
    (0..REGIONS.len()).flat_map(|region| database.urls(region, Location::Inside)).collect()
}

/// Adds this round trip to each connection into or out of a region.
pub fn set_distance(database: &dyn Database, round_trip: Duration) {
    for proxy in (0..REGIONS.len()).flat_map(|region| database.proxies(region)) {
        proxy.set_line(Line { round_trip, counter: None });
    }
}

/// Returns the `database.*` lines of an example, with other values for the keys that hold addresses. The
/// wait for a local failover is shortened.
pub fn example_lines(example: &str, addresses: &[(&str, String)]) -> String {
    let lines = example.lines().filter(|line| line.starts_with("database.")).filter_map(|line| line.split_once(" = "));
    let replace = |(key, value): (&str, &str)| {
        let address = addresses.iter().find(|(name, _)| key.rsplit('.').next() == Some(*name));
        format!("{key} = {}", address.map_or(value, |(_, address)| address.as_str()))
    };
    lines.map(replace).collect::<Vec<_>>().join("\n") + "\nlocal_failover_first = { grace = \"1s\", layer = \"local\" }"
}

/// Returns a TOML table with one value for each region.
pub fn by_region(value: impl Fn(usize) -> String) -> String {
    format!("{{ {} = {}, {} = {} }}", REGIONS[0], value(0), REGIONS[1], value(1))
}
