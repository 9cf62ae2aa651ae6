//! The text of a regional event's approval request.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::model::WallTime;
use crate::model::text::escape_line;
use crate::model::time_format::{describe_acceptance, format_span};
use crate::report::view::{Impact, RequestView, RequestedLoss, RequestedService, StandbyView, UnreadyPlan};
use crate::wording::names::Procedure;
pub use crate::wording::{count_services, list_names};

/// Maximum number of services that get a line each.
const MAX_NAMES: usize = 8;
/// Maximum number of waves listed.
const MAX_WAVES: usize = 10;

/// Returns the names of the services that match, or `None` if none does.
fn names_where(request: &RequestView, is_match: impl Fn(&RequestedService) -> bool) -> Option<String> {
    let matching = request.services.iter().filter(|entry| is_match(entry));
    Some(list_names(matching.map(|entry| entry.service.as_str()))).filter(|names| !names.is_empty())
}

/// Returns a space and a sentence on the writes that these failovers give up; nothing if they promote no database.
#[doc(hidden)]
pub fn describe_loss<'a>(impacts: impl IntoIterator<Item = &'a Impact>) -> String {
    let has_data = |impact: &&Impact| impact.loss.is_some() || !impact.promotes.is_empty();
    let with_data: Vec<&Impact> = impacts.into_iter().filter(has_data).collect();
    let later = if with_data.iter().any(|impact| impact.may_be_cut_off) { " (more if it is only cut off)" } else { "" };
    let losses: Option<Vec<_>> = with_data.iter().map(|impact| impact.loss).collect();
    match losses.map(|known| known.into_iter().max()) {
        None => " The loss of writes is unknown.".to_owned(),
        Some(None) => String::new(),
        Some(Some(loss)) if loss.get().is_zero() => " This loses no write to a database.".to_owned(),
        Some(Some(loss)) => format!(" This loses up to {} of writes{later}.", format_span(loss.get())),
    }
}

/// Returns a line for each service with what is done to which server, the largest loss first.
#[doc(hidden)]
pub fn describe_impacts<'a>(services: impl IntoIterator<Item = &'a RequestedService>, limit: usize) -> Vec<String> {
    let mut services: Vec<_> = services.into_iter().filter(|entry| !entry.impact.changes.is_empty()).collect();
    services.sort_by_key(|entry| Reverse((entry.loss == RequestedLoss::Unknown, entry.impact.loss)));
    let line = |entry: &&RequestedService| {
        format!("{}: {}.{}", entry.service, entry.impact.changes.join("; "), describe_loss([&entry.impact]))
    };
    let mut lines: Vec<String> = services.iter().take(limit).map(line).collect();
    if let more @ 1.. = services.len().saturating_sub(limit) {
        lines.push(format!("And {more} more, which lose no more. `failoverd plan SERVICE` lists their steps."));
    }
    lines
}

/// Returns the sentence on what an abort does not undo.
#[doc(hidden)]
pub fn describe_irreversible<'a>(services: impl IntoIterator<Item = &'a RequestedService>) -> Option<String> {
    let services: Vec<_> = services.into_iter().filter(|entry| entry.impact.irreversible.is_some()).collect();
    let names = list_names(services.iter().map(|entry| entry.service.as_str()));
    let change = match services[..] {
        [] => return None,
        [only] => only.impact.irreversible.clone()?,
        _ if services.iter().all(|entry| !entry.impact.promotes.is_empty()) => format!("the promotions of {names}"),
        _ => format!("the moves of {names}"),
    };
    Some(format!("Cannot be undone: {change}."))
}

/// Returns the sentence on what the switchovers to these standbys cost.
#[doc(hidden)]
pub fn describe_write_pause<'a>(standbys: impl IntoIterator<Item = &'a StandbyView>) -> String {
    match standbys.into_iter().filter_map(|standby| standby.write_pause).max() {
        Some(pause) => format!("Writes pause for about {}, and the databases lose none.", format_span(pause.get())),
        None => "No database moves.".to_owned(),
    }
}

