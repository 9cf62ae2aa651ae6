//! MySQL and MariaDB with GTID replication: the probe, the actions and the part of a declared service.

#[cfg(feature = "mysql")]
mod actions;
#[cfg(feature = "mysql")]
pub(crate) mod client;
mod part;
#[cfg(feature = "mysql")]
pub(crate) mod probe;
mod probe_settings;
#[cfg(feature = "mysql")]
mod rebuild;
#[cfg(feature = "mysql")]
mod server;
mod settings;
#[cfg(feature = "mysql")]
mod survey;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use part::MysqlPart;
pub use probe_settings::MysqlProbe;
pub use settings::{
    MysqlCatchUp, MysqlFence, MysqlFollow, MysqlPromote, MysqlQuery, MysqlRejoin, MysqlReplication, MysqlVerifyWrite,
};

actions! {
    /// MySQL and MariaDB, through SQL.
    MysqlAction {
        /// Makes a primary refuse writes.
        Fence(MysqlFence) = "mysql.fence" => [Fences],
        /// Applies the relay log of a replica, and makes it a writable primary.
        Promote(MysqlPromote) = "mysql.promote" => [Promotes],
        /// Waits until a replica has caught up with its source.
        CatchUp(MysqlCatchUp) = "mysql.catch_up" => [SourceUrl("source")],
        /// Makes a server a replica, unless it has errant transactions.
        Follow(MysqlFollow) = "mysql.follow" => [SourceUrl("source")],
        /// Makes a server a replica. If it has errant transactions, it is saved and rebuilt first.
        Rejoin(MysqlRejoin) = "mysql.rejoin" => [SourceUrl("source")],
        /// Waits until a server commits a test write.
        VerifyWrite(MysqlVerifyWrite) = "mysql.verify_write",
        /// Waits until a query has the expected result, or makes a change.
        Query(MysqlQuery) = "mysql.query",
    }
}

/// Builds a `mysql.*` action.
#[cfg(feature = "mysql")]
pub(crate) fn build(action: MysqlAction, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
    Ok(match action {
        MysqlAction::Fence(params) => Box::new(actions::fence::Fence(params)),
        MysqlAction::Promote(params) => Box::new(actions::promote::Promote { params, clients }),
        MysqlAction::CatchUp(params) => Box::new(actions::catch_up::CatchUp(params)),
        MysqlAction::Follow(params) => Box::new(actions::rejoin::Rejoin::follow(params, clients)),
        MysqlAction::Rejoin(params) => Box::new(actions::rejoin::Rejoin::new(params, clients)),
        MysqlAction::VerifyWrite(params) => Box::new(actions::verify_write::VerifyWrite(params)),
        MysqlAction::Query(params) => {
            params.validate().map_err(ParameterError::rejected)?;
            Box::new(actions::query::Query(params))
        }
    })
}

#[cfg(feature = "mysql")]
pub(crate) use survey::{compare, survey};

#[cfg(not(feature = "mysql"))]
pub(crate) async fn survey(
    _: &str,
    _: std::time::Instant,
) -> Result<crate::sdk::survey::Survey, crate::sdk::failure::Failure> {
    Err(crate::sdk::failure::Failure::refused(crate::sdk::features::MissingFeature("mysql").to_string()))
}

#[cfg(not(feature = "mysql"))]
pub(crate) async fn compare(
    _: &[crate::sdk::config::SecretText; 2],
    _: std::time::Instant,
) -> Result<Vec<String>, crate::sdk::failure::Failure> {
    Err(crate::sdk::failure::Failure::refused(crate::sdk::features::MissingFeature("mysql").to_string()))
}

/// Runs the parsers of URLs, option files and GTIDs.
#[cfg(all(feature = "mysql", any(test, feature = "test-support")))]
pub(crate) fn fuzz_parsers(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let _url = client::address::Address::parse(&text, None, &|_| Ok(Default::default()));
    let _options = client::option_file::parse(&text, &["client"]);
    let _login_file = client::option_file::decode_login_file(data);
    let _gtid = server::log_events::parse_mariadb_gtid(data, 1);
    let (first, second) = text.split_once('|').unwrap_or((&text, ""));
    for flavor in [client::Flavor::Mysql, client::Flavor::Mariadb] {
        if let (Some(first), Some(second)) =
            (server::gtid::Gtids::parse(flavor, first), server::gtid::Gtids::parse(flavor, second))
        {
            let missing = first.union(&second).missing_from(&second, "1");
            let _results = (missing.count(), missing.to_string(), first.position("1"), first.last_per_domain());
        }
    }
}

#[cfg(all(not(feature = "mysql"), any(test, feature = "test-support")))]
pub(crate) fn fuzz_parsers(_: &[u8]) {}

crate::sdk::features::actions_without_feature!("mysql", MysqlAction);
crate::sdk::features::probe_without_feature!("mysql", MysqlProbe);
