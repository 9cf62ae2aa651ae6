//! The parameters of a probe of any kind, released or added.

use serde_json::{Value, json};

use super::added::ADDED;
use super::added::rows::AnyProbeTable;
use super::probes::{KINDS, ProbeKind, Row, fingerprint};
use crate::sdk::config::SecretText;
use crate::sdk::config::additions::Added;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::AnyProbe;
use crate::{CauseRow, Requirements};
use model::{HumanDuration, TargetHash};

/// Returns all kinds of probe.
#[doc(hidden)]
pub fn probe_kinds() -> impl Iterator<Item = Row> {
    let added = ADDED.probes.iter().filter_map(|row| match row.addition.added {
        Added::Value(about) => Some(Row { name: row.addition.name, about, causes: row.causes }),
        Added::Keys(_) => None,
    });
    KINDS.iter().copied().chain(added)
}

/// What a probe asks. Its methods are those of [`ProbeKind`].
#[doc(hidden)]
pub struct ProbeConfig<'a>(Table<'a>);

enum Table<'a> {
    Released(&'a ProbeKind),
    Added(&'static str, Box<dyn AnyProbeTable>),
}

#[doc(hidden)]
impl<'a> ProbeConfig<'a> {
    /// Returns the kind in the `additions` of a probe's table, or else `released`.
    pub fn new(released: &'a ProbeKind, additions: &Value) -> Self {
        Self::added(additions).pop().unwrap_or(Self(Table::Released(released)))
    }

    /// Returns the kinds in a probe's table that no released type can hold.
    pub fn added(table: &Value) -> Vec<Self> {
        let kinds = ADDED.probes.iter().filter_map(|row| {
            let parameters = (row.parse)(row.addition.find(table)?).ok()?;
            Some(Self(Table::Added(row.addition.name, parameters)))
        });
        kinds.collect()
    }

    pub fn name(&self) -> &'static str {
        match &self.0 {
            Table::Released(kind) => kind.name(),
            Table::Added(name, _) => name,
        }
    }

    pub fn causes(&self) -> Vec<CauseRow> {
        match &self.0 {
            Table::Released(kind) => kind.causes(),
            Table::Added(_, table) => table.causes(),
        }
    }

    /// True if it learns of its target from an API in the target's region, whose silence is no outage.
    pub fn asks_regional_api(&self) -> bool {
        match self.name() {
            "rds" | "elasticache" | "velero" => true,
            // With `readyz`, the API server itself is the target.
            "kubernetes" => self.to_json()["kubernetes"]["readyz"] != true,
            name => name.starts_with("cloudwatch"),
        }
    }

    pub fn cloud_limit(&self) -> Option<(&'static str, u32)> {
        match &self.0 {
            Table::Released(kind) => kind.cloud_limit(),
            Table::Added(_, table) => table.cloud_limit(),
        }
    }

    pub fn url(&self) -> Option<&SecretText> {
        match &self.0 {
            Table::Released(kind) => kind.url(),
            Table::Added(_, table) => table.url(),
        }
    }

    pub fn needs(&self) -> Requirements {
        match &self.0 {
            Table::Released(kind) => kind.needs(),
            Table::Added(_, table) => table.needs(),
        }
    }

    pub fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        match &self.0 {
            Table::Released(kind) => kind.build(context),
            Table::Added(_, table) => table.build(context),
        }
    }

    pub fn check(&self, probe: &Path, report: &mut Report<'_>, timeout: HumanDuration) {
        match &self.0 {
            Table::Released(kind) => kind.check(probe, report, timeout),
            Table::Added(name, table) => table.check(&probe.key(name), report, timeout),
        }
    }

    /// Returns `{ KIND: PARAMETERS }`.
    pub fn to_json(&self) -> Value {
        match &self.0 {
            Table::Released(kind) => serde_json::to_value(kind).unwrap_or_default(),
            Table::Added(name, table) => json!({ *name: table.to_json() }),
        }
    }

    pub fn fingerprint_in(&self, account: &str) -> TargetHash {
        match &self.0 {
            Table::Released(kind) => kind.fingerprint_in(account),
            Table::Added(..) => fingerprint(&self.to_json(), account),
        }
    }
}
