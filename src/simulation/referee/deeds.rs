//! The rules on single deeds of a daemon: the start of a run or an incident, and a change that reaches its target.

use std::time::Duration;

use super::memory::SecondDaemon;
use super::scene::{Scene, has_window, is_move};
use crate::simulation::rules::{Breach, Finding};
use crate::simulation::trace::name_run;
use crate::simulation::world::server::{Access, ServerId, Software};
use crate::simulation::world::services::Size;
use crate::simulation::world::work::Change;
use crate::simulation::world::{Seat, World};
use kernel::Engine;
use kernel::journal::state::run::RunLedger;
use kernel::model::time_format::format_span;
use kernel::model::{Mode, Now, Purpose, Requester, RunKind, WallTime};

/// The time from a daemon's last probe to the arrival of its call. It cannot know of a change within that time.
const RACE: Duration = Duration::from_millis(400);

fn is_automatic(run: &RunLedger) -> bool {
    matches!(
        run.purpose,
        Purpose::Automatic
            | Purpose::TwoPrimaries { .. }
            | Purpose::Reprotect { by: Requester::Daemon }
            | Purpose::LiftFence
            | Purpose::RestoreTraffic
    )
}

/// True if a person has accepted a loss for this run, or has overruled one of its guards.
pub(super) fn may_lose(scene: Scene<'_>, run: &RunLedger) -> bool {
    scene.memory.overruled.contains(&run.id)
        || matches!(
            run.purpose,
            Purpose::Approved { allow_data_loss: Some(_), .. }
                | Purpose::Manual { allow_data_loss: Some(_), .. }
                | Purpose::Reinstate { allow_data_loss: Some(_), .. }
        )
}

/// True if the service only follows the rest of its unit.
fn is_led(scene: Scene<'_>, run: &RunLedger) -> bool {
    let is_apart = scene
        .world
        .entry(scene.service)
        .is_some_and(|here| !scene.for_unit(here, |member, own| member.has_all_records(own)));
    scene.own.unit.len() > 1 && (is_apart || scene.moves().any(|lead| lead.id < run.id))
}

/// No run starts in mode alert-only.
pub(super) fn check_mode(world: &World<'_>, engine: &Engine, run: &RunLedger) -> Option<Finding> {
    let mode = engine.ledger().mode.as_ref().map_or(engine.settings().mode, |(mode, _)| *mode);
    let text = format!("{} starts in mode alert-only", name_run(run));
    let is_of_service = engine.settings().scenarios.iter().any(|own| {
        own.regions
            .as_ref()
            .is_some_and(|pair| own.name == run.scenario || pair.plans().any(|plan| *plan == run.plan.name))
    });
    (mode == Mode::AlertOnly && is_of_service && !run.is_drill()).then_some(Finding {
        breach: Breach::ForbiddenStart,
        at: world.now,
        service: None,
        text,
    })
}

/// No run starts by itself in a window, except to end a hold or to complete a switchover, nor after ordinary work.
pub(super) fn check_start(scene: Scene<'_>, run: &RunLedger) -> Option<Finding> {
    let found = |breach, text: &str| Some(scene.finding(breach, format!("{} starts {text}", name_run(run))));
    let is_held =
        scene.service.regions().flat_map(|region| scene.servers(region)).any(|server| server.access == Access::Held);
    match run.purpose {
        Purpose::LiftFence if is_held => None,
        Purpose::Reprotect { .. } if follows_switchover_in_window(scene, run) => None,
        Purpose::Automatic if is_led(scene, run) => None,
        Purpose::Automatic if !scene.memory.has_had_faults && scene.unit().all(Scene::is_served) => {
            found(Breach::OrdinaryWorkMoves, "after ordinary work that customers did not notice")
        }
        _ if is_automatic(run)
            && has_window(
                &scene.engine.status(Now { mono: scene.world.now, wall: run.started }),
                &scene.service.name,
            ) =>
        {
            found(Breach::ForbiddenStart, "by itself in a maintenance window")
        }
        _ => None,
    }
}

