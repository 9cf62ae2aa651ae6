//! Sends the pages that the rule in `decide::placement::alert_state` calls for.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::decide::context::{DecideContext, Inputs};
use crate::decide::decision::{decide, next_step};
use crate::decide::placement::action::Action;
use crate::decide::placement::advice::{conflict_report, with_outage};
use crate::decide::placement::alert_state::{
    AlertState, Hindrance, MIN_DURATION, Notified, Pace, PageReason, reminder_key,
};
use crate::decide::placement::conflict::{Conflict, breaks_silence};
use crate::decide::placement::observe::alert_state::{
    Settling, observe_alert_state, observe_settling, reportable_conflict, ways_out,
};
use crate::decide::placement::observe::{Assessment, assess};
use crate::decide::placement::record::probe_traffic;
use crate::decide::placement::router_notices::{announce_serving_standby, page_silent_router};
use crate::decide::placement::service_state::{ACTIVE, Database, RegionId};
use crate::decide::placement::work::RequiredWork;
use crate::decide::regions::stored::{Direction, open_incident, store_roles, wake_at};
use crate::journal::state::incident::Incident;
use crate::journal::state::run::RunLedger;
use crate::model::{
    Alert, AlertCause, AlertKey, Importance, IncidentId, MonoTime, Notice, NoticeKind, Now, PolicyDecision,
    ServiceName, ServiceRoles,
};
use crate::notify::context::Emitter;
use crate::notify::notices::{build_notice, build_run_notice};
use crate::run::context::RunContext;
use crate::run::holdup::is_paged_by_placement;
use crate::run::overdue::{Timing, lateness_subject, timing};
use crate::run::steps::delegate::Barriers;
use crate::wording::{OutageFact, ServiceFact};

/// A run that stops, or that the decision gives up, has sent its own page by then, unless it is suspended.
const TIME_FOR_RUN_TO_PAGE: Duration = Duration::from_secs(1);

/// A state, with what its page is worded from.
struct Case<'a> {
    assessment: &'a Assessment<'a>,
    state: AlertState,
    conflict: Option<(Conflict, RegionId)>,
    timing: Option<Timing>,
    settling: Settling,
}

impl<'a> Case<'a> {
    fn observe(cx: &RunContext<'_>, now: Now, assessment: &'a Assessment<'a>, work: &RequiredWork) -> Self {
        let inputs = cx.inputs();
        let run = inputs.ledger.active_run_of(assessment.service()).filter(|run| is_paged_by_placement(inputs, run));
        let timing = run.and_then(|run| timing(cx, now, cx.runs.driver(&run.id)?));
        let conflict = reportable_conflict(inputs, now, assessment, work);
        let delay = timing.as_ref().map(|timing| timing.delay.clone());
        let state = observe_alert_state(inputs, now, assessment, conflict, delay);
        Self { assessment, state, conflict, timing, settling: observe_settling(inputs, now, assessment, conflict) }
    }

    fn first(&self) -> Direction<'a> {
        self.assessment.direction(ACTIVE)
    }

    /// True if a maintenance window keeps its conflict from paging.
    fn is_silenced(&self, inputs: Inputs<'_>) -> bool {
        inputs.notifier.maintenance.is_silenced(&self.first().scenario.name)
            && !self.conflict.is_some_and(|conflict| breaks_silence(&self.assessment.member, conflict))
    }

    /// Returns what people were told. The caller puts it back.
    fn take_notified(&self, cx: &mut RunContext<'_>, now: Now) -> Notified {
        let service = self.assessment.service();
        let mut notified = cx.decider.notified.remove(service).unwrap_or_default();
        let (inputs, has_open_conflict) = (cx.inputs(), open_conflict(cx.inputs(), service).is_some());
        notified.follow(&self.state, has_open_conflict);
        // Just after a run the databases are unknown, and that ends no outage.
        let is_unread = self.assessment.member[ACTIVE].database == Database::Unknown && self.settling.awaits_results;
        if self.state.damage.is_down || !is_unread {
            notified.follow_downtime(&self.state, has_open_conflict, self.down_at(inputs, now));
        }
        notified
    }

    /// Returns the start of a downtime that this process sees for the first time. If a planned move has caused it, the journal
    /// knows that also after a restart.
    fn down_at(&self, inputs: Inputs<'_>, now: Now) -> MonoTime {
        let run = inputs.ledger.active_run_of(self.assessment.service());
        let planned =
            run.filter(|run| self.state.damage.is_down && run.is_planned_switchover() && !run.has_moved_roles);
        planned.and_then(RunLedger::interrupted_at).map_or(now.mono, |at| now.mono_of(at).min(now.mono))
    }

    /// Returns its state with the commands that a page has now, also if the service needs no person.
    fn with_ways_out(&self, inputs: Inputs<'_>, now: Now) -> AlertState {
        AlertState { ways_out: ways_out(inputs, now, self.assessment, self.conflict), ..self.state.clone() }
    }
}

