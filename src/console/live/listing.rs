//! The list of services, worst first, and the search in it.

use serde::Serialize;

use super::elements::{Link, Tone};
use super::figures::RecoveryTimes;
use super::fleet::{Service, State};
use super::inputs::Inputs;
use kernel::model::time_format::{format_span, format_whole_seconds};
use kernel::model::{Decision, Severity};

const PAGE_SIZE: usize = 50;

#[derive(Serialize)]
pub(super) struct Listing {
    pub(super) rows: Vec<Row>,
    summary: String,
    pages: Vec<Link>,
}

#[derive(Serialize)]
pub(super) struct Row {
    pub(super) name: String,
    href: String,
    severity: Severity,
    state: State,
    tone: Tone,
    label: &'static str,
    detail: String,
    region: String,
    recovery: String,
    lag: String,
}

/// Returns true if the word is part of the service's name or region, or is its state or severity.
fn matches(service: &Service<'_>, word: &str) -> bool {
    let contains = |text: &str| text.to_lowercase().contains(word);
    contains(service.name)
        || service.region.is_some_and(|region| contains(region.as_str()))
        || service.state.label().split([' ', ',']).any(|label| label == word)
        || (service.is_down() && word == "down")
        || (service.unprotected.is_some() && word == "unprotected")
        || service.scenario.severity.0.eq_ignore_ascii_case(word)
}

pub(super) fn listing(cx: &Inputs<'_>) -> Listing {
    let search = cx.target.search.to_lowercase();
    let mut found = cx.services.clone();
    found.retain(|service| search.split_whitespace().all(|word| matches(service, word)));
    found.sort_by_key(|service| (!service.name.eq_ignore_ascii_case(&search), service.state));
    let (total, times) = (found.len(), RecoveryTimes::new(cx));
    let skip = cx.target.skip.min(total.saturating_sub(1));
    let end = total.min(skip + PAGE_SIZE);
    let page = |text: &str, skip: usize| {
        let mut query = url::form_urlencoded::Serializer::new(String::new());
        let query = query.append_pair("q", &cx.target.search).append_pair("skip", &skip.to_string()).finish();
        Link { text: text.to_owned(), href: format!("?{query}") }
    };
    let pages = [
        (skip > 0).then(|| page("Previous", skip.saturating_sub(PAGE_SIZE))),
        (end < total).then(|| page("Next", end)),
    ];
    Listing {
        rows: found[skip..end].iter().map(|service| row(cx, service, &times)).collect(),
        summary: match total {
            0 => "No service matches.".to_owned(),
            _ => format!("{} to {end} of {total}, worst first.", skip + 1),
        },
        pages: pages.into_iter().flatten().collect(),
    }
}

fn row(cx: &Inputs<'_>, service: &Service<'_>, times: &RecoveryTimes<'_>) -> Row {
    let scenario = service.scenario;
    let detail = match (&scenario.decision, service.expected_back) {
        (Some(Decision::Hold(reason)), _) if service.state == State::Blocked => reason.to_string(),
        (_, Some(at)) => format!("expected back at {}", cx.format_clock(at)),
        _ if service.is_down() => String::new(),
        _ => {
            let unproved = service.unproved().map(|claim| &claim.evidence);
            service.unprotected.map(|unprotected| &unprotected.detail).or(unproved).cloned().unwrap_or_default()
        }
    };
    let recovery = times.of(service).map_or("no plan".into(), |time| format_whole_seconds(time.get()));
    let lag = scenario.predicted_loss.map_or("unknown".into(), |lag| format_span(lag.get()));
    Row {
        name: service.name.to_owned(),
        href: cx.service_href(service.name),
        severity: scenario.severity.clone(),
        state: service.state,
        tone: service.state.tone(),
        label: service.state.label(),
        detail,
        region: service.region.map_or("–".into(), ToString::to_string),
        recovery: format!("{recovery} / {}", format_span(scenario.rto.get())),
        lag: scenario.rpo.map_or("–".into(), |rpo| format!("{lag} / {}", format_span(rpo.get()))),
    }
}
