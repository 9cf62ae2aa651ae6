//! Assumes that a service's active region is lost with everything in it, and asks what would decide then: the vantages
//! that are left, the decision, and the gate.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use crate::decide::context::Inputs;
use crate::decide::deadline::lead_time;
use crate::decide::guards::admit::{NotAdmitted, Occasion, Request, admit};
use crate::decide::guards::choice::objection_hold;
use crate::decide::guards::target::data_loss_hold;
use crate::decide::placement::action::Action;
use crate::decide::placement::advice::conflict_report;
use crate::decide::placement::decided::{DecidedUnit, UnitKey};
use crate::decide::placement::observe::local_failover::MIN_GRACE;
use crate::decide::placement::observe::progress::unit_key;
use crate::decide::placement::observe::{Assessment, assess};
use crate::decide::placement::service_state::{
    ACTIVE, Answer, Clients, Database, Fitness, Outage, OutageStage, Router, Run, ServiceState,
};
use crate::decide::placement::work::StandbyWork;
use crate::decide::regions::stored::{Direction, active_directions};
use crate::detect::detector::Detector;
use crate::model::indexes::ScenarioIndex;
use crate::model::{
    CauseKind, Hold, HumanDuration, Mode, Now, RegionName, ReplicationPair, ScenarioSettings, VantageId,
};
use crate::plan::layout::{Layout, Shortfall};
use crate::plan::left_region;
use crate::report::protection::{BrokenClaims, Reason, Unprotected};
use crate::report::view::{Claim, ScenarioView, VantageView};
use crate::wording::views::ProtectionGap;

/// The lag of an idle PostgreSQL on RDS climbs for five minutes, again and again. This period holds one of its peaks.
const LAG_CYCLE: Duration = Duration::from_mins(6);

/// The answers for one status. Those that services have in common are computed once.
pub(super) struct RegionLoss<'a> {
    inputs: Inputs<'a>,
    now: Now,
    layout: &'a Layout,
    silent: Vec<&'a VantageId>,
    shortfalls: HashMap<RegionName, Vec<Shortfall>>,
    units: HashMap<UnitKey, Arc<DecidedUnit>>,
    shared_refusals: BTreeMap<ScenarioIndex, Option<Unprotected>>,
}

impl<'a> RegionLoss<'a> {
    pub(super) fn new(inputs: Inputs<'a>, now: Now, layout: &'a Layout, vantages: &'a [VantageView]) -> Self {
        let silent = vantages.iter().filter(|vantage| vantage.silent && !vantage.own);
        let silent = silent.map(|vantage| &vantage.name).collect();
        Self {
            inputs,
            now,
            layout,
            silent,
            shortfalls: HashMap::new(),
            units: HashMap::new(),
            shared_refusals: BTreeMap::new(),
        }
    }

    /// Marks what would be missing to notice the loss, to tell people of it, and to decide.
    pub(super) fn check_survivors(
        &mut self,
        scenario: &ScenarioSettings,
        view: &ScenarioView,
        broken: &mut BrokenClaims,
    ) {
        let settings = self.inputs.settings;
        let Some(region) = &view.region else { return };
        let shortfalls = self.shortfalls.entry(region.clone());
        let shortfalls = shortfalls.or_insert_with(|| self.layout.shortfalls(settings, region.as_str(), &self.silent));
        let needs_approver = view.mode != Mode::Auto && !view.acts_unanswered;
        for shortfall in shortfalls.iter() {
            let claim = match shortfall {
                Shortfall::OneVote if needs_approver => continue,
                Shortfall::Receivers if !needs_approver => continue,
                Shortfall::Daemon | Shortfall::Store => Claim::CouldAct,
                Shortfall::Anchors | Shortfall::Votes | Shortfall::OneVote => Claim::WouldNotice,
                Shortfall::Receivers => Claim::WouldBeHeard,
            };
            let Some(region) = &left_region(settings, scenario) else { continue };
            let silent: Vec<&str> = self.silent.iter().map(|name| name.as_str()).collect();
            let gap = ProtectionGap::NobodyCouldDecide { region, shortfall, silent: &silent };
            broken.mark_claim(claim, Reason::Blind, || gap.to_string());
        }
        if let Some(probe) = self.layout.blinding_probe(settings, scenario) {
            broken.mark(Reason::Blind, || ProtectionGap::LossUnnoticed { region, probe }.to_string());
        }
    }

