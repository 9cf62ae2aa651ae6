//! Answers the questions about a failover from the settings and the accounts of the servers.

use crate::mysql::client::address::SslMode;
use crate::mysql::client::error::ClientError;
use crate::mysql::client::row::Row;
use crate::mysql::client::{Flavor, Session, quote};
use crate::mysql::rebuild::link::Link;
use crate::mysql::server::privileges::{self, Need};
use crate::mysql::server::state::MysqlState;
use crate::mysql::server::{binary_log, contents, read_only};
use crate::sdk::failure::{Failure, one_line};
use crate::sdk::readiness::database::{Answer, DatabaseCheck, Question};

/// Defines `exempt`: the accounts and roles that pass MariaDB's `read_only`, directly or through a role. Bit 33 of
/// `access` is `READ_ONLY ADMIN`, which an account from an older version can have without it.
/// <https://mariadb.com/kb/en/mysql-global_priv-table/>
const WITH_EXEMPT: &str = "WITH RECURSIVE exempt AS (SELECT User, Host FROM mysql.global_priv \
    WHERE CAST(JSON_VALUE(Priv, '$.access') AS UNSIGNED) & (1 << 33) OR BINARY CONCAT(QUOTE(User), '@', QUOTE(Host)) IN \
    (SELECT GRANTEE FROM information_schema.USER_PRIVILEGES WHERE PRIVILEGE_TYPE = 'READ_ONLY ADMIN') UNION \
    SELECT m.User, m.Host FROM mysql.roles_mapping AS m JOIN exempt AS e ON m.Role = e.User AND e.Host = '')";
/// Leaves out our account, and those for administration on the machine itself. Every account has the role `PUBLIC`.
const EXEMPT_ACCOUNTS: &str = "SELECT CONCAT(QUOTE(User), '@', QUOTE(Host)) FROM exempt WHERE (Host <> '' OR User = 'PUBLIC') \
    AND BINARY CONCAT(User, '@', Host) NOT IN (CURRENT_USER(), 'mysql@localhost', 'debian-sys-maint@localhost', \
    'root@localhost', 'root@127.0.0.1', 'root@::1', CONCAT('root@', @@hostname)) LIMIT 5";
/// Selects the routines that write with the privileges of such a definer, whoever calls them.
const EXEMPT_ROUTINES: &str = "SELECT CONCAT(db, '.', name) FROM mysql.proc JOIN exempt \
    ON definer IN (CONCAT(User, '@', Host), User) WHERE security_type = 'DEFINER' AND db NOT IN ('mysql', 'sys') \
    AND LOWER(CONVERT(body_utf8 USING utf8mb4)) REGEXP '\\b(insert|update|delete|replace)\\s' LIMIT 5";
/// The settings that refuse the writes of clients, and that a promotion leaves as they are.
const WRITE_BLOCKERS_QUERY: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name IN \
    ('innodb_read_only', 'innodb_force_recovery', 'offline_mode', 'transaction_read_only', 'tx_read_only')";
const REPLICA_FILTERS: [&str; 10] = [
    "replicate_do_db",
    "replicate_ignore_db",
    "replicate_do_table",
    "replicate_ignore_table",
    "replicate_wild_do_table",
    "replicate_wild_ignore_table",
    "replicate_do_domain_ids",
    "replicate_ignore_domain_ids",
    "replicate_ignore_server_ids",
    "replicate_rewrite_db",
];
/// The beginnings of the names of the tables that every RDS replica ignores.
const RDS_LOCAL_TABLES: [&str; 3] = ["mysql.rds", "mysql.plugin", "innodb_memcache."];

/// A server, with what the step knows of the other one.
pub(super) struct Check<'a> {
    session: &'a mut Session,
    state: &'a MysqlState,
    /// Its source, if the step names one and that responds.
    pub(super) source: Option<&'a mut Session>,
    /// The connection over which the old primary would replicate from it.
    pub(super) link: Option<&'a Link>,
    /// See `MysqlFence::starts_read_only`.
    pub(super) starts_read_only: bool,
}

impl<'a> Check<'a> {
    pub(super) fn new(session: &'a mut Session, state: &'a MysqlState) -> Self {
        Self { session, state, source: None, link: None, starts_read_only: false }
    }

