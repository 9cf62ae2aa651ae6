//! Parses the events of the parts of declared services: applications, records and databases.

use super::names::{InvalidSentence, Names, Parsed, duration, require};
use crate::config::expand::{PartOutline, PartRole};
use crate::simulation::script::{Action, ApplicationEvent, DatabaseEvent, ManagedStatus, ServiceEvent};
use kernel::model::{ProbeName, RegionName};

/// Returns `None` for any other sentence.
pub(super) fn parse(words: &[&str], names: Names<'_>) -> Parsed<Option<Action>> {
    let (service, event) = match words {
        ["application", "of", service, predicate @ .., "in", place] => {
            let event = match predicate {
                ["is", state @ ("up" | "down")] => ApplicationEvent::Broken(*state == "down"),
                ["is", "deployed"] => ApplicationEvent::Deployed,
                [verb @ ("stops" | "starts" | "crashes")] => {
                    require_part(service, "compute", |role| matches!(role, PartRole::Compute { .. }), names)?;
                    match *verb {
                        "stops" => ApplicationEvent::Stops,
                        "starts" => ApplicationEvent::Starts,
                        _ => ApplicationEvent::Crashes,
                    }
                }
                _ => return Ok(None),
            };
            (service, ServiceEvent::Application(region(service, place, names)?, event))
        }
        ["health", "page", "of", service, "is", state @ ("up" | "down"), "in", place] => {
            require_part(service, "health", |role| matches!(role, PartRole::Health), names)?;
            (
                service,
                ServiceEvent::Application(
                    region(service, place, names)?,
                    ApplicationEvent::PageBroken(*state == "down"),
                ),
            )
        }
        ["traffic", "of", service, "is", "set", "to", place] => {
            require_part(service, "traffic", |role| matches!(role, PartRole::Traffic), names)?;
            (service, ServiceEvent::RecordSet { label: None, to: target(service, place, names)? })
        }
        ["record", label, "of", service, "is", "set", "to", place] => {
            require("record", label, parts(service, names)?.iter().filter_map(record_label))?;
            (service, ServiceEvent::RecordSet { label: Some((*label).to_owned()), to: target(service, place, names)? })
        }
        ["service", service, "is", "moved", "by", "hand", "to", place] => {
            (service, ServiceEvent::MovedByHand(region(service, place, names)?))
        }
        ["service", service, "is", "tested", "in", place] => {
            require_part(service, "database", |role| matches!(role, PartRole::Database { .. }), names)?;
            (service, ServiceEvent::Tested(region(service, place, names)?))
        }
        ["service", service, "keeps", "its", "connections"] => (service, ServiceEvent::KeepsConnections),
        ["service", service, "checks", "its", "health", "by", "writing"] => (service, ServiceEvent::ChecksByWriting),
        ["service", service, "hangs", "without", "its", "primary"] => (service, ServiceEvent::HangsWithoutPrimary),
        ["service", service, "is", state @ ("idle" | "busy")] => (service, ServiceEvent::Idle(*state == "idle")),
        [probe, predicate @ ..] => {
            let Some(event) = parse_database(predicate, names)? else { return Ok(None) };
            return Ok(Some(Action::Database(database(probe, names)?, event)));
        }
        [] => return Ok(None),
    };
    Ok(Some(Action::Service(names.declared_service(service)?, event)))
}

fn parse_database(predicate: &[&str], names: Names<'_>) -> Parsed<Option<DatabaseEvent>> {
    Ok(Some(match predicate {
        ["restarts"] => DatabaseEvent::Restarts,
        ["is", "promoted"] => DatabaseEvent::Promoted,
        ["takes", "test", "writes"] => DatabaseEvent::TakesTestWrites,
        ["is", "recreated", "empty"] => DatabaseEvent::RecreatedEmpty,
        ["is", "restored", "from", "an", "older", "disk"] => DatabaseEvent::RestoredFromOlderDisk,
        ["is", "made", access @ ("read-only" | "writable")] => DatabaseEvent::ReadOnly(*access == "read-only"),
        ["follows", source] => DatabaseEvent::Follows(database(source, names)?),
        ["has", "a", "full", "disk"] => DatabaseEvent::FullDisk(true),
        ["has", "room"] => DatabaseEvent::FullDisk(false),
        ["cannot", "be", "saved"] => DatabaseEvent::CannotBeSaved,
        ["is", kind @ ("Multi-AZ" | "Single-AZ")] => DatabaseEvent::Managed { is_multi_az: *kind == "Multi-AZ" },
        ["is", "available"] => DatabaseEvent::Status(ManagedStatus::Available),
        ["is", "rebooting"] => DatabaseEvent::Status(ManagedStatus::Rebooting),
        ["has", "failed"] => DatabaseEvent::Status(ManagedStatus::Failed),
        ["has", "failed", "unnoticed"] => DatabaseEvent::Status(ManagedStatus::Unnoticed),
        ["has", "failed", "behind", "a", "throttled", "API"] => DatabaseEvent::Status(ManagedStatus::Throttled),
        ["reports", "a", "lag", "of", time @ ..] => DatabaseEvent::ReportsLag(duration(time)?),
        _ => return Ok(None),
    }))
}

fn parts<'a>(service: &str, names: Names<'a>) -> Parsed<&'a [PartOutline]> {
    Ok(&names.0.outlines[&names.declared_service(service)?])
}

fn require_part(service: &str, key: &str, is_wanted: fn(&PartRole) -> bool, names: Names<'_>) -> Parsed<()> {
    if parts(service, names)?.iter().any(|part| is_wanted(&part.role)) {
        return Ok(());
    }
    Err(InvalidSentence::new(format!("service `{service}` has no `{key}`"), "declare it, or leave this out"))
}

fn record_label(part: &PartOutline) -> Option<&str> {
    match &part.role {
        PartRole::Traffic => Some(&part.label),
        PartRole::Database { record, .. } => record.as_deref(),
        PartRole::Health | PartRole::Compute { .. } => None,
    }
}

fn region(service: &str, name: &str, names: Names<'_>) -> Parsed<RegionName> {
    let regions = names.regions_of(&names.declared_service(service)?);
    require("region", name, regions.iter().map(RegionName::as_str)).map(|()| name.into())
}

/// Resolves a region, or accepts a host that is none.
fn target(service: &str, name: &str, names: Names<'_>) -> Parsed<RegionName> {
    if name.contains('.') { Ok(name.into()) } else { region(service, name, names) }
}

fn database(name: &str, names: Names<'_>) -> Parsed<ProbeName> {
    let probe = names.probe(name)?;
    if !names.is_declared_database(&probe) {
        let message = format!("`{name}` does not watch a database of a declared service");
        return Err(InvalidSentence::new(message, "write SERVICE-KIND-REGION, as in `shop-postgres-east`"));
    }
    Ok(probe)
}
