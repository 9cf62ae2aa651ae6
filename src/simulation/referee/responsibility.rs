//! Says when the daemon must end an outage, and when the design leaves that to a person.

use super::memory::Help;
use super::scene::Scene;
use crate::simulation::script::RouterState;
use crate::simulation::world::server::ServerId;
use kernel::journal::state::incident::Incident;
use kernel::journal::state::run::RunLedger;
use kernel::model::{AdjustmentKind, EffectKind, Hold, Mode, PolicyDecision, Purpose, Requester, RunResult};

/// True if the daemon, with whoever is on call, must end an outage now. The owner has told a service to wait for those
/// in its `after`.
pub(super) fn is_responsible(scene: Scene<'_>) -> bool {
    let has_help = match scene.memory.help {
        Help::Script => false,
        Help::OnCall => true,
        Help::Nobody => !scene.related().any(needs_person),
    };
    has_help
        && !scene.memory.expects_no_help()
        && scene.can_act()
        && !scene.is_in_window()
        && scene.needed().all(Scene::is_seen_to_serve)
}

/// True if the next move is left to a person, even where it would be safe.
fn needs_person(scene: Scene<'_>) -> bool {
    let is_owners_wish = scene.mode() != Mode::Auto || scene.limits.needs_person || is_limited(scene);
    is_owners_wish
        || scene.memory.have_people_interfered
        || is_loss_unknown(scene)
        || is_rejoin_too_slow(scene)
        || may_move_be_futile(scene)
        || (has_clients_at_standby(scene) && scene.is_check_failing_for_clients())
        || may_run_elsewhere(scene)
        || may_have_written_at_target(scene)
        || may_have_written_unseen(scene)
        || lacks_database_beside_unit(scene)
}

/// True if a move has restored another member in a region where a database of this service is down. The way back would
/// interrupt that member, so the pages only offer it.
fn lacks_database_beside_unit(scene: Scene<'_>) -> bool {
    let restored = scene.unit().filter(|other| other.is_served() && other.has_been_moved());
    let mut regions = restored.filter_map(|other| scene.service.region(other.name(other.primary()?)));
    scene.moves().next().is_some() && regions.any(|region| scene.servers(region).any(|server| !server.answers()))
}

fn is_limited(scene: Scene<'_>) -> bool {
    use Hold::{CoolDown, FailoverLimit, Flapping};
    let is_own = |incident: &&Incident| {
        scene.engine.settings().scenario(&incident.scenario).is_some_and(|own| own.service == scene.service.name)
    };
    // Another hold may hide the cool-down.
    let is_cooling_down = |incident: &Incident| {
        let mut failovers = scene.runs().filter(|run| run.service == scene.service.name && run.incident.is_some());
        failovers.any(|run| {
            matches!(run.ended, Some((RunResult::Done, _)))
                && run.purpose == Purpose::Automatic
                && incident.opened.since(run.started) + scene.limits.rto < scene.engine.settings().cool_down.get()
                && matches!(incident.policy_decision, Some(PolicyDecision::Hold(Hold::LagUnknown { .. })))
        })
    };
    scene.engine.ledger().open_incidents().filter(is_own).any(|incident| {
        is_cooling_down(incident)
            || matches!(
                incident.policy_decision,
                Some(PolicyDecision::Hold(CoolDown { .. } | FailoverLimit { .. } | Flapping { .. }))
            )
    })
}

/// True if no probe can show what a move would give up (S5).
fn is_loss_unknown(scene: Scene<'_>) -> bool {
    let mut servers = scene.service.regions().flat_map(|region| scene.server_ids(region));
    let databases = &scene.world.databases;
    // The primary is gone before the other region has followed it, so their positions cannot be compared.
    let has_not_followed = |server| {
        let primary = databases.serving(server);
        databases[server].history != databases[primary].history && !databases[primary].answers()
    };
    // Only the router could show that the writes of a promoted copy are a test's.
    let may_have_clients = |server: ServerId| scene.memory.servers[server].is_promoted_by_hand && !scene.router_works();
    scene.memory.has_old_journal
        || scene.own.hidden_since.is_some()
        || servers.any(|server| scene.memory.servers[server].has_gone_back || may_have_clients(server))
        || scene.safe_choice().is_some_and(|region| scene.server_ids(region).any(has_not_followed))
}

