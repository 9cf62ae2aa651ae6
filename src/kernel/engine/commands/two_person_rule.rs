//! The two-person rule for manual commands.

use crate::decide::approval::authorization::{APPROVAL_TTL, format_missing_approvers};
use crate::engine::Engine;
use crate::event::permissions::{ApprovalQuorum, Authorized, join_names};
use crate::event::{Answer, Command, Refusal};
use crate::model::access::{is_listed, is_same_person};
use crate::model::{Epoch, Importance, MonoTime, NoticeKind, Now, Plan, PlanHash, ScenarioSettings};

/// A manual command that waits for further approvers to repeat it.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct PendingCommand {
    /// The command, which each approver must repeat exactly.
    command: Command,
    /// The plan that it would run, and the epoch of that run.
    plan_hash: PlanHash,
    epoch: Epoch,
    /// The approvers so far, each with the time of the command.
    by: Vec<(String, MonoTime)>,
}

/// A requested change and the number of approvers that it requires.
pub(crate) struct ChangeRequest<'a> {
    pub(crate) required_approvers: u32,
    /// A description for messages, such as `plan sw`.
    pub(crate) description: String,
    /// The scenario and plan hash, if the change runs a plan.
    pub(crate) plan: Option<(&'a ScenarioSettings, PlanHash)>,
}

impl Engine {
    /// True if the incident has been escalated and escalation continues.
    pub fn is_escalated(&self, incident: &crate::journal::state::incident::Incident) -> bool {
        let notifications = &incident.told;
        (notifications.unanswered || !notifications.rungs.is_empty())
            && (notifications.answered.is_none() || self.decider.journal.is_escalating(incident))
    }

    /// True if the incident has an unanswered approval request, even while the decision is on hold.
    pub fn is_unanswered(&self, incident: &crate::journal::state::incident::Incident) -> bool {
        self.decider.journal.has_approval_request(incident) && incident.answered.is_none()
    }

    /// True if a command waits for another approver.
    pub fn awaits_second_approver(&self, now: Now) -> bool {
        self.pending_approval.iter().flat_map(|pending| &pending.by).any(|(_, at)| now.mono.since(*at) <= APPROVAL_TTL)
    }

    /// Describes the change of running a plan for a scenario.
    pub(crate) fn plan_change<'a>(&self, scenario: &'a ScenarioSettings, plan: &Plan) -> ChangeRequest<'a> {
        let required =
            self.decider.required_approvals(scenario).max(self.runs.guarded.required_approvers(plan, &self.runs.facts));
        ChangeRequest {
            required_approvers: required,
            description: format!("plan {}", plan.name),
            plan: Some((scenario, plan.hash())),
        }
    }

    /// Counts the caller as an approver of a manual command. Returns `Ok(Ok)` once there are enough approvers.
    ///
    /// # Errors
    /// Fails if the caller cannot count as one of several approvers.
    pub(crate) fn collect_approval(
        &mut self,
        now: Now,
        caller: Authorized<'_>,
        change: &ChangeRequest<'_>,
        command: &Command,
    ) -> Result<Result<ApprovalQuorum, Answer>, Refusal> {
        let (required, by) = (change.required_approvers, caller.name());
        if let Some(quorum) = ApprovalQuorum::try_new(caller, &[], required) {
            return Ok(Ok(quorum));
        }
        if by.starts_with("signal ") {
            let message = format!(
                "{} takes {required} persons, and a signal has no name: each of them types `{}`",
                change.description,
                command.to_command_line()
            );
            return Err(Refusal { code: "guard".to_owned(), message });
        }
        let ledger = &self.decider.journal.ledger;
        let epoch = ledger.epoch.next();
        let scenario = change.plan.as_ref().map(|(scenario, _)| *scenario);
        let plan_hash = change.plan.as_ref().map_or_else(|| PlanHash::from(""), |(_, hash)| hash.clone());
        let mut pending = self
            .pending_approval
            .take()
            .filter(|existing| {
                let is_next =
                    scenario.is_none_or(|scenario| ledger.is_epoch_current(&scenario.service, existing.epoch));
                existing.command == *command && existing.plan_hash == plan_hash && is_next
            })
            .unwrap_or_else(|| PendingCommand { command: command.clone(), plan_hash, epoch, by: Vec::new() });
        let approvers = self.decider.monitor.settings().approvers.as_ref();
        pending.by.retain(|(approver, at)| {
            let is_approver = approvers.is_none_or(|list| is_listed(approver, list));
            is_approver && now.mono.since(*at) <= APPROVAL_TTL && !is_same_person(approver, by)
        });
        let earlier: Vec<&str> = pending.by.iter().map(|(approver, _)| approver.as_str()).collect();
        if let Some(quorum) = ApprovalQuorum::try_new(caller, &earlier, required) {
            return Ok(Ok(quorum));
        }
        pending.by.push((by.to_owned(), now.mono));
        let names: Vec<&str> = pending.by.iter().map(|(approver, _)| approver.as_str()).collect();
        let approver_list = join_names(&names);
        let missing = (required as usize).saturating_sub(names.len());
        let text = format!(
            "not done yet: {} of {required} persons want it ({approver_list}): {} to type `{}` within 10 minutes",
            names.len(),
            format_missing_approvers(missing),
            command.to_command_line()
        );
        self.pending_approval = Some(pending);
        let incident = scenario.and_then(|scenario| self.decider.journal.ledger.open_incident(&scenario.name)).cloned();
        let prefix = scenario.map_or_else(String::new, |scenario| format!("{} {}: ", scenario.severity, scenario.name));
        let subject = format!("{prefix}{}, by hand: {text}", change.description);
        self.decider.journal.notify(now, NoticeKind::ApprovalAsked, Importance::Page, incident.as_ref(), subject);
        Ok(Err(Answer { text, run: None }))
    }
}
