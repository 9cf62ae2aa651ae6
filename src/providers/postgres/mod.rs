//! PostgreSQL actions and probe.

pub(crate) mod actions;
pub mod agent;
pub mod backup;
pub mod client;
pub(crate) mod configuration;
pub(crate) mod data_settings;
mod epoch;
mod follow;
mod manager;
pub(crate) mod probe;
mod probe_settings;
pub(crate) mod quote;
pub(crate) mod replication;
pub(crate) mod reprotect;
pub(crate) mod sessions;
pub(crate) mod settings;
pub(crate) mod standby;
pub(crate) mod survey;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use actions::promote::Promote;
pub use agent::client::AgentAddress;
pub use agent::probe::AgentProbe;
pub(crate) use backup::settings::PostgresRecovery;
pub use backup::settings::{
    PostgresCompareLive, PostgresDump, PostgresRestorePointInTime, PostgresRestoreRows, RowMode,
};
pub use data_settings::{OnDiverged, PostgresCompareCounts, PostgresFollow, PostgresRestore};
pub use probe_settings::PostgresProbe;
pub use reprotect::part::PostgresPart;
pub use reprotect::settings::{PostgresCatchUp, PostgresRejoin};
pub use settings::{PostgresFence, PostgresPromote, PostgresSql, PostgresVerifyWrite};

actions! {
    /// PostgreSQL, asked directly.
    PostgresAction {
        /// Promotes a standby.
        Promote(PostgresPromote) = "postgres.promote" => [Promotes],
        /// Runs SQL statements, or waits until a query has the expected answer.
        Sql(PostgresSql) = "postgres.sql",
        /// Waits until the server accepts writes.
        VerifyWrite(PostgresVerifyWrite) = "postgres.verify_write",
        /// Makes the old primary refuse writes.
        Fence(PostgresFence) = "postgres.fence" => [Fences],
        /// Brings the old primary back as a standby of the new one.
        Follow(PostgresFollow) = "postgres.follow" => [SourceUrl("source")],
        /// Restores a dump with `pg_restore`.
        Restore(PostgresRestore) = "postgres.restore" => [Restores(Backup::Dump)],
        /// Waits until tables have the expected numbers of rows.
        CompareCounts(PostgresCompareCounts) = "postgres.compare_counts",
        /// Waits until a standby has caught up with its primary.
        CatchUp(PostgresCatchUp) = "postgres.catch_up" => [SourceUrl("source")],
        /// Has an agent save the writes that only its server has, and make it a standby.
        Rejoin(PostgresRejoin) = "postgres.rejoin" => [SourceUrl("source")],
        /// Takes a dump, and deletes those that have expired.
        Dump(PostgresDump) = "postgres.dump",
        /// Recovers a base backup to a point in time, in a server on the side.
        RestorePointInTime(PostgresRestorePointInTime) = "postgres.restore_point_in_time",
        /// Copies tables or rows from a restored copy into the live database.
        RestoreRows(PostgresRestoreRows) = "postgres.restore_rows",
        /// Lists the tables and rows of a restored copy beside the live ones.
        CompareLive(PostgresCompareLive) = "postgres.compare_live",
    }
}

/// Builds a `postgres.*` action.
///
/// # Errors
/// Fails if the parameters are invalid.
pub(crate) fn build(action: PostgresAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
    Ok(match action {
        PostgresAction::Promote(params) => Box::new(Promote::new(params)),
        PostgresAction::Sql(params) => Box::new(actions::sql::Sql::new(params)?),
        PostgresAction::VerifyWrite(params) => Box::new(actions::verify_write::VerifyWrite::new(params)?),
        PostgresAction::Fence(params) => match params.agent.clone() {
            Some(agent) => Box::new(reprotect::agent_fence::AgentFence {
                agent,
                by_sql: actions::fence::Fence::new(params),
                clients,
            }),
            None => Box::new(actions::fence::Fence::new(params)),
        },
        PostgresAction::CatchUp(params) => Box::new(reprotect::catch_up::CatchUp(params)),
        PostgresAction::Rejoin(params) => Box::new(reprotect::rejoin::Rejoin { params, clients }),
        PostgresAction::Follow(params) => Box::new(follow::Follow::new(params)),
        PostgresAction::Restore(params) => Box::new(backup::restore::Restore::new(params, clients)?),
        PostgresAction::Dump(params) => Box::new(backup::take_dump::TakeDump { params, clients }),
        PostgresAction::RestorePointInTime(params) => {
            Box::new(backup::point_in_time::PointInTime::new(params, None, &clients)?)
        }
        PostgresAction::RestoreRows(params) => {
            Box::new(backup::restore_rows::RestoreRows { params, clients, throwaway: None })
        }
        PostgresAction::CompareLive(params) => Box::new(backup::compare_live::CompareLive(params)),
        PostgresAction::CompareCounts(params) => Box::new(backup::compare_counts::CompareCounts::new(params)?),
    })
}