    /// Returns the reason that no failover would start in this active direction, or that it would reach no client.
    pub(super) fn check_move(&mut self, direction: Direction<'_>) -> Option<Unprotected> {
        let (inputs, now) = (self.inputs, self.now);
        let assessment = self.assess_after_loss(direction)?;
        let (region, after_loss, work) =
            (assessment.target_of(direction)?, &assessment.member, assessment.required_work());
        let unprotected = |reason, detail: &dyn Display| Some(Unprotected { reason, detail: detail.to_string() });
        if let Some(conflict) = work.conflict {
            let present = assess(inputs.settings, inputs, now, direction.service())?;
            return unprotected(Reason::RoleConflict, &conflict_report(inputs, now, &present, conflict));
        }
        let is_unit_split = assessment.unit.ids.len() < inputs.decider.units().group_of(direction.service()).len();
        let is_astray = after_loss.others().any(|other| after_loss.clients(other) == Clients::AtOther);
        if is_unit_split
            || is_astray
            || !matches!(work.action, Action::FailOver(_))
            || work.standby_work.contains(&(region, StandbyWork::Fence))
        {
            return unprotected(
                Reason::RoleConflict,
                &ProtectionGap::RolesChanging { from: &direction.pair.from, to: &direction.pair.to },
            );
        }
        // Either lets the failover start, and keeps it from the clients.
        if after_loss.router == Router::Fails {
            return unprotected(Reason::PlanNotReady, &ProtectionGap::RouterFails);
        }
        if after_loss[region].fitness == Fitness::ApplicationFails {
            return unprotected(Reason::BackupDown, &ProtectionGap::ApplicationFails { region: &direction.pair.to });
        }
        // The failover goes to the decision's target, which may be a fuller copy that only a person can choose.
        let of_target = || {
            let target = assessment
                .decision
                .target
                .filter(|target| *target != region && !assessment.decision.choice(*target).is_affordable())?;
            let chosen = assessment.direction(target);
            data_loss_hold(inputs.monitor, chosen.scenario, now.mono, None)
                .or_else(|| objection_hold(inputs, now, &assessment, chosen, None))
        };
        match objection_hold(inputs, now, &assessment, direction, None).or_else(of_target) {
            Some(Hold::Vetoed { condition }) if assessment.member.router == Router::LeadsElsewhere => {
                unprotected(Reason::PlanNotReady, &condition)
            }
            Some(hold) => unprotected(reason_for(&hold), &hold),
            None => self
                .check_gate(direction)
                .or_else(|| unread_part(inputs, direction))
                .or_else(|| refusing_agent(inputs, direction))
                .or_else(|| loss_at_promotion(inputs, now, direction)),
        }
    }

