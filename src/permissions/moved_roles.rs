//! The configurations that promotions and restores can lead to. Their plans need permissions on other servers.

use std::collections::BTreeSet;

use crate::config::Loaded;
use kernel::model::execution::target::PRIMARY;
use kernel::model::{Assignment, Assignments, TargetRole, UNRESOLVED};

/// Returns the configuration with each role as the primary, with copies of the servers if a step creates any, and with
/// the followed services in each of their regions.
pub(super) fn variants(loaded: &Loaded) -> Vec<Loaded> {
    let Some(source) = &loaded.role_source else { return Vec::new() };
    let servers = &source.roles.servers;
    let plans = loaded.settings.plans.iter().chain(loaded.settings.drills.all.iter().map(|drill| &drill.plan));
    let assigns: Vec<_> = plans.flat_map(|plan| &plan.steps).flat_map(|step| &step.terms.roles.assigns).collect();
    let names: BTreeSet<&str> = assigns.iter().filter_map(|server| server.role.as_str().rsplit('.').next()).collect();
    let mut variants: Vec<Assignments> = names.into_iter().map(|name| promoted(servers, name)).collect();
    if assigns.iter().any(|server| !server.address.is_string()) {
        // A copy is named after its source.
        let copies: Vec<Assignments> = variants.iter().map(with_any_suffix).collect();
        variants.extend(copies);
    }
    let followed = &source.roles.followed;
    let in_first_region: Vec<Assignments> = variants.iter().cloned().chain([Assignments::new()]).collect();
    for index in 1..followed.values().map(Vec::len).max().unwrap_or_default() {
        for roles in &in_first_region {
            variants.push(source.roles.with_regions(roles.clone(), |service| followed.get(service)?.get(index)));
        }
    }
    variants.iter().filter_map(|roles| loaded.with_roles(roles).ok()).collect()
}

/// Exchanges the primary of each target with its role `name`.
fn promoted(servers: &Assignments, name: &str) -> Assignments {
    let exchange = |(role, own): (&TargetRole, &Assignment)| {
        let other = match role.as_str().split_once('.') {
            Some((target, PRIMARY)) => servers.get(&TargetRole::from(format!("{target}.{name}"))),
            Some((target, role)) if role == name => servers.get(&TargetRole::from(format!("{target}.{PRIMARY}"))),
            _ => None,
        };
        (role.clone(), Assignment { configured: own.configured.clone(), ..other.unwrap_or(own).clone() })
    };
    servers.iter().map(exchange).collect()
}

fn with_any_suffix(servers: &Assignments) -> Assignments {
    let mut servers = servers.clone();
    for server in servers.values_mut() {
        server.address = format!("{}{UNRESOLVED}", server.address.split(['.', ':']).next().unwrap_or_default());
    }
    servers
}
