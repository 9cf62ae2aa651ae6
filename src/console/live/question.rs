//! The question: one at a time, with what waiting costs beside what failing over costs.

use serde::Serialize;

use super::{Scene, common, event_of, service, services, whole};
use kernel::Command;
use kernel::model::access::person;
use kernel::model::said::{allowance, span};
use kernel::model::{Decision, Epoch, HoldReason, HumanDuration, IncidentId, Mode, PlanHash};
use kernel::report::view::ScenarioView;

/// So many other services are answered with one press.
const OTHERS: usize = 2_000;

/// The loss of data against the RPO.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::console) enum Loss {
    Within,
    Above(HumanDuration),
    Unknown,
}

/// What is asked for one service.
#[derive(Serialize)]
pub(in crate::console) struct Asked {
    pub incident: IncidentId,
    pub plan_hash: PlanHash,
    #[serde(skip)]
    pub loss: Loss,
    /// Incident, plan and epoch, for the form.
    mark: String,
    text: String,
}

impl Asked {
    /// The epoch that a form was shown, if it was shown this incident and this plan. The kernel judges the epoch.
    pub fn epoch_in(&self, mark: &str) -> Option<Epoch> {
        let rest =
            mark.strip_prefix(self.incident.as_str())?.strip_prefix(':')?.strip_prefix(self.plan_hash.as_str())?;
        rest.strip_prefix(':')?.parse().ok().map(Epoch)
    }
}

#[derive(Serialize)]
pub(in crate::console) struct Question {
    text: String,
    deadline: String,
    /// What is weighed, if one waits, if one fails over.
    stakes: Vec<(&'static str, String, String)>,
    notes: Vec<String>,
    /// What has to be typed to accept the loss.
    typed: Option<String>,
    pub may_answer: bool,
    pub first: Asked,
    pub others: Vec<Asked>,
}

/// `None` where an answer would change nothing.
fn loss(scenario: &ScenarioView) -> Option<Loss> {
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

impl Scene<'_> {
    /// That of the page's own incident, else the most urgent.
    fn first(&self) -> Option<&ScenarioView> {
        let is_own = |scenario: &ScenarioView| scenario.incident.as_ref() == self.only;
        let open =
            self.scenarios().filter(|scenario| loss(scenario).is_some() && (self.link.is_none() || is_own(scenario)));
        open.min_by_key(|scenario| (!is_own(scenario), loss(scenario) != Some(Loss::Within), scenario.decide_by))
    }

    pub(in crate::console) fn first_asked(&self) -> Option<IncidentId> {
        self.first()?.incident.clone()
    }

    fn asked(&self, scenario: &ScenarioView) -> Option<Asked> {
        let (incident, plan_hash) = (scenario.incident.clone()?, scenario.plan_hash.clone()?);
        Some(Asked {
            mark: format!("{incident}:{plan_hash}:{}", self.status.epoch.next()),
            text: format!("{} {}, plan {}", scenario.severity, service(scenario), scenario.plan.as_ref()?),
            loss: loss(scenario)?,
            incident,
            plan_hash,
        })
    }

    pub(super) fn question(&self) -> Option<Question> {
        let scenario = self.first()?;
        let first = self.asked(scenario)?;
        let event = event_of(self.status, scenario.incident.as_ref()?);
        // A loss above the RPO is accepted for one service at a time.
        let goes_with = |other: &&ScenarioView| {
            let is_of_event = other.incident.as_ref().is_some_and(|id| *id != first.incident && event.contains(id));
            is_of_event && first.loss == Loss::Within && loss(other) == Some(Loss::Within)
        };
        let all: Vec<&ScenarioView> =
            [scenario].into_iter().chain(self.scenarios().filter(goes_with).take(OTHERS)).collect();
        let to = common(all.iter().map(|one| one.fails_over_to.as_ref())).map(|region| format!(" to {region}"));
        Some(Question {
            text: format!("Fail over {}{}?", services(all.iter().map(|one| service(one))), to.unwrap_or_default()),
            deadline: self.deadline(&all),
            stakes: self.stakes(&all),
            notes: self.notes(&first.incident, &all),
            typed: match first.loss {
                Loss::Within => None,
                Loss::Above(loss) => {
                    Some(format!("To accept losing {} of writes, type {}", span(loss.get()), allowance(loss.get())))
                }
                Loss::Unknown => Some("To accept a loss of unknown size, type unknown".into()),
            },
            may_answer: self.may(&Command::Deny { incident: first.incident.clone() }) && self.link_is_spent().is_none(),
            others: all.iter().skip(1).filter_map(|other| self.asked(other)).collect(),
            first,
        })
    }

    fn link_is_spent(&self) -> Option<&'static str> {
        let (link, scenario) = (self.link?, self.first()?);
        if link.plan_hash.is_some() && link.plan_hash != scenario.plan_hash {
            return Some("the plan has changed since this link was sent: use the link in the newest notice");
        }
        (self.now > link.until).then_some("this link's time to answer is over: use the link in the newest notice")
    }

