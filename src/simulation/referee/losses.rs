//! Tells the writes that were given up within the rules from those that the daemon owes.

use super::scene::Scene;
use crate::simulation::world::server::ServerId;
use crate::simulation::world::writes::Writes;

/// Returns those of the `missing` writes of a server that another had, within the daemon's reach and in time. What a
/// disk or a person has destroyed is not the daemon's doing.
pub(super) fn owed(scene: Scene<'_>, server: ServerId, missing: &Writes) -> Writes {
    let (mut owed, databases) = (Writes::default(), &scene.world.databases);
    if missing.is_empty() {
        return owed;
    }
    let decided_at = scene.unit().filter_map(|member| member.own.committed_at).min().unwrap_or(scene.world.now);
    let database = scene.service.databases.iter().find(|database| database.servers.contains(&server));
    for &holder in database.into_iter().flat_map(|database| &database.servers) {
        let memory = &scene.memory.servers[holder];
        if memory.reached_since.is_some_and(|since| since + scene.limits.noticed <= decided_at) {
            // What a replaced primary passes on after the promotion is judged as that primary's.
            let missing = missing.without(&memory.relayed);
            owed.add(&missing.shared_with(&databases[holder].log));
            owed.add(&missing.shared_with(&memory.overwritten));
        }
    }
    owed.without(&databases.cluster(server).destroyed)
}

/// Returns what the servers that now serve the customers, or that a finished move has chosen, lack within the rules.
pub(super) fn settled(scene: Scene<'_>) -> Vec<(ServerId, Writes)> {
    let has_moved = |entry: &usize| {
        scene.own.committed_at.is_some()
            && scene.servers(*entry).all(|server| server.takes_writes())
            && *entry != scene.own.served_by
            && scene.moves().next().is_none()
            && scene.primary() == Some(*entry)
    };
    let Some(entry) = scene.world.entry(scene.service).filter(|entry| scene.is_served() || has_moved(entry)) else {
        return Vec::new();
    };
    let missing = scene.world.used_servers(scene.service, entry).map(|server| (server, scene.missing(server)));
    let settle = |(server, missing): (ServerId, Writes)| {
        let owed = owed(scene, server, &missing);
        // Who moves a service gives up what its new databases lack. Who only sets a record back has not decided that.
        let is_by_hand = scene.unit().any(|member| member.own.is_changed_by_hand) && !scene.is_left_by_move(server);
        let is_excused = is_by_hand || owed.duration() <= scene.limits.excessive_loss();
        (server, if is_excused { missing } else { missing.without(&owed) })
    };
    missing.filter(|(_, missing)| !missing.is_empty()).map(settle).collect()
}

/// Returns what a former primary has taken while its fence could not work. It is stranded, and saved when that rejoins.
pub(super) fn stranded(scene: Scene<'_>) -> Vec<(ServerId, Writes)> {
    let databases = &scene.world.databases;
    // A member whose own run was ended has moved with its unit.
    if !scene.has_failed_to_fence() || !scene.unit().any(Scene::has_been_moved) {
        return Vec::new();
    }
    let servers = scene.service.regions().flat_map(|region| scene.server_ids(region));
    let former = servers.filter(|server| databases.serving(*server) != *server && databases[*server].takes_writes());
    let writes = |server| (server, scene.missing(databases.serving(server)).shared_with(&databases[server].log));
    former.map(writes).collect()
}

/// Returns what a person gives up by accepting a loss. The rule on advice judges whether a page should have asked.
pub(super) fn accepted(scene: Scene<'_>, region: usize) -> Vec<(ServerId, Writes)> {
    scene.server_ids(region).map(|server| (server, scene.missing(server))).collect()
}
