//! Output of `failoverd status`.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::event::{render_headlines, render_request_hint, render_stopped_groups, render_unready};
use super::moves::render_moves;
use super::run::render_active_within;
use crate::cli::render::history::scorecard::slo_lines;
use crate::cli::render::operate::impact::format_subject;
use crate::cli::render::style::{Style, Tone, render_table, sanitize};
use crate::cli::render::time::{format_span, format_whole_seconds, relative, timestamp};
use kernel::model::{Decision, Facts, Health, HoldReason, Readiness, Role, Truth, WallTime, time_format};
use kernel::report::protection::Protection;
use kernel::report::request_text::list_names;
use kernel::report::service_status::ServiceStatuses;
use kernel::report::view::{ProbeView, ScenarioView, ServiceClaims, StatusView};
use kernel::wording::holds::describe_hold;
use kernel::wording::names::PlanNames;

/// Maximum number of rows in a table. Longer tables show only unhealthy rows.
const MAX_ROWS: usize = 25;

/// Maximum number of incidents shown, so that they fit on a small terminal with their approval requests.
const MAX_INCIDENTS_SHOWN: usize = 4;
/// The limits on probes and on other lists that are tried, in order, if the overview is taller than the terminal.
const SHORTER_LIMITS: [(usize, usize); 6] = [(8, MAX_ROWS), (8, 8), (4, 4), (2, 2), (1, 1), (0, 0)];

/// Renders the overview: tables first, then problems, and approval requests last so that they stay visible on a
/// terminal. Long tables show only unhealthy rows.
pub fn render_status(view: &StatusView, now: WallTime, style: &Style) -> String {
    render_status_within((view, &[]), now, style, None)
}

/// Renders as much of the overview as fits on a terminal with `height` lines.
pub(crate) fn render_status_within(
    (view, claims): (&StatusView, &[ServiceClaims]),
    now: WallTime,
    style: &Style,
    height: Option<u16>,
) -> String {
    let mut text = render(view, claims, now, style, MAX_ROWS, MAX_ROWS);
    // The last line is for the prompt.
    let max_lines = style.width.map_or(usize::MAX, |_| usize::from(height.unwrap_or(24)).saturating_sub(1));
    for (max_probes, max_rows) in SHORTER_LIMITS {
        if text.lines().count() > max_lines {
            text = render(view, claims, now, style, max_probes, max_rows);
        }
    }
    text
}

/// Renders the overview with all rows, including healthy ones.
pub fn render_full_status(view: &StatusView, now: WallTime, style: &Style) -> String {
    render_all(view, &[], now, style)
}

/// Like [`render_full_status`], with what is not proved.
pub(crate) fn render_all(view: &StatusView, claims: &[ServiceClaims], now: WallTime, style: &Style) -> String {
    render(view, claims, now, style, usize::MAX, usize::MAX)
}

fn render(
    view: &StatusView,
    claims: &[ServiceClaims],
    now: WallTime,
    style: &Style,
    max_probes: usize,
    max_rows: usize,
) -> String {
    let mut text = render_protection(view, claims, style, max_rows);
    let mode_by = view.mode_by.as_deref().map_or(String::new(), |by| format!(", set by {by}"));
    let _ = writeln!(
        text,
        "{}  mode {}{}  epoch {}  up for {}",
        style.paint(Tone::Head, &sanitize(&view.name)),
        style.paint(Tone::Head, &view.mode.to_string()),
        sanitize(&mode_by),
        view.epoch,
        format_whole_seconds(now.since(view.started)),
    );
    if view.vantages.len() > 1 {
        let _ = write!(text, "\n{}", render_vantages(view, now, style));
    }
    if !view.probes.is_empty() {
        let _ = write!(text, "\n{}", render_probes(view, now, style, max_probes));
    }
    if !view.scenarios.is_empty() {
        let _ = write!(text, "\n{}", render_scenarios(view, now, style, max_rows));
    }
    if max_rows > 0 {
        text.push_str(&limit_lines(&slo_lines(&view.services, style), max_rows));
    }
    if !view.active_runs().is_empty() {
        let _ = write!(text, "\n{}", render_active_within(view.active_runs(), now, style, max_rows));
    }
    let summary = render_summary(view, now, style, max_rows);
    let text = style.wrap(&if summary.is_empty() { text } else { format!("{text}\n{summary}") });
    // The shortest form has no room for empty lines.
    text.split_inclusive('\n').filter(|line| max_rows > 0 || *line != "\n").collect()
}

