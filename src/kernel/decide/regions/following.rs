//! Guards the plans whose targets follow a service. They were loaded for one region, and must not act there once the
//! service is leaving it: a promotion within that region would create a second primary.

use crate::decide::context::Inputs;
use crate::decide::regions::stored::Direction;
use crate::journal::state::run::RunLedger;
use crate::model::{Plan, RoleServer, RunId, ServiceName, Step};
use crate::wording::steps::WrongServer;

/// Returns the run that moves the service to another region.
fn move_of<'a>(inputs: Inputs<'a>, service: &ServiceName) -> Option<&'a RunLedger> {
    let run = inputs.ledger.active_run_of(service)?;
    Direction::named(inputs.settings, inputs, &run.scenario)?.active_move(inputs.ledger)
}

fn has_left(inputs: Inputs<'_>, service: &ServiceName, expected: &RoleServer) -> bool {
    inputs.ledger.active_region(service).is_some_and(|active| expected.address != active.as_str())
}

/// Returns the move that the plan waits for. It can start once it has been loaded for the new region.
pub(crate) fn awaited_run<'a>(inputs: Inputs<'a>, plan: &Plan) -> Option<&'a RunId> {
    plan.steps.iter().flat_map(|step| &step.terms.roles.uses).find_map(|expected| {
        let service = expected.followed_service()?;
        if has_left(inputs, &service, expected) {
            return inputs.ledger.roles.get(&service)?.moved_by.as_ref();
        }
        move_of(inputs, &service).map(|run| &run.id)
    })
}

/// Returns why a step must not begin in the region that it was loaded for.
pub(crate) fn wrong_region(inputs: Inputs<'_>, step: &Step) -> Option<WrongServer> {
    step.terms.roles.uses.iter().find_map(|expected| {
        let (service, region) = (expected.followed_service()?, expected.address.as_str()?);
        if has_left(inputs, &service, expected) {
            return Some(WrongServer::ServiceHasLeft { service, region: region.into() });
        }
        let run = move_of(inputs, &service)?;
        Some(WrongServer::ServiceIsLeaving { service, region: region.into(), run: run.id.clone() })
    })
}