pub(super) fn page_if_due(cx: &mut RunContext<'_>, now: Now, assessment: &Assessment<'_>, work: &RequiredWork) {
    let (service, member) = (assessment.service(), &assessment.member);
    if work.action == Action::Stay && !assessment.is_being_set_right(cx.inputs()) {
        resolve_conflict(&mut cx.decide_context(), now, assessment);
    }
    page_silent_router(&mut cx.decide_context(), now, assessment);
    announce_serving_standby(&mut cx.decide_context(), now, assessment);
    let is_at_rest = work.action == Action::Stay
        && member.run.is_none()
        && open_incident(cx.inputs(), &assessment.directions).is_none();
    if is_at_rest {
        cx.decider.notified.remove(service);
        return;
    }
    let case = Case::observe(cx, now, assessment, work);
    let mut notified = case.take_notified(cx, now);
    apply_rule(cx, now, &case, &mut notified, work.action);
    cx.decider.notified.insert(service.clone(), notified);
}

fn apply_rule(cx: &mut RunContext<'_>, now: Now, case: &Case<'_>, notified: &mut Notified, action: Action) {
    let state = &case.state;
    inherit_blocked_failover(cx.inputs(), case, notified);
    let is_silenced = case.is_silenced(cx.inputs());
    if is_silenced && open_conflict(cx.inputs(), case.assessment.service()).is_some() {
        notified.note_window();
    }
    let page_reason = notified.page_reason(state, is_silenced);
    // The new incident of a refusal that has lapsed pages by itself.
    let is_still_down = page_reason.is_none() && action != Action::AskAgain && is_reminder_due(cx, now, case, notified);
    let page_reason = page_reason.or(is_still_down.then_some(PageReason::StillDown));
    if page_reason.is_none() && !notified.is_conflict_outdated(state) {
        notified.differs_since = None;
        return;
    }
    let duration = match action {
        // The end of the run has a page of its own.
        Action::EndRun(_) => state.settles_in(page_reason).max(TIME_FOR_RUN_TO_PAGE),
        // The parts of a region that returns answer one by one, and the commands change with each.
        _ if page_reason == Some(PageReason::OtherCommand) && case.settling.has_source_just_returned => {
            state.settles_in(page_reason).max(MIN_DURATION)
        }
        // The stop of a step has one too, which counts as having reported the state only after this evaluation.
        _ if state.hindrance == Some(Hindrance::StuckMove) => TIME_FOR_RUN_TO_PAGE,
        _ => state.settles_in(page_reason),
    };
    if !has_settled(&mut cx.decide_context(), now, case, notified, duration) {
        return;
    }
    let is_about_state = match page_reason {
        None | Some(PageReason::Worse | PageReason::OtherCommand) => true,
        // The page about a run also names its step, and the commands for that. They are of no use without the target.
        Some(PageReason::StillDown) => {
            let member = &case.assessment.member;
            case.timing.is_none() || member.current_move().is_some_and(|current| member[current.to].seems_lost())
        }
        Some(PageReason::NewFault | PageReason::BlindSpot | PageReason::MissedRto | PageReason::SlowStep) => false,
    };
    match (page_reason, case.conflict.filter(|_| is_about_state)) {
        (_, Some(conflict)) => report_conflict(&mut cx.decide_context(), now, case, notified, conflict, page_reason),
        (Some(page_reason), None) => {
            page(cx, now, case, notified, page_reason);
            notified.note_reason(&case.with_ways_out(cx.inputs(), now), page_reason, now.mono);
            // There may be further news.
            wake_at(&mut cx.decide_context(), case.first(), now.mono + Duration::from_millis(1));
        }
        (None, None) => {}
    }
}