/// Renders the line that says whether the services are protected. With several services, the unprotected ones follow.
fn render_protection(view: &StatusView, claims: &[ServiceClaims], style: &Style, max_rows: usize) -> String {
    let unprotected: Vec<_> = view.protection.iter().filter(|entry| entry.unprotected.is_some()).collect();
    let mut unproved: Vec<String> = claims.iter().filter_map(ServiceClaims::describe_unproved).collect();
    let (tone, first) = match (view.protection.as_slice(), unprotected.len()) {
        ([], _) => return String::new(),
        ([_], 0) if !unproved.is_empty() => (Tone::Plain, unproved.remove(0)),
        (services, 0) if !unproved.is_empty() => {
            (Tone::Plain, format!("all {} services are protected, {} not proved", services.len(), unproved.len()))
        }
        ([only], count) => (if count == 0 { Tone::Good } else { Tone::Bad }, only.to_string()),
        (services, 0) => (Tone::Good, format!("all {} services are protected", services.len())),
        (services, count) => (Tone::Bad, format!("unprotected: {count} of {} services", services.len())),
    };
    // "Protected" says that a failover is possible, but beside an outage it would read as "all is well".
    let statuses = ServiceStatuses::of(view);
    let down = list_names(statuses.down().filter(|service| service.placement.is_some()).map(|service| service.name));
    let (tone, first) = match (down.is_empty(), unprotected.is_empty()) {
        (true, _) => (tone, first),
        (false, true) => (Tone::Bad, format!("DOWN: {down}. A failover is possible.")),
        (false, false) => match view.protection.as_slice() {
            [Protection { unprotected: Some(cause), .. }] => {
                (Tone::Bad, format!("DOWN: {down}. Now: {}.", cause.detail))
            }
            _ => (
                Tone::Bad,
                format!(
                    "DOWN: {down}. Not ready for a failover: {} of {} services",
                    unprotected.len(),
                    view.protection.len()
                ),
            ),
        },
    };
    let mut text = format!("{}\n", style.paint(tone, &sanitize(&first)));
    let shown = max_incidents(max_rows);
    if view.protection.len() > 1 {
        for entry in unprotected.iter().take(shown) {
            let _ = writeln!(text, "  {}", sanitize(&entry.to_string()));
        }
    }
    if let more @ 1.. = unprotected.len().saturating_sub(shown) {
        let _ = writeln!(text, "  and {more} more: `failoverd status --all`");
    }
    text
}

fn max_incidents(max_rows: usize) -> usize {
    if max_rows == usize::MAX { max_rows } else { max_rows.clamp(1, MAX_INCIDENTS_SHOWN) }
}

/// Keeps the first lines of a list, at least one, and says how many more there are.
fn limit_lines(text: &str, max_lines: usize) -> String {
    let shown: String = text.split_inclusive('\n').take(max_lines.max(1)).collect();
    match text.lines().count().saturating_sub(max_lines.max(1)) {
        0 => shown,
        more => format!("{shown}  and {more} more: `failoverd status --all`\n"),
    }
}

