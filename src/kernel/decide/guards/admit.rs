//! The one gate before every run. A plan starts only with the [`Admitted`] that [`admit`] returns.

use std::cell::LazyCell;

use crate::decide::condition::is_dormant;
use crate::decide::context::Inputs;
use crate::decide::guards::choice::{member_veto, taken_down_hold};
use crate::decide::guards::evaluate::{base_guards, control_guard, maintenance_guard, standalone_guard};
use crate::decide::guards::guard::GuardContext;
use crate::decide::guards::target::{StandbyApplication, data_loss_hold, member_loss_hold, target_guards_with};
use crate::decide::maintenance::blocking_window;
use crate::decide::placement::observe::assess;
use crate::decide::placement::observe::control::{can_adopt, is_other_daemon_alive, unknown_epoch};
use crate::decide::placement::observe::fences::is_target_cut_off;
use crate::decide::placement::observe::progress::unit_key;
use crate::decide::policy::effective_mode;
use crate::decide::regions::stored::{Direction, active_directions, open_incident};
use crate::event::{Refusal, RefusalCode, refuse};
use crate::journal::state::run::RunLedger;
use crate::model::response::guard_name::GuardName;
use crate::model::response::service_roles::Consent;
use crate::model::sabotage::{Harm, is_caused};
use crate::model::{Hold, HumanDuration, Mode, Now, Purpose, Requester, RunId, ScenarioSettings};
use crate::wording::guards::MemberObstacle;
pub(crate) use crate::wording::guards::NotAdmitted;

/// The occasion for a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// A decision on an incident, which has passed the guards of its condition, its target and the limits.
    Outage,
    /// `failover` or `execute`.
    Command,
    Switchover,
    ScheduledSwitchover,
    Failback,
    AutomaticFailback,
    /// Another service's run has begun to move the unit.
    UnitMoves,
    /// The `fence` plan of a service with `regions`.
    Fence,
    /// The `fence_returned` plan of a scenario.
    FenceReturned,
    Reprotect,
    AutomaticReprotect,
    /// The daemon lifts its own fence from the active region.
    LiftFence,
    /// The daemon ends the hold that a restart has left on a primary.
    EndHold,
    /// The daemon sends the clients back to the active region.
    RestoreTraffic,
    /// An operator makes the active region the primary again.
    Reinstate,
    /// The daemon gives a region the size that its role calls for.
    Resize,
    /// The `schedule` of a plan.
    Schedule,
    Drill,
}

/// A guard of the gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    /// The mode is not `alert-only`.
    Acts,
    /// The mode is `auto`.
    Auto,
    /// The daemon is neither in doubt, tilted nor paused, and the service has no other run.
    Idle,
    /// No maintenance window is open.
    Window,
    /// This member has not left its cluster.
    Cluster,
    /// The targets hold no unknown epoch, and no other daemon has been seen.
    Ours,
    /// No other daemon is seen now. The operator's word settles the rest.
    Alone,
    /// The target meets `requires`, and no `unless` applies.
    Target,
    /// The predicted loss is within the RPO, or has been accepted.
    Loss,
    /// The other services of the unit may move too.
    Unit,
}

impl Occasion {
    /// The table of guards. A switchover and a failback wait for the last write, so their runs check the loss.
    #[rustfmt::skip]
    fn checks(self) -> &'static [Check] {
        use Check::{Acts, Alone, Auto, Cluster, Idle, Loss, Ours, Target, Unit, Window};
        match self {
            // The mode comes last, so that `alert-only` shows what would stop `auto`.
            Self::Outage              => &[      Idle, Ours,  Window, Cluster,               Unit, Acts],
            Self::Command             => &[Acts, Idle, Alone,                  Target, Loss, Unit],
            Self::Switchover          => &[Acts, Idle, Ours,                   Target,       Unit],
            Self::ScheduledSwitchover => &[Acts, Idle, Ours,  Window, Cluster, Target,       Unit],
            Self::Failback            => &[Acts, Idle],
            Self::AutomaticFailback   => &[Auto, Idle, Ours,  Window, Cluster],
            Self::UnitMoves           => &[Acts, Idle, Ours],
            Self::Fence               => &[Acts, Idle, Ours,  Window, Cluster],
            Self::FenceReturned       => &[Auto, Idle, Ours,  Window],
            Self::Reprotect           => &[Acts, Idle, Alone],
            Self::AutomaticReprotect  => &[Acts, Idle, Ours,  Window, Cluster],
            Self::LiftFence           => &[Acts, Idle, Ours,  Window, Cluster],
            Self::EndHold             => &[Acts, Idle, Ours,          Cluster],
            Self::RestoreTraffic      => &[Auto, Idle, Ours,  Window, Cluster],
            Self::Reinstate           => &[Acts, Idle, Alone],
            Self::Resize              => &[Acts, Idle, Ours,  Window, Cluster],
            Self::Schedule            => &[Acts, Idle,                Cluster],
            Self::Drill               => &[Acts, Idle,                Cluster, Target, Loss],
        }
    }
}

