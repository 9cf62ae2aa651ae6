//! A key that says how long etcd's log was when it was written, so that a restore shows ([`kernel::journal::restore`]).

use super::cluster::Shared;
use super::look::Look;
use super::remote::Unreachable;
use super::roll::tail_seq;
use super::wire::{Compare, Op, Txn};
use kernel::journal::restore::{Position, RESTORED, is_restored};

/// Was the store restored since somebody last [vouched](vouch) for it?
///
/// # Errors
/// [`Unreachable`].
pub async fn was_restored(shared: &Shared, seen: &Look) -> Result<bool, Unreachable> {
    let Some(key) = &seen.mark else { return Ok(false) };
    let mark = Position { revision: key.mod_revision.unsigned_abs(), index: tail_seq(&key.value).unwrap_or(RESTORED) };
    if mark.index == RESTORED {
        return Ok(true);
    }
    let restored = shared.remote.position().await?.is_some_and(|now| is_restored(mark, now));
    if restored {
        write(shared, seen, RESTORED).await?;
    }
    Ok(restored)
}

/// The store has all that anybody acted on. Has no effect where the mark has changed since the look.
///
/// # Errors
/// [`Unreachable`].
pub async fn vouch(shared: &Shared, seen: &Look) -> Result<(), Unreachable> {
    match shared.remote.position().await? {
        Some(now) => write(shared, seen, now.index).await,
        None if seen.mark.is_some() => write(shared, seen, 0).await,
        None => Ok(()),
    }
}

async fn write(shared: &Shared, seen: &Look, index: u64) -> Result<(), Unreachable> {
    let unchanged = Compare::modified(shared.keys.mark(), seen.mark.as_ref().map_or(0, |key| key.mod_revision));
    shared.remote.txn(Txn::new(vec![unchanged], vec![Op::put(shared.keys.mark(), index.to_string())])).await.map(drop)
}