/// Renders the plans that are not ready, and the open tasks of runs.
fn render_plans_and_tasks(view: &StatusView, now: WallTime, style: &Style) -> String {
    let mut text = String::new();
    let names: PlanNames<'_> = view.readiness.iter().map(|plan| &plan.plan).collect();
    for plan in &view.readiness {
        let (tone, label) = match &plan.verdict {
            Readiness::Ready => continue,
            Readiness::NotReady { .. } => (Tone::Bad, "NOT READY"),
            Readiness::Unknown { .. } => (Tone::Warn, "readiness unknown"),
        };
        let title = match names.generated(&plan.plan) {
            // The first lines give the cause.
            Some(generated) if view.is_exposed(generated.service) => continue,
            Some(generated) => generated.to_string(),
            None => format!("plan {}", plan.plan),
        };
        let (reason, argument) = (plan.verdict.reason(), names.argument(&plan.plan));
        let line = format!("! {title}: {label}: {reason} (`failoverd readiness {argument}`)");
        let _ = writeln!(text, "{}", style.paint(tone, &sanitize(&line)));
    }
    for task in &view.tasks {
        let due = task.due.map(|due| match now < due {
            true => format!("due {}", relative(now, due)),
            false => format!("OVERDUE since {}", timestamp(now, due)),
        });
        let (run, step) = (&task.run, &task.step);
        let line = format!(
            "☐ {}, {} (`failoverd step done {step} --run {run}`)",
            sanitize(&task.message),
            due.unwrap_or_else(|| "open".into())
        );
        let _ = writeln!(text, "{}", style.paint(Tone::Warn, &line));
    }
    text
}

fn render_summary(view: &StatusView, now: WallTime, style: &Style, max_rows: usize) -> String {
    let mut text = String::new();
    if now.since(view.at).as_secs() > 10 {
        let _ = writeln!(text, "{}", style.paint(Tone::Warn, &format!("! seen {}", timestamp(now, view.at))));
    }
    text.push_str(&super::members::render_membership(view, style));
    for warning in warnings(view, now) {
        let _ = writeln!(text, "{}", style.paint(Tone::Bad, &format!("! {}", sanitize(&warning))));
    }
    text.push_str(&render_headlines(view, now, style, max_rows > 0));
    for list in [render_moves, render_plans_and_tasks, super::follow_ups::render_open_items] {
        text.push_str(&limit_lines(&list(view, now, style), max_rows));
    }
    let mut open: Vec<&ScenarioView> = view.scenarios.iter().filter(|scenario| scenario.incident.is_some()).collect();
    // One request stands for all of its services.
    let shared: Vec<_> = view.requests.iter().filter(|request| request.service_count() > 1).collect();
    let requested: BTreeSet<_> =
        shared.iter().flat_map(|request| &request.services).map(|entry| &entry.scenario).collect();
    open.retain(|scenario| !requested.contains(&scenario.name));
    open.sort_by_key(|scenario| (!matches!(scenario.decision, Some(Decision::AskApproval { .. })), scenario.decide_by));
    let shown = max_incidents(max_rows);
    if let more @ 1.. = open.len().saturating_sub(shown) {
        let _ = writeln!(text, "{}", style.paint(Tone::Warn, &format!("→ and {more} more: `failoverd incidents`")));
    }
    for hint in open.iter().take(shown).rev().filter_map(|scenario| hint(scenario, now)) {
        let _ = writeln!(text, "{}", style.paint(Tone::Warn, &hint));
    }
    let single = view.requests.iter().filter(|request| request.service_count() == 1);
    single.take(shown).for_each(|request| text.push_str(&render_unready(request, style)));
    text.push_str(&render_stopped_groups(view, style));
    shared.iter().take(shown).rev().for_each(|request| text.push_str(&render_request_hint(request, now, style)));
    text
}

fn warnings(view: &StatusView, now: WallTime) -> Vec<String> {
    let mut warnings = crate::cli::render::configuration::reload::config_warnings(view, now);
    if view.probes.is_empty() {
        warnings.push("NOTHING IS WATCHED: the configuration has no probe. `failoverd init` writes one.".to_owned());
    }
    if let Some(reason) = &view.in_doubt {
        warnings.push(format!("IN DOUBT: {reason}. Nothing new is started."));
    }
    if view.isolated {
        let anchors = view.connectivity_sources();
        warnings
            .push(format!("ISOLATED: {anchors} do not answer, so this daemon may be cut off. It makes no decisions."));
    }
    if let Some(until) = view.tilt_until {
        warnings
            .push(format!("TILT: the clock jumped or the loop stalled; probing only until {}.", timestamp(now, until)));
    }
    if let Some(by) = &view.paused_by {
        warnings.push(format!("PAUSED by {by}. Nothing new is started until `failoverd resume`."));
    }
    for receiver in &view.receivers {
        if let kernel::model::Readiness::NotReady { reason } = &receiver.verdict {
            warnings.push(format!("RECEIVER {} IS NOT READY: {reason}", receiver.receiver));
        }
    }
    for window in &view.maintenance {
        let reason = window.reason.as_ref().map(|reason| format!(" ({reason})")).unwrap_or_default();
        let (scope, until) = (&window.scope, timestamp(now, window.end));
        warnings.push(format!(
            "MAINTENANCE of {scope} until {until}, set by {}{reason}. To end it: `{}`.",
            window.by,
            scope.resume_command()
        ));
    }
    for scenario in &view.scenarios {
        let Some((first, second)) = &scenario.two_primaries else { continue };
        warnings.push(format!(
            "TWO PRIMARIES: {first} and {second} both accept writes ({}). Fence one of them now.",
            scenario.label()
        ));
    }
    warnings
}

