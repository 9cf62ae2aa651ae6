//! Compares the costs that a page shows with the truth.

use std::time::Duration;

use super::memory::Memory;
use crate::simulation::pages::{Offer, Page};
use crate::simulation::rules::{Breach, Finding};
use crate::simulation::world::World;
use kernel::model::time_format::format_span;

/// No choice loses more than its page says. Where a person must compare them, the least loss comes first.
pub(super) fn check(world: &World<'_>, memory: &Memory, page: &Page) -> Option<Finding> {
    let found = |breach, offer: &Offer, text: String| {
        let service = Some(world.services[offer.service].name.clone());
        Finding { breach, at: world.now, service, text: format!("a page offers `failoverd {}`, {text}", offer.command) }
    };
    let understated = page.offers.iter().find_map(|offer| {
        let (shown, lost) = (offer.cost?, visible_loss(world, memory, offer));
        let noticed = memory.services[offer.service].limits.noticed;
        // A journal from a backup does not know for how long each side has had the clients.
        let could_know = world.now > memory.last_event + noticed && !memory.has_old_journal;
        (lost > shown + noticed && could_know).then(|| {
            let text = format!("which loses {} of writes, and says {}", format_span(lost), format_span(shown));
            found(Breach::CostUnderstated, offer, text)
        })
    });
    understated.or_else(|| {
        // A copy under test comes last, whatever it lacks.
        let is_ranked = page.asks_to_compare() && world.databases.servers.iter().all(|server| !server.has_testers);
        let mut offers = page.offers.iter().filter(|offer| is_ranked && !offer.has_caveat);
        let first = offers.next()?;
        let limit = first.cost?.saturating_sub(memory.services[first.service].limits.noticed);
        let cheaper =
            offers.find(|other| other.service == first.service && other.cost.is_some_and(|own| own < limit))?;
        Some(found(Breach::AdviceLosesMore, first, format!("before `failoverd {}`, which loses less", cheaper.command)))
    })
}

/// Returns the customers' writes that the offered region lacks, and that the daemon has seen another server hold.
fn visible_loss(world: &World<'_>, memory: &Memory, offer: &Offer) -> Duration {
    let of_database = world.services[offer.service].databases.iter().flat_map(|database| {
        let server = database.servers[offer.region];
        let mut missing = world.databases.cluster(server).acknowledged.without(&world.databases[server].log);
        if let Some(given_up) = memory.given_up.get(&world.databases[server].cluster) {
            missing = missing.without(given_up);
        }
        database.servers.iter().filter_map(move |holder| {
            let seen = &memory.servers.get(*holder)?.seen;
            Some(missing.shared_with(seen).shared_with(&world.databases[*holder].log).duration())
        })
    });
    of_database.max().unwrap_or_default()
}
