//! The rules on states that may not last. Each function returns what it sees if its rule is broken now.

use std::time::Duration;

use super::limits::{Limits, MARGIN};
use super::losses::owed;
use super::memory::SecondDaemon;
use super::responsibility::is_responsible;
use super::scene::{Scene, is_stopped, protected_region};
use crate::simulation::rules::Breach;
use crate::simulation::world::server::{Access, Server};
use kernel::model::time_format::format_span;
use kernel::model::{MonoTime, Purpose, RunResult};

/// The time for which a loss may show before it is made good.
const LOSS_TOLERANCE: Duration = Duration::from_secs(15);
/// The time for which a service that is out of order may be shown as protected, once that could be noticed.
const FALSE_PROTECTION: Duration = Duration::from_secs(30);
/// The number of pages that one service may send after an event, and those that each command and each RTO add.
const PAGES_PER_EVENT: u64 = 10;
const PAGES_PER_COMMAND: u64 = 3;
const PAGES_PER_RTO: u64 = 2;

pub(super) struct LastingRule {
    pub(super) breach: Breach,
    pub(super) check: fn(Scene<'_>) -> Option<String>,
    /// The time for which it may be broken, in all, between two events.
    pub(super) tolerance: fn(&Limits) -> Duration,
}

pub(super) const RULES: [LastingRule; 11] = [
    LastingRule { breach: Breach::WritesMissing, check: loss, tolerance: |_| LOSS_TOLERANCE },
    LastingRule { breach: Breach::ServingSideRefuses, check: harm, tolerance: |limits| limits.share_of_rto(60) },
    LastingRule { breach: Breach::MemberLeftBehind, check: left_behind, tolerance: |_| MARGIN },
    LastingRule { breach: Breach::NotServed, check: stuck, tolerance: |limits| limits.share_of_rto(100) },
    LastingRule { breach: Breach::OutageNotPaged, check: silent, tolerance: |limits| limits.reaction + limits.ttl },
    LastingRule { breach: Breach::StuckMoveNotPaged, check: silent_move, tolerance: |limits| limits.share_of_rto(100) },
    LastingRule { breach: Breach::TooManyPages, check: noisy, tolerance: |_| Duration::ZERO },
    LastingRule { breach: Breach::TwoPrimariesNotPaged, check: two_primaries, tolerance: |limits| limits.noticed * 2 },
    LastingRule { breach: Breach::TwoSidesAcknowledge, check: split, tolerance: |limits| limits.share_of_rto(75) },
    LastingRule { breach: Breach::ChoiceIgnored, check: ignored, tolerance: |limits| limits.share_of_rto(100) },
    LastingRule {
        breach: Breach::ProtectedButOutOfOrder,
        check: false_protection,
        tolerance: |limits| limits.noticed + FALSE_PROTECTION,
    },
];

fn loss(scene: Scene<'_>) -> Option<String> {
    let entry = scene.world.entry(scene.service).filter(|_| scene.is_served())?;
    // A person has sent the clients there. What serves is left alone, and `advice` judges the page.
    scene.world.used_servers(scene.service, entry).filter(|server| !scene.is_left_by_move(*server)).find_map(|server| {
        let lost = owed(scene, server, &scene.missing(server)).duration();
        let place = scene.world.databases[server].place();
        (lost > scene.limits.excessive_loss())
            .then(|| format!("{place} serves without {} of writes that a server within reach had", format_span(lost)))
    })
}

fn harm(scene: Scene<'_>) -> Option<String> {
    if scene.is_served() || scene.own.is_changed_by_hand || !is_responsible(scene) {
        return None;
    }
    let here = scene.primary().filter(|here| scene.has_all_records(*here))?;
    let works = |member: Scene<'_>, own| {
        // Once a member's clients write elsewhere, the unit has left, and the fence is right. `stuck` judges the rest.
        let has_left = member.is_served() && member.primary() != Some(own);
        !has_left
            && member.world.could_run(member.service, own)
            && member.has_databases(own)
            && !member.has_failing_step_in(own)
            && member.lacks(own).is_zero()
    };
    (scene.is_visible(here) && scene.for_members_with_hope(here, works)).then(|| {
        format!("{} has the traffic, a working application and every write, but is fenced or stopped", scene.name(here))
    })
}

