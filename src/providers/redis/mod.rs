//! Redis actions and probe.

pub(crate) mod actions;
mod certificate;
pub mod client;
pub(crate) mod command_settings;
pub(crate) mod description;
mod directives;
mod epoch;
mod logins;
mod managed;
mod part;
mod permissions;
pub(crate) mod probe;
mod probe_settings;
mod readiness;
pub(crate) mod replication;
pub(crate) mod reprotect;
pub mod sentinel;
mod settings;
mod write_block;

use std::sync::Arc;

use self::managed::Unmanaged;
use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use actions::promote::Promote;
pub use command_settings::RedisCommand;
pub use part::RedisPart;
pub use probe_settings::RedisProbe;
pub use reprotect::settings::{RedisCatchUp, RedisFence, RedisRejoin};
pub use settings::{FlushScope, RedisFlush, RedisFollow, RedisPromote};

actions! {
    /// Redis, asked directly.
    RedisAction {
        /// Promotes a replica (`REPLICAOF NO ONE`).
        Promote(RedisPromote) = "redis.promote" => [Promotes],
        /// Sends a command that is safe to repeat, or waits for an expected answer.
        Command(RedisCommand) = "redis.command",
        /// Makes a server a replica of another one.
        Follow(RedisFollow) = "redis.follow" => [SourceUrl("master")],
        /// Deletes all keys of a database or server.
        Flush(RedisFlush) = "redis.flush",
        /// Makes a master refuse writes.
        Fence(RedisFence) = "redis.fence" => [Fences],
        /// Waits until a replica has caught up with its master.
        CatchUp(RedisCatchUp) = "redis.catch_up" => [SourceUrl("master")],
        /// Saves the writes that only a server has, and makes it a replica.
        Rejoin(RedisRejoin) = "redis.rejoin" => [SourceUrl("master")],
    }
}

/// Builds a `redis.*` action.
pub(crate) fn build(action: RedisAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
    Ok(match action {
        RedisAction::Promote(params) => {
            let (url, replacement) = (params.url.clone(), Some("sentinel.promote"));
            Box::new(Unmanaged { action: Promote::new(params), url, replacement, clients })
        }
        RedisAction::Command(params) if params.disconnects() => Box::new(actions::disconnect::Disconnect(params.url)),
        RedisAction::Command(params) => Box::new(actions::command::Command::new(params)?),
        RedisAction::Follow(params) => {
            let (url, replacement) = (params.url.clone(), Some("sentinel.rejoin"));
            Box::new(Unmanaged { action: actions::follow::Follow::new(params), url, replacement, clients })
        }
        RedisAction::Flush(params) => {
            let url = params.url.clone();
            Box::new(Unmanaged { action: actions::flush::Flush::new(params), url, replacement: None, clients })
        }
        RedisAction::Fence(params) => {
            let (url, replacement) = (params.url.clone(), Some("sentinel.fence"));
            Box::new(Unmanaged { action: reprotect::fence::Fence(params), url, replacement, clients })
        }
        RedisAction::CatchUp(params) => Box::new(reprotect::catch_up::CatchUp(params)),
        RedisAction::Rejoin(params) => {
            let (url, replacement) = (params.url.clone(), Some("sentinel.rejoin"));
            let action = reprotect::rejoin::Rejoin { params, clients: Arc::clone(&clients), address: None };
            Box::new(Unmanaged { action, url, replacement, clients })
        }
    })
}
