//! The one rule that pages about a service with several regions: pages follow its state, and not events.
//!
//! An [`AlertState`] is all that people must know. A page goes out when that is worse than what they were last [`Notified`], or
//! needs another command, and has settled. It goes out again after each RTO while customers are down.
//!
//! For example, east is lost and west is 40 s behind. The page about the blocked failover offers west with that loss.
//! North then returns with all the writes, and without a healthy application. Nothing has got worse and the failover is
//! still blocked, but the first command is now the one for north. So people are paged, once that has lasted for 30 s.
//!
//! A request for approval, a blocked failover and a stopped step have pages of their own. Each counts as having reported the
//! state of its moment, so this rule does not repeat it.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::decide::placement::conflict::Conflict;
use crate::model::{
    AlertCause, AlertKey, Importance, IncidentId, MonoTime, Notice, Now, ProbeName, RegionName, RunId, StepName,
    WallTime,
};

/// The time that a difference must last before it counts, so that all probes have seen the change. An operator may
/// also be in the middle of a move.
pub(crate) const MIN_DURATION: Duration = Duration::from_secs(10);
/// The same while a failover is blocked. A region that has just returned may soon need no person.
const MIN_DURATION_IN_OUTAGE: Duration = Duration::from_secs(30);
/// An RTO of seconds must not make a page of each.
pub(crate) const MIN_REMINDER_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) fn reminder_interval(rto: Duration) -> Duration {
    rto.max(MIN_REMINDER_INTERVAL)
}

/// Each reminder has an alert of its own, because adding to an acknowledged one would page nobody. It ends with the next
/// reminder or with the outage, so they do not pile up.
pub(crate) fn reminder_key(about: impl Display, at: WallTime) -> AlertKey {
    AlertKey::new(AlertCause::Overdue, format_args!("{about}/reminder/{}", at.0))
}

/// The only other alert with that cause is the one of a late run.
pub(crate) fn is_reminder(notice: &Notice) -> bool {
    let key = notice.alert().key;
    let is_of_run = notice.run.as_ref().is_some_and(|run| key == AlertKey::new(AlertCause::Overdue, run));
    notice.importance == Importance::Page && key.cause == AlertCause::Overdue && !is_of_run
}

/// What people must know about a service. It has no amounts, which keep changing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct AlertState {
    pub(crate) incident: Option<IncidentId>,
    /// The run that may end the outage.
    pub(crate) attempt: Option<RunId>,
    pub(crate) damage: Damage,
    /// The parts that worked when people were told about the incident, and are down now.
    pub(crate) new_faults: Vec<ProbeName>,
    /// Those that cannot be observed now.
    pub(crate) unobserved: Vec<ProbeName>,
    pub(crate) hindrance: Option<Hindrance>,
    pub(crate) delay: Option<Delay>,
    /// The commands of a page, in their order.
    pub(crate) ways_out: Vec<WayOut>,
}

/// Who is down, where the clients go, and what has failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Damage {
    /// Judged where the clients are, also during a move.
    pub(crate) is_down: bool,
    /// The regions to which the names lead. Empty during a move, which changes them.
    pub(crate) clients: BTreeSet<RegionName>,
    pub(crate) faults: BTreeSet<(RegionName, Fault)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Fault {
    DatabaseIsDown,
    ApplicationFails,
    /// It is not the active region.
    HasClients,
    /// It is not the active region.
    TakesWrites,
}

/// What leaves the service to a person.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Hindrance {
    /// With the region that shows it.
    Conflict(Conflict, RegionName),
    StuckMove,
    BlockedFailover,
}

/// How late a run is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Delay {
    pub(crate) run: RunId,
    pub(crate) deadline: Deadline,
    pub(crate) pace: Pace,
    /// The step that is late, or will be first.
    pub(crate) step: Option<StepName>,
}

/// The end of a run's RTO.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Deadline {
    /// A planned move and a reprotect have none.
    None,
    Ahead,
    Passed,
}

/// How the slowest step of a run is getting on. The worst comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Pace {
    /// No step is being timed, or there is still time for the one that overruns.
    Unknown,
    WithinEstimate,
    /// It overruns its estimate, and the RTO has no time for that.
    Slow,
    /// It has met only errors for a minute.
    Failing,
}

/// A command of a page, without its amounts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum WayOut {
    FailOver {
        to: RegionName,
        accepts_loss: bool,
    },
    Reprotect {
        discard: bool,
    },
    RetryStep,
    /// Take the service from another daemon.
    TakeOver {
        to: RegionName,
    },
    /// It is not known which database has the clients' writes.
    LookFirst,
    /// No command helps.
    BringServerBack,
}

