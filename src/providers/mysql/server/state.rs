//! Reads the role, the GTIDs and the replication settings of a server in one round trip.
//! <https://dev.mysql.com/doc/refman/8.4/en/show-replica-status.html>, <https://mariadb.com/kb/en/show-replica-status/>

use super::gtid::Gtids;
use crate::mysql::client::error::ClientError;
use crate::mysql::client::row::Row;
use crate::mysql::client::{Flavor, Session};
use model::Role;

/// `gtid_owned` has the transactions that a replica may have received while their commit still waits for it.
const MYSQL_QUERY: &str =
    "SHOW REPLICA STATUS; SELECT @@global.gtid_owned AS owned, @@global.gtid_executed AS executed";
const MARIADB_QUERY: &str =
    "SHOW ALL REPLICAS STATUS; SELECT @@global.gtid_slave_pos AS replicated, @@global.gtid_binlog_state AS executed";
const SETTINGS_QUERY: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name LIKE 'rpl_semi_sync%' OR Variable_name IN \
    ('server_id', 'server_uuid', 'read_only', 'super_read_only', 'innodb_read_only', 'log_bin', 'log_slave_updates', \
    'log_replica_updates', 'gtid_mode', 'persisted_globals_load', 'group_replication_group_name', 'wsrep_on', \
    'wsrep_provider', 'ssl_cert', 'ssl_key'); \
    SHOW GLOBAL STATUS WHERE Variable_name LIKE 'Rpl_semi_sync%' OR Variable_name IN ('wsrep_ready', 'Uptime')";

/// The variable that makes commits wait for a replica.
pub(crate) const SEMI_SYNC_SOURCE: &str = "rpl_semi_sync_source_enabled";
/// The variable that makes a replica acknowledge what it has received.
pub(crate) const SEMI_SYNC_REPLICA: &str = "rpl_semi_sync_replica_enabled";

/// The state of a server.
#[derive(Clone, Debug)]
pub(crate) struct MysqlState {
    pub(crate) flavor: Flavor,
    pub(crate) channels: Vec<Channel>,
    /// All transactions that the server has applied or is committing.
    pub(crate) executed: Gtids,
    /// Like `executed`, but on MariaDB without the server's own writes.
    pub(crate) replicated: Gtids,
    pub(crate) variables: Row,
    pub(crate) status: Row,
}

/// A connection to a source.
#[derive(Clone, Debug)]
pub(crate) struct Channel {
    /// The identity of the source as in [`MysqlState::id`], or `None` until the first connection.
    pub(crate) source_id: Option<String>,
    /// The transactions that were written to the relay log.
    pub(crate) retrieved: Gtids,
    pub(crate) status: Row,
}

impl MysqlState {
    /// Returns the query of [`Self::fetch`].
    pub(crate) fn query(flavor: Flavor) -> String {
        let first = if flavor == Flavor::Mysql { MYSQL_QUERY } else { MARIADB_QUERY };
        format!("{first}; {SETTINGS_QUERY}")
    }

    /// Reads the state.
    pub(crate) async fn fetch(session: &mut Session) -> Result<Self, ClientError> {
        let tables = session.query_all(&Self::query(session.flavor)).await?;
        let state = match &tables[..] {
            [channels, gtids, variables, status] => gtids.first().and_then(|gtids| {
                Self::parse(session.flavor, channels, gtids, Row::from_pairs(variables), Row::from_pairs(status))
            }),
            _ => None,
        };
        state.ok_or_else(|| ClientError::Protocol("the replication status cannot be parsed".into()))
    }

    /// Interprets the results of the queries.
    pub(crate) fn parse(flavor: Flavor, channels: &[Row], gtids: &Row, variables: Row, status: Row) -> Option<Self> {
        let (id_column, retrieved_column) = match flavor {
            Flavor::Mysql => ("source_uuid", "retrieved_gtid_set"),
            Flavor::Mariadb => ("source_server_id", "gtid_io_pos"),
        };
        let channel = |status: &Row| {
            Some(Channel {
                source_id: status.is_on(id_column).then(|| status.text(id_column).to_owned()),
                retrieved: Gtids::parse(flavor, status.text(retrieved_column))?,
                status: status.clone(),
            })
        };
        let parse = |column: &str| Gtids::parse(flavor, gtids.text(column));
        let executed = parse("executed")?.union(&parse("owned")?).union(&parse("replicated")?);
        Some(Self {
            flavor,
            channels: channels.iter().map(channel).collect::<Option<_>>()?,
            replicated: if flavor == Flavor::Mysql { executed.clone() } else { parse("replicated")? },
            executed,
            variables,
            status,
        })
    }

    /// Returns the identity of the server in GTIDs: its UUID, or on MariaDB its server ID.
    pub(crate) fn id(&self) -> &str {
        self.variables.text(if self.flavor == Flavor::Mysql { "server_uuid" } else { "server_id" })
    }

    /// Returns the first replication channel.
    pub(crate) fn channel(&self) -> Option<&Channel> {
        self.channels.first()
    }

    /// True if ordinary accounts can write.
    pub(crate) fn is_writable(&self) -> bool {
        !self.variables.is_on("read_only") && !self.variables.is_on("innodb_read_only")
    }

    /// True if the server refuses as many writes as it can.
    pub(crate) fn is_fenced(&self) -> bool {
        self.variables.is_on(if self.flavor == Flavor::Mysql { "super_read_only" } else { "read_only" })
    }

