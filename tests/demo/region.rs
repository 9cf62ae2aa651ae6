//! `make demo SERVICES=12`: more declared services in the same regions, without a database and some with dependencies.

use anyhow::{Context, Result, ensure};

use fleet::two_way::database::REGIONS;
use fleet::two_way::{Layout, route53_part};

/// Names of the first services. The rest are numbered.
const NAMES: &[&str] =
    &["auth", "catalog", "cart", "pay", "ship", "mail", "search", "prices", "stock", "reviews", "orders", "web"];

/// Returns the number of additional services requested with `SERVICES`.
pub fn requested_services() -> Result<usize> {
    match std::env::var("SERVICES").unwrap_or_default().as_str() {
        "" => Ok(0),
        count => {
            let count = count.parse().with_context(|| format!("SERVICES={count} is no number"))?;
            ensure!(count <= 100, "SERVICES={count}: at most 100 fit into this demo");
            Ok(count)
        }
    }
}

fn service_name(index: usize) -> String {
    NAMES.get(index).map_or_else(|| format!("service-{index}"), |name| (*name).to_owned())
}

/// Returns the DNS name of a service.
pub fn record_name(index: usize) -> String {
    format!("{}.shop.example", service_name(index))
}

/// Returns the declarations of `count` services. Every third depends on `auth`, and every fifth on its predecessor.
pub fn declare(count: usize, layout: &Layout) -> String {
    let Layout { health, zone, .. } = layout;
    let declaration = |index| {
        let after = match index {
            _ if index % 5 == 4 => vec![service_name(index - 1)],
            _ if index % 3 == 2 => vec![service_name(0)],
            _ => Vec::new(),
        };
        format!(
            "[services.{}]\nregions = {REGIONS:?}\nafter = {after:?}\nrto = \"5m\"\nconfirm_for = \"1s\"\nhealth = {health}\n{}\n",
            service_name(index),
            route53_part(zone, &record_name(index))
        )
    };
    (0..count).map(declaration).collect()
}
