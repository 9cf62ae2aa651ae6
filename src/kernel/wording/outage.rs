//! Notices about an outage, and about what keeps the daemon from judging or answering one.

use std::time::Duration;

use super::advice::{Advice, NextStep};
use super::endings::Closure;
use super::headline::{About, Headline, optional};
use super::placement::UnprovenBenefit;
use super::region::count_services;
use super::run::Due;
use super::situation::ApprovalPrompt;
use crate::model::detection::extent::format_names;
use crate::model::time_format::{format_clock, format_dated, format_deadline, format_span};
use crate::model::{
    Condition, Divergence, Extent, Hold, HumanDuration, IncidentId, PredictedLoss, ProbeName, RegionName, RunId,
    ScenarioName, ServiceName, Severity, Stage, WallTime,
};

#[derive(Debug)]
pub(crate) enum OutageFact<'a> {
    Down {
        region: &'a RegionName,
        extent: Option<&'a Extent>,
    },
    ConditionMet {
        condition: &'a Condition,
        extent: Option<&'a Extent>,
    },
    /// The region that the service has left is down.
    DownBehind {
        condition: &'a Condition,
        extent: Option<&'a Extent>,
        service: &'a ServiceName,
        run: &'a RunId,
    },
    /// The region that a failover has brought it to is down.
    DownAfterMove {
        condition: &'a Condition,
        extent: Option<&'a Extent>,
        service: &'a ServiceName,
        run: &'a RunId,
        failback: Option<&'a ScenarioName>,
    },
    Declared {
        by: &'a str,
    },
    StillOpen {
        known: &'a str,
    },
    Worse {
        faults: &'a [ProbeName],
        next: &'a NextStep<'a>,
    },
    StillDown {
        region: &'a RegionName,
        next: &'a NextStep<'a>,
    },
    MayBeWorse {
        parts: &'a [ProbeName],
        next: &'a NextStep<'a>,
    },
    Replaced {
        reason: &'a Closure<'a>,
    },
    Over,
    /// The same, of a user's scenario or of a declared incident.
    ConditionOver,
    Held {
        reason: &'a Hold,
        advice: &'a Advice,
    },
    HeldPastRpo {
        reason: &'a Hold,
        now: WallTime,
        from: WallTime,
        advice: &'a Advice,
    },
    WouldAct,
    StillAsking {
        id: &'a str,
        now: WallTime,
        until: WallTime,
    },
    NeedsFurtherApprover {
        change: &'a str,
        state: &'a str,
    },
    Acknowledged {
        id: Option<&'a str>,
        by: &'a str,
    },
    Escalated {
        id: &'a str,
        is_answered: bool,
        after: HumanDuration,
        to: &'a str,
    },
    StillEscalated {
        id: &'a str,
    },
    Unanswered {
        id: &'a str,
        within: HumanDuration,
    },
    StatusUpdate {
        stage: Stage,
        age: Duration,
        doing: &'a str,
    },
    CustomersNotified {
        stage: Stage,
    },
    FollowUpOpen {
        incident: &'a IncidentId,
        name: &'a str,
        due: Due,
        message: &'a str,
    },
    Blind {
        reason: &'a str,
    },
    NoLongerBlind,
    Flapping {
        probe: &'a ProbeName,
        until: WallTime,
        threshold: Duration,
    },
    FlappingIsOutage {
        down: Duration,
        window: Duration,
        condition: &'a Condition,
    },
    FlappingEnded {
        condition: &'a Condition,
    },
    ProbesDown {
        probes: &'a [ProbeName],
        unmet: &'a [&'a Condition],
        condition: &'a Condition,
    },
    ProbesUp,
    TwoPrimaries {
        first: &'a ProbeName,
        second: &'a ProbeName,
    },
    OldPrimaryReturned {
        active: &'a ProbeName,
        returned: &'a ProbeName,
    },
    OnePrimary,
    LossUnderpredicted {
        predicted: &'a PredictedLoss,
        measured: &'a Divergence,
    },
    CannotWrite {
        reason: &'a str,
        /// The other regions, if it is room that the primary lacks.
        moves: Option<&'a Advice>,
    },
}

