//! The writes to the cluster beside the journal. Each holds only on its condition, so that it may be sent twice.

use std::sync::Arc;
use std::time::Duration;

use super::cluster::Shared;
use super::look::Look;
use super::remote::Unreachable;
use super::wire::{Compare, Op, Txn};
use super::{Asked, MemberCard, Reply};
use kernel::Refusal;
use kernel::model::{Term, VantageId};

/// How long a member waits for what becomes of a command that it handed on.
const PATIENCE: Duration = Duration::from_secs(15);
/// How long a command, and what became of it, lies in the cluster at most.
const KEPT: i64 = 20;
/// Between two looks for the answer.
const PAUSE: Duration = Duration::from_millis(100);

/// Was the condition met?
async fn transact(shared: &Shared, transaction: Txn) -> Result<bool, Unreachable> {
    let answer = shared.remote.txn(transaction).await?;
    Ok(answer.succeeded)
}

fn revision(term: Term) -> i64 {
    i64::try_from(term.0).unwrap_or(i64::MAX)
}

/// Says that this member is there, as long as its lease is.
pub async fn put_card(shared: &Shared, me: &MemberCard, lease: i64) -> Result<(), Unreachable> {
    let (key, card) = (shared.keys.member(me.name.as_str()), serde_json::to_vec(me).unwrap_or_default());
    let put = Op::put_leased(key, card, lease);
    transact(shared, Txn::new(Vec::new(), vec![put])).await.map(drop)
}

/// Takes the lead where nobody has it.
pub async fn campaign(shared: &Shared, name: &VantageId, lease: i64) -> Result<(), Unreachable> {
    let nobody = Compare::created(shared.keys.leader(), 0);
    let put = Op::put_leased(shared.keys.leader(), name.as_str(), lease);
    transact(shared, Txn::new(vec![nobody], vec![put])).await.map(drop)
}

/// Gives the lead of this term back; `heir` shall have it.
pub async fn resign(shared: &Shared, term: Term, heir: Option<&VantageId>) -> Result<(), Unreachable> {
    let ours = Compare::created(shared.keys.leader(), revision(term));
    let mut changes = vec![Op::delete(shared.keys.leader())];
    if let Some(heir) = heir {
        // It goes by itself where the heir does not come.
        let ttl = i64::try_from(shared.ttl.as_secs()).unwrap_or(1).max(1);
        let granted = shared.remote.grant(ttl).await?;
        changes.push(Op::put_leased(shared.keys.heir(), heir.as_str(), granted));
    }
    transact(shared, Txn::new(vec![ours], changes)).await.map(drop)
}

/// Raises the version of the journal to what every member that is there can read.
pub async fn raise_schema(shared: &Shared, term: Term, seen: &Look) -> Result<(), Unreachable> {
    let common = seen.members.iter().map(|member| member.schema).chain([shared.me.schema]).min();
    let Some(common) = common else { return Ok(()) };
    if seen.schema.is_some_and(|known| known >= common) {
        return Ok(());
    }
    let ours = Compare::created(shared.keys.leader(), revision(term));
    let put = Op::put(shared.keys.schema(), common.to_string());
    transact(shared, Txn::new(vec![ours], vec![put])).await.map(drop)
}

/// Takes a command that was handed on: `false` where it is gone.
pub async fn claim(shared: &Shared, id: &str) -> Result<bool, Unreachable> {
    let there = Compare::exists(shared.keys.ask(id));
    let delete = Op::delete(shared.keys.ask(id));
    transact(shared, Txn::new(vec![there], vec![delete])).await
}

/// Says what became of a command that was handed on.
pub async fn answer(shared: &Shared, id: &str, reply: &Reply) {
    let text = serde_json::to_vec(reply).unwrap_or_default();
    if let Err(why) = put_for_a_while(shared, shared.keys.answer(id), text).await {
        tracing::warn!(%why, id, "what became of a command that was handed on could not be said");
    }
}

async fn put_for_a_while(shared: &Shared, key: String, value: Vec<u8>) -> Result<(), Unreachable> {
    let granted = shared.remote.grant(KEPT).await?;
    let put = Op::put_leased(key, value, granted);
    transact(shared, Txn::new(Vec::new(), vec![put])).await.map(drop)
}

/// Hands a command on to the leader, and waits for what becomes of it.
pub async fn forward(shared: Arc<Shared>, asked: Asked) -> Reply {
    let runtime = shared.runtime.clone();
    let work = runtime.spawn(async move { tokio::time::timeout(PATIENCE, ask(&shared, &asked)).await });
    let refuse = |code: &str, message: String| Err(Refusal { code: code.to_owned(), message });
    match work.await {
        Ok(Ok(Ok(reply))) => reply,
        // The asking itself is a write whose answer may have been lost.
        Ok(Ok(Err(why))) => refuse(
            "unknown",
            format!(
                "the leader could not be asked: {why}; whether it was carried out is not known; see `failoverd status`"
            ),
        ),
        Ok(Err(_)) | Err(_) => refuse(
            "unknown",
            "the leader did not answer in time: whether it was carried out is not known; see `failoverd status`".into(),
        ),
    }
}

async fn put_ask(shared: &Shared, asked: &Asked) -> Result<(), Unreachable> {
    let text = serde_json::to_vec(asked).unwrap_or_default();
    put_for_a_while(shared, shared.keys.ask(&asked.id), text).await
}

/// Hands on what nobody waits for.
pub async fn note(shared: &Shared, asked: &Asked) {
    if let Err(why) = put_ask(shared, asked).await {
        tracing::warn!(%why, by = asked.by, "what was refused here could not be told to the leader");
    }
}

async fn ask(shared: &Shared, asked: &Asked) -> Result<Reply, Unreachable> {
    put_ask(shared, asked).await?;
    loop {
        tokio::time::sleep(PAUSE).await;
        let key = shared.keys.answer(&asked.id);
        let found = shared.remote.txn(Txn::new(Vec::new(), vec![Op::get(key)])).await;
        // It was put: from here on, what cannot be read is not known.
        let Ok(found) = found else { continue };
        if let Some(reply) = found.found().flatten().find_map(|key| serde_json::from_slice(&key.value).ok()) {
            return Ok(reply);
        }
    }
}
