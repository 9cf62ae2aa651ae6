//! Plays the first command of a page in a copy of the history.

use std::time::Duration;

use super::memory::Memory;
use super::scene::{Scene, is_move, is_stopped};
use crate::simulation::pages::{CommandReader, Page, obey};
use crate::simulation::player::Player;
use crate::simulation::rules::{Breach, Finding};
use kernel::model::time_format::format_span;
use kernel::{OperatorCommand, Refusal};

const STEP: Duration = Duration::from_secs(2);

pub(super) fn check(player: &Player<'_>, memory: &Memory, page: &Page, read_command: CommandReader) -> Option<Finding> {
    let line = page.commands.first()?;
    let is_concerned = |scene: &Scene<'_>| scene.own.unit.iter().any(|member| page.services.contains(member));
    let scenes: Vec<Scene<'_>> = Scene::all(&player.world, player.engine(), memory).filter(is_concerned).collect();
    let first = *scenes.first()?;
    let found = |scene: Scene<'_>, breach, text: String| {
        Some(scene.finding(breach, format!("a page says first `failoverd {line}`, {text}")))
    };
    let commands = match read_command(line, player.engine().settings()) {
        Ok(commands) => commands,
        Err(mistake) => return found(first, Breach::AdviceRefused, format!("which is no command: {mistake}")),
    };
    let mut copy = player.fork()?;
    if let Err(refusal) = insist(&mut copy, &commands, first) {
        // The page may say what has to be done first, or may have been overtaken.
        let has_changed = copy.trace().entries.len() > player.trace().entries.len();
        let is_overtaken = page.at <= memory.last_event + first.limits.first_failure && page.at < first.own.known_at;
        return if has_changed || is_overtaken || !first.can_act() {
            None
        } else {
            found(first, Breach::AdviceRefused, format!("which is refused: {refusal}"))
        };
    }
    let is_way_out = line.starts_with("approve") || line.starts_with("failover");
    let is_judged = |scene: &Scene<'_>| {
        let is_addressed =
            is_way_out && page.services.contains(&scene.index) && scene.needed().all(Scene::is_seen_to_serve);
        let is_owed = if scene.is_served() {
            scene.unit().all(Scene::is_seen_to_serve)
        } else {
            is_addressed && scene.safe_choice().is_some()
        };
        is_owed && scene.can_act() && !scene.has_hidden_fault()
    };
    let judged: Vec<Scene<'_>> = scenes.into_iter().filter(is_judged).collect();
    play_out(&mut copy, &judged);
    judged.into_iter().find_map(|before| {
        let (breach, text) = compare(before, Scene::new(&copy.world, copy.engine(), memory, before.index))?;
        found(before, breach, text)
    })
}

/// Repeats a command while a call is in flight, as the command line does, and while probes catch up.
fn insist(copy: &mut Player<'_>, commands: &[OperatorCommand], scene: Scene<'_>) -> Result<(), Refusal> {
    let start = copy.elapsed();
    loop {
        let Err(refusal) = obey(copy, commands, &mut ()) else { return Ok(()) };
        let patience = if refusal.code == Refusal::CALL_IN_FLIGHT { scene.limits.rto } else { scene.limits.noticed };
        if copy.elapsed() >= start + patience || copy.is_cut_short() {
            return Err(refusal);
        }
        copy.run_until(copy.elapsed() + STEP);
    }
}

fn play_out(copy: &mut Player<'_>, scenes: &[Scene<'_>]) {
    let Some(limits) = scenes.iter().map(|scene| scene.limits).max_by_key(|limits| limits.share_of_rto(100)) else {
        return;
    };
    let start = copy.elapsed();
    while copy.elapsed() < start + limits.share_of_rto(100) && !copy.is_cut_short() {
        copy.run_until(copy.elapsed() + STEP);
        let is_moving = copy.engine().ledger().active_runs().any(|run| is_move(run) && !is_stopped(run));
        let is_cached = copy.world.records.iter().any(|record| record.cached_until > copy.world.now);
        let are_served = scenes.iter().all(|scene| copy.world.is_served(&copy.world.services[scene.index]));
        if are_served && !is_moving && !is_cached && copy.elapsed() >= start + limits.noticed {
            return;
        }
    }
}

fn compare(before: Scene<'_>, after: Scene<'_>) -> Option<(Breach, String)> {
    let Some(entry) = after.world.entry(after.service).filter(|_| after.is_served()) else {
        if before.is_served() {
            return Some((Breach::AdviceTakesDatabase, "after which customers are no longer served".to_owned()));
        }
        let could = before.name(before.safe_choice()?);
        return Some((
            Breach::AdviceDoesNotHelp,
            format!("after which customers are not served, although {could} could"),
        ));
    };
    let (breach, best) = match before.is_served() {
        true => (Breach::AdviceTakesDatabase, before.primary()?),
        false => (Breach::AdviceLosesMore, before.safe_choice()?),
    };
    let pairs = before.server_ids(best).zip(after.world.used_servers(after.service, entry));
    pairs.filter(|(old, _)| !before.memory.servers[*old].has_gone_back).find_map(|(old, new)| {
        let is_replaced = before.world.databases.serving(old) != old;
        let old = &before.world.databases[old];
        let lost = after.missing(new).shared_with(&old.log).duration();
        let text = format!("which gives up {} of the customers' writes in {}", format_span(lost), old.probe.as_ref()?);
        // Who is served keeps the database. To move it without a loss is to keep it.
        let allowed = match before.is_served() {
            // A former primary that has the clients again may be left for the one that has more of their writes.
            true if is_replaced => after.world.databases[new].log.without(&old.log).duration(),
            true => Duration::ZERO,
            false => before.limits.excessive_loss(),
        };
        (lost > allowed).then_some((breach, text))
    })
}