/// A run that asks to start.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) occasion: Occasion,
    pub(crate) scenario: &'a ScenarioSettings,
    /// An active run of the service that is no obstacle, because the new one replaces it or runs beside it.
    pub(crate) despite: Option<&'a RunId>,
    pub(crate) application: StandbyApplication,
    pub(crate) allowed_loss: Option<HumanDuration>,
}

impl<'a> Request<'a> {
    pub(crate) fn new(occasion: Occasion, scenario: &'a ScenarioSettings) -> Self {
        Self { occasion, scenario, despite: None, application: StandbyApplication::Required, allowed_loss: None }
    }
}

/// The proof that a run has passed the gate. Starting the run spends it.
#[derive(Debug)]
pub(crate) struct Admitted(Occasion);

impl Admitted {
    /// True if the run is an operator's word that this daemon's journal counts.
    pub(crate) fn takes_control(&self) -> bool {
        self.0.checks().contains(&Check::Alone)
    }

    /// True if the run may move a service that has `regions`.
    pub(crate) fn moves(&self) -> bool {
        self.leads() || self.0 == Occasion::UnitMoves
    }

    /// True if the other services of the unit take part in the run.
    pub(crate) fn leads(&self) -> bool {
        self.0.checks().contains(&Check::Unit)
    }
}

impl From<NotAdmitted> for Refusal {
    fn from(reason: NotAdmitted) -> Self {
        refuse(RefusalCode::Guard, reason.to_string())
    }
}

/// Evaluates the guards of the request's occasion, in order.
pub(crate) fn admit(inputs: Inputs<'_>, now: Now, request: Request<'_>) -> Result<Admitted, NotAdmitted> {
    let Request { occasion, scenario, .. } = request;
    let cx = GuardContext { inputs, now, scenario, incident: None };
    let mode = effective_mode(inputs.settings, inputs.ledger, scenario);
    let direction = Direction::named(inputs.settings, inputs, &scenario.name);
    for check in occasion.checks() {
        let hold = match check {
            Check::Idle => idle_hold(cx, request.despite),
            _ if is_caused(Harm::AdmitsEverything) => None,
            Check::Acts if inputs.status.has_alert_only_flag => return Err(NotAdmitted::AlertOnlyFlag),
            Check::Acts if mode == Mode::AlertOnly => return Err(NotAdmitted::AlertOnly),
            Check::Auto if mode != Mode::Auto => return Err(NotAdmitted::NotAuto),
            Check::Acts | Check::Auto => None,
            Check::Window if direction.is_some_and(|direction| completes_order(inputs, occasion, direction)) => None,
            Check::Window => maintenance_guard(cx).and_then(|guard| guard.hold_reason),
            Check::Cluster => standalone_guard(cx).and_then(|guard| guard.hold_reason),
            Check::Alone if direction.is_none_or(|direction| can_take_control(inputs, now, direction)) => None,
            Check::Ours | Check::Alone => control_guard(cx).and_then(|guard| guard.hold_reason),
            // A drill may rehearse the way back, whose target is the active region and no standby.
            Check::Target | Check::Loss if is_dormant(inputs.ledger, scenario) => None,
            Check::Target => {
                let guards = target_guards_with(cx, occasion != Occasion::Drill, request.application);
                // The promotion lifts a fence that hides the target from its probe.
                let is_cut_off = occasion == Occasion::Command
                    && direction.is_some_and(|direction| is_target_cut_off(inputs, now, direction));
                let applies = |name| name == GuardName::Unless || (name == GuardName::Standby && !is_cut_off);
                guards.into_iter().filter(|guard| applies(guard.name)).find_map(|guard| guard.hold_reason)
            }
            Check::Loss => {
                let allowed = request.allowed_loss.map(|loss| (loss, inputs.monitor.loss_shown(scenario, now.mono)));
                let of_members = || match occasion {
                    Occasion::Drill => None,
                    _ => member_loss_hold(inputs, now, direction?, request.allowed_loss),
                };
                data_loss_hold(inputs.monitor, scenario, now.mono, allowed).or_else(of_members)
            }
            Check::Unit => direction.and_then(|direction| unit_hold(inputs, now, direction, request)),
        };
        if let Some(reason) = hold {
            return Err(NotAdmitted::Hold(reason));
        }
    }
    Ok(Admitted(occasion))
}