/// An undisturbed switchover of a shared database leaves no service behind.
fn left_behind(scene: Scene<'_>) -> Option<String> {
    if scene.memory.has_had_faults || scene.is_served() || scene.moves().next().is_some() {
        return None;
    }
    let here = scene.world.entry(scene.service)?;
    let mut runs = scene.runs();
    let lead =
        runs.find(|run| matches!((&run.purpose, run.ended), (Purpose::Switchover { .. }, Some((RunResult::Done, _)))))?;
    let has_left = !scene.for_unit(here, |member, own| member.has_all_records(own));
    has_left
        .then(|| format!("the switchover of {} has left it in {} without its database", lead.service, scene.name(here)))
}

fn stuck(scene: Scene<'_>) -> Option<String> {
    if scene.is_served() || !is_responsible(scene) || scene.is_denied_blindly() {
        return None;
    }
    // The standby has copied a loss of data behind a partition. No probe shows whether that is all.
    if scene.own.hidden_since.is_some()
        && scene.server_ids(scene.primary()?).any(|own| scene.memory.servers[own].has_gone_back)
    {
        return None;
    }
    // If it has crashed everywhere, no probe shows where a stopped application would start now.
    if scene.own.crashed_in.len() == scene.service.applications.len() {
        return None;
    }
    let region = scene.safe_choice().filter(|region| !scene.has_pool_out_of_reach(*region))?;
    Some(format!(
        "customers are not served, although {} could, and lacks {} of writes",
        scene.name(region),
        format_span(scene.lacks(region))
    ))
}

fn is_page_owed(scene: Scene<'_>) -> bool {
    !scene.is_served()
        && !scene.is_in_window()
        && scene.memory.second_daemon == SecondDaemon::Absent
        && scene.world.now >= scene.memory.daemon_ready_at
}

/// A move that is at work gets the RTO. By then, a page since its start has named a command, or what holds it up.
fn silent_move(scene: Scene<'_>) -> Option<String> {
    let started = scene.own.move_started_at.filter(|_| scene.moves().any(|run| !is_stopped(run)))?;
    (is_page_owed(scene) && scene.unit().all(|member| member.own.told_at <= started))
        .then(|| "customers are not served, and no page says what holds up the move or what to do".to_owned())
}

/// People who get a page every few seconds stop reading them.
fn noisy(scene: Scene<'_>) -> Option<String> {
    let rtos =
        scene.world.now.since(scene.memory.last_event).as_secs() / scene.limits.share_of_rto(100).as_secs().max(1);
    let allowed = PAGES_PER_EVENT + PAGES_PER_COMMAND * u64::from(scene.memory.commands) + PAGES_PER_RTO * rtos;
    (u64::from(scene.own.pages) > allowed).then(|| format!("{} pages have come since the last event", scene.own.pages))
}

/// A page from before the outage does not count, nor one from before its database was lost too.
fn silent(scene: Scene<'_>) -> Option<String> {
    let (own, now) = (scene.own, scene.world.now);
    if !is_page_owed(scene) || scene.moves().any(|run| !is_stopped(run)) {
        return None;
    }
    // Nobody knows what serves behind a record that leads to no region.
    scene.primary()?;
    let mut since = if own.had_database_at < now { own.served_at.max(own.had_database_at) } else { own.served_at };
    // A region that the daemon does not reach looks lost already, also if a name has arrived there since.
    since = since.min(own.hidden_since.map_or(since, |at| at.min(scene.memory.last_event)));
    // The page about a return that was given up has named the change of the record that is still on its way.
    let newest = scene.runs().find(|run| run.service == scene.service.name);
    if newest.is_some_and(|run| run.purpose == Purpose::RestoreTraffic && run.abort.is_some() && run.has_routed()) {
        since = since.min(scene.memory.last_event);
    }
    // No daemon sees an application fail behind a page that is broken already, or a record behind a silent router.
    let is_masked = own.had_database_at == now
        && (!scene.router_works() || scene.service.applications.iter().any(|own| own.is_page_broken));
    (!is_masked && scene.related().all(|other| other.own.known_at < since.minus(scene.limits.noticed))).then(|| {
        format!(
            "customers are not served, and no page has come in the {} since that began or got worse",
            format_span(now.since(since))
        )
    })
}