fn render_scenarios(view: &StatusView, now: WallTime, style: &Style, max_rows: usize) -> String {
    let is_declared = view.scenarios.iter().all(|scenario| scenario.declared_service().is_some());
    let subject = if is_declared { "SERVICE" } else { "SCENARIO" };
    let mut table = style.table(&[subject, "SEV", "MODE", "CONDITION", "DECISION", "PLAN / RTO", "LOSS / RPO"]);
    let is_quiet = |scenario: &ScenarioView| scenario.truth == Truth::False && scenario.incident.is_none();
    let (shown, more) =
        limit_rows(if is_declared { "services" } else { "scenarios" }, &view.scenarios, max_rows, is_quiet);
    if shown.is_empty() {
        return more;
    }
    for scenario in shown {
        let (tone, truth) = truth_label(scenario.truth);
        table.add_row([
            style.cell(Tone::Head, format_subject(scenario)),
            style.cell(Tone::Plain, scenario.severity.to_string()),
            style.cell(Tone::Plain, scenario.mode.to_string()),
            style.cell(tone, truth),
            style.cell(decision_tone(scenario.decision.as_ref()), format_decision(scenario.decision.as_ref(), now)),
            style.cell(
                Tone::Plain,
                format!(
                    "{} / {}",
                    scenario.plan.as_ref().map_or("-".into(), |_| scenario.budget.to_string()),
                    scenario.rto
                ),
            ),
            loss_cell(scenario, style),
        ]);
    }
    style.fit(table, &[2, 5, 6, 1]) + &more
}

/// Limits a long list to its unhealthy rows, and returns them with a line about the rest.
fn limit_rows<'a, T>(
    noun: &str,
    rows: &'a [T],
    max_rows: usize,
    is_healthy: impl Fn(&T) -> bool,
) -> (Vec<&'a T>, String) {
    if rows.len() <= max_rows.max(1) {
        return (rows.iter().collect(), String::new());
    }
    let shown: Vec<&T> = rows.iter().filter(|entry| !is_healthy(entry)).take(max_rows).collect();
    let (hidden, healthy) = (rows.len() - shown.len(), rows.iter().filter(|entry| is_healthy(entry)).count());
    let rest = if shown.is_empty() { format!("{hidden} {noun}") } else { format!("and {hidden} more") };
    let verb = if healthy == 1 { "is" } else { "are" };
    (shown, format!("{rest}, of which {healthy} {verb} healthy: `failoverd status --all`\n"))
}

fn loss_cell(scenario: &ScenarioView, style: &Style) -> comfy_table::Cell {
    match (scenario.predicted_loss, scenario.rpo) {
        (_, None) => style.cell(Tone::Dim, "-"),
        (None, Some(rpo)) => style.cell(Tone::Warn, format!("? / {}", format_span(rpo.get()))),
        (Some(loss), Some(rpo)) => {
            let tone = if loss > rpo { Tone::Bad } else { Tone::Plain };
            style.cell(tone, format!("{} / {}", format_span(loss.get()), format_span(rpo.get())))
        }
    }
}

