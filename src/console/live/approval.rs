//! The approval request, shown one at a time, with the cost of waiting next to the cost of failing over.

use std::collections::{BTreeSet, HashSet};

use serde::Serialize;

use super::elements::{Line, Tone, format_names, format_services};
use super::figures;
use super::fleet::Service;
use super::inputs::Inputs;
use kernel::model::access::{is_program, is_same_person, person_name};
use kernel::model::time_format::{describe_acceptance, format_whole_seconds};
use kernel::model::{EventName, HumanDuration, IncidentId, RequestVersion, ServiceName, Severity, WallTime};
use kernel::report::request_text::{describe_impacts, describe_irreversible};
use kernel::report::view::{RequestView, RequestedLoss, RequestedService};
use kernel::wording::names::Procedure;

/// Maximum number of services that can be left out on the page of the whole event.
const MAX_CHOICES: usize = 100;

/// Maximum number of services whose changes are listed. The others show theirs on their own pages.
const MAX_CHANGES: usize = 20;

/// The data losses that an approver would have to accept.
#[derive(Clone, Copy)]
pub(in crate::console) struct Losses {
    /// The largest loss above an RPO.
    pub(in crate::console) largest: Option<HumanDuration>,
    pub(in crate::console) has_unknown: bool,
    /// True if an approval that accepts no loss would change nothing.
    pub(in crate::console) is_required: bool,
}

#[derive(Serialize)]
struct Choice {
    name: ServiceName,
    severity: Severity,
}

#[derive(Serialize)]
pub(in crate::console) struct Question {
    /// Identifies the request, whatever its version.
    key: String,
    /// The key and the version, as embedded in the form.
    mark: String,
    text: String,
    deadline: String,
    /// The comparison rows: the aspect, the result of waiting, and the result of failing over.
    stakes: Vec<(&'static str, String, String)>,
    notes: Vec<Line>,
    /// What is done to which server, and what of that cannot be undone.
    changes: Vec<String>,
    irreversible: Option<String>,
    /// The prompt for the text that must be typed to accept the loss.
    typed: Option<String>,
    must_type: bool,
    choices: Vec<Choice>,
    omitted: usize,
    pub(in crate::console) may_answer: bool,
    pub(super) may_approve: bool,
    pub(in crate::console) is_denied: bool,
    pub(in crate::console) event: EventName,
    #[serde(skip)]
    pub(in crate::console) losses: Losses,
    /// On a service's page: its incident, and the other services of the request.
    #[serde(skip)]
    pub(in crate::console) only: Option<IncidentId>,
    #[serde(skip)]
    pub(in crate::console) others: Vec<ServiceName>,
}

impl Question {
    /// Returns the version in `mark` if it refers to this request. The kernel validates the version.
    pub(in crate::console) fn version_in(&self, mark: &str) -> Option<RequestVersion> {
        mark.strip_prefix(&self.key).map(RequestVersion::from)
    }
}

fn shown_services<'a>(cx: &Inputs<'_>, request: &'a RequestView) -> Vec<&'a RequestedService> {
    request.services.iter().filter(|asked| cx.shows(Some(&asked.incident), Some(asked.service.as_str()))).collect()
}

/// Returns the requests on this page. Those that wait for this visitor come first.
fn requests<'a>(cx: &Inputs<'a>) -> Vec<&'a RequestView> {
    let mut shown: Vec<_> =
        cx.status.requests.iter().filter(|request| !shown_services(cx, request).is_empty()).collect();
    shown.sort_by_cached_key(|request| !request.awaits(&cx.viewer.identity.by));
    shown
}

fn service_names<'a>(services: impl Iterator<Item = &'a RequestedService>) -> Vec<&'a str> {
    // A service is asked about once for each of its scenarios that is met.
    let mut seen = HashSet::new();
    services.map(|asked| asked.service.as_str()).filter(|name| seen.insert(*name)).collect()
}

