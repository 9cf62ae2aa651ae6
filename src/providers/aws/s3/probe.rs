//! Probes the age of the newest object under a prefix.

use std::time::Instant;

use jiff::Timestamp;

use super::S3AgeProbe;
use crate::aws::probe_client::AwsProbeClient;
use crate::aws::s3::client as s3;
use crate::aws::s3::client::NewestObject;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::failure::one_line;
use crate::sdk::probe::causes::{CONTROL_PLANE, LOCAL, down};
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{ProbeBuildError, ProbeContext, check_age, observation_of};
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters, Requirements};
use model::{Cause, CauseKind, HumanDuration, ProbeObservation};

/// Maximum number of pages that are listed, at 1000 keys per page.
const MAX_PAGES: usize = 20;

/// The causes that this probe can report.
const CAUSES: &[CauseRow] = &[
    down(CauseKind::TooOld, "the newest object is older than `max_age`"),
    down(CauseKind::NotFound, "no object matches, or the bucket does not exist"),
];

impl ProbeParameters for S3AgeProbe {
    const ABOUT: &'static str = "Checks the age of the newest object in an Amazon S3 bucket.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, LOCAL, CONTROL_PLANE];
    const CLOUD: Option<(&'static str, u32)> = Some(("aws", 10));

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.validate(at, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(S3Age::new(self, context)))
    }
}

/// See [`S3AgeProbe`].
pub(crate) struct S3Age {
    account: AwsProbeClient,
    config: S3AgeProbe,
}

impl S3Age {
    /// Creates the probe without calling AWS.
    pub(crate) fn new(config: &S3AgeProbe, context: &ProbeContext) -> Self {
        Self { account: AwsProbeClient::for_service(context, &config.region, "s3"), config: config.clone() }
    }

    async fn find_newest(&self, deadline: Instant) -> Result<NewestObject, ProbeError> {
        let mut newest = NewestObject::with_min_size(self.config.at_least_bytes);
        let mut token = None;
        for _ in 0..MAX_PAGES {
            let clients = self.account.clients(deadline).await?;
            let request = clients
                .api(aws_sdk_s3::Client::new)
                .list_objects_v2()
                .bucket(&self.config.bucket)
                .prefix(&self.config.prefix)
                .set_continuation_token(token);
            let page = self.account.fetch("s3 ListObjectsV2", deadline, request.send()).await?;
            s3::page_objects(&page).for_each(|object| newest.add(object));
            token = page.next_continuation_token().map(str::to_owned);
            if token.is_none() {
                return Ok(newest);
            }
        }
        let message = format!(
            "there are more than {} objects below {}: write a longer prefix",
            MAX_PAGES * 1000,
            self.prefix_url()
        );
        Err(ProbeError::local(CauseKind::QueryFailed, message))
    }

    fn prefix_url(&self) -> String {
        format!("s3://{}/{}", self.config.bucket, self.config.prefix)
    }

    async fn check(&self) -> Result<Option<Cause>, ProbeError> {
        let newest = self.find_newest(self.account.deadline()).await?;
        let size_note = match newest.too_small_count() {
            0 => String::new(),
            count => format!(" ({count} smaller than {} bytes do not count)", self.config.at_least_bytes),
        };
        let Some(object) = newest.into_object() else {
            let message = format!("there is no object below {}{size_note}", self.prefix_url());
            return Err(ProbeError::target(CauseKind::NotFound, message));
        };
        let subject = format!("s3://{}/{}{size_note}", self.config.bucket, one_line(&object.key));
        check_age(&subject, object.modified, Timestamp::now(), self.config.max_age)?;
        Ok(None)
    }
}

impl Prober for S3Age {
    async fn attempt(&self) -> ProbeObservation {
        let started = Instant::now();
        observation_of(self.check().await, started.elapsed())
    }
}
