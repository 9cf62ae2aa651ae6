//! The instances that `rds.rejoin` has renamed: their names, what keeps them from being deleted, and what a person has
//! to do about them.

use std::time::Instant;

use aws_sdk_rds::types::DbInstance;

use super::fence::is_fenced;
use super::inherit::Role;
use crate::aws::rds::RdsRejoin;
use crate::aws::rds::api::find_instance;
use crate::aws::rds::dependents::{fetch_consumers, fetch_proxy_targets, proxies_of, replicas_of};
use crate::aws::rds::differences::{OFF, iam_login_id, settings};
use crate::aws::rds::settings::rejoin::{RETIRED, derived_name};
use crate::aws::rds::status::{instance_status, replication_source};
use crate::aws::rds::tags::{SAVED_TAG, tag_value, tagged_epoch};
use crate::sdk::clients::{Clients, Failure, FailureKind};
use crate::sdk::hex;
use crate::sdk::readiness::description::differences;

/// Maximum number of instances that are retired under one identifier while the primary stays the same.
const MAX_RETIRED: usize = 10;

pub(super) fn name(db_instance: &DbInstance) -> &str {
    db_instance.db_instance_identifier().unwrap_or_default()
}

/// Returns a text that identifies an instance across a rename, and differs for its successor.
pub(super) fn identity(db_instance: &DbInstance) -> &str {
    db_instance.dbi_resource_id().unwrap_or_default()
}

/// The instances that were retired since the source became the primary.
pub(super) struct Retired {
    /// The one that was retired last.
    pub newest: Option<DbInstance>,
    /// The name for the next one, or `None` if there are too many.
    pub free_name: Option<String>,
}

impl Retired {
    /// Reads the names in their order, up to the first free one. They derive from the source, so each round has its
    /// own, and a run that resumes finds them without a list of all instances.
    pub(super) async fn fetch(
        clients: &Clients,
        params: &RdsRejoin,
        source: &DbInstance,
        deadline: Instant,
    ) -> Result<Self, Failure> {
        let (mut taken, mut free_name) = (Vec::new(), None);
        for index in 0..MAX_RETIRED {
            let seed = if index == 0 { identity(source).to_owned() } else { format!("{} {index}", identity(source)) };
            let candidate = derived_name(&params.instance, RETIRED, &hex::sha256_prefix(seed, 4));
            let Some(db_instance) = find_instance(clients, &params.region, &candidate, deadline).await? else {
                free_name = Some(candidate);
                break;
            };
            taken.push(db_instance);
        }
        let ours = taken.into_iter().filter(|db_instance| tag_value(db_instance, SAVED_TAG).is_some());
        Ok(Self { newest: ours.max_by_key(|db_instance| tagged_epoch(db_instance.tag_list())), free_name })
    }

    /// Returns the newest one, unless it is being deleted.
    pub(super) fn present(&self) -> Option<&DbInstance> {
        self.newest.as_ref().filter(|retired| instance_status(retired) != "deleting")
    }
}

/// An instance that the step replaces, before or after its rename.
pub(super) struct Replaced<'a> {
    pub clients: &'a Clients,
    pub params: &'a RdsRejoin,
    pub instance: &'a DbInstance,
    /// The current primary.
    pub source: &'a DbInstance,
}

