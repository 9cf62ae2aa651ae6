//! Updates the referee's memory: each second, and at each event, command and change.

use super::deeds::may_lose;
use super::limits::TICK;
use super::losses;
use super::memory::{Memory, Promise, SecondDaemon};
use super::prediction::predicted_recovery;
use super::protection::promised_region;
use super::scene::Scene;
use crate::simulation::pages::Page;
use crate::simulation::rules::Breach;
use crate::simulation::script::{Action, ApplicationEvent, DAEMON, DaemonEvent, DatabaseEvent, Order, ServiceEvent};
use crate::simulation::world::World;
use crate::simulation::world::probes::MARK_TTL;
use crate::simulation::world::server::ServerId;
use crate::simulation::world::work::Change;
use crate::simulation::world::writes::Writes;
use kernel::journal::state::run::RunLedger;
use kernel::model::{Mode, NoticeKind, RegionName};
use kernel::{Answer, Engine, OperatorCommand, Refusal};

/// The number of times that the daemon must set a record right.
const MAX_CORRECTIONS: u32 = 2;

pub(super) fn second(memory: &mut Memory, world: &World<'_>, engine: &Engine) {
    servers(memory, world);
    for index in 0..world.services.len() {
        let scene = Scene::new(world, engine, memory, index);
        let settled = [losses::settled(scene), losses::stranded(scene)].concat();
        give_up(memory, world, settled);
    }
    (0..world.services.len()).for_each(|index| service(memory, world, engine, index));
    let (network, has_lasted) = (&world.network, world.now >= memory.last_event + MARK_TTL);
    let is_connected = network.lost.is_empty() && network.cut_off.is_empty() && network.cuts.is_empty();
    let have_marks = world.databases.servers.iter().all(|server| server.answers() && server.provider.is_none())
        && world.services.iter().all(|service| !service.databases.is_empty());
    memory.second_daemon = match memory.second_daemon {
        SecondDaemon::Unknown if is_connected && have_marks && has_lasted => SecondDaemon::Known,
        // A daemon that leaves no marks cannot be told from one that was stopped.
        SecondDaemon::Known if network.is_daemon_isolated() || !network.cuts.is_empty() => SecondDaemon::Unknown,
        unchanged => unchanged,
    };
}

fn give_up(memory: &mut Memory, world: &World<'_>, writes: Vec<(ServerId, Writes)>) {
    for (server, writes) in writes {
        memory.given_up.entry(world.databases[server].cluster).or_default().add(&writes);
    }
}

fn servers(memory: &mut Memory, world: &World<'_>) {
    let (databases, now) = (&world.databases, world.now);
    let is_reached = |id: ServerId| databases[id].answers() && world.network.are_linked(DAEMON, databases[id].place());
    let noticed = memory.services.iter().map(|service| service.limits.noticed).max().unwrap_or_default();
    for id in 0..databases.servers.len() {
        let (server, own) = (&databases[id], &mut memory.servers[id]);
        own.reached_since = is_reached(id).then(|| own.reached_since.unwrap_or(now));
        if own.reached_since.is_some_and(|since| now >= since + noticed) {
            own.seen.clone_from(&server.log);
        }
        if server.source.is_some_and(|source| source != databases.serving(id)) {
            own.relayed.add(&server.log.without(&own.before_move));
        } else {
            own.before_move.clone_from(&server.log);
        }
        // Beside a primary without clients, it may hold writes that a person has given up.
        let is_shorter = |source: ServerId| {
            databases[source].log.duration() < server.log.duration()
                && is_reached(source)
                && (databases[source].has_clients || !databases[source].takes_writes())
        };
        let is_ahead = is_reached(id) && server.provider.is_none() && server.source.is_some_and(is_shorter);
        own.ahead_since = is_ahead.then(|| own.ahead_since.unwrap_or(now));
        own.is_fuller_copy |= own.ahead_since.is_some_and(|since| now >= since + noticed);
        if databases.is_streaming(id) {
            (own.is_fuller_copy, own.has_gone_back, own.is_promoted_by_hand) = (false, false, false);
        }
    }
}