    pub(super) fn no_question(&self) -> String {
        let run = self.only.and_then(|id| self.snapshot.incident(id)?.run.as_ref());
        match (self.link_is_spent(), self.first(), run) {
            (Some(why), ..) => why.to_owned(),
            (_, Some(_), _) if self.is_stale() || !self.has_leader() => "no answer can be taken now".to_owned(),
            (_, Some(_), _) => "an approver has to answer".to_owned(),
            (_, None, Some(run)) => format!("the question is closed, and run {run} was started for it"),
            (_, None, None) => "no question is open".to_owned(),
        }
    }

    fn deadline(&self, all: &[&ScenarioView]) -> String {
        let until = |one: &ScenarioView| match one.decision {
            Some(Decision::AskApproval { until }) => Some(until),
            _ => None,
        };
        let Some(at) = all.iter().filter_map(|one| until(one)).min() else {
            return "Nothing is done without an answer.".into();
        };
        let acting: Vec<&str> = all.iter().filter(|one| one.acts_unanswered).map(|one| service(one)).collect();
        let otherwise =
            if acting.is_empty() { "nothing is done".into() } else { format!("{} will fail over", services(acting)) };
        format!("Answer by {} ({} left). No answer: {otherwise}.", self.clock(at), whole(at.since(self.now)))
    }

    /// Of several services, the worst of each.
    fn stakes(&self, all: &[&ScenarioView]) -> Vec<(&'static str, String, String)> {
        let since = all.iter().filter_map(|one| one.outage_start).min().unwrap_or(self.now);
        let takes = all.iter().map(|one| one.budget.get()).max().unwrap_or_default();
        let against = |at: Option<kernel::model::WallTime>, word| match at.unwrap_or(self.now) {
            at if at >= self.now => format!("{} {word}", whole(at.since(self.now))),
            at => format!("missed by {}", whole(self.now.since(at))),
        };
        let worst = all.iter().max_by_key(|one| (loss(one) == Some(Loss::Unknown), one.predicted_loss));
        let lost = match worst.map(|one| (one.predicted_loss, one.rpo)).unwrap_or_default() {
            (Some(loss), Some(rpo)) => format!("{} (RPO {})", span(loss.get()), span(rpo.get())),
            (Some(loss), None) => span(loss.get()),
            (None, Some(rpo)) => format!("UNKNOWN (RPO {})", span(rpo.get())),
            (None, None) => "not measured".into(),
        };
        let last_start = all.iter().filter_map(|one| Some(one.deadline?.minus(one.budget.get()))).min();
        vec![
            ("Downtime", format!("{} so far", whole(self.now.since(since))), format!("about {} more", span(takes))),
            ("Data loss", "none, if it returns".into(), lost),
            ("RTO", against(all.iter().filter_map(|one| one.deadline).min(), "left"), against(last_start, "to spare")),
        ]
    }

    fn notes(&self, incident: &IncidentId, all: &[&ScenarioView]) -> Vec<String> {
        let asked = self.snapshot.incident(incident).and_then(|incident| incident.approval.as_ref());
        let persons = asked.filter(|asked| asked.needed > 1).map(|asked| {
            let given: Vec<&str> = asked.given.iter().map(|by| person(by)).collect();
            let given = if given.is_empty() { "nobody".into() } else { given.join(", ") };
            format!("{} persons have to say yes. So far: {given}.", asked.needed)
        });
        let quorum = all.iter().flat_map(|one| &one.guards).find(|guard| guard.name == "quorum");
        let more = self.scenarios().filter(|scenario| loss(scenario).is_some()).count() - all.len();
        let more = (more > 0).then(|| format!("Other questions that wait: {more}."));
        [persons, quorum.map(|guard| format!("No quorum, so {}.", guard.detail)), more].into_iter().flatten().collect()
    }
}