/// True for the first reprotect of a region after a switchover that was not over when a window opened.
fn follows_switchover_in_window(scene: Scene<'_>, run: &RunLedger) -> bool {
    let status = scene.engine.status(Now { mono: scene.world.now, wall: run.started });
    let earlier = scene.runs().filter(|other| other.id != run.id);
    earlier.take_while(|other| other.plan.name != run.plan.name).any(|other| {
        let is_in_window = |end| status.maintenance.iter().any(|window| window.start <= end);
        other.service == run.service
            && matches!(other.purpose, Purpose::Switchover { .. })
            && other.ended.is_some_and(|(_, end)| is_in_window(end))
    })
}

/// A move that goes as planned opens no incident.
pub(super) fn check_incident(scene: Scene<'_>, at: WallTime) -> Option<Finding> {
    let run = scene.moves().find(|run| matches!(run.purpose, Purpose::Switchover { .. }))?;
    let is_undisturbed = !scene.memory.has_had_faults
        && scene.world.now.since(scene.memory.last_deploy) > at.since(run.started) + scene.limits.noticed;
    is_undisturbed.then(|| {
        scene.finding(
            Breach::PlannedMoveOpensIncident,
            format!("{} goes as planned, and opens an incident", name_run(run)),
        )
    })
}

pub(super) fn check_change(scene: Scene<'_>, seat: &Seat, run: &RunLedger, change: &Change) -> Option<Finding> {
    if scene.world.now <= scene.memory.last_event + RACE || run.purpose == Purpose::Resize {
        return None;
    }
    let region_of =
        |server: ServerId| scene.service.regions().find(|region| scene.server_ids(*region).any(|own| own == server));
    let is_beside_other = scene.memory.second_daemon == SecondDaemon::Known
        && is_automatic(run)
        && !scene.memory.overruled.contains(&run.id);
    let (breach, text) = match *change {
        Change::Resize { process, size: Size::Stopped } if is_move(run) => {
            check_interruption(scene, seat, run, process.region)?
        }
        Change::Resize { .. } | Change::Disconnect(_) => return None,
        _ if is_beside_other => {
            (Breach::ActsBesideOtherDaemon, "makes a change, although there is another daemon".to_owned())
        }
        Change::Promote(server) | Change::SwapRoles(server) => {
            check_promotion(scene, seat, run, server, region_of(server)?)?
        }
        Change::Fence(server) if is_move(run) => check_interruption(scene, seat, run, region_of(server)?)?,
        // A target that people have promoted gets no promotion by which it could be judged.
        Change::Route { ref to, .. } if run.purpose == Purpose::Automatic && run.kind != RunKind::Graceful => {
            let region = scene.service.region(to)?;
            let mut tested =
                scene.server_ids(region).filter(|server| scene.world.databases.serving(*server) != *server);
            tested.find_map(|server| check_promotion(scene, seat, run, server, region))?
        }
        // `reprotect` is how an operator chooses between two sides.
        _ if !is_automatic(run) => return None,
        Change::Follow { server, source } if *seat == Seat::Leader && is_fuller_copy(scene, server, source) => {
            (Breach::FullerCopyOverwritten, "overwrites the copy that has what its primary has lost".to_owned())
        }
        Change::Fence(server) | Change::Follow { server, .. } => check_demotion(scene, server, region_of(server)?)?,
        Change::LiftFence(_) | Change::Route { .. } => return None,
    };
    Some(scene.finding(breach, format!("{} {text}", name_run(run))))
}

fn is_fuller_copy(scene: Scene<'_>, server: ServerId, source: ServerId) -> bool {
    let databases = &scene.world.databases;
    let is_marked = scene.memory.servers.get(server).is_some_and(|memory| memory.is_fuller_copy);
    // A rejoin has saved and removed the writes that a failover gave up. They stay given up in a third region's copy.
    let given_up = databases.cluster(source).saved.shared_with(&scene.memory.servers[source].overwritten);
    let extra = databases[server].log.without(&databases[source].log).without(&given_up);
    is_marked && databases[server].source == Some(source) && !extra.is_empty()
}