/// Returns the tone and label of a condition's truth value.
pub fn truth_label(truth: Truth) -> (Tone, &'static str) {
    match truth {
        Truth::True => (Tone::Bad, "MET"),
        Truth::False => (Tone::Good, "not met"),
        Truth::Unknown => (Tone::Warn, "unknown"),
    }
}

/// Formats a decision in one line, with a countdown if it is time-limited.
pub fn format_decision(decision: Option<&Decision>, now: WallTime) -> String {
    match decision {
        None => "-".into(),
        Some(Decision::AskApproval { until }) => format!("WAITING for approval, deadline {}", relative(now, *until)),
        Some(Decision::Hold(reason)) => {
            let label = reason.label();
            let label = if matches!(label, "waiting" | "blocked") { label.to_uppercase() } else { label.to_owned() };
            format!("{label}: {}", describe_hold(reason, now))
        }
        Some(other @ (Decision::Alert | Decision::Act)) => other.to_string(),
    }
}

fn decision_tone(decision: Option<&Decision>) -> Tone {
    match decision {
        None => Tone::Dim,
        Some(Decision::Hold(_) | Decision::Alert) => Tone::Warn,
        Some(Decision::AskApproval { .. } | Decision::Act) => Tone::Bad,
    }
}

/// Describes what an operator can do about a scenario's open incident.
fn hint(scenario: &ScenarioView, now: WallTime) -> Option<String> {
    let incident = scenario.incident.as_ref()?;
    // The RTO deadline no longer applies once the run has finished.
    let has_run = matches!(&scenario.decision, Some(Decision::Hold(HoldReason::AlreadyRun { .. })));
    let deadline = match scenario.deadline {
        Some(at) if !has_run => format!(", RTO ends {}", relative(now, at)),
        _ => String::new(),
    };
    let extent =
        scenario.extent.as_ref().map(|extent| format!(", {} down", sanitize(&extent.brief()))).unwrap_or_default();
    let since =
        scenario.outage_start.map(|at| format!(" since {}", time_format::format_clock(now, at))).unwrap_or_default();
    let action = match &scenario.decision {
        Some(Decision::AskApproval { until }) => {
            let to = scenario.fails_over_to.as_ref().map(|region| format!(" to {region}")).unwrap_or_default();
            let otherwise = if scenario.acts_unanswered { "it fails over" } else { "nothing is done" };
            format!(
                "Fail over{to}? Answer by {}. No answer: {otherwise}.\n  `failoverd approve {incident}` or `failoverd deny {incident}`",
                time_format::format_deadline(now, *until)
            )
        }
        _ => scenario
            .remedy()
            .unwrap_or_else(|| format!("`failoverd incidents {incident}`, `failoverd explain {}`", scenario.label())),
    };
    Some(format!("→ {} {}{extent}{since}{deadline}\n  {action}", sanitize(&scenario.severity.0), scenario.label()))
}

fn render_vantages(view: &StatusView, now: WallTime, style: &Style) -> String {
    let mut table = style.table(&["VANTAGE", "DOMAIN", "LAST SEEN", "UP", "DOWN", "UNKNOWN"]);
    for vantage in &view.vantages {
        let last_contact = vantage.heard.map_or("never".into(), |at| relative(now, at));
        let (tone, last_contact) =
            if vantage.silent { (Tone::Bad, format!("NO ANSWER, {last_contact}")) } else { (Tone::Good, last_contact) };
        table.add_row([
            style.cell(Tone::Head, format!("{}{}", vantage.name, if vantage.own { " (this daemon)" } else { "" })),
            style.cell(Tone::Plain, vantage.domain.as_str()),
            style.cell(tone, last_contact),
            style.cell(Tone::Plain, vantage.up.to_string()),
            style.cell(if vantage.down > 0 { Tone::Bad } else { Tone::Plain }, vantage.down.to_string()),
            style.cell(if vantage.unknown > 0 { Tone::Warn } else { Tone::Plain }, vantage.unknown.to_string()),
        ]);
    }
    render_table(&table)
}