/// Returns the services that fail over if nobody answers.
pub(crate) fn acting_unanswered(request: &RequestView) -> Option<String> {
    names_where(request, |entry| entry.acts_unanswered)
}

/// Returns the lines that an approver needs before responding: the recovery time, the waves, and the exceptions.
pub fn describe_request(request: &RequestView, now: WallTime) -> Vec<String> {
    let mut lines = vec![format!("All back about {} after the approval.", format_span(request.duration.get()))];
    let mut waves: BTreeMap<usize, Vec<&RequestedService>> = BTreeMap::new();
    request.services.iter().for_each(|entry| waves.entry(entry.wave).or_default().push(entry));
    for (wave, entries) in waves.iter().take(MAX_WAVES) {
        let back_in = entries.iter().map(|entry| entry.back_in).max().unwrap_or_default();
        let names = list_names(entries.iter().map(|entry| entry.service.as_str()));
        lines.push(format!("Wave {wave}, back after {}: {names}", format_span(back_in.get())));
    }
    if let more @ 1.. = waves.len().saturating_sub(MAX_WAVES) {
        lines.push(format!("And {more} more waves."));
    }
    let late = names_where(request, |entry| now + entry.back_in.get() > entry.deadline);
    lines.extend(late.map(|names| format!("RTO missed even with an approval now: {names}")));
    let blocked = request.services.iter().filter_map(|entry| Some((&entry.service, entry.blocked.as_ref()?)));
    lines.extend(blocked.take(MAX_NAMES).map(|(service, reason)| format!("{service} is blocked: {reason}")));
    lines.extend(describe_irreversible(&request.services));
    lines.extend(describe_missing(request));
    lines.extend(describe_impacts(&request.services, MAX_NAMES));
    lines.iter().map(|line| escape_line(line).into_owned()).collect()
}

/// Returns a line for each plan that is not ready.
pub fn describe_unready(plans: &[UnreadyPlan]) -> Vec<String> {
    let listed = plans.iter().take(MAX_NAMES).map(|UnreadyPlan { service, plan, reason }| {
        let plan = Procedure::of_plan(plan.as_str(), service.as_str())
            .map_or_else(|| format!("plan {plan}"), |procedure| format!("the {}", procedure.verb()));
        escape_line(&format!("NOT READY: {plan} of {service}: {reason}")).into_owned()
    });
    let others = list_names(plans.iter().skip(MAX_NAMES).map(|unready| unready.service.as_str()));
    listed.chain((!others.is_empty()).then(|| format!("NOT READY: the plans of {others}"))).collect()
}

/// Returns a line for each thing that one plain approval does not provide.
pub(crate) fn describe_missing(request: &RequestView) -> Vec<String> {
    let approve = format!("failoverd approve {}", request.event);
    let above = names_where(request, |entry| matches!(entry.loss, RequestedLoss::Above(_)));
    let above = above.zip(request.largest_loss()).map(|(names, loss)| {
        let is_growing = request.services.iter().any(|entry| entry.impact.loss_grows);
        let (span, (_, allowance)) = (format_span(loss.get()), describe_acceptance(loss.get(), is_growing));
        let growth = if is_growing { ", and what the next ten minutes add" } else { "" };
        format!(
            "Data loss above the RPO, up to {span}: {names}. To accept it{growth}: `{approve} --allow-data-loss \
             {allowance}`"
        )
    });
    let unknown = names_where(request, |entry| entry.loss == RequestedLoss::Unknown)
        .map(|names| format!("Data loss unknown: {names}. To accept it: `{approve} --allow-unknown-loss`"));
    let several = names_where(request, |entry| entry.needed > 1 && entry.given.is_empty())
        .map(|names| format!("More than one approver is required for {names}."));
    let another = names_where(request, lacks_further_approval)
        .map(|names| format!("Another approver has to approve {names}: `{approve}`"));
    [above, unknown, several, another].into_iter().flatten().collect()
}

/// True if the service has some of its approvals, but not all.
pub(crate) fn lacks_further_approval(entry: &RequestedService) -> bool {
    (1..entry.needed as usize).contains(&entry.given.len())
}