/// True if the only region that could serve is a former primary, and the RTO leaves no time to rejoin it. A person then
/// chooses between that wait and an unknown loss. After a switchover, the rejoin has been asked for.
fn is_rejoin_too_slow(scene: Scene<'_>) -> bool {
    let (limits, databases) = (scene.limits, &scene.world.databases);
    let is_former_primary =
        |server: ServerId| databases[server].source.is_none() && databases.serving(server) != server;
    let is_ordered = |run: &RunLedger| matches!(run.purpose, Purpose::Switchover { by: Requester::Operator { .. } });
    let lost_already = scene.memory.last_event.since(scene.own.served_at).max(limits.reaction);
    scene
        .safe_choice()
        .is_some_and(|region| Some(region) != scene.primary() && scene.server_ids(region).any(is_former_primary))
        && lost_already + limits.reprotect + limits.longest_move > limits.rto
        && !scene.runs().any(is_ordered)
}

fn has_clients_at_standby(scene: Scene<'_>) -> bool {
    scene.primary().is_some_and(|here| scene.servers(here).any(|server| server.source.is_some()))
}

/// True if the databases answer, and nothing shows that a standby would do better (S18): its application is not
/// started, or the disk is full, which its own is likely to be too.
fn may_move_be_futile(scene: Scene<'_>) -> bool {
    scene.primary().is_some_and(|here| {
        let is_broken = !scene.world.could_run(scene.service, here) && scene.has_databases(here);
        (is_broken && !has_running_standby(scene, here)) || scene.servers(here).any(|server| server.is_disk_full)
    })
}

pub(super) fn has_running_standby(scene: Scene<'_>, active: usize) -> bool {
    let mut others = scene.service.regions().filter(|region| *region != active);
    others.any(|region| scene.service.applications[region].is_started() && scene.is_sound(region))
}

/// True if the process is stopped, and may run in a region that does not answer. To start it could make two.
fn may_run_elsewhere(scene: Scene<'_>) -> bool {
    let is_silent = |region| !scene.is_visible(region) || scene.world.network.is_lost(scene.name(region).as_str());
    scene.primary().is_some_and(|here| !scene.service.applications[here].is_started() && !is_silent(here))
        && scene.service.regions().any(is_silent)
}

/// True if a move has started a process beside a promoted database, and the router fails. What has been written there
/// may be that process's, so only a person goes back (S5).
fn may_have_written_at_target(scene: Scene<'_>) -> bool {
    let has_started = |run: &RunLedger| {
        run.may_have_promoted()
            && run.plan.steps.iter().zip(&run.steps).any(|(step, state)| {
                step.terms.adjustment().is_some_and(|own| own.change == AdjustmentKind::Start) && state.is_finished()
            })
    };
    !scene.router_works() && scene.active_run().is_some_and(has_started)
}

/// True if a call of the move may have brought writers to its target, and no probe can read whether it has (S5).
///
/// That is a start, or the promotion of a database that clients find by themselves, in a region that no longer answers. Or
/// it is a change that a silent router may have taken, for a database whose provider shows no writes.
fn may_have_written_unseen(scene: Scene<'_>) -> bool {
    let Some(run) = scene.active_run().filter(|run| run.may_have_promoted()) else { return false };
    let pair = scene.engine.settings().scenario(&run.scenario).and_then(|own| own.regions.as_ref());
    let Some(target) = pair.and_then(|pair| scene.service.region(&pair.to)) else { return false };
    let sent = || run.plan.steps.iter().zip(&run.steps).filter(|(_, state)| state.attempts > 0).map(|(step, _)| step);
    let has_started = sent().any(|step| step.terms.adjustment().is_some_and(|own| own.change == AdjustmentKind::Start));
    let has_sent_name = sent().any(|step| step.work.action().is_some_and(|spec| spec.effect == EffectKind::Route));
    let is_silent = !scene.is_visible(target) || !scene.has_databases(target);
    let is_managed = scene.servers(target).any(|server| server.provider.is_some());
    (is_silent && (has_started || scene.service.records.is_empty()))
        || (has_sent_name && is_managed && scene.world.network.router == RouterState::Silent)
}