impl Replaced<'_> {
    /// AWS does not document which name a proxy or an integration shows after a rename, so both count.
    fn identifiers(&self) -> [&str; 2] {
        [name(self.instance), &self.params.instance]
    }

    fn replicas(&self) -> Vec<String> {
        replicas_of(self.instance, self.source).iter().map(|name| format!("the read replica {name}")).collect()
    }

    async fn fetch_proxies(&self, deadline: Instant) -> Result<Vec<String>, Failure> {
        let targets = fetch_proxy_targets(self.clients, &self.params.region, deadline).await?;
        Ok(proxies_of(&targets, &self.identifiers()).iter().map(|name| format!("the RDS Proxy {name}")).collect())
    }

    async fn fetch_dependents(&self, deadline: Instant) -> Result<Vec<String>, Failure> {
        let proxies = self.fetch_proxies(deadline).await?;
        let consumers = fetch_consumers(self.clients, &self.params.region, &self.identifiers(), deadline).await?;
        Ok([self.replicas(), proxies, consumers].concat())
    }

    /// Returns the reason why the instance must not be deleted, if there is one. Only a transient failure is an error.
    pub(super) async fn deletion_blocker(&self, deadline: Instant) -> Result<Option<String>, Failure> {
        if self.instance.deletion_protection() == Some(true) {
            return Ok(Some("it has deletion protection".to_owned()));
        }
        match self.fetch_dependents(deadline).await {
            Ok(dependents) if dependents.is_empty() => Ok(None),
            Ok(dependents) => Ok(Some(format!("it is used by {}", dependents.join(", ")))),
            Err(failure) if failure.kind.before_sending() == FailureKind::Again => Err(failure),
            Err(failure) => Ok(Some(format!("it is not known what uses it: {failure}"))),
        }
    }

    /// True for a former primary whose fence somebody has lifted. It may have writes that its snapshot lacks.
    pub(super) fn is_open(&self) -> bool {
        replication_source(self.instance).is_none() && !is_fenced(self.instance)
    }

    /// Says that the instance is kept, and what still uses it. `blocker` is the reason for a refused deletion.
    pub(super) async fn describe_kept(&self, blocker: Option<&str>, deadline: Instant) -> String {
        let (name, region) = (name(self.instance), &self.params.region);
        let state = match replication_source(self.instance) {
            Some(_) => "read-only",
            None if self.is_open() => "NOT fenced",
            None => "fenced",
        };
        let mut text = format!("The former instance is kept as {name} in {region}, {state}, and AWS bills it");
        if let Some(blocker) = blocker {
            text += &format!(". It was not deleted, because {blocker}");
        }
        let replicas = replicas_of(self.instance, self.source);
        if !replicas.is_empty() {
            text += &format!(
                ". Its read replicas serve stale data, and deleting it can make them writable; replace them first: {}",
                replicas.join(", ")
            );
        }
        match self.fetch_proxies(deadline).await {
            Ok(proxies) if proxies.is_empty() => {}
            Ok(proxies) => text += &format!(". It is still the target of {}", proxies.join(", ")),
            Err(_) => text += ". Check that no RDS Proxy uses it",
        }
        format!(
            "{text}. When you no longer need it, run `aws rds delete-db-instance --region {region} \
             --db-instance-identifier {name} --skip-final-snapshot`"
        )
    }

    /// Returns the commands that take Terraform's state from this instance, which it follows by its resource ID, to the
    /// new replica.
    pub(super) fn describe_terraform_repair(&self) -> Option<String> {
        let RdsRejoin { instance, region, source_region, .. } = self.params;
        Some(format!(
            "If Terraform manages it, run this for {region} before the next apply: `a=$(terraform state list -id={}) && \
             terraform state rm \"$a\" && terraform import \"$a\" {instance}`, and for {source_region}: `terraform apply \
             -refresh-only`",
            self.instance.dbi_resource_id()?
        ))
    }

    /// Returns a sentence each for the primary and the new `replica`, if it lacks something that this instance had.
    pub(super) fn describe_losses(&self, replica: &DbInstance) -> Vec<String> {
        let mut sentences = Vec::new();
        let (former, primary) = (settings(self.instance).into(), settings(self.source).into());
        let differences = differences(&former, &primary);
        let lacks: Vec<_> = differences.iter().filter(|own| own.primary != OFF).map(|own| own.name).collect();
        if !lacks.is_empty() && replication_source(self.instance).is_none() {
            let RdsRejoin { source, source_region, .. } = self.params;
            let settings = lacks.join(", ");
            sentences
                .push(format!("The primary {source} in {source_region} differs from the former one in: {settings}"));
        }
        let roles = Role::all_of(self.instance).into_iter().filter(|role| !role.is_attached_to(replica));
        let roles: Vec<_> = roles.map(|role| format!("{} for {}", role.arn(), role.purpose())).collect();
        if !roles.is_empty() {
            let roles = roles.join(", ");
            sentences.push(format!("The new replica lacks these roles, which need `iam:PassRole`: {roles}"));
        }
        if let Some(id) = iam_login_id(replica) {
            sentences.push(format!("Logins by IAM need `rds-db:connect` on the new replica's resource ID, {id}"));
        }
        sentences
    }
}