/// Returns what keeps another member from moving too. Runs and answers are read from the journal, because they may be
/// newer than the unit's situation.
fn unit_hold(inputs: Inputs<'_>, now: Now, direction: Direction<'_>, request: Request<'_>) -> Option<Hold> {
    unit_key(inputs, direction)?;
    let (ledger, assessment) = (inputs.ledger, assess(inputs.settings, inputs, now, direction.service())?);
    let others = || assessment.unit.ids.iter().filter(|(other, _)| *other != direction.service());
    let working = LazyCell::new(|| assessment.unit.situation.working());
    let busy = others().find_map(|(service, id)| {
        // A run of the replaced move ends with it.
        let replaced = request.despite.and_then(|run| ledger.runs.get(run));
        let is_replaced = |run| replaced.is_some_and(|replaced| ledger.is_replaced_with(run, replaced));
        let is_overruled =
            |run: &RunLedger| request.occasion == Occasion::Command && (run.is_reprotect() || run.is_reinstatement());
        let run = ledger.active_run_of(service).filter(|run| !is_replaced(run) && !is_overruled(run))?;
        let directions = active_directions(inputs.settings, inputs, service);
        if run.is_reinstatement() || directions.iter().any(|own| own.active_move(ledger).is_some()) {
            return Some(Hold::RunActive { run: run.id.clone() });
        }
        // The reprotect of a third region ends for a recovery.
        let gives_way = request.occasion == Occasion::Outage
            && run.is_reprotect()
            && directions.iter().any(|own| own.scenario.name == run.scenario && own.pair.to != direction.pair.to);
        (working[id.0] && !gives_way)
            .then(|| member_veto(inputs, direction, service, MemberObstacle::RunActive(&run.id)))
    });
    // A denial was no answer to an outage that has begun since.
    let outage_start = open_incident(inputs, &assessment.directions).map(|(_, incident)| incident.outage_start);
    let reserved = |(service, _)| {
        let directions = active_directions(inputs.settings, inputs, service);
        let own = directions.iter().find(|own| own.pair.to == direction.pair.to)?;
        if let Some(window) = blocking_window(inputs, own.scenario) {
            return Some(member_veto(inputs, direction, service, MemberObstacle::Maintenance(window)));
        }
        let denial = open_incident(inputs, &directions)?
            .1
            .answered
            .as_ref()
            .filter(|answer| !answer.approved && Some(answer.at) >= outage_start)?;
        Some(member_veto(inputs, direction, service, MemberObstacle::Denied { by: &denial.by }))
    };
    // An operator's command overrules windows and denials.
    let heeds_people = request.occasion.checks().contains(&Check::Window);
    busy.or_else(|| if heeds_people { others().find_map(reserved) } else { None })
        .or_else(|| taken_down_hold(inputs, now, &assessment, direction))
}

/// True for a follow-up of a move that a person has ordered, and that has ended within the open window.
fn completes_order(inputs: Inputs<'_>, occasion: Occasion, direction: Direction<'_>) -> bool {
    let ledger = inputs.ledger;
    let Some((window, roles)) = blocking_window(inputs, direction.scenario).zip(ledger.roles.get(direction.service()))
    else {
        return false;
    };
    let Some(run) = roles.moved_by.as_ref().and_then(|run| ledger.runs.get(run)) else { return false };
    let is_follow_up = match occasion {
        Occasion::Resize => true,
        // A second attempt could meet the work for which the window is open.
        Occasion::AutomaticReprotect => {
            let mut later = ledger.runs.newest(None).take_while(|other| other.id != run.id);
            run.is_switchover()
                && direction.pending(ledger).is_some_and(|pending| pending.consent == Consent::Given)
                && !later.any(|other| other.is_reprotect() && other.scenario == direction.scenario.name)
        }
        _ => false,
    };
    let is_ordered = run.purpose.is_manual() && run.purpose != Purpose::Switchover { by: Requester::Schedule };
    is_follow_up && roles.moved_at >= Some(window.start) && is_ordered
}

fn idle_hold(cx: GuardContext<'_>, despite: Option<&RunId>) -> Option<Hold> {
    base_guards(cx).into_iter().filter_map(|guard| guard.hold_reason).find(|reason| match reason {
        // The request brings its own plan.
        Hold::NoPlan => false,
        Hold::RunActive { run } => Some(run) != despite,
        _ => true,
    })
}

fn can_take_control(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> bool {
    !is_other_daemon_alive(inputs, now, direction)
        && unknown_epoch(inputs.ledger, direction.service()).is_none_or(|epoch| can_adopt(inputs, epoch))
}

/// Admits a fence or a resize, which may run beside the service's own run.
pub(crate) fn admit_beside(
    inputs: Inputs<'_>,
    now: Now,
    occasion: Occasion,
    scenario: &ScenarioSettings,
) -> Option<Admitted> {
    let beside = if inputs.status.serial_runs_only() { None } else { inputs.ledger.active_run_of(&scenario.service) };
    admit(inputs, now, Request { despite: beside.map(|run| &run.id), ..Request::new(occasion, scenario) }).ok()
}
