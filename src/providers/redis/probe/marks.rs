//! Keeps a daemon's mark as a subscription to a channel of that name. Listing channels costs far less than listing
//! clients, and `PUBLISH` would advance the replication offset.

use std::time::Instant;

use futures::future::BoxFuture;
use redis::aio::MultiplexedConnection;
use redis::{Value as Reply, cmd};

use crate::redis::client::{Address, ServerEndpoint, connect, query};
use crate::sdk::config::SecretText;
use crate::sdk::failure::Failure;
use crate::sdk::prober::marks::{MARK_PREFIX, Mark, MarkSession, MarkTarget};
use crate::sdk::prober::read_secret;

/// The Redis server at a URL.
pub(crate) struct RedisServer(pub(crate) SecretText);

impl MarkTarget for RedisServer {
    fn endpoint(&self) -> BoxFuture<'_, Option<String>> {
        Box::pin(async {
            Some(match Address::parse(&read_secret(&self.0).await.ok()?).ok()?.place {
                ServerEndpoint::Tcp { host, port, .. } => format!("{host}:{port}"),
                ServerEndpoint::Unix(path) => path.display().to_string(),
            })
        })
    }

    fn connect(&self, deadline: Instant) -> BoxFuture<'_, Result<Box<dyn MarkSession>, Failure>> {
        Box::pin(async move { Ok(Box::new(connect(&self.0, deadline).await?) as Box<dyn MarkSession>) })
    }
}

impl MarkSession for MultiplexedConnection {
    fn exchange<'a>(&'a mut self, own: &'a Mark, deadline: Instant) -> BoxFuture<'a, Result<Vec<Mark>, Failure>> {
        Box::pin(async move {
            // A subscriber may not list channels. The commands are sent together, so the mark has no gap.
            let unsubscribe = cmd("UNSUBSCRIBE");
            let list = cmd("PUBSUB").arg("CHANNELS").arg(format!("{MARK_PREFIX}*")).to_owned();
            let subscribe = cmd("SUBSCRIBE").arg(own.to_string()).to_owned();
            let (mut second, mut third) = (self.clone(), self.clone());
            let (_, channels, _) = futures::future::try_join3(
                query::<Reply>(self, &unsubscribe, deadline),
                query::<Vec<String>>(&mut second, &list, deadline),
                query::<Reply>(&mut third, &subscribe, deadline),
            )
            .await?;
            Ok(channels.iter().filter_map(|channel| Mark::parse(channel)).collect())
        })
    }
}