fn service(memory: &mut Memory, world: &World<'_>, engine: &Engine, index: usize) {
    let (scene, now) = (Scene::new(world, engine, memory, index), world.now);
    let (here, is_served) = (scene.primary(), scene.is_served());
    let has_database = here.is_none_or(|here| scene.has_databases(here));
    // A name may pass by a fenced copy on its way back. That ends no loss of the database, so no new one follows.
    let is_fenced_copy = |server| !scene.is_shown_as_active(server) && !world.databases[server].takes_writes();
    let is_still_lost =
        scene.own.had_database_at + TICK < now && here.is_some_and(|here| scene.server_ids(here).any(is_fenced_copy));
    let is_hidden = here.is_some_and(|here| !scene.is_visible(here));
    let could_help = || {
        scene.has_hidden_fault() && scene.router_works()
            || scene.service.regions().any(|region| scene.could_serve(region))
    };
    let has_reason = !is_served
        || is_hidden
        || !has_database
        || scene.own.is_changed_by_hand
        || (!scene.is_seen_to_serve() && could_help());
    let is_single =
        |servers: &[ServerId]| servers.iter().filter(|own| world.databases[**own].is_open_primary()).count() < 2;
    let has_one_primary = scene.service.databases.iter().all(|database| is_single(&database.servers));
    let are_caches_fresh = now >= memory.last_event + scene.limits.ttl;
    let leads_to = |region: usize| {
        let mut records = scene.unit().flat_map(|member| member.service.records.values());
        records.any(|record| {
            let record = &world.records[*record];
            record.target == *scene.name(region) || now < record.cached_until
        })
    };
    let set_back_to = scene.own.set_back_to.filter(|region| leads_to(*region));

    let own = &mut memory.services[index];
    own.set_back_to = set_back_to;
    for (region, application) in world.services[index].applications.iter().enumerate() {
        if application.crashes {
            own.crashed_in.insert(region);
        } else if application.is_started() {
            own.crashed_in.remove(&region);
        }
    }
    own.hidden_since =
        (is_hidden || (!is_served && own.hidden_since.is_some())).then(|| own.hidden_since.unwrap_or(now));
    for (holds, time) in [
        (is_served, &mut own.served_at),
        (has_database && !is_still_lost, &mut own.had_database_at),
        (has_reason, &mut own.had_reason_at),
        (has_one_primary, &mut own.had_one_primary_at),
    ] {
        if holds {
            *time = now;
        }
    }
    if let Some(here) = here.filter(|_| is_served) {
        if own.served_by != here {
            (own.served_by, own.committed_at) = (here, None);
        }
        own.is_changed_by_hand &= !are_caches_fresh;
        own.chosen.take_if(|chosen| *chosen == here);
        own.promise = None;
    }
}

/// True for the everyday work on a daemon, which takes back none of its promises.
fn is_upkeep(action: &Action) -> bool {
    matches!(action, Action::Daemon(DaemonEvent::Restarts(_) | DaemonEvent::Reloads | DaemonEvent::HandsOver))
}

fn is_ordinary(action: &Action) -> bool {
    use OperatorCommand::{EndMaintenance, Mode, StartMaintenance, Switchover};
    match action {
        Action::Service(
            _,
            ServiceEvent::Application(_, ApplicationEvent::Deployed) | ServiceEvent::Tested(_) | ServiceEvent::Idle(_),
        )
        | Action::Repair => true,
        Action::Command { order: Order::Plain(command), .. } => {
            matches!(**command, Switchover { .. } | StartMaintenance { .. } | EndMaintenance { .. } | Mode { .. })
        }
        action => is_upkeep(action),
    }
}

/// True if a person takes a service out of the daemon's hands.
fn is_interference(action: &Action) -> bool {
    match action {
        Action::Service(_, event) => matches!(event, ServiceEvent::RecordSet { .. } | ServiceEvent::MovedByHand(_)),
        Action::Database(_, event) => {
            matches!(event, DatabaseEvent::ReadOnly(_) | DatabaseEvent::Follows(_) | DatabaseEvent::Promoted)
        }
        Action::Daemon(DaemonEvent::SecondStarts(_)) => true,
        Action::Command { .. } => !is_ordinary(action),
        _ => false,
    }
}

