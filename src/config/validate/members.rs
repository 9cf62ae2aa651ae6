//! Validates `[members]` and `[etcd]`, which let several daemons share one state.

use std::collections::BTreeSet;
use std::time::Duration;

use super::witnesses::validate_vantage;
use crate::config::raw::{File, StateAddress};
use kernel::model::WitnessSettings;
use kernel::plan::layout::is_in;
use providers::sdk::config::diagnostics::report::Report;
use providers::sdk::config::path::Path;
use providers::sdk::config::secret_validators::{validate_reference, validate_secret_file};
use providers::sdk::config::validators::validate_file;

/// Minimum lease TTL. etcd's own leader election takes longer than this.
const MIN_TTL: Duration = Duration::from_secs(2);
const MAX_TTL: Duration = Duration::from_secs(300);

/// Validates the members and returns all but this daemon, as voting vantages.
pub fn validate(file: &File, report: &mut Report<'_>) -> Vec<WitnessSettings> {
    let base = Path::from_keys(&["members"]);
    let is_shared = matches!(StateAddress::parse(&file.daemon.state), Some(StateAddress::Etcd { .. }));
    for (name, member) in &file.members {
        validate_vantage(report, &base.key(name), member);
        if file.witnesses.contains_key(name) {
            report.error_at_key(
                "ambiguous_name",
                &base.key(name),
                format!("`{name}` is a member and a witness: its votes would count twice"),
                "give one of them another name, or leave one out",
            );
        }
    }
    if is_shared {
        validate_shared_state(file, report);
    } else if !file.members.is_empty() && !report.overlaps_broken(&Path::from_keys(&["daemon"])) {
        report.error(
            "no_shared_state",
            &base,
            "members must share a state, but `daemon.state` is a local file: each of them would act",
            "write `daemon.state = \"etcd://HOST:PORT,HOST:PORT,HOST:PORT\"`, or make them witnesses",
        );
    } else if file.etcd.is_some() && !report.overlaps_broken(&Path::from_keys(&["daemon"])) {
        report.warn(
            "not_used",
            &Path::from_keys(&["etcd"]),
            "`daemon.state` names no etcd cluster, so this table has no effect",
            "remove it, or write `daemon.state = \"etcd://HOST:PORT,…\"`",
        );
    }
    let peers = file.members.iter().filter(|(name, _)| **name != file.daemon.name);
    peers
        .map(|(name, member)| WitnessSettings { name: name.as_str().into(), domain: member.domain.as_str().into() })
        .collect()
}

fn validate_shared_state(file: &File, report: &mut Report<'_>) {
    let base = Path::from_keys(&["members"]);
    match file.members.get(&file.daemon.name) {
        None if report.overlaps_broken(&base) => {}
        None => report.error(
            "not_a_member",
            &Path::from_keys(&["daemon", "name"]),
            format!("several daemons share this state, and there is no [members.{}]", file.daemon.name),
            format!(
                "add [members.{}] with domain and url, and the same table in the files of the others",
                file.daemon.name
            ),
        ),
        Some(local_member) => {
            let own = local_member.domain.as_str().into();
            if let Some(domain) = file.daemon.failure_domain.as_ref().filter(|domain| !is_in(&own, domain)) {
                report.error(
                    "two_domains",
                    &Path::from_keys(&["daemon", "failure_domain"]),
                    format!("it is `{domain}` here, and `{}` in [members.{}]", local_member.domain, file.daemon.name),
                    "leave it out here: a member's domain is in [members]",
                );
            }
        }
    }
    if file.members.len() == 1 {
        report.warn(
            "one_member",
            &base,
            "there is only one member: none can take over if it fails",
            "add two more, in other failure domains; or write `daemon.state = \"sqlite:…\"`",
        );
    }
    let domains: BTreeSet<&str> = file.members.values().map(|member| member.domain.as_str()).collect();
    if file.members.len() > 1 && domains.len() == 1 {
        report.warn(
            "one_domain",
            &base,
            "all members are in one failure domain, so one outage stops them all",
            "put them into different ones",
        );
    }
    if !file.health_switch.switches.is_empty() {
        report.error(
            "not_shared",
            &Path::from_keys(&["health_switch", "switches"]),
            "a health switch is stored by the daemon that serves it, so the other members would keep the old setting",
            "move traffic by DNS records instead, or keep the state of this daemon in a file of its own",
        );
    }
    validate_etcd(file, report);
}

fn validate_etcd(file: &File, report: &mut Report<'_>) {
    let Some(table) = &file.etcd else { return };
    let base = Path::from_keys(&["etcd"]);
    let ttl = table.ttl.get();
    if !(MIN_TTL..=MAX_TTL).contains(&ttl) || ttl.subsec_nanos() != 0 {
        report.error(
            "bad_ttl",
            &base.key("ttl"),
            format!("{} is not a valid lease time", table.ttl),
            "write whole seconds, from `2s` to `5m`",
        );
    }
    if !table.local.is_absolute() {
        report.warn(
            "relative_path",
            &base.key("local"),
            "this depends on the folder that the daemon is started in",
            "write an absolute path: `/var/lib/failoverd/member.db`",
        );
    }
    if let Some(user) = &table.user {
        validate_reference(report, &base.key("user").key("password"), &user.password);
    }
    if let Some(tls) = &table.tls {
        let at = base.key("tls");
        validate_file(report, &at.key("ca_file"), tls.ca_file.as_deref());
        validate_file(report, &at.key("certificate_file"), tls.certificate_file.as_deref());
        if let Some(key) = &tls.key_file {
            validate_secret_file(report, &at.key("key_file"), key);
        }
        if tls.certificate_file.is_some() != tls.key_file.is_some() {
            report.error(
                "missing_key",
                &at,
                "a certificate and its key go together, and one of them is missing",
                "write both certificate_file and key_file, or none",
            );
        }
    }
}
