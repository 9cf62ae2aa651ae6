//! Velero.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::services::action::needs::{Need, Needing, Verb};
use crate::services::action::objects::Objects;
use crate::services::kubernetes::settings::{in_cluster, is_name, name};
use crate::services::{Output, Parameters};
use crate::settings::common::file_is_there;
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::{EffectKind, HumanDuration, Touch};

fn velero() -> String {
    "velero".into()
}

in_cluster! {
    /// `velero.restore` restores a Velero Backup, once for each run: the newest completed one of a schedule, or the one
    /// that you name. Done when Velero reports `Completed`. With `PartiallyFailed` or `Failed` the step fails, and
    /// shows the numbers of errors and warnings.
    ///
    /// Velero leaves what exists in the cluster as it is, and still reports `Completed`, with a warning for each object
    /// that differs. The result of the step shows their number. With `existing = "update"`, Velero changes such objects
    /// to what the Backup has, where it can.
    /// <https://velero.io/docs/main/api-types/restore/>
    ///
    /// Not guaranteed: that the data of volumes is consistent, or that the restored pods become ready.
    pub struct VeleroRestore {
        /// Schedule whose newest completed Backup is restored. Give either this or `backup`.
        #[serde(default)]
        pub schedule: Option<String>,
        /// Name of the Backup. Give either this or `schedule`.
        #[serde(default)]
        pub backup: Option<String>,
        /// Maximum age of the Backup. An older one is refused.
        #[serde(default)]
        pub max_age: Option<HumanDuration>,
        /// What happens to objects that exist already: `keep` (default) or `update`.
        #[serde(default)]
        pub existing: Option<Existing>,
        /// Namespace of Velero (default: `velero`).
        #[serde(default = "velero")]
        pub namespace: String,
        /// Namespaces to restore (default: all in the Backup).
        #[serde(default)]
        pub include_namespaces: Vec<String>,
    }
}

/// What a restore does to objects that exist already.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Existing {
    /// They stay as they are.
    Keep,
    /// They become what the Backup has, where Velero can change them.
    Update,
}

impl VeleroRestore {
    /// What it hands on.
    pub const OUTPUTS: &'static [Output] = &[
        Output { name: "backup", meaning: "the Backup that was restored", sample: "daily-20260101030000" },
        Output { name: "restore", meaning: "the name of the Restore", sample: "failoverd-0123456789" },
    ];
}

impl VeleroRestore {
    fn on(&self) -> Vec<Objects> {
        vec![self.cluster().all_of(&self.namespace, None)]
    }
}

impl Needing for VeleroRestore {
    const NEEDS: &'static [Need<Self>] = &[
        Need::kubernetes(&[Verb::Get], "backups.velero.io", |restore: &Self| {
            let backup = |name: &String| restore.cluster().object(&format!("{}/{name}", restore.namespace));
            restore.backup.iter().map(backup).collect()
        })
        .only("with `backup`"),
        Need::kubernetes(&[Verb::Get, Verb::List], "backups.velero.io", |restore: &Self| {
            restore.schedule.iter().flat_map(|_| restore.on()).collect()
        })
        .only("with `schedule`"),
        Need::kubernetes(&[Verb::Get, Verb::Create], "restores.velero.io", Self::on),
    ];
}

impl Parameters for VeleroRestore {
    fn makes(&self) -> bool {
        true
    }

    fn effect(&self) -> EffectKind {
        EffectKind::Call
    }

    fn target(&self) -> String {
        let from = match (&self.backup, &self.schedule) {
            (Some(backup), _) => format!("Backup {backup}"),
            (None, schedule) => format!("the newest Backup of {}", schedule.as_deref().unwrap_or_default()),
        };
        let into = self.context.as_ref().map(|context| format!(" in {context}")).unwrap_or_default();
        format!("restore of {from}{into}")
    }

    fn touches(&self) -> Vec<Touch> {
        match self.include_namespaces.as_slice() {
            [] => vec![self.cluster().touch(None)],
            some => some.iter().map(|namespace| self.cluster().touch(Some(namespace))).collect(),
        }
    }

    fn estimate(&self) -> HumanDuration {
        HumanDuration::secs(600)
    }

    fn outputs(&self) -> &'static [Output] {
        Self::OUTPUTS
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        if self.schedule.is_some() == self.backup.is_some() {
            report.error(
                "not_exactly_one",
                at,
                "exactly one of `schedule` and `backup` has to be there",
                "write schedule = \"daily\" or backup = \"daily-20260101030000\"",
            );
        }
        for (key, text) in [("schedule", &self.schedule), ("backup", &self.backup)] {
            if text.as_ref().is_some_and(|text| !is_name(text)) {
                name(report, &at.key(key), key, text.as_deref().unwrap_or_default());
            }
        }
        name(report, &at.key("namespace"), "namespace", &self.namespace);
        for (index, namespace) in self.include_namespaces.iter().enumerate() {
            name(report, &at.key("include_namespaces").index(index), "namespace", namespace);
        }
        file_is_there(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}
