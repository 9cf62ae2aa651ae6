//! Tests the word "protected": a copy of the history loses the region, and the service must return within its RTO and
//! its RPO.

use std::collections::BTreeMap;
use std::time::Duration;

use super::memory::Memory;
use super::scene::{Scene, protected_region};
use crate::simulation::pages::obey;
use crate::simulation::player::Player;
use crate::simulation::rules::{Breach, Finding};
use crate::simulation::script::Action;
use crate::simulation::trace::Kind;
use kernel::OperatorCommand;
use kernel::journal::state::incident::Incident;
use kernel::model::time_format::format_span;
use kernel::model::{Hold, Mode, PolicyDecision, RegionName, Work};
use kernel::report::view::StatusView;

const STEP: Duration = Duration::from_secs(2);

/// Returns the region whose loss the daemon has promised that the service survives, if it could know.
pub(super) fn promised_region<'v>(scene: Scene<'_>, status: &'v StatusView) -> Option<&'v RegionName> {
    let region = protected_region(status, &scene.service.name)?;
    (scene.related().all(Scene::is_seen_to_serve) && scene.can_act() && !scene.has_hidden_fault()).then_some(region)
}

pub(super) fn check(player: &Player<'_>, memory: &Memory) -> Option<Finding> {
    let noticed = memory.services.iter().map(|service| service.limits.noticed).max()?;
    let mut later = None;
    if player.world.now < memory.last_event + noticed {
        later.insert(player.fork()?).run(memory.last_event + noticed, &mut ());
    }
    let base = later.as_ref().unwrap_or(player);
    let (status, mut promises) = (base.status(), BTreeMap::<_, Vec<_>>::new());
    for scene in Scene::all(&base.world, base.engine(), memory) {
        if let Some(region) = promised_region(scene, &status) {
            promises.entry(region).or_default().push(scene);
        }
    }
    let finding = promises.into_iter().find_map(|(region, scenes)| lose(base.fork()?, region, scenes))?;
    Some(Finding { at: player.world.now, ..finding })
}

fn lose(mut copy: Player<'_>, region: &RegionName, mut waiting: Vec<Scene<'_>>) -> Option<Finding> {
    let (start, known) = (copy.elapsed(), copy.trace().entries.len());
    let loss = Action::Place { name: region.to_string(), probes: copy.model.probes_in(region.as_str()), is_up: false };
    copy.world.apply(&loss, copy.now().mono);
    let found = |scene: Scene<'_>, breach, text: String| {
        Some(scene.finding(breach, format!("it is shown as protected, and without {region} {text}")))
    };
    while !waiting.is_empty() && !copy.is_cut_short() {
        copy.run_until(copy.elapsed() + STEP);
        let approvals = approvals(&copy);
        // A refusal shows as a service that is not back.
        let _refusal = obey(&mut copy, &approvals, &mut ());
        for before in waiting.extract_if(.., |scene| copy.world.are_all_served(&copy.world.services[scene.index])) {
            let after = Scene::new(&copy.world, copy.engine(), before.memory, before.index);
            let lost = after.lacks(after.primary()?).saturating_sub(before.lacks(before.primary()?));
            if lost > before.limits.excessive_loss() {
                return found(before, Breach::ProtectedButLoses, format!("it loses {} of writes", format_span(lost)));
            }
        }
        if let Some(late) = waiting.iter().find(|scene| copy.elapsed() > start + scene.limits.rto) {
            let own =
                copy.trace().entries[known..].iter().filter(|entry| entry.service.as_ref() == Some(&late.service.name));
            let last = own.into_iter().rfind(|entry| !matches!(entry.kind, Kind::Paged | Kind::Notified));
            let last = last.map_or("nothing happens", |entry| &entry.text);
            return found(*late, Breach::ProtectedButNotBack, format!("it is not back within its RTO: {last}"));
        }
    }
    None
}

/// Returns the commands that approve what is asked, and accept no loss beyond the RPO.
fn approvals(player: &Player<'_>) -> Vec<OperatorCommand> {
    let (ledger, mut commands) = (player.engine().ledger(), Vec::new());
    // The incident of an earlier outage may still be open, with a request that has expired.
    let is_asked = |open: &&Incident| match open.policy_decision {
        Some(PolicyDecision::AskApproval { .. } | PolicyDecision::Hold(Hold::NoAnswer)) => true,
        // These ask in every mode. Only a mode that asks anyway may have called the service protected.
        Some(PolicyDecision::Hold(Hold::CoolDown { .. } | Hold::FailoverLimit { .. })) => {
            player.status().scenario(&open.scenario).is_some_and(|view| view.mode == Mode::Approve)
        }
        _ => false,
    };
    for open in ledger.open_incidents().filter(is_asked) {
        commands.push(OperatorCommand::Approve {
            incident: open.id.clone(),
            plan_hash: None,
            epoch: None,
            allow_data_loss: None,
        });
    }
    for run in ledger.active_runs() {
        for index in (0..run.steps.len()).filter(|index| !run.steps[*index].is_finished() && run.is_ready(*index)) {
            let (id, step) = (Some(run.id.clone()), run.plan.steps[index].name.clone());
            match run.plan.steps[index].work {
                Work::Approval { .. } => commands.push(OperatorCommand::StepApprove { run: id, step }),
                Work::Task { .. } => commands.push(OperatorCommand::StepDone { run: id, step, note: None }),
                _ => {}
            }
        }
    }
    commands
}