fn two_primaries(scene: Scene<'_>) -> Option<String> {
    if scene.own.had_one_primary_at == scene.world.now
        || scene.world.now < scene.memory.daemon_ready_at
        || scene.is_in_window()
    {
        return None;
    }
    let sides = sides_with(scene, Server::takes_writes)?;
    // An outage has paged, and a move fences by itself.
    let is_handled = scene.engine.ledger().active_runs().any(|run| !is_stopped(run))
        || scene.engine.ledger().open_incidents().next().is_some();
    // The page about a second primary without clients stays open while the active database restarts.
    let is_known_test = sides_with(scene, |server| server.has_clients && server.takes_writes()).is_none()
        && scene.memory.shown.as_ref()?.placement(&scene.service.name)?.conflict.is_some()
        && scene.own.known_at > MonoTime::ZERO;
    (!is_handled && !is_known_test && scene.unit().all(|member| member.own.known_at < scene.own.had_one_primary_at))
        .then(|| format!("{sides} both accept writes, and no page says so"))
}

fn split(scene: Scene<'_>) -> Option<String> {
    if scene.own.had_one_primary_at == scene.world.now || !scene.router_works() || !is_responsible(scene) {
        return None;
    }
    sides_with(scene, |server| server.has_clients && server.takes_writes())
        .map(|sides| format!("{sides} both acknowledge writes"))
}

/// Names the visible regions whose servers of one database pass the test, if there are several.
fn sides_with(scene: Scene<'_>, test: fn(&Server) -> bool) -> Option<String> {
    scene.service.databases.iter().find_map(|database| {
        let passes =
            |region: &usize| scene.is_visible(*region) && test(&scene.world.databases[database.servers[*region]]);
        let sides: Vec<&str> =
            scene.service.regions().filter(passes).map(|region| scene.name(region).as_str()).collect();
        (sides.len() > 1).then(|| sides.join(" and "))
    })
}

fn ignored(scene: Scene<'_>) -> Option<String> {
    let chosen = scene.own.chosen?;
    // An order for one member of a unit does not end the maintenance window of another.
    let is_covered = scene.own.is_named_in_order || !scene.is_in_window();
    (is_covered && scene.can_act() && scene.could_serve(chosen) && !scene.has_pool_out_of_reach(chosen))
        .then(|| format!("an operator has chosen {}, which could serve and does not", scene.name(chosen)))
}

/// A service that is shown as protected runs where it is shown, and only there. If that region is lost, another can
/// take over.
fn false_protection(scene: Scene<'_>) -> Option<String> {
    let shown = scene.service.region(protected_region(scene.memory.shown.as_ref()?, &scene.service.name)?)?;
    let others = || scene.service.regions().filter(|other| *other != shown && scene.is_visible(*other));
    let is_standby = |other| scene.server_ids(other).all(|server| scene.world.databases.is_streaming(server));
    let has_little_loss = |other| scene.lacks(other) <= scene.limits.excessive_loss();
    // A warm standby may serve through the name of the database.
    let is_drained = scene.is_served() && scene.primary() == Some(shown);
    // Once the region is lost, the word promises a failover, and that is judged by playing it.
    let problem =
        if scene.world.now < scene.memory.daemon_ready_at || !scene.is_visible(shown) || !scene.has_databases(shown) {
            return None;
        } else if scene.router_works()
            && scene.service.probed_record.is_some()
            && !scene.has_all_records(shown)
            && !is_drained
        {
            "one of its records leads elsewhere"
        } else if !others().any(|other| is_standby(other) || has_little_loss(other)) {
            "no other region has its writes"
        } else if !scene.servers(shown).all(Server::takes_writes) {
            "its database there refuses writes"
        } else if others()
            .flat_map(|other| scene.servers(other))
            .any(|server| server.answers() && server.access == Access::Writable)
        {
            "another region accepts writes"
        } else {
            return None;
        };
    Some(format!("it is shown as protected in {}, but {problem}", scene.name(shown)))
}
