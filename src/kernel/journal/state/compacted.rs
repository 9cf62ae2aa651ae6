//! An ordered map for years of incidents and runs, few of which are ever read. The newest values and those still in use
//! stay uncompressed. The rest are compressed in packs and decompressed on demand.
//!
//! A packed incident takes a fraction of its size. Packing is lossless, and no decision depends on which values are
//! packed.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::ops::Index;
use std::sync::OnceLock;

use crate::model::sabotage::packs_early;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Number of values per pack. They are compressed together, so shared content is stored once. The simulator packs
/// early, so that its seeds exercise packed values.
fn pack_size() -> usize {
    if packs_early() { 2 } else { 64 }
}

/// A value that can be stored in a compacted map.
pub trait Keyed: Clone + PartialEq + Serialize + DeserializeOwned {
    /// The key, which sorts values chronologically.
    type Key: Clone + Debug + Ord + Serialize + DeserializeOwned;
    /// Returns the value's key.
    fn key(&self) -> &Self::Key;
}

/// An ordered map that compresses its old values.
#[derive(Clone, Debug)]
pub struct CompactedMap<V: Keyed> {
    unpacked: BTreeMap<V::Key, V>,
    /// The packs, by first key. Their key ranges do not overlap.
    packs: BTreeMap<V::Key, Pack<V>>,
}

#[derive(Clone, Debug)]
struct Pack<V: Keyed> {
    last: V::Key,
    packed: Box<[u8]>,
    /// The decompressed values, cached from the first read until the next [`CompactedMap::pack`].
    cache: OnceLock<Vec<V>>,
}

/// A stored pack is corrupt.
#[derive(Debug, thiserror::Error)]
enum PackError {
    #[error(transparent)]
    Base64(#[from] base64::DecodeError),
    #[error(transparent)]
    Lz4(#[from] lz4_flex::block::DecompressError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("it is empty")]
    Empty,
}

impl<V: Keyed> Pack<V> {
    /// Compresses `values`. Returns `None` if they do not survive a round trip; they then stay uncompressed.
    fn compress(values: &[V]) -> Option<Self> {
        let text = serde_json::to_vec(values).ok()?;
        serde_json::from_slice::<Vec<V>>(&text).ok().filter(|decoded| decoded == values)?;
        let packed = lz4_flex::block::compress_prepend_size(&text).into_boxed_slice();
        Some(Self { last: values.last()?.key().clone(), packed, cache: OnceLock::new() })
    }

    /// Decodes a stored pack. It is fully parsed once here, so that corruption is detected at load time.
    fn decode(text: &str) -> Result<(V::Key, Self), PackError> {
        let packed = BASE64.decode(text)?.into_boxed_slice();
        let text = lz4_flex::block::decompress_size_prepended(&packed)?;
        let values: Vec<V> = serde_json::from_slice(&text)?;
        let (Some(first), Some(last)) = (values.first(), values.last()) else { return Err(PackError::Empty) };
        Ok((first.key().clone(), Self { last: last.key().clone(), packed, cache: OnceLock::new() }))
    }

    /// Returns the values, oldest first.
    fn unpack(&self) -> Vec<V> {
        let text = lz4_flex::block::decompress_size_prepended(&self.packed).expect("checked by `compress` or `decode`");
        serde_json::from_slice(&text).expect("checked by `compress` or `decode`")
    }

    fn cached_values(&self) -> &[V] {
        self.cache.get_or_init(|| self.unpack())
    }
}

impl<V: Keyed> CompactedMap<V> {
    /// Returns the value for `key`.
    pub fn get(&self, key: &V::Key) -> Option<&V> {
        self.unpacked.get(key).or_else(|| {
            let values = self.covering_pack(key)?.1.cached_values();
            values.binary_search_by(|value| value.key().cmp(key)).ok().map(|index| &values[index])
        })
    }

    /// True if there is a value for `key`.
    pub fn contains_key(&self, key: &V::Key) -> bool {
        self.get(key).is_some()
    }

    /// Returns a mutable reference to the value for `key`.
    pub fn get_mut(&mut self, key: &V::Key) -> Option<&mut V> {
        if !self.unpacked.contains_key(key) {
            self.get(key)?;
            let first = self.covering_pack(key)?.0.clone();
            self.dissolve_pack(&first);
        }
        self.unpacked.get_mut(key)
    }

    /// Inserts a new value.
    pub fn insert(&mut self, value: V) {
        self.unpacked.insert(value.key().clone(), value);
    }

    /// Returns all values, oldest first. This decompresses every pack, so use it only on small maps or rarely.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        let mut values: Vec<&V> =
            self.unpacked.values().chain(self.packs.values().flat_map(Pack::cached_values)).collect();
        values.sort_unstable_by_key(|value| value.key());
        values.into_iter()
    }

    /// Returns the values before the given key, newest first, decompressing packs lazily.
    pub fn newest(&self, before: Option<V::Key>) -> impl Iterator<Item = Cow<'_, V>> {
        let upper_bound = || before.clone().map_or(Unbounded, Excluded);
        let mut unpacked = self.unpacked.range((Unbounded, upper_bound())).rev().peekable();
        let mut packs = self.packs.range((Unbounded, upper_bound())).rev().peekable();
        let mut pending: Vec<V> = Vec::new();
        std::iter::from_fn(move || {
            while pending.is_empty()
                && let Some((_, pack)) =
                    packs.next_if(|(_, pack)| unpacked.peek().is_none_or(|(key, _)| **key < pack.last))
            {
                pending = pack.unpack();
                pending.retain(|value| before.as_ref().is_none_or(|before| value.key() < before));
            }
            let is_packed =
                pending.last().is_some_and(|value| unpacked.peek().is_none_or(|(key, _)| *key < value.key()));
            if is_packed {
                pending.pop().map(Cow::Owned)
            } else {
                unpacked.next().map(|(_, value)| Cow::Borrowed(value))
            }
        })
    }

