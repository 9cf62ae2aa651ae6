//! Loads each service's `examples.toml` for tests that cover all actions.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;
use serde_json::Value;

use super::actions::FAMILIES;
use crate::settings::arn::Partition;

/// The region that the examples are written for.
pub const REGION: &str = "us-west-2";

/// An action as written in a step: family, verb and parameters.
type RawAction = BTreeMap<String, BTreeMap<String, Value>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Examples {
    accepted: Vec<RawAction>,
    #[serde(default)]
    refused: Vec<RawAction>,
}

/// Returns kinds with valid parameters, rewritten for `region` and its partition.
pub fn accepted(region: &str) -> Vec<(String, Value)> {
    FAMILIES.iter().flat_map(|family| load(family, region).accepted).flat_map(by_kind).collect()
}

/// Returns kinds with contradictory parameters.
pub fn refused() -> Vec<(String, Value)> {
    FAMILIES.iter().flat_map(|family| load(family, REGION).refused).flat_map(by_kind).collect()
}

fn load(family: &str, region: &str) -> Examples {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/services").join(family).join("examples.toml");
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let text =
        text.replace(REGION, region).replace("arn:aws:", &format!("arn:{}:", Partition::for_region(region).name));
    toml::from_str(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn by_kind(raw: RawAction) -> impl Iterator<Item = (String, Value)> {
    raw.into_iter()
        .flat_map(|(family, verbs)| verbs.into_iter().map(move |(verb, params)| (format!("{family}.{verb}"), params)))
}
