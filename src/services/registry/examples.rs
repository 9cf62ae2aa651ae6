//! For tests of all actions: the `examples.toml` in the folder of each service.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;
use serde_json::Value;

use super::actions::FAMILIES;
use crate::settings::arn::Partition;

/// The region that examples are written for.
pub const REGION: &str = "us-west-2";

/// As in a step: family, verb, parameters.
type Written = BTreeMap<String, BTreeMap<String, Value>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Examples {
    accepted: Vec<Written>,
    #[serde(default)]
    refused: Vec<Written>,
}

/// Kinds with parameters that they can be built of, moved to a region and its partition.
pub fn accepted(region: &str) -> Vec<(String, Value)> {
    FAMILIES.iter().flat_map(|family| read(family, region).accepted).flat_map(by_kind).collect()
}

/// Kinds with parameters that contradict each other.
pub fn refused() -> Vec<(String, Value)> {
    FAMILIES.iter().flat_map(|family| read(family, REGION).refused).flat_map(by_kind).collect()
}

fn read(family: &str, region: &str) -> Examples {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/services").join(family).join("examples.toml");
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let text = text.replace(REGION, region).replace("arn:aws:", &format!("arn:{}:", Partition::of(region).name));
    toml::from_str(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn by_kind(written: Written) -> impl Iterator<Item = (String, Value)> {
    written
        .into_iter()
        .flat_map(|(family, verbs)| verbs.into_iter().map(move |(verb, params)| (format!("{family}.{verb}"), params)))
}
