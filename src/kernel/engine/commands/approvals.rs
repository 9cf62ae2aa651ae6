//! Records approvals and denials of an incident's approval request.

use crate::engine::commands::access::orders::cancel_orders;
use crate::engine::commands::incidents::acknowledge;
use crate::engine::commands::lookup::{require_open, require_scenario};
use crate::event::Refusal;
use crate::event::permissions::Authorized;
use crate::model::{Epoch, HumanDuration, IncidentId, JournalEntry, Now, PlanHash, ScenarioSettings};
use crate::notify::context::Emitter;
use crate::run::context::RunContext;
use crate::wording::commands::{ApprovalRefusal, StartRefusal};

/// A person's response to an approval request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Response {
    pub(crate) approved: bool,
    /// The plan and the epoch that the person was shown, if the response is bound to them.
    pub(crate) plan_hash: Option<PlanHash>,
    pub(crate) epoch: Option<Epoch>,
    pub(crate) allow_data_loss: Option<HumanDuration>,
}

impl Response {
    pub(crate) const DENIAL: Self = Self { approved: false, plan_hash: None, epoch: None, allow_data_loss: None };
}

/// Records a response if it applies to the run that would start now. A response also acknowledges the incident.
pub(crate) fn record_response(
    cx: &mut RunContext<'_>,
    now: Now,
    by: Authorized<'_>,
    id: &IncidentId,
    response: &Response,
) -> Result<ScenarioSettings, Refusal> {
    let (scenario, plan_hash) = validate_response(cx, by, id, response)?;
    let loss_shown = cx.monitor.loss_shown(&scenario, now.mono);
    cx.commit_or_refuse(
        now,
        JournalEntry::ApprovalAnswered {
            incident: id.clone(),
            by: by.identity().to_owned(),
            approved: response.approved,
            plan_hash,
            epoch: cx.journal.ledger().epoch.next(),
            allow_data_loss: response.allow_data_loss,
            loss_shown,
            predicted: cx.monitor.current_loss(&scenario, now.mono),
        },
    )?;
    if !response.approved {
        cancel_orders(cx, now, Some(&scenario.service));
    }
    acknowledge(cx, now, by, std::slice::from_ref(id), id.as_str())?;
    Ok(scenario)
}

/// Returns the scenario and the plan that a response applies to, or the reason to refuse it.
pub(crate) fn validate_response(
    cx: &RunContext<'_>,
    by: Authorized<'_>,
    id: &IncidentId,
    response: &Response,
) -> Result<(ScenarioSettings, PlanHash), Refusal> {
    let incident = require_open(cx.journal.ledger(), id)?;
    if incident.declared.is_some() {
        return Err(Refusal::new(ApprovalRefusal::IncidentDeclared { incident: id }));
    }
    let scenario = require_scenario(cx.settings, &incident.scenario)?;
    let plan_hash = cx.decider.plan_hash(&scenario).cloned();
    let plan_hash = plan_hash.ok_or_else(|| Refusal::new(StartRefusal::NoPlan { scenario: &scenario.name }))?;
    if let Some(shown) = &response.plan_hash
        && *shown != plan_hash
    {
        return Err(Refusal::new(ApprovalRefusal::PlanChanged { current: &plan_hash, shown }));
    }
    if let Some(epoch) = response.epoch
        && !cx.journal.ledger().is_epoch_current(&scenario.service, epoch)
    {
        return Err(Refusal::new(ApprovalRefusal::EpochOutdated { epoch, service: &scenario.service }));
    }
    if let Some(run) = cx.journal.ledger().runs_of(id).find(|run| run.counts()) {
        return Err(Refusal::new(ApprovalRefusal::RunStarted {
            run: &run.id,
            incident: id,
            is_active: run.ended.is_none(),
        }));
    }
    if response.approved {
        by.require_person(cx.decider.required_approvals(&scenario), scenario.label())?;
    }
    Ok((scenario, plan_hash))
}
