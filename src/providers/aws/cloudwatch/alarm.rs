//! Probes the state of an existing CloudWatch alarm.

use std::time::Instant;

use aws_sdk_cloudwatch::types::{AlarmType, StateValue};

use crate::ProbeParameters;
use crate::sdk::clients::Api;
use crate::sdk::failure::one_line;
use crate::sdk::prober::aws_client::AwsProbeClient;
use crate::sdk::prober::classify::ProbeError;
use crate::sdk::prober::{ProbeContext, to_observation};
use crate::sdk::traits::Probe;
use kernel::model::{CauseKind, Observation};

pub(super) struct Alarm {
    account: AwsProbeClient,
    name: String,
}

impl Alarm {
    pub(super) fn new(region: &str, name: &str, context: &ProbeContext) -> Self {
        Self { account: AwsProbeClient::new(context, region, Api::Aws), name: name.to_owned() }
    }

    async fn check(&self) -> Result<(), ProbeError> {
        let (name, deadline) = (&self.name, self.account.deadline());
        let client = self.account.clients(deadline).await?.api(aws_sdk_cloudwatch::Client::new);
        let request = client
            .describe_alarms()
            .alarm_names(name)
            .alarm_types(AlarmType::MetricAlarm)
            .alarm_types(AlarmType::CompositeAlarm);
        let response = self.account.call("cloudwatch DescribeAlarms", deadline, request.send()).await?;
        let metric = response.metric_alarms().iter().map(|alarm| (alarm.state_value(), alarm.state_reason()));
        let composite = response.composite_alarms().iter().map(|alarm| (alarm.state_value(), alarm.state_reason()));
        let Some((state, reason)) = metric.chain(composite).next() else {
            // A deleted alarm gives no information about the resource that it monitored.
            return Err(ProbeError::local(
                CauseKind::QueryFailed,
                format!("there is no alarm {name}: check its name and region"),
            ));
        };
        let message = one_line(&format!(
            "{name} is {}: {}",
            state.map_or("unknown", StateValue::as_str),
            reason.unwrap_or("no reason")
        ));
        match state {
            Some(StateValue::Ok) => Ok(()),
            Some(StateValue::Alarm) => Err(ProbeError::target(CauseKind::ThresholdCrossed, message)),
            _ => Err(ProbeError::local(CauseKind::NoData, message)),
        }
    }
}

impl Probe for Alarm {
    async fn attempt(&self) -> Observation {
        let started = Instant::now();
        to_observation(self.check().await.map(|()| None), started.elapsed())
    }
}