/// The reason for a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageReason {
    NewFault,
    BlindSpot,
    MissedRto,
    SlowStep,
    Worse,
    OtherCommand,
    StillDown,
}

impl AlertState {
    pub(crate) fn conflict(&self) -> Option<(Conflict, &RegionName)> {
        match &self.hindrance {
            Some(Hindrance::Conflict(conflict, region)) => Some((*conflict, region)),
            _ => None,
        }
    }

    /// Returns the time for which a change must last before people hear of it.
    pub(crate) fn settles_in(&self, page_reason: Option<PageReason>) -> Duration {
        match (page_reason, &self.hindrance) {
            (
                Some(
                    PageReason::NewFault
                    | PageReason::BlindSpot
                    | PageReason::MissedRto
                    | PageReason::SlowStep
                    | PageReason::StillDown,
                ),
                _,
            ) => Duration::ZERO,
            (_, Some(Hindrance::Conflict(..))) => MIN_DURATION,
            (_, Some(Hindrance::BlockedFailover)) => MIN_DURATION_IN_OUTAGE,
            // A move counts as stuck only once that has lasted.
            (_, Some(Hindrance::StuckMove) | None) => Duration::ZERO,
        }
    }
}

/// What the pages about a service have said.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Notified {
    state: AlertState,
    /// True once a page about the incident has had commands.
    has_advice: bool,
    /// True if a maintenance window has kept the conflict from paging.
    was_silenced: bool,
    /// The time since which customers are known to be down.
    down_since: Option<MonoTime>,
    /// True once a page or the journal has reported that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_outage_reported: bool,
    /// The time of its last page.
    paged_at: Option<MonoTime>,
    /// The time of the reminder whose alert is open.
    pub(crate) reminded_at: Option<WallTime>,
    /// The time since which there has been something to report.
    pub(crate) differs_since: Option<MonoTime>,
}

impl Notified {
    /// The rule. `is_silenced` is true while a maintenance window keeps a conflict from paging.
    pub(crate) fn page_reason(&self, state: &AlertState, is_silenced: bool) -> Option<PageReason> {
        let notified = &self.state;
        let delays = state.delay.as_ref().zip(notified.delay.as_ref());
        if !state.new_faults.is_empty() {
            Some(PageReason::NewFault)
        } else if !state.unobserved.is_empty() && notified.unobserved.is_empty() {
            Some(PageReason::BlindSpot)
        } else if delays
            .is_some_and(|(now, notified)| (notified.deadline, now.deadline) == (Deadline::Ahead, Deadline::Passed))
        {
            Some(PageReason::MissedRto)
        } else if delays.is_some_and(|(now, notified)| has_new_stall(now, notified)) {
            Some(PageReason::SlowStep)
        } else if !self.needs_person(state) {
            // The daemon is at work, or has asked for approval.
            None
        } else if is_worse(state, notified) || (self.was_silenced && !is_silenced) {
            Some(PageReason::Worse)
        } else {
            needs_other_command(state, notified).then_some(PageReason::OtherCommand)
        }
    }

    /// The first page about a blocked failover is that of its guard.
    fn needs_person(&self, state: &AlertState) -> bool {
        state.hindrance.as_ref().is_some_and(|own| *own != Hindrance::BlockedFailover || self.has_advice)
    }

    /// Returns the time at which people are paged again without news. `known_since` is the time of the incident, or of the
    /// last answer to it, which counts like a page.
    ///
    /// A denial is often right when it is given: the daemon cannot reach a region that serves. If that region then fails,
    /// no probe changes, and without a reminder nobody would ever be asked again.
    pub(crate) fn reminder_at(&self, rto: Duration, known_since: Option<WallTime>, now: Now) -> Option<MonoTime> {
        let (down_since, interval) = (self.down_since?, reminder_interval(rto));
        let Some(paged_at) = self.paged_at else {
            // The pages of an earlier process are not known. A new interval for each process would let restarts put the
            // reminder off for ever, so it comes at the next whole number of intervals.
            let elapsed = now.wall_of(down_since).since(known_since.unwrap_or(WallTime(0)));
            let past = Duration::from_millis((elapsed.as_millis() % interval.as_millis()) as u64);
            return Some(down_since + (interval - past));
        };
        let known_since = known_since.map_or(down_since, |at| now.mono_of(at).min(now.mono));
        Some(down_since.max(paged_at).max(known_since) + interval)
    }

    /// True if a conflict reads differently than when it was recorded, although that may be no news.
    pub(crate) fn is_conflict_outdated(&self, state: &AlertState) -> bool {
        let notified = &self.state;
        state.conflict().is_some()
            && (state.hindrance != notified.hindrance
                || state.damage != notified.damage
                || (!state.ways_out.is_empty() && state.ways_out.first() != notified.ways_out.first()))
    }