/// The page of a guard may be that of an earlier process.
fn inherit_blocked_failover(inputs: Inputs<'_>, case: &Case<'_>, notified: &mut Notified) {
    let decision = open_incident(inputs, &case.assessment.directions).and_then(|(_, own)| own.policy_decision.as_ref());
    if !notified.has_advice()
        && case.state.hindrance == Some(Hindrance::BlockedFailover)
        && matches!(decision, Some(PolicyDecision::Hold(hold)) if hold.pages())
    {
        notified.note_state(&case.state, true);
    }
}

fn is_reminder_due(cx: &mut RunContext<'_>, now: Now, case: &Case<'_>, notified: &Notified) -> bool {
    let inputs = cx.inputs();
    let incident = open_incident(inputs, &case.assessment.directions).map(|(_, incident)| incident);
    let run = inputs.ledger.active_run_of(case.assessment.service());
    // A planned move within its estimate does not page at all.
    let is_late = case
        .timing
        .as_ref()
        .is_some_and(|timing| timing.delay.pace >= Pace::Slow || run.is_some_and(RunLedger::is_parked));
    if incident.is_none() && case.conflict.is_none() && !is_late {
        return false;
    }
    let known_since = incident.map(|incident| {
        let denied_at = incident.answered.as_ref().filter(|answer| !answer.approved).map(|answer| answer.at);
        let ended_at = inputs.ledger.newest_run_of(incident).and_then(|run| run.ended).map(|(_, at)| at);
        denied_at.max(ended_at).unwrap_or(incident.opened)
    });
    let Some(due) = notified.reminder_at(case.first().scenario.rto.get(), known_since, now) else { return false };
    has_come(&mut cx.decide_context(), now, case.first(), due)
}

/// Asks for an evaluation at that time otherwise.
fn has_come(cx: &mut DecideContext<'_>, now: Now, direction: Direction<'_>, due: MonoTime) -> bool {
    if now.mono < due {
        wake_at(cx, direction, due);
    }
    now.mono >= due
}

fn has_settled(
    cx: &mut DecideContext<'_>,
    now: Now,
    case: &Case<'_>,
    notified: &mut Notified,
    duration: Duration,
) -> bool {
    let assessment = case.assessment;
    if notified.differs_since.is_none() && case.state.conflict().is_some() {
        probe_traffic(cx, now, assessment);
    }
    let mut due = *notified.differs_since.get_or_insert(now.mono) + duration;
    if let Some(at) = case.settling.second_primary_failed_at {
        // A primary that has only just returned has yet to show whether it serves.
        due = due.max(at.min(due) + duration);
    }
    // Just after a run, the other regions are unknown, and the page would offer only to stay.
    let lacks_choices = case.conflict.is_some() && case.settling.awaits_results;
    let has_settled = has_come(cx, now, case.first(), due) && !lacks_choices;
    if has_settled {
        notified.differs_since = None;
    }
    has_settled
}

