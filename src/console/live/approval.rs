//! The approval request, shown one at a time, with the cost of waiting next to the cost of failing over.

use serde::Serialize;

use super::builder::{ViewBuilder, common_value, event_incidents, format_services, service_name};
use kernel::Command;
use kernel::model::access::user_name;
use kernel::model::time_format::{format_allowance, format_span, format_whole_seconds};
use kernel::model::{Decision, Epoch, HoldReason, HumanDuration, IncidentId, Mode, PlanHash};
use kernel::report::view::ScenarioView;

/// Maximum number of other services that one response covers.
const MAX_OTHER_SERVICES: usize = 2_000;

/// The predicted data loss relative to the RPO.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::console) enum Loss {
    Within,
    Above(HumanDuration),
    Unknown,
}

/// The approval request of one service.
#[derive(Serialize)]
pub(in crate::console) struct ServiceRequest {
    pub incident: IncidentId,
    pub plan_hash: PlanHash,
    #[serde(skip)]
    pub loss: Loss,
    /// The incident, plan hash and epoch, as embedded in the form.
    mark: String,
    text: String,
}

impl ServiceRequest {
    /// Returns the epoch in `mark` if it refers to this incident and plan. The kernel validates the epoch.
    pub fn epoch_in(&self, mark: &str) -> Option<Epoch> {
        let rest =
            mark.strip_prefix(self.incident.as_str())?.strip_prefix(':')?.strip_prefix(self.plan_hash.as_str())?;
        rest.strip_prefix(':')?.parse().ok().map(Epoch)
    }
}

#[derive(Serialize)]
pub(in crate::console) struct ApprovalRequest {
    text: String,
    deadline: String,
    /// The comparison rows: the aspect, the result of waiting, and the result of failing over.
    stakes: Vec<(&'static str, String, String)>,
    notes: Vec<String>,
    /// The prompt for the text that must be typed to accept the loss.
    typed: Option<String>,
    pub may_answer: bool,
    pub first: ServiceRequest,
    pub others: Vec<ServiceRequest>,
}

/// Classifies the scenario's data loss. Returns `None` if an approval would change nothing.
fn pending_loss(scenario: &ScenarioView) -> Option<Loss> {
    match scenario.decision.as_ref().filter(|_| scenario.mode != Mode::AlertOnly)? {
        Decision::AskApproval { .. } | Decision::Hold(HoldReason::NoAnswer | HoldReason::NoQuorum { .. }) => {
            Some(Loss::Within)
        }
        Decision::Hold(_) if scenario.guards.iter().any(|guard| guard.name == "denied" && !guard.passes) => None,
        Decision::Hold(HoldReason::LagAboveRpo { predicted, .. }) => Some(Loss::Above(*predicted)),
        Decision::Hold(HoldReason::LagUnknown { .. }) => Some(Loss::Unknown),
        _ => None,
    }
}

impl ViewBuilder<'_> {
    /// Returns the scenario of the page's own incident if it awaits approval, or else the most urgent one.
    fn first_pending(&self) -> Option<&ScenarioView> {
        let is_own = |scenario: &ScenarioView| scenario.incident.as_ref() == self.incident_filter;
        let open = self
            .scenarios()
            .filter(|scenario| pending_loss(scenario).is_some() && (self.link.is_none() || is_own(scenario)));
        open.min_by_key(|scenario| {
            (!is_own(scenario), pending_loss(scenario) != Some(Loss::Within), scenario.decide_by)
        })
    }

    pub(in crate::console) fn first_pending_incident(&self) -> Option<IncidentId> {
        self.first_pending()?.incident.clone()
    }

    fn service_request(&self, scenario: &ScenarioView) -> Option<ServiceRequest> {
        let (incident, plan_hash) = (scenario.incident.clone()?, scenario.plan_hash.clone()?);
        Some(ServiceRequest {
            mark: format!("{incident}:{plan_hash}:{}", self.status.epoch.next()),
            text: format!("{} {}, plan {}", scenario.severity, service_name(scenario), scenario.plan.as_ref()?),
            loss: pending_loss(scenario)?,
            incident,
            plan_hash,
        })
    }

    pub(super) fn approval_request(&self) -> Option<ApprovalRequest> {
        let scenario = self.first_pending()?;
        let first = self.service_request(scenario)?;
        let event = event_incidents(self.status, scenario.incident.as_ref()?);
        // A loss above the RPO must be accepted for one service at a time.
        let is_grouped = |other: &&ScenarioView| {
            let is_of_event = other.incident.as_ref().is_some_and(|id| *id != first.incident && event.contains(id));
            is_of_event && first.loss == Loss::Within && pending_loss(other) == Some(Loss::Within)
        };
        let scenarios: Vec<&ScenarioView> =
            [scenario].into_iter().chain(self.scenarios().filter(is_grouped).take(MAX_OTHER_SERVICES)).collect();
        let destination = common_value(scenarios.iter().map(|scenario_view| scenario_view.fails_over_to.as_ref()))
            .map(|region| format!(" to {region}"));
        Some(ApprovalRequest {
            text: format!(
                "Fail over {}{}?",
                format_services(scenarios.iter().map(|scenario_view| service_name(scenario_view))),
                destination.unwrap_or_default()
            ),
            deadline: self.format_deadline(&scenarios),
            stakes: self.comparison(&scenarios),
            notes: self.notes(&first.incident, &scenarios),
            typed: match first.loss {
                Loss::Within => None,
                Loss::Above(loss) => Some(format!(
                    "To accept losing {} of writes, type {}",
                    format_span(loss.get()),
                    format_allowance(loss.get())
                )),
                Loss::Unknown => Some("To accept a loss of unknown size, type unknown".into()),
            },
            may_answer: self.is_allowed(&Command::Deny { incident: first.incident.clone() })
                && self.link_rejection().is_none(),
            others: scenarios.iter().skip(1).filter_map(|other| self.service_request(other)).collect(),
            first,
        })
    }