    /// Returns the role. A writable server whose replication is stopped may have been promoted by hand.
    pub(crate) fn role(&self) -> Role {
        let is_running = |channel: &Channel| channel.is_receiver_started() || channel.is_applying();
        let is_replica = if self.is_writable() {
            self.channels.iter().any(is_running)
        } else {
            !self.channels.is_empty() || self.manager().is_some()
        };
        if is_replica { Role::Replica } else { Role::Primary }
    }

    /// True if each transaction gets a GTID.
    pub(crate) fn has_gtids(&self) -> bool {
        match self.flavor {
            Flavor::Mysql => self.variables.text("gtid_mode") == "ON",
            Flavor::Mariadb => self.channel().map_or(self.variables.is_on("log_bin"), Channel::uses_gtids),
        }
    }

    /// Returns the cluster software that chooses the server's role, and the right way to change that role.
    pub(crate) fn manager(&self) -> Option<(&'static str, &'static str)> {
        let has_galera =
            !matches!(self.variables.text("wsrep_provider"), "" | "none") && self.variables.text("wsrep_on") != "OFF";
        if self.variables.is_on("group_replication_group_name") {
            Some((
                "Group Replication",
                "use MySQL Shell (`setPrimaryInstance`, or `forcePrimaryCluster` of a ClusterSet)",
            ))
        } else {
            has_galera.then_some(("Galera", "restore its quorum with `pc.bootstrap`, and move only the traffic"))
        }
    }

    /// Returns the transactions that were received and not applied.
    pub(crate) fn backlog(&self) -> Gtids {
        let backlog = self.channel().map(|channel| channel.retrieved.missing_from(&self.executed, ""));
        backlog.unwrap_or_else(|| Gtids::empty(self.flavor))
    }

    /// Returns the transactions that only this server has. Read `source` after this server.
    pub(crate) fn errant(&self, source: &Self) -> Gtids {
        self.executed.missing_from(&source.executed, self.id())
    }

    /// True if only `source` still has transactions that this server once made, as after a return from an older disk.
    /// Replication never brings them back: a replica drops what carries its own server ID, and reports no error.
    pub(crate) fn lacks_own_transactions(&self, source: &Self) -> bool {
        source.executed.has_more_of(self.id(), &self.executed)
    }

    /// Returns the channel, if it last connected to `source`.
    pub(crate) fn channel_from(&self, source: &Self) -> Option<&Channel> {
        self.channel().filter(|channel| channel.source_id.as_deref() == Some(source.id()))
    }

    /// Describes the role.
    pub(crate) fn describe(&self) -> String {
        match self.channel() {
            Some(channel) => format!("it is a replica of {}", channel.source()),
            None if self.is_writable() => "it is a writable primary".to_owned(),
            None => "it is a read-only primary".to_owned(),
        }
    }

    /// Returns the number of replicas that a semi-synchronous commit waits for.
    pub(crate) fn required_acknowledgements(&self) -> u64 {
        self.variables.number("rpl_semi_sync_source_wait_for_replica_count").max(1)
    }
}

impl Channel {
    /// Returns the address of the source.
    pub(crate) fn source(&self) -> String {
        format!("{}:{}", self.status.text("source_host"), self.status.text("source_port"))
    }

    /// True if the receiver is connected or tries to connect.
    pub(crate) fn is_receiver_started(&self) -> bool {
        self.status.is_on("replica_io_running")
    }

    pub(crate) fn is_applying(&self) -> bool {
        self.status.is_on("replica_sql_running")
    }

    /// True if both threads work, as far as the replica knows. That lasts for a minute after the link goes silent.
    pub(crate) fn is_streaming(&self) -> bool {
        self.status.text("replica_io_running") == "Yes" && self.is_applying()
    }

    /// False for a MariaDB replica that replicates by file and position.
    pub(crate) fn uses_gtids(&self) -> bool {
        self.status.text("using_gtid") != "No"
    }

    /// True if the applier has stopped at an error.
    pub(crate) fn has_applier_failed(&self) -> bool {
        !self.is_applying() && self.status.is_on("last_sql_errno")
    }

    /// True if the receiver has stopped because the source does not have the binary log that it needs.
    pub(crate) fn needs_missing_log(&self) -> bool {
        !self.is_receiver_started() && matches!(self.status.number("last_io_errno"), 1236 | 13114)
    }

    /// True if the source has rejected the receiver's account or its TLS handshake.
    pub(crate) fn is_login_rejected(&self) -> bool {
        self.status.text("replica_io_running") != "Yes"
            && matches!(self.status.number("last_io_errno"), 1045 | 1698 | 2026)
    }

    /// True if replication fails, although nobody has stopped it. An error stops one thread. `STOP REPLICA` stops both,
    /// and leaves the last errors in place.
    pub(crate) fn is_broken(&self) -> bool {
        match (self.is_receiver_started(), self.is_applying()) {
            (true, true) => !self.is_streaming() && self.status.is_on("last_io_errno"),
            (true, false) => self.has_applier_failed(),
            (false, true) => self.needs_missing_log(),
            (false, false) => false,
        }
    }

    /// Returns the reason that it is not streaming. The applier's message is left out, because it quotes data.
    pub(crate) fn problem(&self) -> Option<String> {
        if self.has_applier_failed() {
            let code = self.status.number("last_sql_errno");
            Some(format!("its applier has stopped with error {code}; see SHOW REPLICA STATUS"))
        } else if self.is_streaming() {
            None
        } else if self.status.is_on("last_io_errno") {
            Some(format!("it does not receive from {}: {}", self.source(), self.status.text("last_io_error")))
        } else if self.is_receiver_started() && self.is_applying() {
            Some(format!("it is connecting to {}", self.source()))
        } else {
            Some("its replication is stopped; run START REPLICA".to_owned())
        }
    }
}
