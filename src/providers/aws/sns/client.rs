//! Publishes Amazon SNS messages for both `sns.publish` and the SNS notifier.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use aws_sdk_sns::operation::publish::builders::PublishFluentBuilder;

use crate::aws;
use crate::sdk::clients::Clients;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::validate_aws_region;
use crate::sdk::config::values::arn::region_from_arn;
use crate::sdk::failure::Failure;
use model::Readiness;

/// The operation name used in error messages.
pub const OPERATION: &str = "sns Publish";

/// Maximum size of a message, in bytes of UTF-8.
const MAX_BODY_BYTES: usize = 256 * 1024;

/// Maximum length of a subject, which "must be less than 100 characters long".
/// <https://docs.aws.amazon.com/sns/latest/api/API_Publish.html>
const MAX_SUBJECT_CHARS: usize = 99;

/// What is published to a topic.
#[derive(Clone, Copy, Debug)]
pub struct Message<'m> {
    /// The topic's ARN.
    pub topic: &'m str,
    /// The subject for email subscriptions.
    pub subject: Option<&'m str>,
    /// The message text.
    pub body: &'m str,
}

/// Returns the configured region, or else the one in the topic's ARN.
///
/// # Errors
/// Returns a message if neither is available.
pub fn resolve_region(configured: Option<&str>, topic: &str) -> Result<String, String> {
    configured
        .or_else(|| topic_region(topic))
        .map(str::to_owned)
        .ok_or_else(|| format!("`{topic}` is not an ARN (arn:aws:sns:REGION:ACCOUNT:TOPIC), and no region is given"))
}

/// Builds the request for the caller to send.
///
/// # Errors
/// Returns a [`Failure`] that is never `Unknown`, since nothing was sent.
pub async fn prepare(
    clients: &Clients,
    region: &str,
    message: &Message<'_>,
    deadline: Instant,
) -> Result<PublishFluentBuilder, Failure> {
    let client = clients.paced("sns", region, deadline).await?;
    let subject = message.subject.and_then(sanitize_subject);
    let request = client
        .api(aws_sdk_sns::Client::new)
        .publish()
        .topic_arn(message.topic)
        .set_subject(subject)
        .message(sanitize_body(message.body));
    if !message.topic.ends_with(".fifo") {
        return Ok(request);
    }
    // A FIFO topic orders messages per group and deduplicates them for five minutes. A message is republished only if
    // its delivery is in doubt, so each attempt gets a new ID.
    let dedup_id = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    Ok(request.message_group_id("failoverd").message_deduplication_id(format!("{dedup_id:x}")))
}

/// Checks that the topic exists and has a subscriber. SNS accepts a message also if nobody gets it.
/// <https://docs.aws.amazon.com/sns/latest/api/API_GetTopicAttributes.html>
pub(crate) async fn check_subscribers(clients: &Clients, region: &str, topic: &str, deadline: Instant) -> Readiness {
    let read = async {
        let client = clients.paced("sns", region, deadline).await?.api(aws_sdk_sns::Client::new);
        aws::read("sns GetTopicAttributes", deadline, client.get_topic_attributes().topic_arn(topic).send()).await
    };
    let attributes = match read.await {
        Ok(response) => response.attributes.unwrap_or_default(),
        Err(failure) if failure.code.as_deref() == Some("NotFound") => {
            return Readiness::NotReady { reason: format!("the topic {topic} does not exist: create it in {region}") };
        }
        // A policy of an earlier release does not allow the call.
        Err(failure) => return Readiness::Unknown { reason: format!("its subscribers cannot be read: {failure}") },
    };
    let count = |name: &str| attributes.get(name).and_then(|count| count.parse::<u64>().ok());
    let remedy = match (count("SubscriptionsConfirmed"), count("SubscriptionsPending")) {
        (Some(0), Some(1..)) => "confirm the subscription that is pending",
        (Some(0), _) => "add one with `aws sns subscribe`",
        _ => return Readiness::Ready,
    };
    Readiness::NotReady { reason: format!("the topic {topic} has no subscriber, so a page reaches nobody: {remedy}") }
}

