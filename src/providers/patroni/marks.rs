//! Keeps a daemon's mark on the leader of a cluster.

use std::sync::Arc;
use std::time::Instant;

use futures::future::BoxFuture;

use super::client::Client;
use super::client::http::read_urls;
use super::settings::PatroniCluster;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::Limits;
use crate::sdk::prober::marks::{MarkSession, MarkTarget};

/// The member that leads when a session starts.
pub(crate) struct Leader(Client);

impl Leader {
    pub(crate) fn of(cluster: &PatroniCluster) -> Self {
        Self(Client::new(cluster.clone(), &Arc::new(Clients::new(&Limits::default()))))
    }
}

impl MarkTarget for Leader {
    fn endpoint(&self) -> BoxFuture<'_, Option<String>> {
        Box::pin(async {
            let api = read_urls(&self.0.cluster.api).ok()?.into_iter().min()?;
            Some(url::Url::parse(&api).ok()?[url::Position::BeforeHost..url::Position::AfterPath].to_owned())
        })
    }

    fn connect(&self, deadline: Instant) -> BoxFuture<'_, Result<Box<dyn MarkSession>, Failure>> {
        Box::pin(async move {
            let snapshot = self.0.read(deadline).await?;
            Ok(Box::new(self.0.connect_leader(&snapshot, deadline).await?) as Box<dyn MarkSession>)
        })
    }
}