/// Pages about the outage or its run.
fn page(cx: &mut RunContext<'_>, now: Now, case: &Case<'_>, notified: &mut Notified, page_reason: PageReason) {
    let (inputs, state) = (cx.inputs(), &case.state);
    let incident = open_incident(inputs, &case.assessment.directions);
    let notice = match (page_reason, &case.timing) {
        (PageReason::MissedRto | PageReason::SlowStep | PageReason::StillDown, Some(timing)) => {
            late_page(cx, now, timing, page_reason)
        }
        _ => incident.and_then(|(owner, incident)| {
            let (scenario, region) = (owner.scenario, &owner.pair.from);
            let (decision, _) = decide(inputs, now, owner.index, scenario, incident);
            if decision == PolicyDecision::Act {
                // The start of the run pages.
                return None;
            }
            let next = &next_step(inputs, now, scenario, &incident.id, &decision);
            let fact = match page_reason {
                PageReason::NewFault => OutageFact::Worse { faults: &state.new_faults, next },
                PageReason::BlindSpot => OutageFact::MayBeWorse { parts: &state.unobserved, next },
                _ => OutageFact::StillDown { region, next },
            };
            let (kind, subject) = (NoticeKind::Holding, fact.of(scenario));
            let notice = build_notice(inputs.for_notices(), now, kind, Importance::Page, Some(incident), subject);
            Some(with_own_alert(notice, now, incident))
        }),
    };
    if let Some(notice) = notice {
        cx.effects.notify(if page_reason == PageReason::StillDown {
            as_reminder(notice, now, case, notified)
        } else {
            notice
        });
    }
    if let Some(parts) = &mut cx.decider.state_mut(case.first().index).working_parts {
        parts.retain(|probe| !state.new_faults.contains(probe));
        cx.decider.invalidate_member(case.assessment.service());
    }
}

fn late_page(cx: &RunContext<'_>, now: Now, timing: &Timing, page_reason: PageReason) -> Option<Notice> {
    let (inputs, run) = (cx.inputs(), &timing.delay.run);
    let barriers = Barriers::new(inputs, now, cx.runs.drivers());
    let subject =
        lateness_subject(inputs, now, cx.runs.driver(run)?, &barriers, timing, page_reason == PageReason::MissedRto);
    let subject = with_outage(inputs, now, inputs.ledger.runs.get(run)?, subject);
    Some(build_run_notice(inputs.for_notices(), now, NoticeKind::RunOverdue, Importance::Page, run, subject))
}

/// Adding to an acknowledged alert would page nobody. The services of a regional event share such a page.
fn with_own_alert(notice: Notice, now: Now, incident: &Incident) -> Notice {
    let key = AlertKey::new(AlertCause::Event, format_args!("{}/worse/{}", incident.event_id(), now.wall.0));
    notice.with_alert(Alert::firing(key))
}

fn as_reminder(notice: Notice, now: Now, case: &Case<'_>, notified: &mut Notified) -> Notice {
    notified.reminded_at = Some(now.wall);
    notice.with_alert(Alert::firing(reminder_key(case.assessment.service(), now.wall)))
}

/// Returns the text of the conflict whose alert is open.
fn open_conflict<'a>(inputs: Inputs<'a>, service: &ServiceName) -> Option<&'a String> {
    inputs.ledger.roles.get(service)?.conflict.as_ref()
}

/// Records a conflict or a stuck move, and pages if there is news.
fn report_conflict(
    cx: &mut DecideContext<'_>,
    now: Now,
    case: &Case<'_>,
    notified: &mut Notified,
    conflict: (Conflict, RegionId),
    mut page_reason: Option<PageReason>,
) {
    let (inputs, service, state) = (cx.inputs(), case.assessment.service(), &case.state);
    let (recorded, is_silenced) = (open_conflict(inputs, service), case.is_silenced(inputs));
    if recorded.is_some()
        && state.conflict().is_some()
        && !notified.knows_conflict()
        && page_reason != Some(PageReason::StillDown)
    {
        notified.inherit_conflict(state, case.assessment.name(ACTIVE), is_silenced);
        page_reason = notified.page_reason(state, is_silenced);
    }
    let was_recorded = recorded.is_some();
    let text = conflict_report(inputs, now, case.assessment, conflict).to_string();
    let is_repeat = recorded == Some(&text) && matches!(page_reason, None | Some(PageReason::OtherCommand));
    if !is_repeat {
        let fact = match state.damage.is_down {
            true => ServiceFact::DownInConflict {
                region: case.assessment.name(case.assessment.member.region_of_outage()),
                text: &text,
            },
            false => ServiceFact::Conflict { text: &text },
        };
        let subject = fact.of(service.as_str());
        let roles = ServiceRoles { conflict: Some(text), ..case.first().roles(inputs.ledger) };
        if !store_roles(cx, now, service, roles) {
            return;
        }
        let kind = if conflict.0 == Conflict::TwoWritable { NoticeKind::TwoPrimaries } else { NoticeKind::Protection };
        let importance = if page_reason.is_some() && !is_silenced { Importance::Page } else { Importance::Info };
        let notice = cx.notice(now, kind, importance, None, subject);
        let notice = of_conflict(case.first(), notice, Alert::firing);
        let is_reminder = page_reason == Some(PageReason::StillDown) && was_recorded && !is_silenced;
        cx.effects.notify(if is_reminder { as_reminder(notice, now, case, notified) } else { notice });
    }
    notified.note_report(state, page_reason.filter(|_| !is_repeat), is_silenced, now.mono);
}