impl OutageFact<'_> {
    /// Like [`Self::of`], for a page that may be the first that its reader gets. It says first that the service is down
    /// in `region`.
    pub(crate) fn of_outage(&self, about: About<'_>, region: Option<&RegionName>) -> Headline {
        let name = format!("{}{}", about.name, optional(" is down in ", region, ""));
        self.of(About { name: &name, ..about })
    }

    pub(crate) fn of<'a>(&self, about: impl Into<About<'a>>) -> Headline {
        let about = about.into();
        let extent_of = |extent: Option<&Extent>| optional("; ", extent, "");
        let text = match *self {
            Self::Down { region, extent } => {
                return Headline::new(format!("{about} is down in {region}{}", extent_of(extent)));
            }
            Self::Worse { faults, next } => {
                return Headline::new(format!("{about} has got worse: {} down. {next}", format_names(faults)));
            }
            Self::StillDown { region, next } => {
                return Headline::new(format!("{about} is still down in {region}. {next}"));
            }
            Self::MayBeWorse { parts, next } => {
                let parts = format_names(parts);
                return Headline::new(format!("{about} may have got worse: {parts} cannot be observed now. {next}"));
            }
            Self::ConditionOver => return Headline::new(format!("{about} is over")),
            Self::CannotWrite { reason, moves } => {
                let remedy = match moves {
                    Some(moves) => format!("Make room there, or fail over{moves}"),
                    None => "Bring the standby back, or turn synchronous replication off on the primary".to_owned(),
                };
                return Headline::new(format!("{about} cannot write: {reason}. {remedy}"));
            }
            Self::ConditionMet { condition, extent } => format!("{condition}{}", extent_of(extent)),
            Self::DownBehind { condition, extent, service, run } => format!(
                "{condition}{}; {service} was failed over by {run} and not brought back, so this is not an outage of it",
                extent_of(extent)
            ),
            Self::DownAfterMove { condition, extent, service, run, failback } => format!(
                "{condition}{}; {service} runs there since {run}{}",
                extent_of(extent),
                optional("; to move it back: `failoverd failback ", failback, "`")
            ),
            Self::Declared { by } => format!("declared by {by}"),
            Self::StillOpen { known } => known.to_owned(),
            Self::Replaced { reason } => format!("a new incident takes the place of this one: {reason}"),
            Self::Over => "the outage is over".to_owned(),
            Self::Held { reason: reason @ Hold::AlreadyRun { .. }, advice } => {
                format!("nothing more happens by itself, because {reason}{advice}")
            }
            Self::Held { reason, advice } => format!("the failover is {}: {reason}{advice}", reason.label()),
            Self::HeldPastRpo { reason, now, from, advice } => format!(
                "the failover waits, because {reason}. From {} it would lose more than the RPO, and need you{advice}",
                format_clock(now, from)
            ),
            Self::WouldAct => "alert-only, it would act now".to_owned(),
            Self::StillAsking { id, now, until } => ApprovalPrompt { id, until, now }.to_string(),
            Self::NeedsFurtherApprover { change, state } => format!("{change}, by hand: {state}"),
            Self::Acknowledged { id, by } => format!("{}acknowledged by {by}", optional("", id, " ")),
            Self::Escalated { id, is_answered, after, to } => {
                let state = if is_answered { "not resolved after" } else { "not acknowledged for" };
                format!("{state} {after}, escalated to {to}: failoverd ack {id}")
            }
            Self::StillEscalated { id } => format!("the incident is escalated: failoverd ack {id}"),
            Self::Unanswered { id, within } => format!("NOT ACKNOWLEDGED within {within}: failoverd ack {id}"),
            Self::StatusUpdate { stage, age, doing } => format!("{} for {}, {doing}", stage.name(), format_span(age)),
            Self::CustomersNotified { stage } => format!("customers notified: {}", stage.name()),
            Self::FollowUpOpen { incident, name, due, message } => {
                format!("follow-up {name} is open, {due}: {message} (failoverd follow-up done {incident} {name})")
            }
            Self::Blind { reason } => {
                let reason = if reason.is_empty() { String::new() } else { format!(": {reason}") };
                format!("cannot evaluate the condition{reason}; doing nothing")
            }
            Self::NoLongerBlind => "the condition can be evaluated again".to_owned(),
            Self::Flapping { probe, until, threshold } => format!(
                "{probe} is flapping; nothing moves by itself until it is steady ({} at the earliest) or has been down \
                 for {} in all",
                format_dated(until),
                format_span(threshold)
            ),
            Self::FlappingIsOutage { down, window, condition } => format!(
                "down for {} of the last {}, so this is an outage: {condition}",
                format_span(down),
                format_span(window)
            ),
            Self::FlappingEnded { condition } => {
                format!("it has stopped flapping, and the condition is met: {condition}")
            }
            Self::ProbesDown { probes, unmet, condition } => {
                let names = probes.iter().map(ProbeName::as_str).collect::<Vec<_>>().join(", ");
                let unmet = unmet.iter().map(ToString::to_string).reduce(|all, next| format!("{all}; {next}"));
                format!(
                    "{names} {} down{}. Nothing fails over, because the condition is not met: {condition}",
                    if probes.len() == 1 { "is" } else { "are" },
                    optional(", and so is the backup (not met: ", unmet, ")")
                )
            }
            Self::ProbesUp => "all probes are up again".to_owned(),
            Self::TwoPrimaries { first, second } => format!(
                "two primaries: {first} and {second} both accept writes, and what goes to one is missing on the other; \
                 fence one of them now"
            ),
            Self::OldPrimaryReturned { active, returned } => {
                format!("two primaries: {returned} has returned and accepts writes beside {active}; it is being fenced")
            }
            Self::OnePrimary => "one primary again".to_owned(),
            Self::LossUnderpredicted { predicted, measured } => format!(
                "more was lost than predicted ({predicted}): {measured}; keep the old primary until you have inspected it"
            ),
        };
        Headline::new(format!("{about}: {text}"))
    }
}

