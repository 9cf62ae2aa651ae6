//! `[counts]`: row counts taken during normal operation.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use kernel::model::HumanDuration;
use providers::sdk::config::values::secret::SecretText;

/// Row counts of a database, for a `postgres.compare_counts` step after a restore. The daemon counts at regular
/// intervals and stores the results in a file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CountsTable {
    /// URL of the database: `postgresql://…`. If it contains a password, use a secret reference: `{ file = "…" }`.
    pub url: SecretText,
    /// Tables to count: `table` or `schema.table`.
    pub tables: Vec<String>,
    /// Absolute path of the file, which a `postgres.compare_counts` step names too.
    pub file: PathBuf,
    /// How often the rows are counted. Each count reads whole tables.
    #[serde(default = "default_every")]
    pub every: HumanDuration,
    /// How long a count is kept. Damage is often noticed late.
    #[serde(default = "default_keep")]
    pub keep: HumanDuration,
    /// PEM file of certificate authorities to trust instead of those of the system.
    pub ca_file: Option<PathBuf>,
}

fn default_every() -> HumanDuration {
    HumanDuration::secs(3600)
}

fn default_keep() -> HumanDuration {
    HumanDuration::secs(7 * 86_400)
}
