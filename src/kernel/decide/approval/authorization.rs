//! Authorization by approvers: how many approvals are required, what they accepted, and how long they stay valid.

use std::time::Duration;

use crate::decide::approval::count::counted_approvals;
use crate::decide::context::Inputs;
use crate::decide::replication::returned::has_returned_since;
use crate::event::permissions::join_names;
use crate::journal::events::MAX_IDLE;
use crate::journal::state::incident::{ApprovalResponse, Incident};
use crate::model::access::display_name;
use crate::model::response::order::APPROVAL_TTL;
use crate::model::{HumanDuration, LossShown, Now, ScenarioSettings};
use crate::wording::approval::PartialApproval;

/// An approval of an event expires after this time even if runs are in progress, unless the service's RTO is longer.
const MAX_EVENT_APPROVAL_AGE: Duration = Duration::from_secs(3600);

/// Enough valid approvals for the run that would start now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Authorization {
    /// The approvers: `ann`, `ann and bob`.
    pub(crate) by: String,
    /// The smallest data loss that any of the approvers accepted. That lapses while a primary that was lost is back.
    pub(crate) allow_data_loss: Option<HumanDuration>,
    /// `Known` if any approver was shown a number for the loss.
    pub(crate) loss_shown: LossShown,
}

/// Returns the incident's approvals that count by who gave them, oldest first.
fn listed_approvals<'a>(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    incident: &'a Incident,
) -> impl DoubleEndedIterator<Item = &'a ApprovalResponse> + use<'a> {
    let required = inputs.decider.required_approvals(scenario);
    let approvals = &incident.approvals;
    counted_approvals(inputs.settings, inputs.ledger, now.wall, required, approvals, |approval| &approval.by)
        .into_iter()
}

/// Returns the approvals that are still valid: bound to the current plan, given since the service's last run
/// started, and unexpired on both clocks, so that a wall-clock jump cannot extend them.
pub(crate) fn valid_approvals<'a>(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    incident: &'a Incident,
) -> Vec<&'a ApprovalResponse> {
    let Some(hash) = inputs.decider.plan_hash(scenario) else { return Vec::new() };
    let is_valid = |approval: &&ApprovalResponse| {
        let bound = approval.plan_hash == *hash && inputs.ledger.is_epoch_current(&scenario.service, approval.epoch);
        bound && is_unexpired(inputs, now, scenario, incident, approval)
    };
    listed_approvals(inputs, now, scenario, incident).filter(is_valid).collect()
}

/// True until [`APPROVAL_TTL`] has passed. An approval of a whole event lasts longer, so that it reaches the last wave:
/// while the event's runs follow each other without a gap, up to [`MAX_EVENT_APPROVAL_AGE`] or the service's RTO.
fn is_unexpired(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    incident: &Incident,
    approval: &ApprovalResponse,
) -> bool {
    let monotonic_age = inputs.times.since_response(&incident.id, &approval.by, now.mono).unwrap_or_default();
    let age = monotonic_age.max(now.wall.since(approval.at));
    if age <= APPROVAL_TTL {
        return true;
    }
    let Some(event) = inputs.ledger.events.get(incident.event_id()) else { return false };
    let has_begun_in_time = event.busy_since.is_some_and(|since| since.since(approval.at) <= APPROVAL_TTL);
    let is_in_progress = !event.running.is_empty()
        || event.last_ended.as_ref().is_some_and(|(at, service)| {
            inputs.times.since_run(service, now.mono).unwrap_or_default().max(now.wall.since(*at)) <= MAX_IDLE
        });
    is_of_event(inputs, incident, approval)
        && has_begun_in_time
        && is_in_progress
        && age <= MAX_EVENT_APPROVAL_AGE.max(scenario.rto.get())
}

fn is_of_event(inputs: Inputs<'_>, incident: &Incident, approval: &ApprovalResponse) -> bool {
    let event = inputs.ledger.events.get(incident.event_id());
    event.is_some_and(|event| event.responses.iter().any(|response| response.approved && response.at == approval.at))
}

/// True if the incident is authorized by approvals of its own, and not as one of the services of a regional event.
pub(crate) fn is_approved_alone(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    incident: &Incident,
) -> bool {
    current_authorization(inputs, now, scenario, incident).is_some()
        && incident.approvals.last().is_some_and(|approval| !is_of_event(inputs, incident, approval))
}

/// Returns the authorization, or `None` while an approval is missing.
pub(crate) fn current_authorization(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    incident: &Incident,
) -> Option<Authorization> {
    // Use only as many of the newest approvals as required. If one suffices, only the newest counts, as its
    // approver was informed.
    if incident.approvals.is_empty() {
        return None;
    }
    let needed = inputs.decider.required_approvals(scenario) as usize;
    let mut counted: Vec<&ApprovalResponse> =
        listed_approvals(inputs, now, scenario, incident).rev().take(needed).collect();
    counted.reverse();
    let valid = valid_approvals(inputs, now, scenario, incident);
    let approvals: Vec<&ApprovalResponse> = counted.into_iter().filter(|approval| valid.contains(approval)).collect();
    if approvals.len() < needed {
        return None;
    }
    let names: Vec<&str> = approvals.iter().map(|approval| display_name(&approval.by)).collect();
    let is_loss_known = approvals.iter().any(|approval| approval.loss_shown == LossShown::Known);
    let accepted_loss = |approval: &&ApprovalResponse| {
        let is_outdated = || has_returned_since(inputs.monitor, scenario, now.mono_of(approval.at), now.mono);
        approval.allow_data_loss.filter(|_| !is_outdated())
    };
    Some(Authorization {
        by: join_names(&names),
        // An approver who specified no loss accepted none.
        allow_data_loss: approvals.iter().map(accepted_loss).min().flatten(),
        loss_shown: if is_loss_known { LossShown::Known } else { LossShown::Unknown },
    })
}

/// Returns the approvals so far, while further ones are required.
pub(crate) fn partial_approval(
    inputs: Inputs<'_>,
    now: Now,
    scenario: &ScenarioSettings,
    incident: &Incident,
) -> Option<PartialApproval> {
    let approvals = valid_approvals(inputs, now, scenario, incident);
    let missing = (inputs.decider.required_approvals(scenario) as usize)
        .checked_sub(approvals.len())
        .filter(|missing| *missing > 0)?;
    let names: Vec<&str> = approvals.iter().map(|approval| display_name(&approval.by)).collect();
    Some(PartialApproval { by: join_names(&names), given: approvals.len(), missing })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_joined_with_commas_and_conjunction() {
        assert_eq!(join_names(&["ann"]), "ann");
        assert_eq!(join_names(&["ann", "bob"]), "ann and bob");
        assert_eq!(join_names(&["ann", "bob", "cid"]), "ann, bob and cid");
    }
}