fn render_probes(view: &StatusView, now: WallTime, style: &Style, max_rows: usize) -> String {
    let mut table = style.table(&["PROBE", "REGION", "HEALTH", "FOR", "SEEN", "LATENCY", "DETAIL"]);
    let (shown, more) = limit_rows("probes", &view.probes, max_rows, |probe| {
        probe.health_for_its_role() == Health::Up && !probe.degraded
    });
    if shown.is_empty() {
        return more;
    }
    for probe in shown {
        table.add_row([
            style.cell(Tone::Head, format!("{}{}", probe.name, if probe.anchor { " (anchor)" } else { "" })),
            style.cell(Tone::Plain, format_location(probe)),
            style.cell(tone(probe), health_label(probe)),
            style.cell(Tone::Plain, probe.since.map_or("-".into(), |at| format_whole_seconds(now.since(at)))),
            style.cell(Tone::Dim, probe.last_seen.map_or("never".into(), |at| relative(now, at))),
            style.cell(Tone::Plain, probe.latency_ms.map_or("-".into(), |ms| format!("{ms:.1} ms"))),
            style.cell(Tone::Plain, probe_detail(probe, now)),
        ]);
    }
    style.fit(table, &[4, 5, 1, 3]) + &more
}

/// Formats the probe's region and, if it has one, its zone.
fn format_location(probe: &ProbeView) -> String {
    let region = probe.region.as_ref().map(|region| region.as_str());
    let zone = probe.zone.as_ref().map(|zone| zone.as_str());
    let parts: Vec<&str> = region.into_iter().chain(zone).collect();
    if parts.is_empty() { "-".into() } else { parts.join(", ") }
}

fn health_label(probe: &ProbeView) -> String {
    if probe.degraded { "degraded".into() } else { probe.health.to_string() }
}

fn tone(probe: &ProbeView) -> Tone {
    match probe.health_for_its_role() {
        Health::Up if probe.degraded => Tone::Warn,
        Health::Up => Tone::Good,
        Health::Down => Tone::Bad,
        Health::Unknown => Tone::Warn,
    }
}

/// Returns the cause of a probe's health. A probe stays up until `fall` checks in a row have failed.
pub(super) fn format_cause(probe: &ProbeView) -> String {
    let is_falling = probe.health == Health::Up && !probe.degraded && !probe.why.is_empty();
    if is_falling { format!("last check failed: {}", probe.why) } else { probe.why.clone() }
}

fn probe_detail(probe: &ProbeView, now: WallTime) -> String {
    let facts = probe.facts.as_deref().map(format_facts).unwrap_or_default();
    let flaps = probe.flapping_until.map(|until| format!("FLAPPING, counts as steady {}", relative(now, until)));
    [flaps.unwrap_or_default(), format_cause(probe), facts]
        .into_iter()
        .filter(|part| !part.is_empty())
        .collect::<Vec<_>>()
        .join("; ")
}

/// Minimum replay backlog to report. A standby is always slightly behind.
const MIN_REPORTED_BACKLOG: std::time::Duration = std::time::Duration::from_secs(5);