/// What an approver must know before the question.
#[derive(Debug, derive_more::Display)]
pub(crate) enum Caution {
    #[display(" No quorum: {_0}.")]
    NoQuorum(String),
    #[display(" A move may not help: {_0}.")]
    MayNotHelp(UnprovenBenefit),
    #[display(" An approval overrules: {_0}.")]
    Overrules(Hold),
    /// So many services of a regional request do not start when it is approved. They have pages of their own.
    #[display(" Blocked for now: {_0} of them.")]
    Blocked(usize),
}

/// The reason for sending an approval request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestOccasion {
    New,
    Reminder,
    /// A service has some of its approvals, and needs another.
    FurtherApproval,
}

/// An approval request: the problem, the proposed action, the deadline, and the result of not answering. `loss` is
/// empty, or a space and a sentence.
#[derive(Debug)]
pub(crate) enum Request<'a> {
    Single {
        about: About<'a>,
        /// The region of a declared service.
        region: Option<&'a RegionName>,
        extent: Option<&'a Extent>,
        since: WallTime,
        /// The region to fail over to, or else the plan.
        action: Result<&'a RegionName, &'a str>,
        loss: &'a str,
        approvers: u32,
        until: WallTime,
        incident: &'a IncidentId,
        acts_unanswered: bool,
    },
    Regional {
        severity: &'a Severity,
        region: Option<&'a RegionName>,
        services: usize,
        /// The service, if there is only one.
        only: Option<&'a str>,
        to: Option<&'a RegionName>,
        loss: &'a str,
        until: Option<WallTime>,
        event: &'a str,
        /// The services that fail over without an answer.
        unanswered: Option<&'a str>,
    },
}

impl Request<'_> {
    pub(crate) fn subject(&self, now: WallTime, cautions: &[Caution], occasion: RequestOccasion) -> Headline {
        let cautions: String = cautions.iter().map(ToString::to_string).collect();
        let occasion = match occasion {
            RequestOccasion::New => "",
            RequestOccasion::Reminder => " Reminder:",
            RequestOccasion::FurtherApproval => " Another approval is needed:",
        };
        Headline::new(match *self {
            Self::Single {
                about,
                region,
                extent,
                since,
                action,
                loss,
                approvers,
                until,
                incident,
                acts_unanswered,
            } => {
                let down = match region {
                    Some(region) => format!(" is down in {region}"),
                    None => optional(": ", extent.map(Extent::brief), " down"),
                };
                let action = action.map_or_else(|plan| format!("Run plan {plan}"), |to| format!("Fail over to {to}"));
                let answer = match approvers {
                    0 | 1 => "Answer".to_owned(),
                    count => format!("{count} approvers have to answer"),
                };
                format!(
                    "{about}{down} since {}.{cautions}{occasion} {action}?{loss} {answer} by {}: failoverd approve \
                     {incident}. No answer: {}.",
                    format_clock(now, since),
                    format_deadline(now, until),
                    if acts_unanswered { "the plan runs" } else { "nothing is done" }
                )
            }
            Self::Regional { severity, region, services, only, to, loss, until, event, unanswered } => format!(
                "{severity} {} is down.{occasion} Fail over {}{}?{loss} Answer{}: failoverd approve {event}. No answer: \
                 {}.{cautions}",
                region.map_or("a region", RegionName::as_str),
                only.map_or_else(|| count_services(services).to_string(), str::to_owned),
                optional(" to ", to, ""),
                optional(" by ", until.map(|until| format_deadline(now, until)), ""),
                unanswered.map_or("nothing is done".to_owned(), |names| format!("{names} will fail over"))
            ),
        })
    }
}
