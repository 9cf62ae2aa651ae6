//! The headline with its links, and warnings about the daemon itself.

use super::elements::{Link, Tone, common_value, format_names, format_services};
use super::fleet::{Service, State};
use super::inputs::{Inputs, names};
use kernel::model::Health;
use kernel::model::access::display_name;
use kernel::model::time_format::format_whole_seconds;
use kernel::report::outage_text::kind_of_move;
use kernel::report::service_status::Activity;

/// Maximum number of warnings of one kind, and of links to events.
const MAX_ITEMS: usize = 3;

pub(super) fn headline(cx: &Inputs<'_>) -> (Tone, String) {
    let down = cx.down_services();
    if let Some(start) = down.iter().filter_map(|service| service.rto_period()).map(|(start, _)| start).min() {
        let since = format!("DOWN since {} ({})", cx.format_clock(start), format_whole_seconds(cx.now.since(start)));
        let subject = format_services(&names(&down));
        let regions = down.iter().filter_map(|service| service.outage).map(|outage| outage.region);
        let text = match (common_value(regions), down.len()) {
            (Some(region), 1) => format!("{subject} is {since} in {region}."),
            (Some(region), _) => format!("{region} is {since}: {subject}."),
            (None, 1) => format!("{subject} is {since}."),
            (None, _) => format!("{subject} are {since}."),
        };
        let running = match down.iter().filter(|service| service.state == State::Moving).count() {
            0 => String::new(),
            _ if down.len() == 1 => {
                let progress = match down[0].activity {
                    Activity::HeldUp(..) | Activity::Suspended(..) => "held up",
                    _ => "running",
                };
                format!(" The {} is {progress}.", kind_of_move(down[0]))
            }
            count => format!(" Failing over: {count}."),
        };
        return (Tone::Bad, text + &running);
    }
    if let Some(declared) = cx.status.declared.iter().find(|declared| cx.shows(Some(&declared.incident), None)) {
        return (
            Tone::Bad,
            format!("{} since {}: {}", declared.severity, cx.format_clock(declared.since), declared.what),
        );
    }
    let (tone, text) = without_outage(cx);
    let text = match switchover_sentence(cx).or_else(|| failed_over_sentence(cx)) {
        Some(moved) => join(&text, &moved),
        None => text,
    };
    (if cx.is_stale() { Tone::Warn } else { tone }, text)
}

/// Joins two sentences, and names their subject only once if it is the same service.
fn join(state: &str, moved: &str) -> String {
    let subject = state.strip_suffix(" is up.");
    match subject.and_then(|subject| Some((subject, moved.strip_prefix(subject)?.strip_prefix(' ')?))) {
        Some((subject, rest)) => format!("{subject} is up, and {rest}"),
        None => format!("{state} {moved}"),
    }
}

fn without_outage(cx: &Inputs<'_>) -> (Tone, String) {
    let in_state = |state: State| -> Vec<&str> {
        cx.services.iter().filter(|service| service.state == state).map(|service| service.name).collect()
    };
    if let Some(id) = &cx.target.incident {
        let subject = cx.event.filter(|event| event.members.len() > 1);
        let name = subject.map_or_else(|| id.to_string(), |event| event.name.to_string());
        let Some(incident) = cx.snapshot.incident(id) else {
            return (Tone::Warn, "This incident is not known here.".into());
        };
        match subject.map_or(incident.closed, |event| event.ended) {
            Some(at) => return (Tone::Plain, format!("{name} ended at {}.", cx.format_clock(at))),
            None if cx.services.is_empty() => return (Tone::Warn, format!("{name} is open.")),
            None => {}
        }
    }
    for (state, tone, text) in [
        (State::Split, Tone::Bad, "There are two primaries in"),
        (State::Stopped, Tone::Bad, "A run has stopped in"),
        (State::Unknown, Tone::Warn, "The state is not known for"),
    ] {
        let services = in_state(state);
        if !services.is_empty() {
            return (tone, format!("{text} {}.", format_services(&services)));
        }
    }
    match without_writes(cx)[..] {
        [] => {}
        [name] => return (Tone::Bad, format!("{name} takes no writes: its database is read-only.")),
        ref names => {
            return (Tone::Bad, format!("{} take no writes: their databases are read-only.", format_services(names)));
        }
    }
    let is_doubtful =
        cx.is_overview() && cx.status.probes.iter().any(|probe| probe.health_for_its_role() != Health::Up);
    let is_exposed = cx.services.iter().any(|service| service.unprotected.is_some());
    let tone = if is_doubtful || is_exposed { Tone::Warn } else { Tone::Good };
    match (&cx.services[..], &cx.target.service) {
        ([], Some(name)) => (Tone::Warn, format!("There is no service {name} here.")),
        ([], None) => (Tone::Warn, "No service is watched: the configuration has no scenario.".into()),
        ([service], _) => (tone, format!("{} is up.", service.name)),
        (services, _) => (tone, format!("All {} services are up.", services.len())),
    }
}

