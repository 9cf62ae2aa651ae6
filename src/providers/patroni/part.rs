//! `database.patroni` of a declared service.

use serde_json::{Value, json};

use super::Verb;
use super::client::config::slot_name;
use super::settings::PatroniCluster;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::part::{Change, Part, PartStep, Purpose, Site, Stage, handover_steps, hours, minutes, seconds};

impl Part for PatroniCluster {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        Some(json!({ "patroni": { "cluster": site.settings } }))
    }

    fn return_probe(site: &Site<'_, Self>) -> Option<Value> {
        let probe = json!({ "cluster": site.settings, "manager_only": true });
        // With etcd, the fence races the start of the members.
        let interval = if site.settings.etcd.is_some() { "1s" } else { "5s" };
        Some(json!({ "patroni": probe, "interval": interval, "timeout": "3s", "rise": 1 }))
    }

    fn local_failover() -> Option<Value> {
        // By default the leader key expires after 30 s, and a member acts within 10 s.
        Some(json!({ "layer": "Patroni", "grace": "45s" }))
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        let (from, to) = (change.from.settings, change.to.settings);
        let step = |name, verb, parameters, timeout| PartStep::of(name, verb, parameters).timeout(timeout);
        let catch_up = PartStep::of("catch-up", Verb::CatchUp, json!({ "cluster": to, "source": from }));
        let stop_writes = PartStep::of("fence", Verb::Fence, json!({ "cluster": from, "demote": false }));
        let demote = PartStep::of("fence", Verb::Fence, json!({ "cluster": from, "demote": true }));
        match (stage, change.purpose) {
            // The promotion waits for this step, and the cluster is probably gone.
            (Stage::Fence, Purpose::Failover) => vec![stop_writes.timeout(seconds(4))],
            // Patroni 3 demotes with an immediate shutdown, which does not send the remaining WAL.
            (Stage::Fence, Purpose::Switchover) => vec![
                stop_writes.timeout(seconds(30)),
                catch_up.clone().named("last-write").timeout(seconds(30)),
                demote.named("demote").timeout(minutes(2)),
                catch_up.named("last-commit").timeout(seconds(30)),
            ],
            (Stage::Promote, _) => {
                let promote = json!({
                    "cluster": to,
                    "resume": change.purpose == Purpose::Failover,
                    "slots": change.standbys().map(|site| slot_name(site.region)).collect::<Vec<_>>(),
                    "service": change.qualified_name(),
                });
                vec![step("promote", Verb::Promote, promote, minutes(5))]
            }
            (Stage::Rejoin, _) => {
                let slot = slot_name(change.from.region);
                let rejoin = json!({ "cluster": from, "source": to, "slot": slot, "discard": { "param": "discard" } });
                vec![step("rejoin", Verb::Rejoin, rejoin, hours(24))]
            }
            _ => handover_steps(stage, change.purpose, demote, catch_up),
        }
    }

    fn check(sites: &[Site<'_, Self>], at: &Path, report: &mut Report<'_>) {
        if let Some(site) = sites.iter().find(|site| site.settings.etcd.is_none()) {
            report.warn(
                "no_etcd",
                at,
                format!("after a failover, the cluster in {} may start as a primary before it is fenced", site.region),
                "set `etcd`; with another DCS, use Patroni's `pre_promote` as docs/patroni.md describes",
            );
        }
    }
}