    /// Packs the values that are not needed, except for the `newest` most recent, and drops the cache of decompressed
    /// packs.
    pub fn pack(&mut self, newest: usize, is_needed: impl Fn(&V) -> bool) {
        self.packs.values_mut().for_each(|pack| drop(pack.cache.take()));
        let older = self.unpacked.len().saturating_sub(newest);
        let unneeded = self.unpacked.iter().take(older).filter(|(_, value)| !is_needed(value));
        let mut keys: BTreeSet<V::Key> = unneeded.map(|(key, _)| key.clone()).collect();
        if keys.len() < pack_size() {
            return;
        }
        // A late value is merged into the pack whose range covers its key.
        for key in keys.clone() {
            if let Some(first) = self.covering_pack(&key).map(|(first, _)| first.clone()) {
                keys.extend(self.dissolve_pack(&first));
            }
        }
        let mut batch: Vec<V> = Vec::with_capacity(pack_size());
        for key in keys {
            let crosses_pack = batch
                .first()
                .is_some_and(|first| self.packs.range((Included(first.key()), Included(&key))).next().is_some());
            if crosses_pack || batch.len() == pack_size() {
                self.store_pack(std::mem::take(&mut batch));
            }
            batch.extend(self.unpacked.remove(&key));
        }
        self.store_pack(batch);
    }

    fn store_pack(&mut self, values: Vec<V>) {
        match (values.first(), Pack::compress(&values)) {
            (Some(first), Some(pack)) => drop(self.packs.insert(first.key().clone(), pack)),
            _ => self.unpacked.extend(values.into_iter().map(|value| (value.key().clone(), value))),
        }
    }

    /// Returns the pack whose range covers `key`, with its first key.
    fn covering_pack(&self, key: &V::Key) -> Option<(&V::Key, &Pack<V>)> {
        self.packs.range(..=key).next_back().filter(|(_, pack)| *key <= pack.last)
    }

    /// Moves a pack's values back to the uncompressed map and returns their keys.
    fn dissolve_pack(&mut self, first: &V::Key) -> Vec<V::Key> {
        let values = self.packs.remove(first).map(|pack| pack.unpack()).unwrap_or_default();
        let keys = values.iter().map(|value| value.key().clone()).collect();
        self.unpacked.extend(values.into_iter().map(|value| (value.key().clone(), value)));
        keys
    }
}

impl<V: Keyed> Default for CompactedMap<V> {
    fn default() -> Self {
        Self { unpacked: BTreeMap::new(), packs: BTreeMap::new() }
    }
}

impl<V: Keyed> Index<&V::Key> for CompactedMap<V> {
    type Output = V;

    fn index(&self, key: &V::Key) -> &V {
        self.get(key).expect("a key that the ledger handed out")
    }
}

impl<V: Keyed> PartialEq for CompactedMap<V> {
    fn eq(&self, other: &Self) -> bool {
        self.values().eq(other.values())
    }
}

