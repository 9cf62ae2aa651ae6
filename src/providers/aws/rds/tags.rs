//! The tags by which a run recognises the resources that it created, and the epoch tag that fences older runs.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use aws_sdk_rds::Client;
use aws_sdk_rds::types::{DbInstance, Tag};
use futures::TryFutureExt;

use crate::aws;
use crate::sdk::clients::Failure;
use crate::sdk::failure::WriteFailure;
use crate::sdk::traits::{ActionContext, Denied, Permit};

/// The tag for the run that created a resource.
pub(crate) const RUN_TAG: &str = "failoverd:run";

/// The tag for the step that created a resource.
pub(crate) const STEP_TAG: &str = "failoverd:step";

/// The tag for the epoch that created or last changed a resource.
pub(crate) const EPOCH_TAG: &str = "failoverd:epoch";

/// The tag for the state before a failover.
pub(crate) const FAILOVER_TAG: &str = "failoverd:failover";

/// The tag for the source that a resource was created from.
pub(crate) const SOURCE_TAG: &str = "failoverd:from";

/// The tag that records the fence's stage and the former security groups.
pub(crate) const FENCE_TAG: &str = "failoverd:fence";

/// The tag for the snapshot that a replaced instance was saved in.
pub(crate) const SAVED_TAG: &str = "failoverd:saved-to";

/// The tag for the backup retention period, in days, that a replica gets when it is promoted.
pub(crate) const RETENTION_TAG: &str = "failoverd:backup-retention";

/// The tag for the purposes of the IAM roles that were requested for a new replica, whatever the answer.
pub(crate) const COPIED_TAG: &str = "failoverd:roles-requested";

/// Maximum time that a change waits for the epoch tag to be written.
const TAG_EPOCH_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the value of an instance's tag.
pub(crate) fn tag_value<'i>(instance: &'i DbInstance, key: &str) -> Option<&'i str> {
    instance.tag_list().iter().find(|tag| tag.key() == Some(key)).and_then(Tag::value)
}

/// Returns the days for which an instance keeps backups as a primary, if that is known.
pub(crate) fn backup_retention(instance: &DbInstance) -> Option<i32> {
    let tagged = || tag_value(instance, RETENTION_TAG)?.parse().ok().filter(|days| (1..=35).contains(days));
    instance.backup_retention_period().filter(|days| *days > 0).or_else(tagged)
}

/// True if this step of this run created the instance. Always false in a dry run.
pub(crate) fn is_created_by_step(instance: &DbInstance, context: &ActionContext) -> bool {
    has_step_tags(instance.tag_list(), context)
}

/// True if the tags show that this step of this run created the resource.
pub(crate) fn has_step_tags(tags: &[Tag], context: &ActionContext) -> bool {
    let has = |key: &str, value: &str| {
        tags.iter().any(|tag| tag.key() == Some(key) && tag.value() == Some(&sanitize_tag(value)))
    };
    context.run.as_ref().is_some_and(|run| has(RUN_TAG, run.as_str())) && has(STEP_TAG, context.step.as_str())
}

/// Returns the tags for a resource that this step creates, followed by the configured ones.
pub(crate) fn creation_tags(context: &ActionContext, source: &str, configured: &BTreeMap<String, String>) -> Vec<Tag> {
    let run = context.run.as_ref().map_or_else(String::new, |run| sanitize_tag(run.as_str()));
    let builtin = [
        (RUN_TAG, run),
        (STEP_TAG, sanitize_tag(context.step.as_str())),
        (EPOCH_TAG, context.epoch.0.to_string()),
        (SOURCE_TAG, sanitize_tag(source)),
    ];
    let configured = configured.iter().map(|(key, value)| (key.as_str(), value.clone()));
    builtin.into_iter().chain(configured).map(|(key, value)| new_tag(key, value)).collect()
}

/// Returns the epoch in the tags of an instance or cluster, or 0 if there is no valid one.
pub(crate) fn tagged_epoch(tags: &[Tag]) -> u64 {
    let value = tags.iter().find(|tag| tag.key() == Some(EPOCH_TAG)).and_then(Tag::value);
    value.and_then(|text| text.parse().ok()).unwrap_or_default()
}

/// Fails if a higher epoch than this run's has changed the resource.
pub(crate) fn check_epoch(context: &ActionContext, subject: &str, tags: &[Tag]) -> Result<(), Failure> {
    context.check_epoch(subject, tagged_epoch(tags)).map_err(|fenced| Failure::refused(fenced.to_string()))
}

/// Builds a tag.
pub(crate) fn new_tag(key: &str, value: impl Into<String>) -> Tag {
    Tag::builder().key(key).value(value).build()
}

/// Builds the tag with this run's epoch.
pub(crate) fn epoch_tag(context: &ActionContext) -> Tag {
    new_tag(EPOCH_TAG, context.epoch.to_string())
}

/// Adds tags to an instance or cluster.
pub(crate) fn add_tags(
    permit: Permit,
    client: &Client,
    arn: Option<&str>,
    tags: Vec<Tag>,
    deadline: Instant,
) -> impl Future<Output = Result<(), WriteFailure>> {
    let request = client.add_tags_to_resource().set_resource_name(arn.map(str::to_owned)).set_tags(Some(tags));
    aws::write(permit, "rds AddTagsToResource", deadline, request.send()).map_ok(drop)
}

/// Tags an instance or cluster with this run's epoch before it is changed. The tags must have been checked with
/// [`check_epoch`]. RDS has no compare-and-swap, so this stops only callers that have yet to check, not a call that was
/// delayed after its permit. A failure therefore does not block the change, and is returned as a note for the evidence.
pub(crate) async fn tag_epoch(
    context: &ActionContext,
    client: &Client,
    arn: Option<&str>,
    tags: &[Tag],
    deadline: Instant,
) -> Result<String, Denied> {
    if tagged_epoch(tags) == context.epoch.0 {
        return Ok(String::new());
    }
    let deadline = deadline.min(Instant::now() + TAG_EPOCH_TIMEOUT);
    let permit = context.acquire_permit()?;
    let result = add_tags(permit, client, arn, vec![epoch_tag(context)], deadline).await;
    Ok(result.map_or_else(|failure| format!("; the epoch could not be stored: {failure}"), |_| String::new()))
}

/// Makes a string a valid RDS tag value: at most 256 letters, digits, spaces and `_.:/=+-@`.
/// <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/USER_Tagging.html>
pub(crate) fn sanitize_tag(text: &str) -> String {
    let allowed = |c: char| c.is_alphanumeric() || c == ' ' || "_.:/=+-@".contains(c);
    text.chars().take(256).map(|c| if allowed(c) { c } else { '_' }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sanitizes_tag_values() {
        assert_eq!(sanitize_tag("RUN-1 a_b.c:/=+-@ü"), "RUN-1 a_b.c:/=+-@ü");
        assert_eq!(sanitize_tag("a\"b\n{"), "a_b__");
        assert_eq!(sanitize_tag(&"x".repeat(300)).len(), 256);
    }
}