pub(super) fn question(cx: &Inputs<'_>) -> Option<Question> {
    let requests = requests(cx);
    let request = *requests.first()?;
    let (asked, by) = (shown_services(cx, request), cx.viewer.identity.by.as_str());
    let is_denied = request.denied_by.is_some();
    let can_count = |asked: &RequestedService| {
        let has_approved = asked.given.iter().any(|given| is_same_person(given, by));
        (asked.needed <= 1 || !is_program(by)) && (asked.loss != RequestedLoss::Within || !has_approved)
    };
    let above = asked.iter().filter_map(|asked| match asked.loss {
        RequestedLoss::Above(loss) => Some(loss),
        RequestedLoss::Within | RequestedLoss::Unknown => None,
    });
    let mut losses = Losses {
        largest: above.max(),
        has_unknown: asked.iter().any(|asked| asked.loss == RequestedLoss::Unknown),
        is_required: !asked.iter().any(|asked| asked.loss == RequestedLoss::Within && can_count(asked)),
    };
    let typed = loss_prompt(losses, &asked);
    losses.is_required &= typed.is_some();
    let key = format!("{}/{}/", request.event, if is_denied { "denied" } else { "open" });
    let choices = asked.iter().take(if asked.len() > 1 { MAX_CHOICES } else { 0 });
    let others = request.services.iter().map(|asked| &asked.service);
    Some(Question {
        mark: format!("{key}{}", request.version),
        key,
        text: format!(
            "Fail over {}{}{}?",
            format_services(&service_names(asked.iter().copied())),
            request.to.as_ref().map(|region| format!(" to {region}")).unwrap_or_default(),
            if is_denied { " after all" } else { "" }
        ),
        deadline: format_deadline(cx, request, &asked),
        stakes: comparison(cx, request, &asked),
        notes: notes(cx, request, &asked, &requests[1..]),
        changes: describe_impacts(asked.iter().copied(), MAX_CHANGES),
        irreversible: describe_irreversible(asked.iter().copied()),
        typed,
        must_type: losses.is_required,
        choices: choices
            .map(|asked| Choice { name: asked.service.clone(), severity: asked.severity.clone() })
            .collect(),
        omitted: asked.len().saturating_sub(MAX_CHOICES),
        may_answer: cx.is_allowed(&request.approve().into()) && link_refusal(cx, request).is_none(),
        may_approve: asked.iter().any(|asked| can_count(asked)),
        is_denied,
        event: request.event.clone(),
        losses,
        only: cx.target.service.as_ref().and(asked.first()).map(|asked| asked.incident.clone()),
        others: others.filter(|name| cx.target.service.as_ref().is_some_and(|only| only != *name)).cloned().collect(),
    })
}

fn loss_prompt(losses: Losses, asked: &[&RequestedService]) -> Option<String> {
    let above = losses.largest.map(|loss| {
        let (sentence, allowance) = describe_acceptance(loss.get(), asked.iter().any(|asked| asked.impact.loss_grows));
        format!("{sentence}, type {allowance}")
    });
    let unknown = losses.has_unknown.then(|| "To accept a loss of unknown size, type unknown".to_owned());
    let prompt = above.into_iter().chain(unknown).reduce(|above, unknown| format!("{above}. {unknown}, too"))?;
    let lossy = service_names(asked.iter().copied().filter(|asked| asked.loss != RequestedLoss::Within));
    Some(match asked.len() {
        1 => prompt,
        _ if losses.is_required => format!("{}: {prompt}", format_names(&lossy)),
        _ => format!("A plain yes leaves out {}. {prompt}", format_names(&lossy)),
    })
}