/// The world is still as it was before the event.
pub(super) fn event(memory: &mut Memory, world: &World<'_>, engine: &Engine, action: &Action) {
    for index in 0..world.services.len() {
        let own = &mut memory.services[index];
        // A daemon that dies before it has seen a failure had no reason to record what the standbys lack.
        if matches!(action, Action::Daemon(DaemonEvent::Restarts(_)))
            && world.now <= memory.last_event + own.limits.first_failure
        {
            own.promise.take_if(|promise| {
                promise.breach != Breach::RecordNotCorrected && !world.services[index].databases.is_empty()
            });
        }
        if !is_upkeep(action) {
            memory.services[index].promise = promise(Scene::new(world, engine, memory, index), action);
        }
        (memory.services[index].chosen, memory.services[index].pages) = (None, 0);
    }
    (memory.last_event, memory.commands) = (world.now, 0);
    memory.had_faults_before = memory.has_had_faults;
    memory.has_had_faults |= !is_ordinary(action);
    memory.have_people_interfered |= is_interference(action);
    match action {
        Action::Daemon(event) => daemon_event(memory, world, engine, event),
        Action::Service(_, ServiceEvent::Application(..)) => memory.last_deploy = world.now,
        Action::Service(_, ServiceEvent::Tested(region)) => {
            memory.last_deploy = world.now;
            // The mark is taken from those that go on streaming.
            for (id, server) in memory.servers.iter_mut().enumerate() {
                server.is_promoted_by_hand |=
                    world.databases[id].place() == region.as_str() && world.databases.is_streaming(id);
            }
        }
        Action::Service(name, event @ (ServiceEvent::RecordSet { .. } | ServiceEvent::MovedByHand(_))) => {
            for member in world.service_index(name).into_iter().flat_map(|service| world.unit(service)) {
                memory.services[member].set_back_to = match event {
                    ServiceEvent::RecordSet { to, .. } => world.services[member].region(to),
                    _ => None,
                };
                memory.services[member].is_changed_by_hand = true;
                memory.services[member].records_set += 1;
            }
        }
        Action::Database(
            probe,
            event @ (DatabaseEvent::ReadOnly(_) | DatabaseEvent::Follows(_) | DatabaseEvent::Promoted),
        ) => {
            let standby = world.databases.behind(probe).filter(|server| world.databases.is_streaming(*server));
            if let Some(server) = standby.and_then(|server| memory.servers.get_mut(server)) {
                server.is_promoted_by_hand |= *event == DatabaseEvent::Promoted;
            }
            memory.services.iter_mut().for_each(|service| service.is_changed_by_hand = true);
        }
        Action::Database(probe, DatabaseEvent::RecreatedEmpty | DatabaseEvent::RestoredFromOlderDisk) => {
            if let Some(server) = world.databases.behind(probe).and_then(|server| memory.servers.get_mut(server)) {
                server.has_gone_back = true;
            }
        }
        _ => {}
    }
}

fn daemon_event(memory: &mut Memory, world: &World<'_>, engine: &Engine, event: &DaemonEvent) {
    let grace = world.model.startup_grace.get();
    let pause = match event {
        DaemonEvent::Restarts(time) => *time + grace,
        DaemonEvent::Frozen(time) => *time + engine.settings().tilt_for.get(),
        DaemonEvent::RestoresState(_) | DaemonEvent::Renames(_) => {
            // It no longer knows what it has seen.
            memory.has_old_journal = true;
            memory.overruled.clear();
            memory.servers.iter_mut().for_each(|server| server.is_fuller_copy = false);
            grace
        }
        DaemonEvent::SecondStarts(_) => return memory.second_daemon = SecondDaemon::Unknown,
        DaemonEvent::SecondStops => {
            memory.second_daemon = SecondDaemon::Absent;
            MARK_TTL
        }
        DaemonEvent::Reloads | DaemonEvent::HandsOver => return,
    };
    forget_second_daemon(memory);
    memory.daemon_ready_at = memory.daemon_ready_at.max(world.now + pause);
    for service in &mut memory.services {
        if let Some(promise) = &mut service.promise {
            promise.due = promise.due + pause + service.limits.reaction;
        }
    }
}

fn forget_second_daemon(memory: &mut Memory) {
    if memory.second_daemon == SecondDaemon::Known {
        memory.second_daemon = SecondDaemon::Unknown;
    }
}

