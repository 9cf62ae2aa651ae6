//! The figures below the headline. In an outage they say what is down and when it is back; on a quiet day, whether a
//! failover would work now.

use std::collections::HashMap;

use serde::Serialize;

use super::elements::{Tone, format_services};
use super::fleet::{Service, State};
use super::inputs::{Inputs, names};
use kernel::model::time_format::{format_span, format_whole_seconds};
use kernel::model::{Decision, DrillVerdict, HoldReason, HumanDuration, Mode, ScenarioName, WallTime};
use kernel::report::matrix::Compliance;
use kernel::report::outage_text::{describe_holdup, describe_suspension, kind_of_move};
use kernel::report::service_status::Activity;

#[derive(Serialize)]
pub(super) struct Figure {
    label: &'static str,
    pub(super) value: String,
    pub(super) note: String,
    pub(super) tone: Tone,
}

fn figure(label: &'static str, tone: Tone, value: impl Into<String>, note: impl Into<String>) -> Figure {
    Figure { label, value: value.into(), note: note.into(), tone }
}

/// Returns the time at which all of these services are expected back, if each can be predicted.
pub(super) fn all_back(down: &[&Service<'_>]) -> Option<WallTime> {
    down.iter().map(|service| service.expected_back).collect::<Option<Vec<_>>>()?.into_iter().max()
}

/// True if the service waits for something that ends by itself, and then for an approval.
fn will_ask(service: &Service<'_>) -> bool {
    use HoldReason::{AfterService, RunActive, TooManyAtOnce};
    let is_under_way = matches!(
        service.scenario.decision,
        Some(Decision::Act | Decision::Hold(AfterService { .. } | RunActive { .. } | TooManyAtOnce { .. }))
    );
    service.scenario.mode == Mode::Approve && service.active_run().is_none() && !is_under_way
}

pub(super) fn in_outage(cx: &Inputs<'_>, down: &[&Service<'_>], is_asking: bool) -> Vec<Figure> {
    let mut severities: Vec<(&str, usize)> = Vec::new();
    for service in down {
        match severities.iter_mut().find(|(name, _)| *name == service.scenario.severity.0) {
            Some((_, count)) => *count += 1,
            None => severities.push((service.scenario.severity.0.as_str(), 1)),
        }
    }
    let severities: Vec<String> = severities.iter().map(|(name, count)| format!("{count} {name}")).collect();
    let back = match all_back(down) {
        Some(at) => {
            let condition = match down.iter().any(|service| will_ask(service)) {
                _ if is_asking => ", if approved now",
                true => ", if approved at once",
                false => "",
            };
            let note = format!("in about {}{condition}", format_whole_seconds(at.since(cx.now)));
            figure("All back", Tone::Busy, cx.format_clock(at), note)
        }
        None => {
            let held: Vec<_> = down.iter().copied().filter(|service| service.state <= State::Blocked).collect();
            let holdup = down.iter().find_map(|service| match service.activity {
                Activity::HeldUp(_, step) => Some(format!("{}: {}", service.name, describe_holdup(step, cx.now))),
                Activity::Suspended(run, why) => Some(format!(
                    "{}: its {} {}",
                    service.name,
                    kind_of_move(service),
                    describe_suspension(run, why).replace('`', "")
                )),
                _ => None,
            });
            let note = match held.len() {
                0 => holdup.unwrap_or_else(|| "it cannot be predicted yet".to_owned()),
                _ => format!("waiting for an operator: {}", format_services(&names(&held))),
            };
            figure("All back", Tone::Warn, "Not known", note)
        }
    };
    let mut figures = vec![
        figure("Down", Tone::Bad, format!("{} of {}", down.len(), cx.services.len()), severities.join(", ")),
        back,
    ];
    let deadlines = || down.iter().filter_map(|service| Some((service.rto_period()?.1, service)));
    if let Some((deadline, first)) = deadlines().min_by_key(|(deadline, _)| *deadline) {
        let late = deadlines().filter(|(at, service)| service.expected_back.unwrap_or(cx.now) > *at).count();
        let value = match deadline >= cx.now {
            true => format!("{} left", format_whole_seconds(deadline.since(cx.now))),
            false => format!("Missed by {}", format_whole_seconds(cx.now.since(deadline))),
        };
        figures.push(match late {
            0 => figure("RTO", Tone::Plain, value, format!("{} is due first", first.name)),
            _ => figure("RTO", Tone::Bad, value, format!("{late} of {} will be late", down.len())),
        });
    }
    figures.push(loss("Data loss", down));
    figures
}

/// Returns the predicted loss of the service that is closest to its RPO.
pub(super) fn loss(label: &'static str, services: &[&Service<'_>]) -> Figure {
    let measured = services.iter().filter_map(|service| {
        let of_run = if service.is_down() { service.active_run().and_then(|run| run.predicted_loss) } else { None };
        Some((service.name, of_run.or(service.scenario.predicted_loss), service.scenario.rpo?))
    });
    let share = |(_, lag, rpo): &(&str, Option<HumanDuration>, HumanDuration)| {
        lag.map_or(u128::MAX, |lag| lag.get().as_micros() / rpo.get().as_millis().max(1))
    };
    let Some((name, lag, rpo)) = measured.max_by_key(share) else {
        return figure(label, Tone::Plain, "Not measured", "no RPO is set");
    };
    let note = format!("RPO {}{}", format_span(rpo.get()), worst_of(services, name));
    match lag {
        Some(lag) => figure(label, if lag > rpo { Tone::Bad } else { Tone::Good }, format_span(lag.get()), note),
        None => figure(label, Tone::Warn, "Unknown", note),
    }
}