    fn assess_after_loss(&mut self, direction: Direction<'_>) -> Option<Assessment<'a>> {
        let present = assess(self.inputs.settings, self.inputs, self.now, direction.service())?;
        let lose_region = || {
            let mut unit = DecidedUnit::clone(&present.unit);
            unit.situation.members.iter_mut().for_each(lose_active_region);
            unit.decide();
            Arc::new(unit)
        };
        let unit = match unit_key(self.inputs, direction) {
            Some(key) => Arc::clone(self.units.entry(key).or_insert_with(lose_region)),
            None => lose_region(),
        };
        Assessment::new(unit, present.directions)
    }

    fn check_gate(&mut self, direction: Direction<'_>) -> Option<Unprotected> {
        let (inputs, now) = (self.inputs, self.now);
        let group = inputs.decider.units().group_of(direction.service());
        if group.is_empty() {
            return refusal(inputs, now, direction);
        }
        // The gate checks all other services of a shared database. Two of them thus cover all, at a linear cost.
        let directions = group.iter().take(2).flat_map(|service| active_directions(inputs.settings, inputs, service));
        directions.filter(|other| other.pair.to == direction.pair.to).find_map(|other| {
            self.shared_refusals.entry(other.index).or_insert_with(|| refusal(inputs, now, other)).clone()
        })
    }
}

fn refusal(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<Unprotected> {
    let mut request = Request::new(Occasion::Outage, direction.scenario);
    // A reprotect gives way to a failover.
    request.despite =
        inputs.ledger.active_run_of(direction.service()).filter(|run| run.is_reprotect()).map(|run| &run.id);
    match admit(inputs, now, request).err()? {
        NotAdmitted::Hold(hold) => Some(Unprotected { reason: reason_for(&hold), detail: hold.to_string() }),
        // The mode is reported if nothing else is in the way.
        NotAdmitted::AlertOnly | NotAdmitted::AlertOnlyFlag | NotAdmitted::NotAuto => None,
    }
}

fn reason_for(hold: &Hold) -> Reason {
    match hold {
        Hold::RunActive { .. } => Reason::RunActive,
        Hold::StateInDoubt { .. } => Reason::StateInDoubt,
        Hold::Paused { .. } | Hold::Maintenance { .. } => Reason::Maintenance,
        Hold::LagUnknown { .. } | Hold::LagAboveRpo { .. } | Hold::OtherCluster { .. } => Reason::DataLoss,
        _ => Reason::Vetoed,
    }
}

fn lose_active_region(member: &mut ServiceState) {
    let stage = OutageStage::Confirmed;
    member.outage = Some(Outage {
        stage,
        spares_databases: false,
        is_late: false,
        answer: Answer::None,
        has_worsened: false,
        repair: None,
    });
    // Any other run gives way.
    member.run = member.run.filter(|run| matches!(run, Run::Move(_)));
    // A rejoin ends with its source.
    member.regions.iter_mut().for_each(|region| region.is_half_rejoined = false);
    if member[ACTIVE].database != Database::Absent {
        member.regions[ACTIVE.0].database = Database::Down;
    }
}

fn unread_part(inputs: Inputs<'_>, direction: Direction<'_>) -> Option<Unprotected> {
    // An API that has not answered yet takes some attempts to count as silent.
    let is_unread = |part: &Detector| match &part.latest {
        Some(latest) => {
            part.health().is_none()
                && latest
                    .cause
                    .as_ref()
                    .is_some_and(|cause| matches!(cause.kind, CauseKind::ControlPlane | CauseKind::LocalThrottled))
        }
        None => true,
    };
    let mut probes = inputs.decider.parts().probes_of(direction.service());
    let probe = probes.find(|probe| inputs.monitor.detector(probe).is_some_and(is_unread))?;
    Some(Unprotected { reason: Reason::WarmingUp, detail: ProtectionGap::Unread { probe }.to_string() })
}

/// Readiness asks only the agent of the active region. That of the standby must accept the service too.
fn refusing_agent(inputs: Inputs<'_>, direction: Direction<'_>) -> Option<Unprotected> {
    direction.pair.reprotect_when.as_ref()?.subjects().into_iter().find_map(|subject| {
        let cause = inputs.monitor.detector(&subject.probe)?.latest.as_ref()?.cause.as_ref()?;
        let detail = || ProtectionGap::Misconfigured { probe: &subject.probe, cause }.to_string();
        (cause.kind == CauseKind::LocalSettings).then(|| Unprotected { reason: Reason::PlanNotReady, detail: detail() })
    })
}

/// Nothing shows when the writes of a primary end that is seen only through its provider's API, so its predicted loss
/// grows until the promotion. Reports a standby whose recent lag leaves no room for that.
fn loss_at_promotion(inputs: Inputs<'_>, now: Now, direction: Direction<'_>) -> Option<Unprotected> {
    let (monitor, scenario) = (inputs.monitor, direction.scenario);
    if inputs.ledger.open_incident(&scenario.name).is_some() {
        return None;
    }
    let at_decision = |pair: &ReplicationPair| {
        let grace = monitor.detector(pair.primary.as_ref()?)?.local_failover.as_ref()?.grace;
        let lag = monitor.detector(&pair.standby)?.peak_lag(now.mono.minus(LAG_CYCLE))?;
        Some(lag + scenario.confirm_for.get().max(grace.min(MIN_GRACE)))
    };
    let loss = HumanDuration(scenario.replication.iter().filter_map(at_decision).max()? + lead_time(inputs, scenario)?);
    let rpo = scenario.rpo.filter(|rpo| *rpo < loss)?;
    Some(Unprotected { reason: Reason::DataLoss, detail: ProtectionGap::LossOutgrowsRpo { loss, rpo }.to_string() })
}
