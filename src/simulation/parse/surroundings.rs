//! Parses the events around the services: those of the network, the router, the daemon and the people.

use std::time::Duration;

use super::names::{InvalidSentence, Names, Parsed, duration, require};
use crate::simulation::script::{Action, DAEMON, DaemonEvent, RouterState, Temper};

/// The time that a restart of the daemon takes.
const RESTART_TIME: Duration = Duration::from_secs(1);

/// Returns `None` for any other sentence.
pub(super) fn parse(words: &[&str], names: Names<'_>) -> Parsed<Option<Action>> {
    Ok(Some(match words {
        ["region", name, "reboots"] => Action::Reboot { region: names.region(name)?, probes: names.0.probes_in(name) },
        ["region", name, "is", "cut", "off"] => Action::Partition { region: names.region(name)?, is_cut_off: true },
        ["region", name, "is", "connected"] => Action::Partition { region: names.region(name)?, is_cut_off: false },
        ["link", "between", first, "and", second, "is", state @ ("up" | "down")] => {
            for end in [first, second] {
                require("region", end, names.0.regions().into_iter().chain([DAEMON]))?;
            }
            if first == second {
                return Err(InvalidSentence::new("a link has two ends", "name another region, or `daemon`"));
            }
            Action::Link {
                ends: [first.min(second), first.max(second)].map(|end| (*end).to_owned()),
                is_up: *state == "up",
            }
        }
        ["router", "is", "silent"] => Action::Router(RouterState::Silent),
        ["router", "refuses", "changes"] => Action::Router(RouterState::Refuses),
        ["router", "works"] => Action::Router(RouterState::Works),
        ["daemon", predicate @ ..] => return Ok(parse_daemon(predicate)?.map(Action::Daemon)),
        ["second", "daemon", "starts", "in", region] => {
            Action::Daemon(DaemonEvent::SecondStarts(names.region(region)?))
        }
        ["second", "daemon", "stops"] => Action::Daemon(DaemonEvent::SecondStops),
        ["service", name, "is", "renamed"] => Action::Daemon(DaemonEvent::Renames(names.declared_service(name)?)),
        ["every", "step", "takes", time @ ..] => Action::StepTime(duration(time)?),
        ["every", "call", "takes", time @ ..] => Action::CallTime(duration(time)?),
        ["everything", "is", "repaired"] => Action::Repair,
        ["on-call", "follows", "the", "pages"] => Action::OnCall(Temper::Waits),
        ["on-call", "is", "away"] => Action::OnCall(Temper::Away),
        ["on-call", "denies", "needless", "moves"] => Action::OnCall(Temper::Denies),
        ["protection", "is", "tried"] => Action::TryProtection,
        _ => return Ok(None),
    }))
}

fn parse_daemon(predicate: &[&str]) -> Parsed<Option<DaemonEvent>> {
    Ok(Some(match predicate {
        ["restarts"] => DaemonEvent::Restarts(RESTART_TIME),
        ["is", "stopped", "for", time @ ..] => DaemonEvent::Restarts(duration(time)?),
        ["is", "frozen", "for", time @ ..] => DaemonEvent::Frozen(duration(time)?),
        ["reloads"] => DaemonEvent::Reloads,
        ["hands", "over"] => DaemonEvent::HandsOver,
        ["loses", "its", "state"] => DaemonEvent::RestoresState(Duration::MAX),
        ["restores", "its", "state", "of", time @ .., "ago"] => DaemonEvent::RestoresState(duration(time)?),
        _ => return Ok(None),
    }))
}
