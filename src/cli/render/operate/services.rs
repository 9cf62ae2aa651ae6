//! The output of `failoverd services`.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde::Serialize;

use crate::cli::render::Style;
use crate::cli::render::style::{Tone, sanitize};
use crate::cli::render::time::timestamp;
use kernel::model::response::saved_copy::SavedCopy;
use kernel::model::time_format::{format_span, format_whole_seconds};
use kernel::model::{HumanDuration, RegionName, ServiceName, WallTime};
use kernel::report::backup::BackupView;
use kernel::report::outage_text::describe_outage;
use kernel::report::protection::{Protection, Reason, Unprotected};
use kernel::report::service_status::{ServiceStatus, ServiceStatuses};
use kernel::report::view::{ClaimState, ClaimView, ServiceClaims, StandbyState, StandbyView, StatusView};

/// On a terminal, more notes than this are summarized, so that the table stays on the screen.
const MAX_NOTES: usize = 3;

/// One service. `--json` prints these fields.
#[derive(Debug, Serialize)]
pub(crate) struct ServiceSummary<'a> {
    pub(crate) service: &'a ServiceName,
    /// The region in which it runs, if that is known.
    region: Option<&'a RegionName>,
    /// For a service that is active in all regions, those that are not drained. `region` is then `None`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    regions: Vec<&'a RegionName>,
    /// The time of its last move.
    since: Option<WallTime>,
    /// True while its customers are not served.
    down: bool,
    /// The sentence about that outage.
    #[serde(skip)]
    outage: Option<String>,
    /// The region that a run is making the active one.
    #[serde(skip)]
    destination: Option<&'a str>,
    protected: bool,
    unprotected: Option<&'a Unprotected>,
    /// The five claims that make up its protection.
    claims: &'a [ClaimView],
    /// What the tests of its backup have shown, if it has a database.
    #[serde(skip_serializing_if = "Option::is_none")]
    backup: Option<&'a BackupView>,
    /// The sentence for a service that is protected, with a claim that is not proved.
    #[serde(skip)]
    unproved: Option<String>,
    /// The standbys in which clients would fail.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    unlike: &'a [RegionName],
    /// The region that a failover would choose now.
    target: Option<&'a RegionName>,
    standbys: &'a [StandbyView],
    rto: Option<HumanDuration>,
    /// The time from the start of an outage to the recovery.
    predicted_recovery: Option<HumanDuration>,
    rpo: Option<HumanDuration>,
    predicted_loss: Option<HumanDuration>,
    switching_to: Option<&'a RegionName>,
    next_switchover: Option<WallTime>,
    saved_copies: Vec<AgedCopy<'a>>,
}

#[derive(Debug, Serialize)]
struct AgedCopy<'a> {
    #[serde(flatten)]
    copy: &'a SavedCopy,
    age: HumanDuration,
}

