//! A server and the primary that it is to follow.

use super::file_name;
use super::record::RecordStore;
use crate::mysql::client::{Session, connect};
use crate::mysql::server::layout::{fetch_unmanaged, require_gtids};
use crate::mysql::server::state::MysqlState;
use crate::mysql::server::{contents, epoch};
use crate::mysql::settings::MysqlRejoin;
use crate::sdk::clients::Clients;
use crate::sdk::failure::Failure;
use crate::sdk::traits::{ActionContext, ActionError, ActionResult};

/// Both servers, with their last states.
pub(crate) struct Pair {
    pub(crate) server: Session,
    pub(crate) own: MysqlState,
    pub(crate) source: Session,
    pub(crate) primary: MysqlState,
}

impl Pair {
    /// True for an empty server that replication alone is not known to fill.
    pub(crate) async fn needs_first_copy(&mut self) -> Result<bool, Failure> {
        let is_related = self.own.executed.shares_history(&self.primary.executed);
        Ok(contents::is_empty(&mut self.server).await? && !(is_related && contents::is_empty(&mut self.source).await?))
    }

    /// Reads both states again, the server's first.
    pub(crate) async fn refresh(&mut self) -> Result<(), Failure> {
        self.own = MysqlState::fetch(&mut self.server).await?;
        self.primary = MysqlState::fetch(&mut self.source).await?;
        Ok(())
    }

    pub(crate) async fn connect(context: &ActionContext, params: &MysqlRejoin) -> Result<Self, Failure> {
        let ca_file = params.ca_file.as_deref();
        let (mut server, mut source) =
            tokio::try_join!(connect(context, &params.url, ca_file), connect(context, &params.source, ca_file))?;
        let own = fetch_unmanaged(&mut server).await?;
        let primary = fetch_unmanaged(&mut source).await?;
        Ok(Self { server, own, source, primary })
    }

    /// Connects, and checks that the one server can follow the other.
    pub(crate) async fn connect_checked(context: &ActionContext, params: &MysqlRejoin) -> ActionResult<Self> {
        let mut pair = Self::connect(context, params).await?;
        let (own, primary) = (&pair.own, &pair.primary);
        if own.flavor != primary.flavor {
            return Err(ActionError::refused("MySQL and MariaDB cannot replicate from each other by GTID"));
        }
        if own.id() == primary.id() || own.variables.text("server_id") == primary.variables.text("server_id") {
            return Err(ActionError::refused(
                "both URLs lead to one server, or to two with the same server_id or UUID",
            ));
        }
        if primary.channel().is_some() || !primary.is_writable() {
            return Err(ActionError::refused(format!("the source is not a writable primary: {}", primary.describe())));
        }
        require_gtids(primary)?;
        // A MariaDB replica has GTIDs even if its channel does not use them.
        require_gtids(&MysqlState { channels: Vec::new(), ..own.clone() })?;
        epoch::check(context, &mut pair.server).await?;
        Ok(pair)
    }

    pub(crate) async fn records<'a>(&mut self, clients: &'a Clients) -> Result<RecordStore<'a>, Failure> {
        let epoch = epoch::read(&mut self.source).await?.unwrap_or_default();
        let name = format!("mysql-{}-{}-{}-{epoch}", self.server.address.host, self.server.address.port, self.own.id());
        Ok(RecordStore::new(clients, &file_name(&name)))
    }
}
