//! Probes the state of an existing CloudWatch alarm.

use std::time::Instant;

use aws_sdk_cloudwatch::types::{AlarmType, StateValue};

use super::CloudwatchAlarmProbe;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::probe::causes::{CONTROL_PLANE, LOCAL, down, unknown};
use crate::sdk::prober::{ProbeBuildError, ProbeContext, observation_of};
use crate::sdk::traits::{AnyProbe, Prober};
use crate::{CauseRow, ProbeParameters, Requirements};
use model::{CauseKind, HumanDuration, ProbeObservation};

use crate::aws::probe_client::AwsProbeClient;
use crate::sdk::failure::one_line;
use crate::sdk::prober::classify::ProbeError;

const CAUSES: &[CauseRow] = &[
    down(CauseKind::ThresholdCrossed, "the alarm is in the state `ALARM`"),
    unknown(CauseKind::NoData, "the alarm is in the state `INSUFFICIENT_DATA`"),
    unknown(CauseKind::QueryFailed, "there is no such alarm, or CloudWatch refused the request"),
];

impl ProbeParameters for CloudwatchAlarmProbe {
    const ABOUT: &'static str = "Checks the state of an existing Amazon CloudWatch alarm.";
    const CAUSES: &'static [&'static [CauseRow]] = &[CAUSES, LOCAL, CONTROL_PLANE];
    const CLOUD: Option<(&'static str, u32)> = Some(("aws", 10));

    fn needs(&self) -> Requirements {
        Requirements::for_parameters(self, None)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, _timeout: HumanDuration) {
        self.validate(at, report);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        Ok(Box::new(Alarm {
            account: AwsProbeClient::for_service(context, &self.region, "cloudwatch"),
            name: self.alarm.clone(),
        }))
    }
}

struct Alarm {
    account: AwsProbeClient,
    name: String,
}

impl Alarm {
    async fn check(&self) -> Result<(), ProbeError> {
        let (name, deadline) = (&self.name, self.account.deadline());
        let client = self.account.clients(deadline).await?.api(aws_sdk_cloudwatch::Client::new);
        let request = client
            .describe_alarms()
            .alarm_names(name)
            .alarm_types(AlarmType::MetricAlarm)
            .alarm_types(AlarmType::CompositeAlarm);
        let response = self.account.fetch("cloudwatch DescribeAlarms", deadline, request.send()).await?;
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

impl Prober for Alarm {
    async fn attempt(&self) -> ProbeObservation {
        let started = Instant::now();
        observation_of(self.check().await.map(|()| None), started.elapsed())
    }
}