    /// Returns the start of an outage that was reported, and that goes on. The views call the service down for
    /// as long, also without an incident. A planned move within its estimate is not reported.
    pub(crate) fn reported_outage(&self) -> Option<MonoTime> {
        self.down_since.filter(|_| self.is_outage_reported)
    }

    pub(crate) fn knows_conflict(&self) -> bool {
        self.state.conflict().is_some()
    }

    pub(crate) fn has_advice(&self) -> bool {
        self.has_advice
    }

    /// Takes in the changes that need no page, and forgets what belongs to an earlier incident, run or conflict.
    pub(crate) fn follow(&mut self, state: &AlertState, has_open_conflict: bool) {
        let notified = &mut self.state;
        if notified.incident != state.incident {
            (notified.incident, notified.unobserved, self.has_advice) = (state.incident.clone(), Vec::new(), false);
        }
        if notified.attempt != state.attempt {
            notified.attempt.clone_from(&state.attempt);
            // If the outage outlasts a new attempt, the other ways out are news again. A conflict from before the outage
            // has not kept its pages from offering them.
            if notified.attempt.is_some() && (notified.conflict().is_none() || state.incident.is_some()) {
                notified.ways_out.clear();
            }
            // So is the next loss of a database that has returned for this attempt.
            let is_back = |fault: &(RegionName, Fault)| {
                fault.1 == Fault::DatabaseIsDown && state.attempt.is_some() && !state.damage.faults.contains(fault)
            };
            notified.damage.faults.retain(|fault| !is_back(fault));
        }
        if !has_open_conflict {
            (notified.hindrance, self.was_silenced) = (None, false);
        }
        match (&mut notified.delay, &state.delay) {
            (Some(notified), Some(delay)) if notified.run == delay.run => {
                // While the RTO lasts, its end will page. After that, only this reports a run that stalls anew.
                if delay.pace == Pace::WithinEstimate && delay.deadline != Deadline::Ahead {
                    notified.pace = delay.pace;
                }
            }
            // A deadline that had passed before this process saw the run is no news.
            (notified, Some(delay)) => *notified = Some(Delay { pace: Pace::Unknown, ..delay.clone() }),
            (_, None) => {}
        }
    }

    /// Takes in whether customers are down. `down_at` is the start of the downtime, if that is new.
    pub(crate) fn follow_downtime(&mut self, state: &AlertState, has_open_conflict: bool, down_at: MonoTime) {
        self.down_since = state.damage.is_down.then(|| self.down_since.unwrap_or(down_at));
        // The record of a conflict outlasts a restart.
        self.is_outage_reported = state.damage.is_down && (self.is_outage_reported || has_open_conflict);
        self.reminded_at = self.reminded_at.filter(|_| state.damage.is_down);
    }

    /// Notes a page about the outage or its run. Such a page says nothing about a conflict.
    pub(crate) fn note_page(&mut self, state: &AlertState, has_advice: bool, now: MonoTime) {
        self.paged_at = Some(now);
        self.is_outage_reported |= has_advice && state.damage.is_down;
        self.note_state(state, has_advice);
    }

    /// Notes what such a page has said, also if its time is not known.
    pub(crate) fn note_state(&mut self, state: &AlertState, has_advice: bool) {
        if state.conflict().is_some() {
            return;
        }
        self.state.damage.clone_from(&state.damage);
        if has_advice {
            self.has_advice = true;
            self.state.ways_out.clone_from(&state.ways_out);
        }
    }

    /// Notes a page of this rule about the outage or its run.
    pub(crate) fn note_reason(&mut self, state: &AlertState, page_reason: PageReason, now: MonoTime) {
        self.note_page(state, true, now);
        match page_reason {
            PageReason::BlindSpot => self.state.unobserved.clone_from(&state.unobserved),
            PageReason::MissedRto | PageReason::SlowStep => {
                if let Some((notified, delay)) = self.state.delay.as_mut().zip(state.delay.as_ref()) {
                    notified.deadline = delay.deadline;
                    if delay.pace >= Pace::Slow {
                        (notified.pace, notified.step) = (delay.pace, delay.step.clone());
                    }
                }
            }
            PageReason::NewFault | PageReason::Worse | PageReason::OtherCommand | PageReason::StillDown => {}
        }
    }

