//! `postgres.compare_live`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde::Deserialize;

use super::lineage::check_same_history;
use super::progress::USER_RELATIONS;
use super::settings::PostgresCompareLive;
use crate::postgres::client::connect;
use crate::sdk::action::phases::{call_deadline, single_output};
use crate::sdk::clients::{Failure, FailureKind};
use crate::sdk::config::SecretText;
use crate::sdk::traits::{ActionContext, ActionResult, TryAction};
use model::{Observed, Verified};

/// The time for exact counts, smallest tables first. The rest is estimated: the service may be down meanwhile.
const COUNT_TIME: Duration = Duration::from_secs(3);
/// The time after which a database counts as not answering.
const TIMEOUT: Duration = Duration::from_secs(8);
/// The number of differing tables that are named.
const SHOWN_TABLES: usize = 8;

/// Describes a restored copy beside the live database.
pub(crate) struct CompareLive(pub(crate) PostgresCompareLive);

#[derive(Deserialize)]
struct Table {
    name: String,
    rows: u64,
    #[serde(default)]
    is_exact: bool,
}

type Tables = BTreeMap<String, Table>;

impl CompareLive {
    async fn check_history(&self, context: &ActionContext) -> Result<(), Failure> {
        let (deadline, ca_file) = (call_deadline(context, TIMEOUT), self.0.ca_file.as_deref());
        let (copy, live) =
            (connect(&self.0.url, ca_file, deadline).await?, connect(&self.0.live, ca_file, deadline).await?);
        check_same_history(&copy, &live, deadline).await
    }

    async fn count(&self, context: &ActionContext, url: &SecretText) -> Result<Tables, Failure> {
        let deadline = call_deadline(context, TIMEOUT);
        let session = connect(url, self.0.ca_file.as_deref(), deadline).await?;
        let sql = format!(
            "SELECT format('%I.%I', nspname, relname) AS name, greatest(reltuples::bigint, pg_stat_get_live_tuples(c.oid)) \
             AS rows FROM {USER_RELATIONS} WHERE relkind = 'r' ORDER BY 2"
        );
        let mut tables: Vec<Table> = session.query_all(&sql, deadline).await?;
        session.query("SET statement_timeout = '2s'; SET row_security = off", deadline).await?;
        let started = Instant::now();
        for table in &mut tables {
            if started.elapsed() >= COUNT_TIME {
                break;
            }
            if let Ok(rows) = session.query_count(&format!("SELECT count(*) FROM ONLY {}", table.name), deadline).await
            {
                (table.rows, table.is_exact) = (rows, true);
            }
        }
        Ok(tables.into_iter().map(|table| (table.name.clone(), table)).collect())
    }
}

fn format_rows(rows: u64, is_exact: bool) -> String {
    if is_exact { rows.to_string() } else { format!("about {rows}") }
}

fn total_rows(tables: &Tables) -> u64 {
    tables.values().fold(0, |sum, table| sum.saturating_add(table.rows))
}

fn format_totals(tables: &Tables) -> String {
    let rows = format_rows(total_rows(tables), tables.values().all(|table| table.is_exact));
    format!("{} tables with {rows} rows", tables.len())
}

/// Lists the tables that differ: first those that one side lacks, then by the size of the difference.
fn format_differences(copy: &Tables, live: &Tables) -> String {
    let difference = |name: &String| match (copy.get(name), live.get(name)) {
        (Some(copy), Some(live)) => copy.rows.abs_diff(live.rows),
        _ => u64::MAX,
    };
    let names: BTreeSet<&String> = copy.keys().chain(live.keys()).collect();
    let mut names: Vec<&String> = names.into_iter().filter(|name| difference(name) > 0).collect();
    names.sort_by_key(|name| std::cmp::Reverse(difference(name)));
    let rows = |table: Option<&Table>| table.map_or("missing".into(), |table| format_rows(table.rows, table.is_exact));
    let mut text = String::new();
    for name in names.iter().take(SHOWN_TABLES) {
        text.push_str(&format!("; {name}: {}, live {}", rows(copy.get(*name)), rows(live.get(*name))));
    }
    if names.len() > SHOWN_TABLES {
        text.push_str(&format!("; {} more differ", names.len() - SHOWN_TABLES));
    }
    text
}

impl TryAction for CompareLive {
    async fn try_observe(&self, _context: &ActionContext) -> ActionResult<Observed> {
        Ok(Observed::InProgress { evidence: "counting the rows of both databases".into() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let (copy, live) = tokio::join!(self.count(context, &self.0.url), self.count(context, &self.0.live));
        let copy = copy?;
        if live.is_ok()
            && let Err(Failure { kind: FailureKind::Refused, reason, .. }) = self.check_history(context).await
        {
            return Ok(Verified::Failed { reason });
        }
        let beside = match &live {
            Ok(live) => format!("the live database {}{}", format_totals(live), format_differences(&copy, live)),
            Err(_) => "and the live database cannot be read".to_owned(),
        };
        let summary = format!("The copy has {}, {beside}", format_totals(&copy));
        let is_empty = copy.values().all(|table| table.is_exact && table.rows == 0);
        let is_unrelated = |live: &Tables| is_empty || !live.keys().any(|name| copy.contains_key(name));
        if live.is_ok_and(|live| total_rows(&live) > 0 && is_unrelated(&live)) {
            return Ok(Verified::Failed { reason: format!("the copy is empty, or of another database. {summary}") });
        }
        Ok(Verified::Yes { outputs: single_output("summary", &summary), evidence: summary })
    }
}