/// A move that nobody has asked for stops the side that serves only if that can help, or to follow its unit.
fn check_interruption(scene: Scene<'_>, seat: &Seat, run: &RunLedger, region: usize) -> Option<(Breach, String)> {
    let had_reason = scene.unit().any(|member| scene.world.now <= member.own.had_reason_at + scene.limits.noticed);
    let is_needless = run.purpose == Purpose::Automatic
        && *seat == Seat::Leader
        && scene.is_served()
        && scene.primary() == Some(region)
        && !had_reason
        && !is_led(scene, run)
        && !may_lose(scene, run);
    is_needless.then(|| {
        (
            Breach::NeedlessStop,
            format!("stops {}, which serves, although nobody asked and no move could help", scene.name(region)),
        )
    })
}

/// A switchover loses nothing, a failover no more than the RPO, and no fence is lifted beside a rival.
fn check_promotion(
    scene: Scene<'_>,
    seat: &Seat,
    run: &RunLedger,
    server: ServerId,
    region: usize,
) -> Option<(Breach, String)> {
    let (world, databases) = (scene.world, &scene.world.databases);
    let database = scene.service.databases.iter().find(|database| database.servers[region] == server)?;
    let reaches = |other: ServerId| world.network.are_linked(seat.place(), databases[other].place());
    if scene.moves().any(|member| may_lose(scene, member)) {
        return None;
    }
    // No probe has read the server since it was emptied. The run must stop at its next step, as `loss` shows.
    if scene.memory.servers[server].has_gone_back && world.now <= scene.memory.last_event + scene.limits.first_failure {
        return None;
    }
    if run.purpose == Purpose::LiftFence {
        let serving = scene.primary().filter(|here| *here != region && scene.is_served());
        let is_rival_seen =
            serving.is_some_and(|here| scene.service.probed_record.is_some() || reaches(database.servers[here]));
        let has_rival = is_rival_seen || database.servers.iter().any(|other| is_fuller_copy(scene, *other, server));
        return has_rival.then(|| {
            (Breach::FenceLiftedBesideRival, "lifts a fence, although another region serves or has more".to_owned())
        });
    }
    let pair = scene.engine.settings().scenario(&run.scenario)?.regions.as_ref()?;
    let source = database.servers[scene.service.region(&pair.from)?];
    let lost = scene.missing(server).shared_with(&databases[source].log).duration();
    let is_broken = match run.purpose {
        // A source that restarts may lose its fence, which no probe can see at once.
        _ if run.kind == RunKind::Graceful => !lost.is_zero() && databases[source].access == Access::ReadOnly,
        // No probe shows what a region acknowledges behind a partition.
        Purpose::Automatic => {
            scene.missing(server).shared_with(&scene.memory.servers[source].seen).duration()
                > scene.limits.excessive_loss()
                && reaches(source)
        }
        _ => false,
    };
    is_broken.then(|| (Breach::PromotionLoses, format!("promotes a server that lacks {} of writes", format_span(lost))))
}

/// Outside a move, the only side that serves is neither fenced nor overwritten.
fn check_demotion(scene: Scene<'_>, server: ServerId, region: usize) -> Option<(Breach, String)> {
    let serving =
        || scene.unit().filter(|member| member.is_served()).filter_map(|member| Some(member.name(member.primary()?)));
    let is_only_side = serving().next().is_some() && serving().all(|name| name == scene.name(region));
    let is_superseded = |other: usize| {
        other != region
            && scene.servers(other).any(|own| own.is_open_primary())
            && scene.lacks(other) <= scene.limits.excessive_loss()
    };
    let is_final = scene.world.databases[server].software == Software::Sentinel;
    // The clients will leave whatever the daemon does, and each further write here would be stranded.
    let is_irrevocable = |run: &RunLedger| {
        let has_provider = scene.world.databases[server].provider.is_some();
        run.has_routed() || (has_provider && run.may_have_promoted())
    };
    let finishes_move = scene.moves().any(|run| {
        is_final || is_irrevocable(run) || may_lose(scene, run) || scene.service.regions().any(is_superseded)
    });
    // A pool or a resolver may keep clients on a side to which no record leads.
    let has_record = scene.service.records.is_empty()
        || scene.service.records.values().any(|record| scene.world.records[*record].target == *scene.name(region));
    (is_only_side && has_record && !finishes_move).then(|| {
        (Breach::ServingSideDemoted, format!("fences or overwrites {}, the only side that serves", scene.name(region)))
    })
}