    /// Notes the report of a conflict or a stuck move. `news` is `None` if it has paged nobody.
    pub(crate) fn note_report(
        &mut self,
        state: &AlertState,
        page_reason: Option<PageReason>,
        is_silenced: bool,
        now: MonoTime,
    ) {
        self.is_outage_reported = state.damage.is_down;
        let notified = &mut self.state;
        (notified.hindrance, notified.damage) = (state.hindrance.clone(), state.damage.clone());
        // A region may be unknown for a moment, and its command is no news when it is back.
        if !state.ways_out.is_empty() || page_reason.is_some() {
            notified.ways_out.clone_from(&state.ways_out);
        }
        if page_reason.is_some() {
            (self.was_silenced, self.paged_at) = (is_silenced, Some(now));
        }
    }

    /// Notes a window that covers a recorded conflict. It may end before this process has observed the conflict itself.
    pub(crate) fn note_window(&mut self) {
        self.was_silenced |= !self.knows_conflict();
    }

    /// Takes over a conflict that an earlier process has recorded. It is not known which command that page had. Only one
    /// that leaves a working service where it is can be no news.
    pub(crate) fn inherit_conflict(&mut self, state: &AlertState, active: &RegionName, is_silenced: bool) {
        self.was_silenced |= is_silenced;
        let moves = matches!(state.ways_out.first(), Some(WayOut::FailOver { to, .. } | WayOut::TakeOver { to }) if to != active);
        let notified = &mut self.state;
        // The record may be this process's own, of a stuck move. That page had no command for what the move has left.
        let was_stuck_move = notified.hindrance == Some(Hindrance::StuckMove);
        let may_be_down = state.damage.is_down || state.ways_out.contains(&WayOut::BringServerBack);
        (notified.hindrance, notified.damage) = (state.hindrance.clone(), state.damage.clone());
        notified.ways_out = if moves || was_stuck_move || may_be_down { Vec::new() } else { state.ways_out.clone() };
    }
}

/// Of the steps that are only slow, one page says enough. One that keeps failing needs a person of its own.
fn has_new_stall(delay: &Delay, notified: &Delay) -> bool {
    match delay.pace {
        Pace::Unknown | Pace::WithinEstimate => false,
        Pace::Slow => notified.pace < Pace::Slow,
        Pace::Failing => notified.pace < Pace::Slow || notified.step != delay.step,
    }
}

fn is_worse(state: &AlertState, notified: &AlertState) -> bool {
    let (damage, earlier) = (&state.damage, &notified.damage);
    let has_new_conflict = match (state.conflict(), notified.conflict()) {
        (None, _) => false,
        (Some(_), None) => true,
        // While customers are served, one that is less urgent can wait for whoever has read the first page.
        (Some(conflict), Some(earlier)) => conflict.0 < earlier.0 || (conflict != earlier && damage.is_down),
    };
    // Behind a partition, the clients may have been served where they were.
    let have_clients_moved = !earlier.clients.is_empty() && !damage.clients.is_subset(&earlier.clients);
    has_new_conflict
        || (damage.is_down && (!earlier.is_down || have_clients_moved))
        || !damage.faults.is_subset(&earlier.faults)
}

/// People run the first command. The only other one that they cannot do without is the one that discards a copy.
fn needs_other_command(state: &AlertState, notified: &AlertState) -> bool {
    let discard = WayOut::Reprotect { discard: true };
    let is_new = |first: &WayOut| *first != WayOut::RetryStep && notified.ways_out.first() != Some(first);
    state.ways_out.first().is_some_and(is_new)
        || (state.ways_out.contains(&discard) && !notified.ways_out.contains(&discard))
}

#[cfg(test)]
mod tests {
    use super::*;

    const RTO: Duration = Duration::from_secs(300);

    fn at(seconds: u64) -> MonoTime {
        MonoTime::ZERO + Duration::from_secs(seconds)
    }

    fn fail_over(to: &str) -> WayOut {
        WayOut::FailOver { to: to.into(), accepts_loss: false }
    }

    fn down(hindrance: Hindrance, ways_out: Vec<WayOut>) -> AlertState {
        let damage = Damage { is_down: true, ..Damage::default() };
        AlertState { damage, hindrance: Some(hindrance), ways_out, ..AlertState::default() }
    }

    fn conflict(conflict: Conflict) -> AlertState {
        let hindrance = Some(Hindrance::Conflict(conflict, "west".into()));
        AlertState { hindrance, ways_out: vec![WayOut::Reprotect { discard: false }], ..AlertState::default() }
    }

    fn after_page(state: &AlertState) -> Notified {
        let mut notified = Notified::default();
        notified.follow(state, false);
        notified.follow_downtime(state, false, at(0));
        match state.conflict() {
            Some(_) => notified.note_report(state, Some(PageReason::Worse), false, at(0)),
            None => notified.note_page(state, true, at(0)),
        }
        notified
    }

