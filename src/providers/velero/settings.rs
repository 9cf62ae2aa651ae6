//! Parameters of `velero.restore`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kubernetes::settings::{check_name, in_cluster};
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::objects::ObjectSelection;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement, Verb};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_file;
use crate::{Output, Parameters};
use model::{EffectKind, HumanDuration, Touch};

fn velero() -> String {
    "velero".into()
}

in_cluster! {
    /// `velero.restore` restores a Velero Backup, once for each run: the newest completed one of a schedule, or the one
    /// that you name. Done when Velero reports `Completed`. With `PartiallyFailed` or `Failed` the step fails, and
    /// shows the numbers of errors and warnings. After `FailedValidation` nothing was restored, and
    /// `failoverd step retry` creates another Restore. Readiness also checks the Backup's storage location.
    ///
    /// Velero leaves what exists in the cluster as it is, and still reports `Completed`, with a warning for each object
    /// that differs. The result of the step shows their number. With `existing = "update"`, Velero changes such objects
    /// to what the Backup has, where it can.
    /// <https://velero.io/docs/main/api-types/restore/>
    ///
    /// Not guaranteed: that the data of volumes is consistent, or that the restored pods become ready.
    pub struct VeleroRestore {
        /// Schedule whose newest completed Backup is restored. Give either this or `backup`.
        pub schedule: Option<String>,
        /// Name of the Backup. Give either this or `schedule`.
        pub backup: Option<String>,
        /// Maximum age of the Backup. An older one is refused.
        pub max_age: Option<HumanDuration>,
        /// What happens to objects that exist already: `keep` (default) or `update`.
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
    /// The outputs available to later steps.
    pub const OUTPUTS: &'static [Output] = &[
        Output { name: "backup", meaning: "the Backup that was restored", sample: "daily-20260101030000" },
        Output { name: "restore", meaning: "the name of the Restore", sample: "failoverd-0123456789" },
    ];

    fn objects(&self) -> Vec<ObjectSelection> {
        vec![self.cluster().in_namespace(&self.namespace, None)]
    }
}

impl RequiredPermissions for VeleroRestore {
    const NEEDS: &'static [Requirement<Self>] = &[
        Requirement::kubernetes(&[Verb::Get], "backups.velero.io", |restore: &Self| {
            let backup = |name: &String| restore.cluster().object(&format!("{}/{name}", restore.namespace));
            restore.backup.iter().map(backup).collect()
        })
        .conditional("with `backup`"),
        Requirement::kubernetes(&[Verb::Get, Verb::List], "backups.velero.io", |restore: &Self| {
            restore.schedule.iter().flat_map(|_| restore.objects()).collect()
        })
        .conditional("with `schedule`"),
        Requirement::kubernetes(&[Verb::Get, Verb::Create], "restores.velero.io", Self::objects),
        Requirement::kubernetes(&[Verb::Get], "backupstoragelocations.velero.io", Self::objects)
            .optional("for readiness"),
    ];
}

impl Parameters for VeleroRestore {
    metadata!(makes = true, effect = EffectKind::Call, estimate = HumanDuration::secs(600), outputs = Self::OUTPUTS);

    fn target(&self) -> String {
        let from = match (&self.backup, &self.schedule) {
            (Some(backup), _) => format!("Backup {backup}"),
            (None, schedule) => format!("the newest Backup of {}", schedule.as_deref().unwrap_or_default()),
        };
        let context_suffix = self.context.as_ref().map(|context| format!(" in {context}")).unwrap_or_default();
        format!("restore of {from}{context_suffix}")
    }

    fn touches(&self) -> Vec<Touch> {
        match self.include_namespaces.as_slice() {
            [] => vec![self.cluster().touch(None)],
            namespaces => namespaces.iter().map(|namespace| self.cluster().touch(Some(namespace))).collect(),
        }
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        if self.schedule.is_some() == self.backup.is_some() {
            report.error(
                "not_exactly_one",
                at,
                "set exactly one of `schedule` and `backup`",
                "write schedule = \"daily\" or backup = \"daily-20260101030000\"",
            );
        }
        for (key, text) in [("schedule", &self.schedule), ("backup", &self.backup)] {
            if let Some(text) = text {
                check_name(report, &at.key(key), key, text);
            }
        }
        check_name(report, &at.key("namespace"), "namespace", &self.namespace);
        for (index, namespace) in self.include_namespaces.iter().enumerate() {
            check_name(report, &at.key("include_namespaces").index(index), "namespace", namespace);
        }
        validate_file(report, &at.key("kubeconfig"), self.kubeconfig.as_deref());
    }
}
