//! Detects a MySQL source that was replaced by an empty or older server with another UUID.
//!
//! Its replicas reconnect without an error, and both sides count from zero under the new UUID. Only their whole GTID
//! sets show the loss, so the probe of a primary shares its set with the probes of the replicas.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use crate::mysql::client::Flavor;
use crate::mysql::server::gtid::Gtids;
use crate::mysql::server::state::State;
use crate::sdk::sync::lock;
use kernel::model::Role;

/// The transactions of each probed primary, by its UUID, which is globally unique.
static PRIMARIES: Mutex<BTreeMap<String, Weak<Gtids>>> = Mutex::new(BTreeMap::new());

/// The lineage of one probed server.
#[derive(Default)]
pub(super) struct Lineage {
    /// Keeps the server's entry in [`PRIMARIES`] alive.
    shared: Option<Arc<Gtids>>,
    /// The address of the server's source, and the first UUID that was seen there.
    first_source: Option<(String, String)>,
}

impl Lineage {
    /// Records a state. Returns the number of transactions that a replica has and its source has lost.
    pub(super) fn record(&mut self, state: &State) -> Option<u64> {
        if state.flavor != Flavor::Mysql {
            return None;
        }
        if state.role() == Role::Primary {
            let (executed, mut primaries) = (Arc::new(state.executed.clone()), lock(&PRIMARIES));
            if primaries.insert(state.id().to_owned(), Arc::downgrade(&executed)).is_none() {
                primaries.retain(|_, executed| executed.strong_count() > 0);
            }
            (self.shared, self.first_source) = (Some(executed), None);
            return None;
        }
        self.shared = None;
        let channel = state.channel()?;
        let source_id = channel.source_id.as_ref()?;
        self.first_source.take_if(|(address, _)| *address != channel.source());
        let (_, first_id) = self.first_source.get_or_insert_with(|| (channel.source(), source_id.clone()));
        let source = lock(&PRIMARIES).get(source_id)?.upgrade()?;
        // The source's own transactions may be newer than its last probe.
        let lost = state.executed.missing_from(&source, "").without_origin(source_id).without_origin(state.id());
        // A few transactions of an unknown origin are more likely errant than lost.
        (lost.position(first_id) > 0 || lost.count() > source.count()).then(|| lost.count())
    }
}