    fn link_rejection(&self) -> Option<&'static str> {
        let (link, scenario) = (self.link?, self.first_pending()?);
        if link.plan_hash.is_some() && link.plan_hash != scenario.plan_hash {
            return Some("the plan has changed since this link was sent: use the link in the newest notice");
        }
        (self.now > link.until).then_some("this link's time to answer is over: use the link in the newest notice")
    }

    pub(super) fn no_request_reason(&self) -> String {
        let run = self.incident_filter.and_then(|id| self.snapshot.incident(id)?.run.as_ref());
        match (self.link_rejection(), self.first_pending(), run) {
            (Some(reason), ..) => reason.to_owned(),
            (_, Some(_), _) if self.is_stale() || !self.has_leader() => "no answer can be taken now".to_owned(),
            (_, Some(_), _) => "an approver has to answer".to_owned(),
            (_, None, Some(run)) => format!("the question is closed, and run {run} was started for it"),
            (_, None, None) => "no question is open".to_owned(),
        }
    }

    fn format_deadline(&self, scenarios: &[&ScenarioView]) -> String {
        let deadline_of = |scenario_view: &ScenarioView| match scenario_view.decision {
            Some(Decision::AskApproval { until: deadline_of }) => Some(deadline_of),
            _ => None,
        };
        let Some(at) = scenarios.iter().filter_map(|scenario_view| deadline_of(scenario_view)).min() else {
            return "Nothing is done without an answer.".into();
        };
        let acting: Vec<&str> = scenarios
            .iter()
            .filter(|scenario_view| scenario_view.acts_unanswered)
            .map(|scenario_view| service_name(scenario_view))
            .collect();
        let otherwise = if acting.is_empty() {
            "nothing is done".into()
        } else {
            format!("{} will fail over", format_services(acting))
        };
        format!(
            "Answer by {} ({} left). No answer: {otherwise}.",
            self.format_clock(at),
            format_whole_seconds(at.since(self.now))
        )
    }

    /// Compares waiting with failing over, using the worst value among the services.
    fn comparison(&self, scenarios: &[&ScenarioView]) -> Vec<(&'static str, String, String)> {
        let since = scenarios.iter().filter_map(|scenario_view| scenario_view.outage_start).min().unwrap_or(self.now);
        let duration = scenarios.iter().map(|scenario_view| scenario_view.budget.get()).max().unwrap_or_default();
        let margin = |at: Option<kernel::model::WallTime>, suffix| match at.unwrap_or(self.now) {
            at if at >= self.now => format!("{} {suffix}", format_whole_seconds(at.since(self.now))),
            at => format!("missed by {}", format_whole_seconds(self.now.since(at))),
        };
        let worst = scenarios.iter().max_by_key(|scenario_view| {
            (pending_loss(scenario_view) == Some(Loss::Unknown), scenario_view.predicted_loss)
        });
        let data_loss =
            match worst.map(|scenario_view| (scenario_view.predicted_loss, scenario_view.rpo)).unwrap_or_default() {
                (Some(loss), Some(rpo)) => format!("{} (RPO {})", format_span(loss.get()), format_span(rpo.get())),
                (Some(loss), None) => format_span(loss.get()),
                (None, Some(rpo)) => format!("UNKNOWN (RPO {})", format_span(rpo.get())),
                (None, None) => "not measured".into(),
            };
        let last_start = scenarios
            .iter()
            .filter_map(|scenario_view| Some(scenario_view.deadline?.minus(scenario_view.budget.get())))
            .min();
        vec![
            (
                "Downtime",
                format!("{} so far", format_whole_seconds(self.now.since(since))),
                format!("about {} more", format_span(duration)),
            ),
            ("Data loss", "none, if it returns".into(), data_loss),
            (
                "RTO",
                margin(scenarios.iter().filter_map(|scenario_view| scenario_view.deadline).min(), "left"),
                margin(last_start, "to spare"),
            ),
        ]
    }

    fn notes(&self, incident: &IncidentId, scenarios: &[&ScenarioView]) -> Vec<String> {
        let approval = self.snapshot.incident(incident).and_then(|incident| incident.approval.as_ref());
        let approvers = approval.filter(|approval| approval.needed > 1).map(|approval| {
            let approved_by: Vec<&str> = approval.given.iter().map(|by| user_name(by)).collect();
            let approved_by = if approved_by.is_empty() { "nobody".into() } else { approved_by.join(", ") };
            format!("{} persons have to say yes. So far: {approved_by}.", approval.needed)
        });
        let quorum =
            scenarios.iter().flat_map(|scenario_view| &scenario_view.guards).find(|guard| guard.name == "quorum");
        let others = self.scenarios().filter(|scenario| pending_loss(scenario).is_some()).count() - scenarios.len();
        let others = (others > 0).then(|| format!("Other questions that wait: {others}."));
        [approvers, quorum.map(|guard| format!("No quorum, so {}.", guard.detail)), others]
            .into_iter()
            .flatten()
            .collect()
    }
}