/// In mode `auto`, the daemon needs no person after the loss of a protected region, or for a record that was set to
/// a lost one.
fn promise(scene: Scene<'_>, action: &Action) -> Option<Promise> {
    if !scene.service.is_declared
        || !scene.has_noticed()
        || scene.related().any(|other| other.mode() != Mode::Auto || other.limits.needs_person)
    {
        return None;
    }
    let is_certain = scene.engine.ledger().active_runs().next().is_none()
        && !scene.memory.has_old_journal
        && scene.memory.servers.iter().all(|server| !server.has_gone_back);
    let is_in_charge = is_certain
        && scene.can_act()
        && !scene.is_in_window()
        && scene.unit().all(Scene::is_seen_to_serve)
        && scene.router_works()
        && !scene.has_unmeasured_rival();
    if is_in_charge && let Some(time) = predicted_recovery(scene, action) {
        return Some(Promise { breach: Breach::LaterThanPredicted, due: scene.world.now + time });
    }
    let (breach, time) = match action {
        Action::Place { name, is_up: false, .. }
            if promised_region(scene, scene.memory.shown.as_ref()?)?.as_str() == name =>
        {
            (Breach::ProtectedButNotBack, scene.limits.rto)
        }
        Action::Service(name, ServiceEvent::RecordSet { to, .. })
            if *name == scene.service.name
                && scene.world.network.is_lost(to.as_str())
                && is_in_charge
                && scene.own.records_set < MAX_CORRECTIONS =>
        {
            (Breach::RecordNotCorrected, scene.limits.share_of_rto(100))
        }
        _ => return None,
    };
    Some(Promise { breach, due: scene.world.now + time })
}

pub(super) fn command(
    memory: &mut Memory,
    world: &World<'_>,
    command: &OperatorCommand,
    reply: &Result<Answer, Refusal>,
) {
    use OperatorCommand::{Approve, ApproveEvent, Execute, Failover, Reprotect, SkipSteps, StepApprove, StepSkip};
    let Ok(answer) = reply else { return };
    memory.commands += 1;
    match command {
        StepSkip { .. } | StepApprove { .. } => memory.overruled.extend(answer.run.clone()),
        SkipSteps { steps } => memory.overruled.extend(steps.iter().map(|step| step.run.clone())),
        Failover { .. } | Approve { .. } | ApproveEvent { .. } => {
            memory.services.iter_mut().for_each(|service| (service.known_at, service.chosen) = (world.now, None));
        }
        _ => {}
    }
    // They are the operator's word that the other daemon is gone.
    if matches!(command, Failover { .. } | Execute { .. } | Reprotect { .. }) {
        forget_second_daemon(memory);
    }
}

pub(super) fn page(memory: &mut Memory, page: &Page) {
    for &service in &page.services {
        let own = &mut memory.services[service];
        own.pages += 1;
        if page.has_command_or_cause() {
            (own.known_at, own.told_at) = (page.at, page.at);
        } else if page.notice.kind == NoticeKind::RunStarted {
            // Until that move is late, there is nothing more to know.
            own.known_at = page.at;
        }
    }
}

/// Notes that an operator has chosen a region for a unit, if it could serve there.
pub(super) fn choice(memory: &mut Memory, world: &World<'_>, engine: &Engine, index: usize, name: &RegionName) {
    let scene = Scene::new(world, engine, memory, index);
    if scene.can_act() && scene.service.region(name).is_some_and(|region| scene.is_safe_choice(region)) {
        for member in scene.own.unit.clone() {
            memory.services[member].chosen = world.services[member].region(name);
            memory.services[member].is_named_in_order = member == index;
        }
    }
}

pub(super) fn change(memory: &mut Memory, world: &World<'_>, index: usize, change: &Change) {
    match *change {
        Change::Promote(_) | Change::SwapRoles(_) | Change::Route { .. } => {
            let own = &mut memory.services[index];
            let routed_to = if let Change::Route { to, .. } = change { Some(to.clone()) } else { None };
            if routed_to.is_none() || own.routed_to != routed_to || own.committed_at.is_none() {
                (own.committed_at, own.routed_to) = (Some(world.now), routed_to);
            }
            // After a promotion, the database that the clients find is the daemon's choice again.
            memory.services[index].is_changed_by_hand &= matches!(change, Change::Route { .. });
        }
        Change::Follow { server, .. } => {
            if let Some(own) = memory.servers.get_mut(server) {
                own.overwritten.add(&world.databases[server].log);
            }
        }
        _ => {}
    }
}

/// Gives up what the target of a run lacks by now, if a person has accepted that.
pub(super) fn accepted_loss(memory: &mut Memory, world: &World<'_>, engine: &Engine, index: usize, run: &RunLedger) {
    let scene = Scene::new(world, engine, memory, index);
    let pair = engine.settings().scenario(&run.scenario).and_then(|scenario| scenario.regions.as_ref());
    let Some(pair) = pair.filter(|_| may_lose(scene, run)) else { return };
    let accepted = scene
        .unit()
        .filter_map(|member| Some(losses::accepted(member, member.service.region(&pair.to)?)))
        .flatten()
        .collect();
    give_up(memory, world, accepted);
}