fn resolve_conflict(cx: &mut DecideContext<'_>, now: Now, assessment: &Assessment<'_>) {
    let (first, service) = (assessment.direction(ACTIVE), assessment.service());
    if open_conflict(cx.inputs(), service).is_some()
        && store_roles(cx, now, service, ServiceRoles { conflict: None, ..first.roles(cx.journal.ledger()) })
    {
        let subject = ServiceFact::ConflictOver { region: assessment.name(ACTIVE) }.of(service.as_str());
        let notice = cx.notice(now, NoticeKind::Protection, Importance::Info, None, subject);
        cx.effects.notify(of_conflict(first, notice, Alert::resolved));
    }
}

fn of_conflict(first: Direction<'_>, notice: Notice, alert: fn(AlertKey) -> Alert) -> Notice {
    let notice = notice.about_scenario(&first.scenario.name, &first.scenario.severity);
    notice.with_alert(alert(AlertKey::new(AlertCause::Conflict, first.service())))
}

/// Takes back the pages about a blocked failover that another member has started in the same evaluation. Their commands would
/// be refused.
pub(crate) fn withdraw_overtaken_pages(cx: &mut RunContext<'_>, now: Now) {
    let ledger = cx.journal.ledger();
    let has_just_started = |incident: &IncidentId| {
        let run = ledger.incidents.get(incident).and_then(|incident| ledger.runs.get(incident.run.as_ref()?));
        run.is_some_and(|run| run.started == now.wall && run.ended.is_none() && ledger.lead_of(run).is_some())
    };
    cx.effects.withdraw_notices(|notice| {
        notice.kind == NoticeKind::Holding && notice.incident.as_ref().is_some_and(has_just_started)
    });
}

/// Counts the pages that guards, requests and runs have sent in this evaluation as having reported the state.
pub(crate) fn note_other_pages(cx: &mut RunContext<'_>, now: Now) {
    let mut paged = BTreeMap::<&ServiceName, bool>::new();
    for notice in cx.effects.notices().filter(|notice| notice.importance == Importance::Page) {
        let has_advice = match notice.kind {
            NoticeKind::IncidentOpened | NoticeKind::RunStarted | NoticeKind::WouldAct => false,
            NoticeKind::Holding
            | NoticeKind::ApprovalAsked
            | NoticeKind::TaskOpen
            | NoticeKind::RunParked
            | NoticeKind::RunEnded => true,
            _ => continue,
        };
        let scenario = notice.scenario.as_ref().and_then(|name| Direction::named(cx.settings, cx.inputs(), name));
        if let Some(direction) = scenario {
            *paged.entry(direction.service()).or_default() |= has_advice;
        }
    }
    for (service, has_advice) in paged {
        let Some(assessment) = assess(cx.settings, cx.inputs(), now, service) else { continue };
        let case = Case::observe(cx, now, &assessment, &assessment.required_work());
        let mut notified = case.take_notified(cx, now);
        let state = if has_advice { case.with_ways_out(cx.inputs(), now) } else { case.state };
        notified.note_page(&state, has_advice, now.mono);
        cx.decider.notified.insert(service.clone(), notified);
    }
}