    async fn is_complete(&mut self) -> Result<Answer, Failure> {
        if let Some(problem) = filter_problem(self.state) {
            return Ok(Answer::No(problem));
        }
        let on_source = match &mut self.source {
            Some(source) => binary_log::filter(source).await?,
            None => None,
        };
        let problem = match (on_source, binary_log::filter(self.session).await?) {
            (Some(filter), _) => {
                format!("its primary has {filter}, so some writes never reach it; remove that, and copy the data again")
            }
            (None, Some(filter)) => format!("it has {filter}, so as the primary it would not pass on all writes"),
            (None, None) => {
                let Some(source) = &mut self.source else { return Ok(Answer::NotApplicable) };
                let Some(schema) = contents::missing_schema(self.session, source).await? else {
                    return Ok(Answer::Yes);
                };
                format!(
                    "it lacks the schema {}; copy it with `failoverd reprotect SERVICE --region REGION`",
                    one_line(&schema)
                )
            }
        };
        Ok(Answer::NoUnlessAccepted { name: "binlog_filter", problem })
    }

    async fn commit_problem(&mut self) -> Result<Option<String>, Failure> {
        let rows = self.session.query(WRITE_BLOCKERS_QUERY).await?;
        let blocker = rows.iter().find(|row| row.is_on("value"));
        Ok(blocker.map(|row| format!("it would refuse writes after a promotion; turn {} off", one_line(row.first()))))
    }

    /// Checks the account of `link`. It is not tried, because it may be limited to the hosts of the replicas.
    async fn account_problem(&mut self, link: &Link) -> Result<Option<String>, Failure> {
        let user = &link.address.user;
        if *user == self.session.address.user {
            return privileges::problem(self.session, &[Need::ServeReplica]).await;
        }
        let sql = format!("SELECT ssl_type FROM mysql.user WHERE User = {}", quote(user));
        let accounts = match self.session.query(&sql).await {
            // The user need not be allowed to read the accounts.
            Err(ClientError::Server { code: 1044 | 1142, .. }) => return Ok(None),
            result => result?,
        };
        Ok(if accounts.is_empty() {
            Some(format!("the replication account {user} does not exist on {}", self.session.address.host))
        } else if link.address.ssl_mode == SslMode::Disabled && accounts.iter().all(|row| row.is_on("ssl_type")) {
            Some(format!("the replication account {user} requires TLS, which the URL of the source does not use"))
        } else {
            None
        })
    }

    /// Looks for what could write despite the fence.
    async fn fence_holds(&mut self) -> Result<Answer, Failure> {
        if self.state.flavor == Flavor::Mysql {
            return Ok(Answer::Yes);
        }
        let names = |rows: Vec<Row>| one_line(&rows.iter().map(Row::first).collect::<Vec<_>>().join(", "));
        let accounts = names(self.session.query(&format!("{WITH_EXEMPT} {EXEMPT_ACCOUNTS}")).await?);
        if !accounts.is_empty() {
            return Ok(Answer::No(format!(
                "the fence does not stop {accounts}; revoke READ_ONLY ADMIN, which is part of ALL, also from its roles"
            )));
        }
        let routines = names(self.session.query(&format!("{WITH_EXEMPT} {EXEMPT_ROUTINES}")).await?);
        if routines.is_empty() {
            return Ok(Answer::Yes);
        }
        let problem = format!("the fence does not stop calls of {routines}; use a definer without READ_ONLY ADMIN");
        Ok(Answer::NoUnlessAccepted { name: "privileged_routines", problem })
    }
}

/// Names a replication filter of a replica.
pub(super) fn filter_problem(state: &MysqlState) -> Option<String> {
    let status = &state.channel()?.status;
    let is_of_rds = |table: &str| RDS_LOCAL_TABLES.iter().any(|prefix| table.starts_with(prefix));
    let filter = REPLICA_FILTERS.into_iter().find(|filter| match status.text(filter) {
        "" => false,
        tables if filter.ends_with("ignore_table") => !tables.split(',').all(is_of_rds),
        _ => true,
    })?;
    Some(format!("it has the filter {filter}, so it lacks data although it has the GTIDs; use a complete replica"))
}

impl DatabaseCheck for Check<'_> {
    async fn answer(&mut self, question: Question) -> Result<Answer, Failure> {
        Ok(Answer::unless(match question {
            Question::Promotable => {
                let needs = [Need::Fence, Need::Replicate, Need::StoreEpoch, Need::TestWrite];
                privileges::problem(self.session, &needs).await?
            }
            Question::CommitsAlone => self.commit_problem().await?,
            Question::ServesOldPrimary => match self.link {
                Some(link) => self.account_problem(link).await?,
                None => return Ok(Answer::NotApplicable),
            },
            Question::Complete => return self.is_complete().await,
            Question::FenceHolds => return self.fence_holds().await,
            Question::RestartKeepsRole => {
                read_only::restart_problem(self.session, self.state, self.starts_read_only).await?
            }
        }))
    }
}
