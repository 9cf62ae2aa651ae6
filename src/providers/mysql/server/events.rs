//! Makes scheduled events follow the role of the primary.
//!
//! A replica shows a replicated event as disabled on the replica, whether or not it is enabled on the primary. So a
//! promotion needs the primary's [`Schedule`]. An event that this module has suspended has the server's own ID as its
//! originator, until somebody changes it. Our changes stay out of the binary log.
//! <https://dev.mysql.com/doc/refman/8.4/en/replication-features-invoked.html>, <https://mariadb.com/kb/en/alter-event/>

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::variables::Variable;
use crate::mysql::client::error::ClientError;
use crate::mysql::client::row::Row;
use crate::mysql::client::{Flavor, Session, quote, quote_identifier};
use crate::sdk::failure::Failure;
use crate::sdk::traits::{ActionContext, ActionResult};

const QUERY: &str = "SELECT @@global.event_scheduler AS scheduler, UNIX_TIMESTAMP() AS now; \
    SELECT EVENT_SCHEMA, EVENT_NAME, DEFINER, STATUS, ORIGINATOR = @@global.server_id AS is_own, \
    FLOOR(UNIX_TIMESTAMP(LAST_ALTERED)) AS altered, \
    CONVERT_TZ(EXECUTE_AT, TIME_ZONE, @@session.time_zone) <= NOW() AS is_past FROM information_schema.EVENTS";

pub(super) const SCHEDULER_QUERY: &str = "SELECT @@global.event_scheduler";
/// `ER_EVENTS_DB_ERROR`: the server has started without its events, so none runs.
const SCHEDULER_DISABLED: u16 = 1577;

/// The events that ran on a primary.
#[derive(Serialize, Deserialize)]
pub(crate) struct Schedule {
    /// Unix time on the server.
    read_at: u64,
    is_scheduler_on: bool,
    is_enabled: BTreeMap<String, bool>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Status {
    Enabled,
    Disabled,
    /// It was enabled when this server stopped being the primary.
    Suspended,
    Replicated,
}

struct Event {
    /// Quoted, with the schema.
    name: String,
    /// Quoted. A statement without it would make our user the definer.
    definer: String,
    status: Status,
    altered_at: u64,
    /// True for a one-time event that the primary may have run already.
    is_past: bool,
}

impl Event {
    fn parse(row: &Row, flavor: Flavor) -> Self {
        let definer = match row.text("definer").rsplit_once('@').unwrap_or((row.text("definer"), "")) {
            (role, "") => quote(role),
            (user, host) => format!("{}@{}", quote(user), quote(host)),
        };
        let status = match row.text("status") {
            "ENABLED" => Status::Enabled,
            "DISABLED" => Status::Disabled,
            _ if flavor == Flavor::Mariadb && row.is_on("is_own") => Status::Suspended,
            _ => Status::Replicated,
        };
        let name =
            format!("{}.{}", quote_identifier(row.text("event_schema")), quote_identifier(row.text("event_name")));
        Self { name, definer, status, altered_at: row.number("altered"), is_past: row.is_on("is_past") }
    }

    fn is_waiting(&self) -> bool {
        matches!(self.status, Status::Suspended | Status::Replicated)
    }

    /// Returns the status that a waiting event has on the primary, if that is known.
    fn status_on_primary(&self, schedule: Option<&Schedule>) -> Option<Status> {
        let current = schedule.filter(|schedule| self.altered_at <= schedule.read_at);
        match current.and_then(|schedule| schedule.is_enabled.get(&self.name)) {
            Some(false) => Some(Status::Disabled),
            _ if self.is_past => None,
            Some(true) => Some(Status::Enabled),
            None if self.status == Status::Suspended => Some(Status::Enabled),
            None => None,
        }
    }

    fn alter(&self, change: &str) -> String {
        format!("ALTER DEFINER = {} EVENT {} {change}", self.definer, self.name)
    }
}

/// The events of one server.
pub(crate) struct Events {
    read_at: u64,
    is_scheduler_on: bool,
    all: Vec<Event>,
}

impl Events {
    pub(crate) async fn fetch(session: &mut Session) -> Result<Self, Failure> {
        let mut tables = match session.query_all(QUERY).await {
            Err(ClientError::Server { code: SCHEDULER_DISABLED, .. }) => Vec::new().into_iter(),
            result => result?.into_iter(),
        };
        let server = tables.next().and_then(|mut rows| rows.pop()).unwrap_or_default();
        let all = tables.next().unwrap_or_default().iter().map(|row| Event::parse(row, session.flavor)).collect();
        Ok(Self { read_at: server.number("now"), is_scheduler_on: server.text("scheduler") == "ON", all })
    }

