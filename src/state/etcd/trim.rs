//! The leader keeps the journal in etcd short: it removes what every member has, and hands it on again to one that lacks it.

use std::sync::Arc;

use tokio::task::JoinHandle;

use super::cluster::Shared;
use super::journal::{BATCH, fitting};
use super::look::Look;
use super::roll::row_text;
use super::wire::{Compare, Op, Txn};
use crate::state::SqliteJournal;
use crate::state::chain::Row;

/// What the leader does beside its rounds, so that no renewal waits for it.
#[derive(Default)]
pub(super) struct Trimmer {
    task: Option<JoinHandle<Result<(), String>>>,
    /// How far the shortest copy was when work was last begun.
    done_at: Option<u64>,
    told: Option<String>,
}

impl Trimmer {
    pub(super) async fn tend(&mut self, shared: &Arc<Shared>, copy: &SqliteJournal, seen: &Look) {
        if let Some(task) = self.task.take_if(|task| task.is_finished())
            && let Ok(Err(why)) = task.await
        {
            self.done_at = None;
            if self.told.replace(why.clone()) != self.told {
                tracing::warn!("old records in etcd were not removed or handed on: {why}");
            }
        }
        let copies = || seen.members.iter().map(|card| card.records);
        let (None, Some(leader), Some(shortest)) = (&self.task, &seen.leader, copies().min()) else { return };
        let (keep, trimmed) = (shared.keep_records, seen.trimmed);
        let lacking: Vec<u64> = copies().filter(|records| *records < trimmed).collect();
        let are_all_there = shared.members.iter().all(|name| seen.members.iter().any(|card| card.name == *name));
        let spare = if keep > 0 && are_all_there { shortest.saturating_sub(keep) } else { 0 };
        let is_due = spare > trimmed + keep / 10;
        let was_handed_on = trimmed > 0 && self.done_at.is_none_or(|at| at < trimmed && at != shortest);
        let mut removal = Vec::new();
        if is_due || was_handed_on {
            let last = spare.clamp(trimmed, trimmed + BATCH);
            removal.push(Op::delete_between(shared.keys.record(0), shared.keys.record(last.min(shortest) + 1)));
            removal.push(Op::put(shared.keys.trimmed(), last.to_string()));
        } else if lacking.is_empty() {
            return;
        }
        self.done_at = Some(shortest);
        let leads = Compare::created(shared.keys.leader(), leader.create_revision);
        let (shared, copy) = (Arc::clone(shared), copy.reader());
        self.task = Some(tokio::spawn(async move {
            if !removal.is_empty() {
                send(&shared, &leads, removal).await?;
            }
            for has in lacking {
                hand_on(&shared, &leads, copy.reader(), (has + 1, trimmed.min(has + BATCH))).await?;
            }
            Ok(())
        }));
    }
}

async fn send(shared: &Shared, condition: &Compare, then: Vec<Op>) -> Result<bool, String> {
    let outcome = shared.remote.txn(Txn::new(vec![condition.clone()], then)).await;
    outcome.map(|outcome| outcome.succeeded).map_err(|why| why.to_string())
}

async fn hand_on(
    shared: &Shared,
    leads: &Compare,
    copy: SqliteJournal,
    (first, last): (u64, u64),
) -> Result<(), String> {
    if send(shared, &Compare::exists(shared.keys.record(first)), Vec::new()).await? {
        return Ok(());
    }
    let read = tokio::task::spawn_blocking(move || copy.rows(first..=last)).await;
    let rows = read.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    let mut rest = &rows[..];
    while !rest.is_empty() {
        let rows;
        (rows, rest) = rest.split_at(fitting(rest));
        let put = |row: &Row| Op::put(shared.keys.record(row.seq.unsigned_abs()), row_text(row));
        if !send(shared, leads, rows.iter().map(put).collect()).await? {
            break;
        }
    }
    Ok(())
}
