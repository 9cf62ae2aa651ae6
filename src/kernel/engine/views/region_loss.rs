//! Assumes that a service's active region is lost with everything in it, and asks what would decide then: the vantages
//! that are left, the decision, and the gate.

use std::collections::{BTreeMap, HashMap};

use crate::decide::context::Inputs;
use crate::decide::guards::admit::{NotAdmitted, Occasion, Request, admit};
use crate::decide::placement::advice::conflict_report;
use crate::decide::placement::decision::{Action, Objection, Upkeep, decide, failover_objection};
use crate::decide::placement::observe::assess;
use crate::decide::placement::observe::servers::foreign_record;
use crate::decide::placement::situation::{ACTIVE, Answer, Database, Outage, OutageStage, Router, Run};
use crate::decide::regions::stored::{Direction, active_directions};
use crate::model::indexes::ScenarioIndex;
use crate::model::{Hold, Mode, Now, RegionName, ScenarioSettings, VantageId};
use crate::plan::layout::{Layout, Shortfall};
use crate::plan::left_region;
use crate::report::protection::{Reason, Unprotected};
use crate::report::view::{ScenarioView, VantageView};
use crate::wording::views::ProtectionGap;

/// The answers for one status. Those that services have in common are computed once.
pub(super) struct RegionLoss<'a> {
    inputs: Inputs<'a>,
    now: Now,
    layout: &'a Layout,
    silent: Vec<&'a VantageId>,
    shortfalls: HashMap<RegionName, Vec<Shortfall>>,
    shared_refusals: BTreeMap<ScenarioIndex, Option<Unprotected>>,
}

impl<'a> RegionLoss<'a> {
    pub(super) fn new(inputs: Inputs<'a>, now: Now, layout: &'a Layout, vantages: &'a [VantageView]) -> Self {
        let silent = vantages.iter().filter(|vantage| vantage.silent && !vantage.own);
        let silent = silent.map(|vantage| &vantage.name).collect();
        Self { inputs, now, layout, silent, shortfalls: HashMap::new(), shared_refusals: BTreeMap::new() }
    }

    /// Returns the reason that nobody could decide on the scenario.
    pub(super) fn check_survivors(&mut self, scenario: &ScenarioSettings, view: &ScenarioView) -> Option<Unprotected> {
        let (settings, region) = (self.inputs.settings, view.region.as_ref()?);
        let shortfalls = self.shortfalls.entry(region.clone());
        let shortfalls = shortfalls.or_insert_with(|| self.layout.shortfalls(settings, region.as_str(), &self.silent));
        let needs_approver = view.mode != Mode::Auto && !view.acts_unanswered;
        let shortfall = shortfalls.iter().find(|shortfall| match shortfall {
            Shortfall::OneVote => !needs_approver,
            Shortfall::Receivers => needs_approver,
            Shortfall::Daemon | Shortfall::Store | Shortfall::Anchors | Shortfall::Votes => true,
        })?;
        let region = &left_region(settings, scenario)?;
        let silent: Vec<&str> = self.silent.iter().map(|name| name.as_str()).collect();
        let detail = ProtectionGap::NobodyCouldDecide { region, shortfall, silent: &silent }.to_string();
        Some(Unprotected { reason: Reason::Blind, detail })
    }

    /// Returns the reason that no failover would start in this active direction, or that it would reach no client.
    pub(super) fn check_move(&mut self, direction: Direction<'_>) -> Option<Unprotected> {
        let (inputs, now) = (self.inputs, self.now);
        let assessment = assess(inputs.settings, inputs, now, direction.service())?;
        let (region, mut after_loss) = (assessment.target_of(direction)?, assessment.situation.clone());
        let stage = OutageStage::Confirmed;
        after_loss.outage =
            Some(Outage { stage, spares_databases: false, is_late: false, answer: Answer::None, has_worsened: false });
        // Any other run gives way.
        after_loss.run = after_loss.run.filter(|run| matches!(run, Run::Move(_)));
        if after_loss[ACTIVE].database != Database::Absent {
            after_loss.regions[ACTIVE.0].database = Database::Down;
        }
        let decision = decide(&after_loss);
        if decision.conflict.is_none()
            && let Some(Objection::OtherServes(other) | Objection::WritesElsewhere(other)) =
                failover_objection(&after_loss, region)
        {
            let detail =
                ProtectionGap::WritesElsewhere { holder: assessment.name(other), to: &direction.pair.to }.to_string();
            return Some(Unprotected { reason: Reason::DataLoss, detail });
        }
        let detail = match (decision.conflict, decision.action) {
            (Some(conflict), _) => conflict_report(inputs, now, &assessment, conflict).to_string(),
            (None, Action::FailOver(_)) if after_loss.router == Router::Fails => {
                let detail = ProtectionGap::RouterFails.to_string();
                return Some(Unprotected { reason: Reason::PlanNotReady, detail });
            }
            (None, Action::FailOver(_)) if after_loss.router == Router::LeadsElsewhere => {
                let detail = foreign_record(inputs, now, direction)?.to_string();
                return Some(Unprotected { reason: Reason::PlanNotReady, detail });
            }
            (None, Action::FailOver(_)) if !decision.upkeep.contains(&(region, Upkeep::Fence)) => {
                return self.check_gate(direction);
            }
            _ => ProtectionGap::RolesChanging { from: &direction.pair.from, to: &direction.pair.to }.to_string(),
        };
        Some(Unprotected { reason: Reason::RoleConflict, detail })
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
    let refusal = admit(inputs, now, request).err()?;
    let reason = match &refusal {
        NotAdmitted::Hold(Hold::RunActive { .. }) => Reason::RunActive,
        NotAdmitted::Hold(Hold::StateInDoubt { .. }) => Reason::StateInDoubt,
        NotAdmitted::Hold(Hold::Paused { .. } | Hold::Maintenance { .. }) => Reason::Maintenance,
        NotAdmitted::Hold(_) => Reason::Vetoed,
        NotAdmitted::AlertOnly | NotAdmitted::NotAuto => Reason::AlertOnly,
    };
    Some(Unprotected { reason, detail: refusal.to_string() })
}
