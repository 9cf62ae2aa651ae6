//! Collects the permissions of all plans, drills, probes and receivers of a configuration.

use std::collections::{BTreeMap, BTreeSet};

use super::{ACCOUNT, KubernetesGrant, Options, Permissions, aws, iam, kubernetes, moved_roles, roles, runtime_values};
use crate::config::Loaded;
use kernel::model::{ActionSpec, DrillPart, Parameter, Plan, Reference, Work};
use providers::kubernetes::KubernetesAction;
use providers::notify::parameters::ReceiverParameters;
use providers::registry::{StepAction, possible_step_actions};
use providers::sdk::config::values::arn::Arn;
use providers::{ActionConfig, Requirements};

impl Permissions {
    /// Collects the permissions that a configuration requires.
    pub fn from_config(loaded: &Loaded, options: &Options<'_>) -> Self {
        let mut permissions = Self {
            account: ACCOUNT.to_owned(),
            own_role: options.role.clone(),
            keys: options.keys.clone(),
            ..Self::default()
        };
        permissions.choose_account(loaded, options);
        permissions.add_plans_and_probes(loaded, options);
        for moved in moved_roles::variants(loaded) {
            permissions.add_plans_and_probes(&moved, options);
        }
        for (name, receiver) in loaded.receivers() {
            let requester = format!("route {name}");
            roles::collect_as(&mut permissions, receiver.route.role().as_ref(), &requester, |permissions| {
                aws::collect(permissions, &receiver.needs(), &requester)
            });
        }
        if let Some(bucket) = &loaded.file.journal.s3 {
            aws::collect(&mut permissions, &[bucket.needs()], "the archive of the journal");
        }
        aws::add_listings(&mut permissions);
        if loaded.file.readiness.iam_simulation && !permissions.aws.is_empty() {
            let region = permissions
                .aws
                .iter()
                .flat_map(|permission| &permission.on)
                .find_map(|resource| region_of(resource))
                .unwrap_or_default();
            aws::add_readiness_permissions(&mut permissions, options.role.as_deref(), &region);
            roles::add_readiness_permissions(&mut permissions);
        }
        permissions.aws = deduplicate(
            permissions.aws,
            |permission| {
                (permission.role.clone(), permission.account.clone(), permission.action.clone(), permission.key())
            },
            |permission| &mut permission.needed_by,
        );
        permissions.aws_notes.extend(iam::quota_notes(&permissions));
        permissions.kubernetes =
            deduplicate(permissions.kubernetes, KubernetesGrant::key, |permission| &mut permission.needed_by);
        permissions
    }

    fn add_plans_and_probes(&mut self, loaded: &Loaded, options: &Options<'_>) {
        for plan in &loaded.settings.plans {
            self.add_plan(plan, &format!("plan {}", plan.name), options);
        }
        for drill in &loaded.settings.drills.all {
            let requester = format!("drill {} of {}", drill.terms.target, drill.plan.name);
            self.add_plan(&drill.plan, &requester, options);
        }
        for probe in &loaded.probes {
            let requester = format!("probe {}", probe.name);
            let required = [probe.config(&loaded.additions).needs()];
            roles::collect_as(self, probe.role.as_ref(), &requester, |permissions| {
                aws::collect(permissions, &required, &requester)
            });
            kubernetes::collect(self, &required, &requester);
        }
    }

    /// Uses the specified account, or else the only account in the configuration's ARNs.
    fn choose_account(&mut self, loaded: &Loaded, options: &Options<'_>) {
        if let Some(account) = &options.account {
            self.account.clone_from(account);
            return;
        }
        let mut account_ids = BTreeSet::new();
        for plan in loaded.settings.plans.iter().chain(loaded.settings.drills.all.iter().map(|drill| &drill.plan)) {
            for spec in plan.steps.iter().filter_map(|step| step.work.action()) {
                collect_accounts(&spec.params, &mut account_ids);
            }
        }
        let topics = loaded
            .file
            .notify
            .values()
            .filter(|receiver| receiver.role().is_none())
            .filter_map(|receiver| receiver.sns.as_ref())
            .map(|sns| &sns.topic);
        account_ids.extend(topics.filter_map(|topic| account_of(topic)));
        let mut candidates = account_ids.into_iter();
        if let (Some(only), None) = (candidates.next(), candidates.next()) {
            self.aws_notes.insert(format!(
                "account {only} is taken from the names in the configuration; `--account` names another one"
            ));
            self.account = only;
        }
    }

    fn add_plan(&mut self, plan: &Plan, requester: &str, options: &Options<'_>) {
        for step in &plan.steps {
            let Work::Action(spec) = &step.work else { continue };
            if step.terms.drill == DrillPart::LeftOut {
                continue;
            }
            let requester = format!("{requester}, step {}", step.name);
            self.add_step(spec, &plan.parameters, &requester, options);
        }
    }

    /// Adds the permissions that a step requires for any value of its run-time references.
    pub(super) fn add_step(
        &mut self,
        spec: &ActionSpec,
        parameters: &[Parameter],
        requester: &str,
        options: &Options<'_>,
    ) {
        let variants = match possible_step_actions(spec, parameters) {
            Ok(variants) => variants,
            Err(reason) => {
                self.notes.insert(format!("{requester}: no permission is listed for it: {reason}"));
                return;
            }
        };
        let required: Vec<Requirements> = variants.iter().map(StepAction::needs).collect();
        roles::collect_as(self, spec.role.as_deref(), requester, |permissions| {
            aws::collect(permissions, &required, requester)
        });
        kubernetes::collect(self, &required, requester);
        for action in variants {
            if let Ok(ActionConfig::Kubernetes(KubernetesAction::Apply(apply))) = &action.into_released() {
                kubernetes::collect_from_manifests(self, apply, requester, options);
            }
        }
        self.notes.extend(runtime_values::notes(spec, parameters, requester));
    }
}

/// Deduplicates permissions and merges their `needed_by` sets.
fn deduplicate<R, K: Ord>(
    permissions: Vec<R>,
    key: impl Fn(&R) -> K,
    needed_by: impl Fn(&mut R) -> &mut BTreeSet<String>,
) -> Vec<R> {
    let mut by_key: BTreeMap<K, R> = BTreeMap::new();
    for mut permission in permissions {
        match by_key.entry(key(&permission)) {
            std::collections::btree_map::Entry::Vacant(slot) => {
                slot.insert(permission);
            }
            std::collections::btree_map::Entry::Occupied(mut existing) => {
                let requesters = std::mem::take(needed_by(&mut permission));
                needed_by(existing.get_mut()).extend(requesters);
            }
        }
    }
    by_key.into_values().collect()
}

/// Returns the account of an ARN (`arn:aws:rds:us-west-2:123456789012:db:shop`), if it has one.
fn account_of(text: &str) -> Option<String> {
    Arn::parse(text)?.account().map(str::to_owned)
}

fn region_of(text: &str) -> Option<String> {
    Some(Arn::parse(text)?.region().to_owned()).filter(|region| !region.is_empty())
}

fn collect_accounts(value: &serde_json::Value, account_ids: &mut BTreeSet<String>) {
    if Reference::from_value(value).is_some() {
        return;
    }
    match value {
        serde_json::Value::String(text) => account_ids.extend(account_of(text)),
        serde_json::Value::Array(items) => items.iter().for_each(|value| collect_accounts(value, account_ids)),
        serde_json::Value::Object(table) => {
            table.keys().for_each(|key| account_ids.extend(account_of(key)));
            table.values().for_each(|value| collect_accounts(value, account_ids));
        }
        _ => {}
    }
}