/// Returns a summary of each service. For a service without `regions`, its most severe scenario with a plan counts.
pub(crate) fn summarize_services<'a>(
    view: &'a StatusView,
    claims: &'a [ServiceClaims],
    copies: &'a [SavedCopy],
) -> Vec<ServiceSummary<'a>> {
    let mut saved_copies: HashMap<&ServiceName, Vec<AgedCopy<'_>>> = HashMap::new();
    for copy in copies {
        let age = HumanDuration::secs(view.at.since(copy.saved_at).as_secs());
        saved_copies.entry(&copy.service).or_default().push(AgedCopy { copy, age });
    }
    let statuses = ServiceStatuses::of(view);
    let budgets: HashMap<_, _> = view.budgets.iter().map(|budget| (&budget.scenario, budget.total)).collect();
    let moves: HashMap<_, _> = view.moved.iter().map(|moved| (&moved.service, moved)).collect();
    let serving = serving_regions(view);
    let summaries = view.protection.iter().map(|Protection { service, unprotected }| {
        let status = statuses.get(service.as_str());
        let (placement, moved) = (view.placement(service), moves.get(service).copied());
        let scenario = status.map(|status| status.scenario);
        let failover = if moved.is_none() { scenario } else { None };
        let claims = ServiceClaims::find(claims, service.as_str());
        ServiceSummary {
            service,
            claims: claims.map_or(&[], |own| &own.claims),
            backup: claims.and_then(|own| own.backup.as_ref()),
            unlike: claims.map_or(&[], |own| &own.unlike),
            unproved: claims.and_then(ServiceClaims::describe_unproved).filter(|_| unprotected.is_none()),
            down: status.is_some_and(ServiceStatus::is_down),
            outage: status.and_then(|status| describe_outage(status, view.at)),
            destination: status.and_then(ServiceStatus::destination),
            region: if serving.contains_key(service) { None } else { status.and_then(|status| status.region) },
            regions: serving.get(service).cloned().unwrap_or_default(),
            since: placement.and_then(|placement| placement.since).or(moved.map(|moved| moved.since)),
            protected: unprotected.is_none(),
            unprotected: unprotected.as_ref(),
            target: placement.map(|placement| &placement.target),
            standbys: placement.map_or(&[], |placement| &placement.standbys),
            rto: scenario.map(|scenario| scenario.rto),
            predicted_recovery: failover.and_then(|scenario| budgets.get(&scenario.name).copied()),
            rpo: scenario.and_then(|scenario| scenario.rpo),
            predicted_loss: failover.and_then(|scenario| scenario.predicted_loss),
            switching_to: placement.and_then(|placement| placement.switching_to.as_ref()),
            next_switchover: placement.and_then(|placement| placement.next_switchover),
            saved_copies: saved_copies.remove(service).unwrap_or_default(),
        }
    });
    summaries.collect()
}

/// Returns the regions that get traffic, for each service that is drained from and restored to several regions.
fn serving_regions(view: &StatusView) -> HashMap<&ServiceName, Vec<&RegionName>> {
    let drained: HashSet<_> = view.moved.iter().map(|moved| &moved.scenario).collect();
    let mut by_service = HashMap::<_, BTreeMap<_, _>>::new();
    for scenario in view.scenarios.iter().filter(|scenario| scenario.fails_back) {
        if let Some((service, region)) = scenario.service.as_ref().zip(scenario.region.as_ref()) {
            by_service.entry(service).or_default().insert(region, drained.contains(&scenario.name));
        }
    }
    let several = by_service.into_iter().filter(|(_, regions)| regions.len() > 1);
    let serving = several.map(|(service, mut regions)| {
        regions.retain(|_, is_drained| !*is_drained);
        (service, regions.into_keys().collect())
    });
    serving.collect()
}