/// Makes a subject valid for SNS: printable ASCII, at most 99 characters, starting with a letter, digit or punctuation
/// mark. Returns `None` if nothing remains.
fn sanitize_subject(text: &str) -> Option<String> {
    let ascii: String = text
        .chars()
        .map(|c| match c {
            ' '..='~' => c,
            c if c.is_whitespace() || c.is_control() => ' ',
            '–' | '—' => '-',
            '→' => '>',
            _ => '?',
        })
        .collect();
    Some(shorten(ascii.trim())).filter(|subject| !subject.is_empty())
}

/// Ends a long subject, which is ASCII, after a clause or else after a word. The body has all of it.
fn shorten(subject: &str) -> String {
    const MARK: &str = " ...";
    if subject.len() <= MAX_SUBJECT_CHARS {
        return subject.to_owned();
    }
    let room = &subject[..=MAX_SUBJECT_CHARS - MARK.len()];
    let clause = [". ", "? ", "; ", ", "].iter().filter_map(|end| room.rfind(end)).max();
    let end = clause.filter(|end| *end >= room.len() / 2).map(|end| end + 1).or_else(|| room.rfind(' '));
    format!("{}{MARK}", room[..end.unwrap_or(room.len() - 1)].trim_end_matches([',', ';']))
}

/// Makes a body valid for SNS: not empty and at most 256 KiB.
fn sanitize_body(text: &str) -> &str {
    if text.is_empty() {
        return "(no text)";
    }
    if text.len() <= MAX_BODY_BYTES {
        return text;
    }
    let mut end = MAX_BODY_BYTES;
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// Returns the region in `arn:PARTITION:sns:REGION:ACCOUNT:TOPIC`.
pub fn topic_region(topic: &str) -> Option<&str> {
    region_from_arn(topic, "sns", "")
}

/// Validates a topic's ARN and that `region` matches it.
pub fn validate_topic(report: &mut Report<'_>, table: &Path, topic: &str, region: Option<&str>) {
    match (topic_region(topic), region) {
        (None, _) => report.error(
            "bad_topic",
            &table.key("topic"),
            format!("`{topic}` is not the ARN of an SNS topic"),
            "write `arn:aws:sns:REGION:ACCOUNT:TOPIC`, the account with its twelve digits",
        ),
        (Some(arn_region), Some(region)) if arn_region != region => report.error(
            "wrong_region",
            &table.key("region"),
            format!("the topic is in {arn_region}, and {region} does not know it"),
            format!("write `{arn_region}`, or leave `region` out"),
        ),
        (Some(arn_region), _) => validate_aws_region(report, &table.key("topic"), arn_region),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sanitizes_subject() {
        assert_eq!(
            sanitize_subject(" shop: failed over\nto us-west-2 → done ").as_deref(),
            Some("shop: failed over to us-west-2 > done")
        );
        assert_eq!(sanitize_subject("Übung").as_deref(), Some("?bung"));
        assert_eq!(sanitize_subject(" \n "), None);
        let long =
            "P1 shop: run RUN-20270103-001 done, 42 s after the outage began (RTO 15 min); shop runs in us-west-2 now";
        assert!(sanitize_subject(long).unwrap().ends_with("(RTO 15 min) ..."));
        assert_eq!(sanitize_subject(&"x".repeat(500)).map(|text| text.len()), Some(99));
    }

    #[test]
    fn sanitizes_body() {
        assert_eq!(sanitize_body(""), "(no text)");
        let long = "ü".repeat(MAX_BODY_BYTES);
        assert!(sanitize_body(&long).len() <= MAX_BODY_BYTES);
        assert!(sanitize_body(&long).len() > MAX_BODY_BYTES - 4);
    }

    #[test]
    fn region_defaults_to_that_of_arn() {
        let topic = "arn:aws:sns:us-west-2:123456789012:critical";
        assert_eq!(resolve_region(None, topic).as_deref(), Ok("us-west-2"));
        assert_eq!(resolve_region(Some("eu-west-1"), topic).as_deref(), Ok("eu-west-1"));
        assert!(resolve_region(None, "critical").is_err());
    }

    #[test]
    fn topic_must_be_sns_arn() {
        assert_eq!(topic_region("arn:aws:sns:us-west-2:123456789012:critical"), Some("us-west-2"));
        assert_eq!(topic_region("arn:aws-cn:sns:cn-north-1:123456789012:x"), Some("cn-north-1"));
        assert_eq!(topic_region("arn:aws:sqs:us-west-2:123456789012:x"), None);
        assert_eq!(topic_region("critical"), None);
    }
}
