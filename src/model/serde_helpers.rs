//! Serde adapters and predicates.

use std::fmt::Display;

use serde::ser::Error;
use serde::{Serialize, Serializer};
use serde_json::Value;

/// Serializes a requester or a cause together with its text in the key `by`, where people and programs look for it.
pub(crate) fn with_text_in_by<S: Serializer>(
    value: &(impl Serialize + Display),
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let mut json = serde_json::to_value(value).map_err(S::Error::custom)?;
    json["by"] = Value::String(value.to_string());
    json.serialize(serializer)
}

/// For `skip_serializing_if` on a number.
#[doc(hidden)]
pub fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

/// Serializes a float as its bit pattern, because a decimal might parse back as an adjacent value.
#[doc(hidden)]
pub mod bits {
    use serde::{Deserialize, Deserializer, Serializer};

    #[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
    #[doc(hidden)]
    pub fn serialize<S: Serializer>(value: &f64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(value.to_bits())
    }

    #[doc(hidden)]
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
        u64::deserialize(deserializer).map(f64::from_bits)
    }
}

/// Serializes an array that is too long for serde's built-in support as a list.
#[doc(hidden)]
pub mod boxed {
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

    type Boxed<const N: usize> = Option<Box<[u64; N]>>;

    #[doc(hidden)]
    pub fn serialize<S: Serializer, const N: usize>(value: &Boxed<N>, serializer: S) -> Result<S::Ok, S::Error> {
        value.as_ref().map(|array| array.as_slice()).serialize(serializer)
    }

    #[doc(hidden)]
    pub fn deserialize<'de, D: Deserializer<'de>, const N: usize>(deserializer: D) -> Result<Boxed<N>, D::Error> {
        let list = Option::<Vec<u64>>::deserialize(deserializer)?;
        let boxed = |list: Vec<u64>| {
            let boxed: Result<Box<[u64; N]>, _> = list.into_boxed_slice().try_into();
            boxed.map_err(|_| D::Error::custom("a list of another length"))
        };
        list.map(boxed).transpose()
    }
}

/// Serializes a map as a list of pairs, because JSON has no maps with compound keys.
#[doc(hidden)]
pub mod pairs {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[doc(hidden)]
    pub fn serialize<K: Serialize, V: Serialize, S: Serializer>(
        map: &BTreeMap<K, V>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(map)
    }

    #[doc(hidden)]
    pub fn deserialize<'de, K, V, D>(deserializer: D) -> Result<BTreeMap<K, V>, D::Error>
    where
        K: Deserialize<'de> + Ord,
        V: Deserialize<'de>,
        D: Deserializer<'de>,
    {
        Vec::<(K, V)>::deserialize(deserializer).map(|pairs| pairs.into_iter().collect())
    }
}