fn format_facts(facts: &Facts) -> String {
    let mut parts = Vec::new();
    match facts.role {
        Some(role) if facts.figures.iter().any(|figure| figure.name == Facts::TRAFFIC) => {
            parts.push(if role == Role::Primary { "gets the traffic" } else { "gets no traffic" }.to_owned());
        }
        Some(Role::Primary) if facts.read_only == Some(true) => parts.push("primary, takes no writes".to_owned()),
        Some(Role::Primary) => parts.push("primary".to_owned()),
        Some(Role::Replica) => parts.push("replica".to_owned()),
        None => {}
    }
    if let Some(running) = facts.figures.iter().find(|figure| figure.name == ProbeView::RUNNING) {
        parts.push(if running.value > 0.0 { "running" } else { "stopped" }.to_owned());
    }
    if facts.streaming == Some(false) {
        parts.push("NOT streaming".into());
    }
    if let Some(lag) = facts.lag {
        parts.push(format!("lag {}", format_span(lag.time)));
    }
    // Received data is not lost, but a promotion must replay it first.
    let received = facts.to_replay.filter(|backlog| backlog.time >= MIN_REPORTED_BACKLOG);
    parts.extend(received.map(|backlog| format!("received and not replayed yet: {}", format_span(backlog.time))));
    if facts.synchronous == Some(true) {
        parts.push("synchronous".into());
    }
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::sample::{NOW, ago, failing_over, from_now, healthy, outage};
    use kernel::report::view::VantageView;

    #[test]
    fn long_tables_show_only_unhealthy_rows() {
        let mut view = healthy();
        let (healthy, mut down) = (view.probes[0].clone(), view.probes[0].clone());
        (down.name, down.health) = ("broken".into(), Health::Down);
        view.probes = vec![healthy; 2_000];
        view.probes.push(down);
        view.scenarios = vec![view.scenarios[0].clone(); 2_000];
        let text = render_status(&view, NOW, &Style::default());
        assert!(text.lines().count() < 20 && text.contains("broken"), "{text}");
        assert!(text.contains("and 2000 more, of which 2000 are healthy: `failoverd status --all`"), "{text}");
        assert!(render_full_status(&view, NOW, &Style::default()).lines().count() > 4_000);
    }

    #[test]
    fn probe_detail_does_not_contradict_health_or_kind() {
        let mut probe = healthy().probes.remove(0);
        probe.why = "connection_refused: db:5432".into();
        assert_eq!(probe_detail(&probe, NOW), "last check failed: connection_refused: db:5432");
        let traffic = kernel::model::Measurement { name: Facts::TRAFFIC.into(), value: 0.0, unit: String::new() };
        let facts = Facts { role: Some(Role::Replica), figures: vec![traffic], ..Facts::default() };
        assert_eq!(format_facts(&facts), "gets no traffic");
    }

    #[test]
    fn renders_healthy_status() {
        insta::assert_snapshot!(render_status(&healthy(), NOW, &Style::default()));
    }

    #[test]
    fn renders_outage_awaiting_approval() {
        insta::assert_snapshot!(render_status(&outage(), NOW, &Style::default()));
    }

    #[test]
    fn renders_all_warnings() {
        let mut view = failing_over();
        view.in_doubt = Some("the disk is full".into());
        view.isolated = true;
        view.paused_by = Some("alice (uid 1000)".into());
        view.tilt_until = Some(from_now(20));
        insta::assert_snapshot!(render_status(&view, NOW, &Style::default()));
    }

    #[test]
    fn renders_witnesses() {
        let mut view = outage();
        view.isolated = true;
        let vantage = |name: &str, domain: &str, last_contact, down| VantageView {
            name: name.into(),
            domain: domain.into(),
            own: name == "shop",
            heard: last_contact,
            silent: last_contact.is_none_or(|at| at < ago(60)),
            up: 1,
            down,
            unknown: 0,
        };
        view.vantages = vec![
            vantage("shop", "us-west-2", Some(ago(1)), 1),
            vantage("east", "us-east-1", Some(ago(90)), 0),
            vantage("eu", "eu-central-1", None, 0),
        ];
        view.probes[0].flapping_until = Some(from_now(40));
        insta::assert_snapshot!(render_status(&view, NOW, &Style::default()));
    }

    #[test]
    fn fits_into_a_narrow_terminal() {
        let style = Style { colour: false, width: Some(80) };
        let text = render_status(&failing_over(), NOW, &style);
        let too_long: Vec<&str> =
            text.lines().filter(|line| line.starts_with(' ') && line.chars().count() > 80).collect();
        assert!(too_long.is_empty(), "{too_long:#?}\n{text}");
    }

    #[test]
    fn small_terminal_ends_with_request_and_keeps_names_whole() {
        let mut view = outage();
        view.probes = vec![view.probes[0].clone(); 20];
        view.probes[0].name = "payments-database-primary".into();
        let text = render_status(&view, NOW, &Style { colour: false, width: Some(80) });
        assert!(text.lines().all(|line| line.chars().count() <= 80 && line.matches('`').count() % 2 == 0), "{text}");
        assert!(text.contains("payments-database-primary") && text.contains(" regional-outage  "), "{text}");
        assert!(text.ends_with("`failoverd deny INC-20260730-001`\n"), "{text}");
    }
}