fn link_refusal(cx: &Inputs<'_>, request: &RequestView) -> Option<&'static str> {
    cx.viewer.link?.refusal(request, cx.now)
}

/// Returns the reason that this visitor cannot answer.
pub(super) fn no_question_reason(cx: &Inputs<'_>) -> String {
    let Some(request) = requests(cx).first().copied() else {
        return match cx.target.incident.as_ref().and_then(|id| cx.snapshot.incident(id)?.run.as_ref()) {
            Some(run) => format!("the question is closed, and run {run} was started for it"),
            None => "no question is open".to_owned(),
        };
    };
    let is_unavailable = cx.is_stale() || !cx.has_leader();
    let otherwise = if is_unavailable { "no answer can be taken now" } else { "an approver has to answer" };
    link_refusal(cx, request).unwrap_or(otherwise).to_owned()
}

fn format_deadline(cx: &Inputs<'_>, request: &RequestView, asked: &[&RequestedService]) -> String {
    if let Some(by) = &request.denied_by {
        return format!("{} denied it. Nothing is done without an approval.", person_name(by));
    }
    let Some(at) = request.until else { return "Nothing is done without an answer.".into() };
    let acting = service_names(asked.iter().copied().filter(|asked| asked.acts_unanswered));
    let otherwise = if acting.is_empty() {
        "nothing is done".into()
    } else {
        format!("{} will fail over", format_services(&acting))
    };
    format!(
        "Answer by {} ({} left). No answer: {otherwise}.",
        cx.format_clock(at),
        format_whole_seconds(at.since(cx.now))
    )
}

/// Compares waiting with failing over, using the worst value among the services.
fn comparison(
    cx: &Inputs<'_>,
    request: &RequestView,
    asked: &[&RequestedService],
) -> Vec<(&'static str, String, String)> {
    let services: Vec<&Service<'_>> = asked.iter().filter_map(|asked| cx.fleet.get(asked.service.as_str())).collect();
    let since = services.iter().filter_map(|service| service.scenario.outage_start).min().unwrap_or(cx.now);
    let (duration, waves) = match asked {
        [only] => (only.back_in, String::new()),
        _ if request.waves > 1 => (request.duration, format!(", in {} waves", request.waves)),
        _ => (request.duration, String::new()),
    };
    let margin = |at: Option<WallTime>, suffix: &str| match at.unwrap_or(cx.now) {
        at if at >= cx.now => format!("{} {suffix}", format_whole_seconds(at.since(cx.now))),
        at => format!("missed by {}", format_whole_seconds(cx.now.since(at))),
    };
    let loss = figures::loss("", &services);
    let loss = match loss.tone {
        Tone::Plain => "not measured".to_owned(),
        _ => format!("{} ({})", loss.value, loss.note),
    };
    let last_start = asked.iter().map(|asked| asked.deadline.minus(asked.back_in.get())).min();
    vec![
        (
            "Downtime",
            format!("{} so far", format_whole_seconds(cx.now.since(since))),
            format!("about {} more{waves}", format_whole_seconds(duration.get())),
        ),
        ("Data loss", "none, if it returns".into(), loss),
        ("RTO", margin(asked.iter().map(|asked| asked.deadline).min(), "left"), margin(last_start, "to spare")),
    ]
}

/// Returns what the approver should know before pressing the button.
fn notes(cx: &Inputs<'_>, request: &RequestView, asked: &[&RequestedService], others: &[&RequestView]) -> Vec<Line> {
    let mut notes = Vec::new();
    let is_shown = |name: &ServiceName| cx.target.service.as_ref().is_none_or(|only| only == name);
    let unready: Vec<_> = request.not_ready.iter().filter(|unready| is_shown(&unready.service)).collect();
    if let Some(first) = unready.first() {
        let all: Vec<&str> = unready.iter().map(|unready| unready.service.as_str()).collect();
        let more = if all.len() > 1 { format!("Not ready: {}. ", format_names(&all)) } else { String::new() };
        let plan = match Procedure::of_plan(first.plan.as_str(), first.service.as_str()) {
            Some(procedure) => format!("The {} of {}", procedure.verb(), first.service),
            None => format!("Plan {}", first.plan),
        };
        notes.push(Line::new(Tone::Bad, format!("{more}{plan} is not ready: {}.", first.reason)));
    }
    let blocked: Vec<_> =
        asked.iter().filter_map(|asked| Some((asked.service.as_str(), asked.blocked.as_ref()?))).collect();
    if let Some((name, reason)) = blocked.first() {
        let subject = format_services(&blocked.iter().map(|(name, _)| *name).collect::<Vec<_>>());
        notes.push(Line::new(Tone::Warn, format!("After a yes, {subject} would still wait. {name}: {reason}.")));
    }
    let guarded: Vec<&RequestedService> = asked.iter().copied().filter(|asked| asked.needed > 1).collect();
    if let Some(needed) = guarded.iter().map(|asked| asked.needed).max() {
        let given: BTreeSet<&str> = guarded.iter().flat_map(|asked| &asked.given).map(|by| person_name(by)).collect();
        let given = if given.is_empty() { "nobody".into() } else { Vec::from_iter(given).join(", ") };
        let scope = match guarded.len() < asked.len() {
            true => format!(" for {}", format_names(&service_names(guarded.iter().copied()))),
            false => String::new(),
        };
        notes.push(Line::new(Tone::Warn, format!("{needed} persons have to say yes{scope}. So far: {given}.")));
    }
    let scenarios =
        asked.iter().filter_map(|asked| cx.fleet.get(asked.service.as_str())).map(|service| service.scenario);
    if let Some(guard) = scenarios.flat_map(|scenario| &scenario.guards).find(|guard| guard.name == "quorum") {
        notes.push(Line::new(Tone::Warn, format!("No quorum, so {}.", guard.detail)));
    }
    let waiting = others.iter().filter(|other| other.denied_by.is_none()).count();
    if waiting > 0 {
        notes.push(Line::new(Tone::Plain, format!("Other questions that wait: {waiting}.")));
    }
    notes
}