fn worst_of(services: &[&Service<'_>], name: &str) -> String {
    if services.len() > 1 { format!(", worst: {name}") } else { String::new() }
}

/// The expected recovery times of scenarios, including detection.
pub(super) struct RecoveryTimes<'a>(HashMap<&'a ScenarioName, HumanDuration>);

impl<'a> RecoveryTimes<'a> {
    pub(super) fn new(cx: &Inputs<'a>) -> Self {
        Self(cx.status.budgets.iter().map(|budget| (&budget.scenario, budget.total)).collect())
    }

    pub(super) fn of(&self, service: &Service<'_>) -> Option<HumanDuration> {
        let scenario = service.scenario;
        scenario.plan.as_ref().map(|_| self.0.get(&scenario.name).copied().unwrap_or(scenario.budget))
    }
}

pub(super) fn when_quiet(cx: &Inputs<'_>) -> Vec<Figure> {
    let total = cx.services.len();
    if total == 0 || cx.target.incident.is_some() {
        return Vec::new();
    }
    let is_protected = |service: &&&Service<'_>| service.unprotected.is_none() && service.state > State::Unknown;
    let (tone, answer) = match cx.services.iter().filter(is_protected).count() {
        _ if cx.is_stale() => (Tone::Warn, "Not known".to_owned()),
        0 => (Tone::Warn, "No".to_owned()),
        count if count == total => (Tone::Good, "Yes".to_owned()),
        count => (Tone::Warn, format!("{count} of {total}")),
    };
    let mut note = format!("{} of {total} protected", cx.services.iter().filter(is_protected).count());
    if let unproved @ 1.. = cx.services.iter().filter(|service| service.unproved().is_some()).count() {
        note += &format!(", {unproved} not proved");
    }
    vec![figure("Could we fail over now?", tone, answer, note), recovery(cx), loss("Lag", &cx.services), last_drill(cx)]
}

fn recovery(cx: &Inputs<'_>) -> Figure {
    let times = RecoveryTimes::new(cx);
    let alone = cx.services.iter().filter_map(|service| Some((service.name, times.of(service)?, service.scenario.rto)));
    // When a whole region is lost, a service also waits for those that it depends on.
    let outlooks = match &cx.snapshot.evidence {
        Some(evidence) if cx.is_overview() => evidence.regions.as_slice(),
        _ => &[],
    };
    let together = outlooks.iter().filter_map(|outlook| {
        let tightest = &outlook.tightest;
        Some((cx.fleet.of_scenario(&tightest.scenario)?.name, tightest.back, tightest.rto))
    });
    let worst =
        alone.chain(together).max_by_key(|(_, time, rto)| time.get().as_micros() / rto.get().as_millis().max(1));
    let Some((name, time, rto)) = worst else { return figure("Recovery time", Tone::Plain, "No plan", "") };
    let note = format!("RTO {}{}", format_span(rto.get()), worst_of(&cx.services, name));
    figure("Recovery time", if time > rto { Tone::Bad } else { Tone::Good }, format_whole_seconds(time.get()), note)
}

fn last_drill(cx: &Inputs<'_>) -> Figure {
    const LABEL: &str = "Last drill";
    let evidence = cx.snapshot.evidence.as_ref();
    let all_rows = || evidence.into_iter().flat_map(|evidence| &evidence.rows);
    let rows = || all_rows().filter(|row| cx.shows(None, cx.fleet.of_scenario(&row.scenario).map(|s| s.name)));
    let overdue = rows().filter(|row| matches!(row.verdict, Compliance::Overdue { .. })).count();
    let drill = rows().filter_map(|row| row.last_drill.as_ref()).max_by_key(|drill| drill.at);
    let placements = cx.services.iter().filter_map(|service| service.placement);
    let moved_at = placements.filter(|own| own.moved_by.is_some()).filter_map(|own| own.since).max();
    // A real move rehearses the plan too. A drill that has failed or is overdue still needs somebody.
    let is_newest = |at: &WallTime| drill.is_none_or(|drill| drill.verdict == DrillVerdict::Passed && drill.at < *at);
    if let Some(at) = moved_at.filter(is_newest).filter(|_| overdue == 0) {
        return figure(LABEL, Tone::Good, "A real move", cx.format_clock(at));
    }
    if evidence.is_none() {
        return figure(LABEL, Tone::Plain, "Not known", "see Drills");
    }
    let Some(drill) = drill else {
        return figure(LABEL, Tone::Warn, "None yet", "recovery is not rehearsed");
    };
    let (tone, verdict) = match drill.verdict {
        DrillVerdict::Passed => (if overdue == 0 { Tone::Good } else { Tone::Warn }, "Passed"),
        DrillVerdict::Failed { .. } => (Tone::Bad, "Failed"),
        DrillVerdict::Aborted { .. } => (Tone::Warn, "Aborted"),
    };
    let overdue = if overdue == 0 { String::new() } else { format!(", {overdue} overdue") };
    figure(LABEL, tone, verdict, format!("{}{overdue}", cx.format_clock(drill.at)))
}
