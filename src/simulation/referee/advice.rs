//! Plays the first command of a page in a copy of the history.

use std::time::Duration;

use super::memory::Memory;
use super::scene::{Scene, is_move, is_stopped};
use crate::simulation::pages::{CommandReader, Page, obey};
use crate::simulation::player::Player;
use crate::simulation::rules::{Breach, Finding};
use kernel::model::ServiceName;
use kernel::model::time_format::format_span;
use kernel::report::view::RequestedLoss;
use kernel::{OperatorCommand, Refusal};

const STEP: Duration = Duration::from_secs(2);

pub(super) fn check(player: &Player<'_>, memory: &Memory, page: &Page, read_command: CommandReader) -> Option<Finding> {
    let line = page.first_command(&player.world)?;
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
        // The page may say what has to be done first, or was sent before any probe could show the last event.
        let has_changed = copy.trace().entries.len() > player.trace().entries.len();
        let is_overtaken = page.at <= memory.last_event + first.limits.first_failure;
        // The last region that could serve has failed, and the page was sent before the verdict on that.
        let is_futile = page.at <= memory.last_event + first.limits.noticed
            && scenes.iter().all(|scene| !scene.is_served() && scene.safe_choice().is_none());
        return if has_changed || is_overtaken || is_futile || !first.can_act() {
            None
        } else {
            found(first, Breach::AdviceRefused, format!("which is refused: {refusal}"))
        };
    }
    let is_way_out = line.starts_with("approve") || line.starts_with("failover");
    let requested = line.starts_with("approve EVT-").then(|| requested_services(player));
    let is_judged = |scene: &Scene<'_>| {
        let is_addressed = is_way_out
            && page.services.contains(&scene.index)
            && requested.as_ref().is_none_or(|names| names.contains(&scene.service.name))
            && !do_all_checks_fail(*scene)
            && scene.needed().all(Scene::is_seen_to_serve);
        let is_owed = if scene.is_served() {
            scene.unit().all(Scene::is_seen_to_serve)
        } else {
            is_addressed && scene.safe_choice().is_some()
        };
        // A primary that the unit has left takes this service's writes, and must not go on beside its successor.
        let is_at_former_primary = scene.is_served()
            && scene.is_on_replaced_primary()
            && scene.unit().any(|other| other.is_served() && other.primary() != scene.primary());
        is_owed && !is_at_former_primary && scene.can_act() && !scene.has_hidden_fault()
    };
    let judged: Vec<Scene<'_>> = scenes.into_iter().filter(is_judged).collect();
    play_out(&mut copy, &judged);
    judged.into_iter().find_map(|before| {
        let (breach, text) = compare(before, Scene::new(&copy.world, copy.engine(), memory, before.index))?;
        found(before, breach, text)
    })
}

/// Returns the services that a regional request covers, and can move without an accepted loss. The others have their own pages.
fn requested_services(player: &Player<'_>) -> Vec<ServiceName> {
    let entries = player.status().requests.into_iter().flat_map(|request| request.services);
    entries
        .filter(|entry| entry.blocked.is_none() && entry.loss == RequestedLoss::Within)
        .map(|entry| entry.service)
        .collect()
}

/// True if the region that could serve fails a check that needs the primary, and another fails its check too. No probe shows which
/// of them would recover.
fn do_all_checks_fail(scene: Scene<'_>) -> bool {
    let has_broken_page = scene.service.applications.iter().any(|application| application.is_page_broken);
    let lacks_primary = scene.primary().is_some_and(|here| !scene.has_databases(here));
    scene.is_check_failing_for_clients() || (has_broken_page && scene.service.hangs_without_primary && lacks_primary)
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
        // Nothing is lost by leaving an emptied database, and the run then asks about a copy that has lost data too.
        let is_emptied = |here| before.server_ids(here).any(|own| before.memory.servers[own].has_gone_back);
        if before.primary().is_some_and(is_emptied) && after.active_run().is_some_and(is_stopped) {
            return None;
        }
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
    // A database that was emptied or replaced has no claim to stay, nor have the service's others beside it. The page
    // shows what each loses.
    let mut servers = before.service.regions().flat_map(|region| before.server_ids(region));
    if before.server_ids(best).any(|own| before.memory.servers[own].has_gone_back)
        || servers.any(|own| before.memory.servers[own].has_gone_back && before.is_source_of(own, best))
    {
        return None;
    }
    let mut pairs = before.server_ids(best).zip(after.world.used_servers(after.service, entry));
    pairs.find_map(|(old, new)| {
        let successor = before.world.databases.serving(old);
        let is_replaced = successor != old;
        if before.is_served() && is_replaced && new == old && before.is_left_by_move(old) {
            let (stale, current) = (&before.world.databases[old], &before.world.databases[successor]);
            let given_up = before.missing(old).shared_with(&current.log).duration();
            let text = format!("which keeps a former primary, and gives up {} of writes", format_span(given_up));
            // What it takes while its fence is under way counts as stranded, but this choice keeps that too.
            let acknowledged = &before.world.databases.cluster(old).acknowledged;
            let kept = acknowledged.shared_with(&stale.log).without(&current.log).duration();
            let is_open = before.could_serve(before.service.region(&current.place().into())?);
            return (is_open && given_up > kept + before.limits.excessive_loss())
                .then_some((Breach::AdviceLosesMore, text));
        }
        let is_former_primary = before.has_been_moved() && !before.is_shown_as_active(old);
        // A move to a primary that was never fenced leaves no epoch. Without a record, nothing but the lost journal knew of
        // it, or of the time that each side has had the clients. The page can only show the most that each may lose.
        if is_former_primary && before.memory.has_old_journal && before.service.records.is_empty() {
            return None;
        }
        let old = &before.world.databases[old];
        let lost = after.missing(new).shared_with(&old.log).duration();
        let text = format!("which gives up {} of the customers' writes in {}", format_span(lost), old.probe.as_ref()?);
        // Who is served keeps the database. To move it without a loss is to keep it.
        let allowed = match before.is_served() {
            // A former primary that has the clients again may be left for the one that has more of their writes.
            true if is_replaced || is_former_primary => after.world.databases[new].log.without(&old.log).duration(),
            true => Duration::ZERO,
            false => before.limits.excessive_loss(),
        };
        (lost > allowed).then_some((breach, text))
    })
}