    /// Returns the events of a server on which some would write despite `read_only`: MariaDB runs them with their
    /// definer's privileges. MySQL's `super_read_only` stops them.
    pub(crate) async fn passing_the_fence(session: &mut Session) -> Result<Option<Self>, Failure> {
        if session.flavor == Flavor::Mysql || !is_scheduler_on(session).await? {
            return Ok(None);
        }
        let events = Self::fetch(session).await?;
        Ok(events.all.iter().any(|event| event.status == Status::Enabled).then_some(events))
    }

    /// Returns what runs on this primary, or did before its fence.
    pub(crate) fn into_schedule(self, is_fenced: bool) -> Schedule {
        let known = self
            .all
            .into_iter()
            .filter(|event| !event.is_waiting() || (is_fenced && event.status == Status::Suspended));
        let is_enabled = known.map(|event| (event.name, event.status != Status::Disabled)).collect();
        Schedule { read_at: self.read_at, is_scheduler_on: self.is_scheduler_on, is_enabled }
    }

    /// True if the primary's schedule may call for a change here.
    pub(crate) fn needs_schedule(&self) -> bool {
        self.all.iter().any(|event| event.is_waiting() || (event.status == Status::Enabled && !self.is_scheduler_on))
    }

    fn waiting_with(&self, status: Status, schedule: Option<&Schedule>) -> Vec<&Event> {
        self.all
            .iter()
            .filter(|event| event.is_waiting() && event.status_on_primary(schedule) == Some(status))
            .collect()
    }

    /// True if [`Self::resume`] would enable an event.
    pub(crate) fn can_resume(&self, schedule: Option<&Schedule>) -> bool {
        !self.waiting_with(Status::Enabled, schedule).is_empty()
    }

    /// Returns the names of the events that are disabled as on a replica.
    pub(crate) fn waiting(&self) -> Vec<&str> {
        self.all.iter().filter(|event| event.is_waiting()).map(|event| event.name.as_str()).collect()
    }

    /// Keeps the enabled events of a MariaDB server from running, also after a restart.
    pub(crate) async fn suspend(&self, context: &ActionContext, session: &mut Session) -> ActionResult<()> {
        let enabled = self.all.iter().filter(|event| event.status == Status::Enabled);
        let statements = enabled.map(|event| event.alter("DISABLE ON SLAVE")).collect();
        execute_unlogged(context, session, statements).await
    }

    /// Disables the events that came waiting from a dump of the primary. They would otherwise pass for suspended ones.
    pub(crate) async fn disable_waiting(&self, context: &ActionContext, session: &mut Session) -> ActionResult<()> {
        let statements =
            self.all.iter().filter(|event| event.is_waiting()).map(|event| event.alter("DISABLE")).collect();
        execute_unlogged(context, session, statements).await
    }

    /// Runs on a writable server what ran on the primary.
    pub(crate) async fn resume(
        &self,
        context: &ActionContext,
        session: &mut Session,
        schedule: Option<&Schedule>,
    ) -> ActionResult<()> {
        let mut statements = Vec::new();
        if !self.is_scheduler_on && schedule.is_some_and(|schedule| schedule.is_scheduler_on) {
            statements.push(Variable::EventScheduler.set("ON"));
        }
        for (status, change) in [(Status::Disabled, "DISABLE"), (Status::Enabled, "ENABLE")] {
            statements.extend(self.waiting_with(status, schedule).into_iter().map(|event| event.alter(change)));
        }
        execute_unlogged(context, session, statements).await
    }
}

pub(crate) async fn is_scheduler_on(session: &mut Session) -> Result<bool, Failure> {
    Ok(session.query(SCHEDULER_QUERY).await?.iter().any(|row| row.first() == "ON"))
}

async fn execute_unlogged(context: &ActionContext, session: &mut Session, statements: Vec<String>) -> ActionResult<()> {
    if statements.is_empty() {
        return Ok(());
    }
    let result = session.execute(context, &format!("SET SESSION sql_log_bin = 0; {}", statements.join("; "))).await;
    let restored = session.execute(context, "SET SESSION sql_log_bin = 1").await;
    result.and(restored)
}
