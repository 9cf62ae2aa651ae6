//! Has a planned move checked when its turn comes.
//!
//! A command is checked before the engine sees it. A move that starts later, on a schedule or after other services,
//! must pass the same check when its turn comes: the engine's own guards do not see a replica that leaves a table out,
//! or a permission that has been withdrawn.

use std::time::Duration;

use crate::event::{EngineEffect, OperatorCommand};
use crate::model::{Now, ServiceName, WallTime};
use crate::run::context::RunContext;
use crate::run::state::waiting::{Check, CheckResult};

/// A result that has waited longer than this for the move's turn is fetched again.
const RESULT_TTL: Duration = Duration::from_secs(60);

/// The state of the readiness check of a move.
#[derive(Debug)]
pub(crate) enum MoveCheck {
    Running,
    Passed,
    Failed { obstacles: Vec<String> },
}

/// Returns the result of checking the move that `command` would start, and asks for one if there is none. A result is
/// returned only once.
pub(crate) fn check_move(
    cx: &mut RunContext<'_>,
    now: Now,
    service: &ServiceName,
    ordered_at: WallTime,
    command: &OperatorCommand,
) -> MoveCheck {
    if !cx.runs.checks_moves {
        return MoveCheck::Passed;
    }
    let checks = &mut cx.runs.waiting.checks;
    match checks.remove(service).filter(|check| check.ordered_at == ordered_at).map(|check| check.result) {
        Some(Some(CheckResult { at, obstacles })) if now.mono.since(at) <= RESULT_TTL => {
            return if obstacles.is_empty() { MoveCheck::Passed } else { MoveCheck::Failed { obstacles } };
        }
        Some(None) => {}
        _ => cx.effects.push(EngineEffect::CheckMove { service: service.clone(), command: Box::new(command.clone()) }),
    }
    checks.insert(service.clone(), Check { ordered_at, result: None });
    MoveCheck::Running
}