    #[test]
    fn a_blocked_failover_pages_again_only_for_another_command() {
        let blocked = |ways_out| down(Hindrance::BlockedFailover, ways_out);
        assert_eq!(Notified::default().page_reason(&blocked(vec![fail_over("west")]), false), None);
        let notified = after_page(&blocked(vec![fail_over("west")]));
        assert_eq!(notified.page_reason(&blocked(vec![fail_over("west"), fail_over("north")]), false), None);
        assert_eq!(notified.page_reason(&blocked(Vec::new()), false), None);
        assert_eq!(notified.page_reason(&blocked(vec![fail_over("north")]), false), Some(PageReason::OtherCommand));
    }

    #[test]
    fn a_stuck_move_pages_when_it_is_worse_than_its_last_page() {
        let mut stuck = down(Hindrance::StuckMove, vec![WayOut::RetryStep, fail_over("east")]);
        assert_eq!(Notified::default().page_reason(&stuck, false), Some(PageReason::Worse));
        let notified = after_page(&stuck);
        assert_eq!(notified.page_reason(&stuck, false), None);
        stuck.damage.faults.insert(("east".into(), Fault::DatabaseIsDown));
        assert_eq!(notified.page_reason(&stuck, false), Some(PageReason::Worse));
    }

    #[test]
    fn a_less_urgent_conflict_is_recorded_without_a_page() {
        let notified = after_page(&conflict(Conflict::TwoWritable));
        let milder = conflict(Conflict::TrafficUnknown);
        assert_eq!((notified.page_reason(&milder, false), notified.is_conflict_outdated(&milder)), (None, true));
        assert_eq!(notified.page_reason(&conflict(Conflict::ActiveLostData), false), Some(PageReason::Worse));
    }

    #[test]
    fn a_conflict_that_a_window_has_silenced_pages_at_its_end() {
        let (mut notified, state) = (Notified::default(), conflict(Conflict::TwoWritable));
        notified.note_report(&state, Some(PageReason::Worse), true, at(0));
        assert_eq!(
            (notified.page_reason(&state, true), notified.page_reason(&state, false)),
            (None, Some(PageReason::Worse))
        );
    }

    #[test]
    fn a_late_run_pages_once_for_each_way_in_which_it_gets_worse() {
        let mut notified = Notified::default();
        let mut evaluate = |deadline, pace, step: &str| {
            let delay = Delay { run: "R-1".into(), deadline, pace, step: Some(step.into()) };
            let state = AlertState { delay: Some(delay), ..AlertState::default() };
            notified.follow(&state, false);
            notified.page_reason(&state, false).inspect(|page_reason| notified.note_reason(&state, *page_reason, at(0)))
        };
        assert_eq!(evaluate(Deadline::Ahead, Pace::WithinEstimate, "fence"), None);
        assert_eq!(evaluate(Deadline::Ahead, Pace::Slow, "fence"), Some(PageReason::SlowStep));
        assert_eq!(evaluate(Deadline::Ahead, Pace::Failing, "fence"), None);
        assert_eq!(evaluate(Deadline::Ahead, Pace::WithinEstimate, "promote"), None);
        assert_eq!(evaluate(Deadline::Ahead, Pace::Slow, "promote"), None);
        assert_eq!(evaluate(Deadline::Ahead, Pace::Failing, "promote"), Some(PageReason::SlowStep));
        assert_eq!(evaluate(Deadline::Passed, Pace::Failing, "promote"), Some(PageReason::MissedRto));
        assert_eq!(evaluate(Deadline::Passed, Pace::WithinEstimate, "route"), None);
        assert_eq!(evaluate(Deadline::Passed, Pace::Slow, "route"), Some(PageReason::SlowStep));
    }

    #[test]
    fn people_are_reminded_an_rto_after_the_last_page_or_answer() {
        let wall = |seconds: u64| WallTime(0) + Duration::from_secs(seconds);
        let now = Now { mono: at(100), wall: wall(1_100) };
        let mut state = down(Hindrance::BlockedFailover, Vec::new());
        let mut notified = after_page(&state);
        assert_eq!(notified.reminder_at(RTO, None, now), Some(at(300)));
        assert_eq!(notified.reminder_at(RTO, Some(wall(1_040)), now), Some(at(340)));
        assert_eq!(notified.reminder_at(Duration::from_secs(5), None, now), Some(at(60)));
        state.damage.is_down = false;
        notified.follow_downtime(&state, false, at(50));
        assert_eq!(notified.reminder_at(RTO, None, now), None);
    }
}