/// Returns the services whose database is read-only in the region where they run. In a switchover that is meant.
fn without_writes<'a>(cx: &Inputs<'a>) -> Vec<&'a str> {
    let read_only: Vec<_> = cx.status.probes.iter().filter(|probe| probe.is_read_only_primary()).collect();
    let has_none = |service: &&&Service<'a>| {
        let words = || service.scenario.condition.split([' ', '(', ')', ',']);
        let mut own = read_only.iter().filter(|probe| words().any(|word| word == probe.name.as_str()));
        service.switching_to().is_none()
            && own.any(|probe| probe.region.as_ref().is_some_and(|own| Some(own) == service.region))
    };
    cx.services.iter().filter(has_none).map(|service| service.name).collect()
}

fn switchover_sentence(cx: &Inputs<'_>) -> Option<String> {
    let moving: Vec<&Service<'_>> =
        cx.services.iter().copied().filter(|service| service.switching_to().is_some()).collect();
    let to = common_value(moving.iter().map(|service| service.switching_to()))?;
    let verb = if moving.len() == 1 { "is" } else { "are" };
    Some(format!("{} {verb} switching over to {to}.", format_services(&names(&moving))))
}

fn failed_over_sentence(cx: &Inputs<'_>) -> Option<String> {
    let moved: Vec<&Service<'_>> =
        cx.services.iter().copied().filter(|service| service.moved.is_some() && !service.is_down()).collect();
    let since = moved.iter().filter_map(|service| service.moved).max()?;
    let region =
        common_value(moved.iter().map(|service| service.region)).map_or("the backup", |region| region.as_str());
    let (subject, verb) = (format_services(&names(&moved)), if moved.len() == 1 { "runs" } else { "run" });
    Some(format!("{subject} {verb} in {region} since the failover of {}.", cx.format_clock(since)))
}

/// Returns the text below the headline.
pub(super) fn subtitle(cx: &Inputs<'_>) -> String {
    let mut parts = Vec::new();
    if !cx.down_services().is_empty() {
        parts.extend(failed_over_sentence(cx));
    } else if cx.services.iter().any(|service| service.scenario.incident.is_some()) {
        parts.push("The former primary is still down.".to_owned());
    }
    match (cx.event.filter(|event| event.members.len() > 1), &cx.target.incident) {
        (Some(event), _) => parts.push(format!("Event {}.", event.name)),
        (None, Some(id)) => parts.push(format!("Incident {id}.")),
        (None, None) => {}
    }
    if let ([service], Some(_)) = (&cx.services[..], &cx.target.service) {
        let after: Vec<&str> = service.scenario.after.iter().map(|name| name.as_str()).collect();
        parts.push(format!("Severity {}, mode {}.", service.scenario.severity, service.scenario.mode));
        if !after.is_empty() {
            parts.push(format!("It comes after {}.", format_names(&after)));
        }
    }
    let not_up = cx.status.probes.iter().filter(|probe| probe.health_for_its_role() != Health::Up).count();
    if cx.is_overview() && parts.is_empty() && not_up > 0 && cx.down_services().is_empty() {
        parts.push(format!("Probes that are not up: {not_up}."));
    }
    parts.join(" ")
}

pub(super) fn links(cx: &Inputs<'_>) -> Vec<Link> {
    if cx.viewer.link.is_some() {
        let back =
            cx.target.service.as_ref().map(|_| Link { text: "All services of the event".into(), href: "?".into() });
        return back.into_iter().collect();
    }
    let report = |id: &dyn std::fmt::Display| cx.link(format!("Report on {id}"), &format!("/incidents/{id}/report"));
    if let Some(event) = cx.event.filter(|event| event.members.len() > 1) {
        let own = cx.target.incident.as_ref().and_then(|id| report(id));
        return cx.link("Report", &format!("/events/{}/report", event.name)).into_iter().chain(own).collect();
    }
    if !cx.is_overview() {
        return cx.incidents().iter().take(MAX_ITEMS).filter_map(|incident| report(&incident.id)).collect();
    }
    let events = cx.status.events.iter().take(MAX_ITEMS);
    events.filter_map(|event| cx.link(event.name.to_string(), &format!("/events/{}", event.name))).collect()
}

pub(super) fn warnings(cx: &Inputs<'_>) -> Vec<String> {
    let status = cx.status;
    let daemon_warnings = [
        cx.is_stale()
            .then(|| format!("No news from the daemon for {}.", format_whole_seconds(cx.now.since(status.at)))),
        (!cx.has_leader()).then(|| "No member leads: nothing is decided. Run failoverd members.".to_owned()),
        status.in_doubt.as_ref().map(|reason| format!("Nothing new is started: {reason}.")),
        status
            .isolated
            .then(|| format!("This daemon may be isolated: {} do not answer.", status.connectivity_sources())),
        status.paused_by.as_ref().map(|by| format!("Paused by {}: no run and no step is started.", display_name(by))),
    ];
    let maintenance = status.maintenance.iter().map(|window| format!("No page and no failover during {window}."));
    let is_split = |name: &&str| cx.services.iter().any(|service| service.name == *name);
    let splits = status.scenarios.iter().filter_map(|scenario| {
        let (first, second) = scenario.two_primaries.as_ref()?;
        cx.fleet.of_scenario(&scenario.name).map(|service| service.name).filter(is_split)?;
        Some(format!("TWO PRIMARIES: {first} and {second} both take writes. Fence one of them now."))
    });
    daemon_warnings.into_iter().flatten().chain(maintenance.take(MAX_ITEMS)).chain(splits.take(MAX_ITEMS)).collect()
}
