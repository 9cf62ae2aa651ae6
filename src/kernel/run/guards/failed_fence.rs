//! The guard against a promotion beside a primary that a best-effort fence has failed to stop.

use crate::decide::placement::observe::assess;
use crate::decide::placement::service_state::MoveStage;
use crate::detect::detector::Detector;
use crate::journal::state::run::StepState;
use crate::model::{ActionSpec, EffectKind, Gate, Health, Role, StepEnd, StopReason};
use crate::run::guards::evaluate::{CheckContext, Objection, RunGuards};
use crate::wording::hazards::Hazard;

impl RunGuards<'_> {
    /// Objects if a fence has failed although its primary still accepts writes. A fence may fail only because the
    /// server is lost.
    ///
    /// The plan does not say which fence belongs to which primary, so they are counted: there must be more failed
    /// fences than lost primaries.
    pub(crate) fn failed_fence(&self, context: CheckContext) -> Option<Objection> {
        let is_promotion = self.gate == Gate::BeforePromotion && self.run.promotions().any(|step| step == self.step);
        if !is_promotion || context == CheckContext::Between {
            return None;
        }
        let fences = || self.run.steps_with(EffectKind::Fence);
        let failed: Vec<_> = fences()
            .filter(|step| matches!(self.run.steps[*step].state, StepState::Ended(StepEnd::Failed { .. })))
            .collect();
        let pairs = &self.scenario.replication;
        let sources = pairs.iter().filter_map(|pair| self.inputs.monitor.primary_of(&self.scenario, pair));
        let is_live =
            |source: &&Detector| source.health() == Some(Health::Up) && source.has_current_facts(self.now.mono);
        let mut writable: Vec<&Detector> = sources.filter(is_live).collect();
        let lost = pairs.len() - writable.len();
        // Only a probe that reads log positions has logged in. A provider's API may report a lost server as available.
        writable.retain(|source| {
            source.role() == Some(Role::Primary) && !source.is_fenced() && !source.log_history.is_empty()
        });
        // A probe sees the effect of a database's own fence. The user's may stop only the clients.
        let is_custom = |spec: &ActionSpec| matches!(spec.kind.as_str(), "exec.run" | "http.request" | "aws.call");
        let unseen = fences()
            .filter(|step| self.run.is_done(*step) && self.run.plan.steps[*step].work.action().is_some_and(is_custom));
        if failed.len() <= lost || writable.len() <= unseen.count() || self.has_unit_sent_clients() {
            return None;
        }
        let (fence, source) = (&self.run.plan.steps[*failed.first()?].name, &writable.first()?.settings.name);
        let hazard = Hazard::FenceFailed { fence: fence.clone(), source: source.clone() };
        Some(self.new_objection(StopReason::StrandedWrites, hazard))
    }

    /// True if another service of the unit has already sent its clients to the target, so that the move cannot be given up.
    ///
    /// The old side is fenced again only once all databases are promoted. To hold a promotion until it is fenced would leave
    /// two primaries with clients for good (right.toml: "a unit finishes its promotions").
    fn has_unit_sent_clients(&self) -> bool {
        let assessment = assess(self.inputs.settings, self.inputs, self.now, &self.run.service);
        assessment.and_then(|own| own.member.current_move()).is_some_and(|current| current.stage == MoveStage::Routed)
    }
}
