//! Answers the questions about a failover from the settings and the accounts of the servers.

use crate::mysql::client::address::SslMode;
use crate::mysql::client::error::ClientError;
use crate::mysql::client::row::Row;
use crate::mysql::client::{Flavor, Session, quote};
use crate::mysql::rebuild::link::Link;
use crate::mysql::server::privileges::{self, Need};
use crate::mysql::server::read_only;
use crate::mysql::server::state::State;
use crate::sdk::failure::{Failure, one_line};
use crate::sdk::readiness::database::{Answer, DatabaseCheck, Question};

/// The accounts that pass MariaDB's `read_only`, other than ours and those for administration on the machine itself.
const EXEMPT_ACCOUNTS_QUERY: &str = "SELECT DISTINCT GRANTEE FROM information_schema.USER_PRIVILEGES \
    WHERE PRIVILEGE_TYPE = 'READ_ONLY ADMIN' AND REPLACE(GRANTEE, '''', '') NOT IN (CURRENT_USER(), 'mysql@localhost', \
    'debian-sys-maint@localhost', 'root@localhost', 'root@127.0.0.1', 'root@::1', CONCAT('root@', @@hostname)) LIMIT 5";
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
const SCHEMAS_WITHOUT_DATA: [&str; 4] = ["", "information_schema", "performance_schema", "sys"];

/// A server, with what the step knows of the other one.
pub(super) struct Check<'a> {
    session: &'a mut Session,
    state: &'a State,
    /// Its source, if the step names one and that responds.
    pub(super) source: Option<&'a mut Session>,
    /// The connection over which the old primary would replicate from it.
    pub(super) link: Option<&'a Link>,
    /// See `MysqlFence::starts_read_only`.
    pub(super) starts_read_only: bool,
}

impl<'a> Check<'a> {
    pub(super) fn new(session: &'a mut Session, state: &'a State) -> Self {
        Self { session, state, source: None, link: None, starts_read_only: false }
    }

    async fn is_complete(&mut self) -> Result<Answer, Failure> {
        if let Some(problem) = filter_problem(self.state) {
            return Ok(Answer::No(problem));
        }
        let on_source = match &mut self.source {
            Some(source) => binary_log_filter(source).await?,
            None => None,
        };
        let problem = match (on_source, binary_log_filter(self.session).await?) {
            (Some(filter), _) => {
                format!("its primary has {filter}, so some writes never reach it; remove that, and copy the data again")
            }
            (None, Some(filter)) => format!("it has {filter}, so as the primary it would not pass on all writes"),
            (None, None) if self.source.is_none() => return Ok(Answer::NotApplicable),
            (None, None) => return Ok(Answer::Yes),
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

    /// Names the accounts that could write despite the fence.
    async fn exemption_problem(&mut self) -> Result<Option<String>, Failure> {
        if self.state.flavor == Flavor::Mysql {
            return Ok(None);
        }
        let rows = self.session.query(EXEMPT_ACCOUNTS_QUERY).await?;
        let accounts = rows.iter().map(Row::first).collect::<Vec<_>>().join(", ");
        Ok((!rows.is_empty())
            .then(|| format!("the fence does not stop {accounts}; revoke READ_ONLY ADMIN, which is part of ALL")))
    }
}

/// Names a replication filter of a replica.
pub(super) fn filter_problem(state: &State) -> Option<String> {
    let status = &state.channel()?.status;
    let is_of_rds = |table: &str| RDS_LOCAL_TABLES.iter().any(|prefix| table.starts_with(prefix));
    let filter = REPLICA_FILTERS.into_iter().find(|filter| match status.text(filter) {
        "" => false,
        tables if filter.ends_with("ignore_table") => !tables.split(',').all(is_of_rds),
        _ => true,
    })?;
    Some(format!("it has the filter {filter}, so it lacks data although it has the GTIDs; use a complete replica"))
}

/// Returns the option that keeps writes out of the server's binary log. No variable shows it.
async fn binary_log_filter(session: &mut Session) -> Result<Option<String>, Failure> {
    let mut rows = match session.query("SHOW MASTER STATUS").await {
        // MySQL 8.4 has removed that spelling.
        Err(ClientError::Server { code: 1064, .. }) => session.query("SHOW BINARY LOG STATUS").await?,
        result => result?,
    };
    let status = rows.pop().unwrap_or_default();
    let (included, ignored) = (status.text("binlog_do_db"), status.text("binlog_ignore_db"));
    Ok(if !included.is_empty() {
        Some(format!("binlog_do_db = {}", one_line(included)))
    } else if ignored.split(',').any(|schema| !SCHEMAS_WITHOUT_DATA.contains(&schema)) {
        Some(format!("binlog_ignore_db = {}", one_line(ignored)))
    } else {
        None
    })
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
            Question::FenceHolds => self.exemption_problem().await?,
            Question::RestartKeepsRole => {
                read_only::restart_problem(self.session, self.state, self.starts_read_only).await?
            }
        }))
    }
}