/// Serializes the in-memory layout: packs stay compressed and are encoded as Base64.
impl<V: Keyed> Serialize for CompactedMap<V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        struct Packs<'a, V: Keyed>(&'a CompactedMap<V>);
        impl<V: Keyed> Serialize for Packs<'_, V> {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_seq(self.0.packs.values().map(|pack| BASE64.encode(&pack.packed)))
            }
        }
        struct Unpacked<'a, V: Keyed>(&'a CompactedMap<V>);
        impl<V: Keyed> Serialize for Unpacked<'_, V> {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_seq(self.0.unpacked.values())
            }
        }
        (Unpacked(self), Packs(self)).serialize(serializer)
    }
}

impl<'de, V: Keyed> Deserialize<'de> for CompactedMap<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (unpacked, packs) = <(Vec<V>, Vec<String>)>::deserialize(deserializer)?;
        let unpacked = unpacked.into_iter().map(|value| (value.key().clone(), value)).collect();
        let packs = packs.iter().map(|text| Pack::decode(text)).collect::<Result<_, _>>().map_err(D::Error::custom)?;
        Ok(Self { unpacked, packs })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::btree_map::Entry;

    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Item {
        id: u32,
        text: String,
        is_needed: bool,
    }

    impl Keyed for Item {
        type Key = u32;

        fn key(&self) -> &u32 {
            &self.id
        }
    }

    fn item(id: u32, is_needed: bool) -> Item {
        Item { id, text: format!("what thing {id} says"), is_needed }
    }

    #[derive(Clone, Debug)]
    enum Step {
        Insert(u32, bool),
        Change(u32),
        Pack(usize),
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let step = prop_oneof![
            8 => (0_u32..2_000, prop::bool::weighted(0.1)).prop_map(|(id, needed)| Step::Insert(id, needed)),
            2 => (0_u32..2_000).prop_map(Step::Change),
            1 => (0_usize..200).prop_map(Step::Pack),
        ];
        prop::collection::vec(step, 0..1_500)
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

        /// The map behaves like a `BTreeMap`, whatever is packed in between.
        #[test]
        fn behaves_like_btree_map(steps in steps(), before in 0_u32..2_000) {
            let (mut compacted, mut map) = (CompactedMap::default(), BTreeMap::new());
            for step in steps {
                match step {
                    Step::Insert(id, is_needed) => {
                        prop_assert_eq!(compacted.contains_key(&id), map.contains_key(&id));
                        // Each id is assigned once.
                        if let Entry::Vacant(vacant) = map.entry(id) {
                            compacted.insert(vacant.insert(item(id, is_needed)).clone());
                        }
                    }
                    Step::Change(id) => {
                        let (actual, expected) = (compacted.get_mut(&id), map.get_mut(&id));
                        prop_assert_eq!(&actual, &expected);
                        actual.into_iter().chain(expected).for_each(|value| {
                            value.text.push('!');
                            value.is_needed = false;
                        });
                    }
                    Step::Pack(newest) => compacted.pack(newest, |value| value.is_needed),
                }
            }
            prop_assert!(compacted.values().eq(map.values()));
            prop_assert!(map.keys().all(|id| compacted.get(id) == map.get(id)));
            let older: Vec<Item> = compacted.newest(Some(before)).map(Cow::into_owned).collect();
            prop_assert!(older.iter().eq(map.range(..before).rev().map(|(_, value)| value)));
            prop_assert!(compacted.newest(None).map(Cow::into_owned).eq(map.values().rev().cloned()));
            let text = serde_json::to_string(&compacted).expect("JSON");
            prop_assert!(serde_json::from_str::<CompactedMap<Item>>(&text).expect("the same") == compacted);
        }
    }

    #[test]
    fn unneeded_values_are_compressed() {
        let mut compacted = CompactedMap::default();
        (0..10_000).for_each(|id| compacted.insert(item(id, id == 7)));
        compacted.pack(100, |value| value.is_needed);
        assert_eq!(compacted.unpacked.len(), 101, "the newest, and one that is needed");
        let packed: usize = compacted.packs.values().map(|pack| pack.packed.len()).sum();
        let plain = serde_json::to_vec(&compacted.values().collect::<Vec<_>>()).expect("JSON").len();
        assert!(packed * 4 < plain, "{packed} of {plain} bytes");
        compacted.pack(100, |value| value.is_needed);
        assert_eq!(compacted[&5_000], item(5_000, false));
        let cached_packs =
            |compacted: &CompactedMap<Item>| compacted.packs.values().filter(|pack| pack.cache.get().is_some()).count();
        assert_eq!(cached_packs(&compacted), 1, "only what was asked for");
        compacted.pack(100, |value| value.is_needed);
        assert_eq!(cached_packs(&compacted), 0);
    }
}
