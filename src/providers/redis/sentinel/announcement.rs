//! Asks a region's sentinels whether they send the clients to one of its servers.

use std::time::Instant;

use futures::future::join_all;

use super::view::{View, sentinel_command};
use crate::redis::client::{connect, query};
use crate::sdk::config::SecretText;
use model::Announcement;

/// Returns the announcement with the highest configuration epoch, if it names the server with this run ID.
pub(super) async fn fetch(
    sentinels: &[SecretText],
    master: &str,
    run_id: &str,
    deadline: Instant,
) -> Option<Announcement> {
    let mut reads = Vec::new();
    for url in sentinels {
        reads
            .push(async move { tokio::join!(View::fetch(url, master, deadline), has_majority(url, master, deadline)) });
    }
    let views = join_all(reads).await.into_iter().filter_map(|(view, has_majority)| Some((view.ok()?, has_majority)));
    let (view, has_majority) = views.max_by_key(|(view, has_majority)| (view.config_epoch(), *has_majority))?;
    view.announces(run_id).then(|| Announcement { epoch: view.config_epoch(), has_majority })
}

/// True if the sentinel reaches enough of its group to authorize a failover, and so would know of a newer one.
/// <https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#sentinel-commands>
pub(super) async fn has_majority(url: &SecretText, master: &str, deadline: Instant) -> bool {
    let Ok(mut sentinel) = connect(url, deadline).await else { return false };
    query::<String>(&mut sentinel, &sentinel_command("CKQUORUM", master), deadline).await.is_ok()
}