/// Renders a table of the services, followed by one line for each that needs an explanation.
pub(crate) fn render_services(services: &[ServiceSummary<'_>], now: WallTime, style: &Style) -> String {
    if services.is_empty() {
        return "No service is configured.\n".into();
    }
    let mut table = style.table(&["SERVICE", "RUNS IN", "PROTECTED", "STANDBY", "RECOVERY", "RTO", "LOSS", "RPO"]);
    let mut notes: Vec<String> = services.iter().filter_map(|summary| summary.outage.clone()).collect();
    if style.width.is_some() && notes.len() > MAX_NOTES {
        notes = vec![format!("{} services are DOWN: `failoverd status` says what is being done", notes.len())];
    }
    // Of a service that is down, it only matters how it comes back.
    let up = || services.iter().filter(|summary| !summary.down);
    let unprotected: Vec<_> = up().filter_map(|summary| Some((summary.service, summary.unprotected?))).collect();
    if let Some((first, why)) = unprotected.first()
        && style.width.is_some()
        && unprotected.len() > MAX_NOTES
    {
        let count = unprotected.len();
        notes.push(if unprotected.iter().all(|(_, other)| other == why) {
            format!("{count} services are unprotected: {}", why.detail)
        } else {
            format!("{count} services are unprotected. For the reason: `failoverd services {first}`")
        });
    }
    let unproved: Vec<_> = up().filter(|summary| summary.unproved.is_some()).collect();
    if unproved.len() > MAX_NOTES {
        notes.push(format!("{} are protected, not proved: `failoverd services SERVICE` says why", unproved.len()));
    } else {
        notes.extend(unproved.iter().filter_map(|summary| summary.unproved.clone()));
    }
    for summary in services {
        if let Some(backup) = summary.backup.filter(|backup| backup.needs_attention(now)) {
            notes.push(match backup.has_failed() {
                true => format!("the test of {}'s backup has failed", summary.service),
                false => format!("the test of {}'s backup is overdue", summary.service),
            });
        }
    }
    for summary in services {
        let standbys = summary.standbys.iter().map(|standby| match standby.state {
            _ if summary.destination == Some(standby.region.as_str()) => format!("{} (taking over)", standby.region),
            StandbyState::Ready if summary.unlike.contains(&standby.region) => format!("{} (differs)", standby.region),
            state => format!("{} ({state})", standby.region),
        });
        let standbys = Some(standbys.collect::<Vec<_>>().join(", ")).filter(|text| !text.is_empty());
        let regions: Vec<&str> = summary.region.iter().chain(&summary.regions).map(|region| region.as_str()).collect();
        let objective = |limit: Option<HumanDuration>| limit.map_or("-".to_owned(), |limit| format_span(limit.get()));
        let prediction = |value: Option<HumanDuration>, limit: Option<HumanDuration>| match (value, limit) {
            (Some(value), Some(limit)) if value > limit => style.cell(Tone::Bad, format_span(value.get())),
            (Some(value), _) => style.cell(Tone::Plain, format_span(value.get())),
            (None, Some(_)) => style.cell(Tone::Warn, "unknown"),
            (None, None) => style.cell(Tone::Dim, "-"),
        };
        table.add_row([
            style.cell(Tone::Head, summary.service.as_str()),
            style.cell(Tone::Plain, if regions.is_empty() { "-".to_owned() } else { regions.join(", ") }),
            match summary.unprotected.map(|why| why.reason) {
                _ if summary.down => style.cell(Tone::Bad, "DOWN"),
                None if summary.unproved.is_some() => style.cell(Tone::Plain, "yes, not proved"),
                None => style.cell(Tone::Good, "yes"),
                Some(Reason::AlertOnly) => style.cell(Tone::Warn, "would be"),
                Some(_) => style.cell(Tone::Bad, "no"),
            },
            style.cell(Tone::Plain, standbys.unwrap_or_else(|| "-".to_owned())),
            prediction(summary.predicted_recovery, summary.rto),
            style.cell(Tone::Plain, objective(summary.rto)),
            prediction(summary.predicted_loss, summary.rpo),
            style.cell(Tone::Plain, objective(summary.rpo)),
        ]);
        let service = summary.service;
        if !summary.down && (style.width.is_none() || unprotected.len() <= MAX_NOTES) {
            notes.extend(summary.unprotected.map(|why| format!("{service} is unprotected: {}", why.detail)));
        }
        notes.extend(summary.switching_to.map(|to| format!("{service} is being switched over to {to}")));
        let next = if style.width.is_none() || services.len() <= MAX_NOTES { summary.next_switchover } else { None };
        notes.extend(next.map(|at| format!("{service} is next switched over at {}", timestamp(now, at))));
    }
    style.fit(table, &[7, 5, 3, 6, 4]) + &notes.iter().map(|note| sanitize(note) + "\n").collect::<String>()
}

/// Renders the five claims of a service, each with its evidence and its age.
pub(crate) fn render_claims(summary: &ServiceSummary<'_>, now: WallTime, style: &Style) -> String {
    let mut text = String::new();
    for ClaimView { claim, state, evidence, at, details } in summary.claims {
        let tone = match state {
            ClaimState::Proved => Tone::Good,
            ClaimState::NotProved => Tone::Warn,
            ClaimState::Broken => Tone::Bad,
        };
        let (state, age) = (style.paint(tone, &state.to_string()), format_whole_seconds(now.since(*at)));
        text += &format!("{claim}: {state}: {} ({age} ago)\n", sanitize(evidence));
        for detail in details {
            text += &format!("  {}\n", sanitize(detail));
        }
    }
    if let Some(backup) = summary.backup {
        let tone = if backup.needs_attention(now) { Tone::Bad } else { Tone::Plain };
        text += &format!("Backup: {}\n", style.paint(tone, &sanitize(&backup.describe(summary.service, now))));
    }
    if text.is_empty() { text } else { style.wrap(&format!("\n{text}")) }
}
