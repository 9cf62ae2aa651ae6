//! Tracks the deployment that a step started. This is needed because a service appears as healthy after a rollback as
//! after a success. <https://docs.aws.amazon.com/AmazonECS/latest/developerguide/deployment-circuit-breaker.html>

use aws_sdk_ecs::types::{Deployment, DeploymentRolloutState, Service};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

/// For this long after a deployment starts, a stale read may omit it.
const STALE_READ_GRACE: SignedDuration = SignedDuration::from_secs(15);
/// A failed placement that is older says nothing about the present.
const MAX_FAILURE_AGE_SECS: i64 = 600;

/// A deployment that this process started.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StartedDeployment {
    /// The run and step that started it.
    pub owner: String,
    pub id: String,
    pub at: Timestamp,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Rollout {
    InProgress,
    Completed,
    Failed(String),
}

pub(super) fn primary_deployment(service: &Service) -> Option<&Deployment> {
    service.deployments().iter().find(|deployment| deployment.status() == Some("PRIMARY"))
}

/// Returns the state of the `started` deployment, or of the primary deployment if none was started.
pub(super) fn rollout_status(service: &Service, started: Option<&StartedDeployment>, now: Timestamp) -> Rollout {
    let Some(StartedDeployment { id, at, .. }) = started else {
        return primary_deployment(service).map_or(Rollout::Completed, deployment_state);
    };
    match service.deployments().iter().find(|deployment| deployment.id() == Some(id)) {
        Some(tracked)
            if tracked.status() == Some("PRIMARY") || matches!(deployment_state(tracked), Rollout::Failed(_)) =>
        {
            deployment_state(tracked)
        }
        None if now.duration_since(*at) < STALE_READ_GRACE => Rollout::InProgress,
        _ => Rollout::Failed(format!("the deployment {id} was rolled back or replaced: see the events of the service")),
    }
}

fn deployment_state(deployment: &Deployment) -> Rollout {
    match deployment.rollout_state() {
        // Services behind a Classic Load Balancer, or of another deployment controller, have no rollout state.
        None | Some(DeploymentRolloutState::Completed) => Rollout::Completed,
        Some(DeploymentRolloutState::Failed) => {
            let reason = deployment.rollout_state_reason().unwrap_or("ECS gives no reason");
            Rollout::Failed(format!("the deployment {} failed: {reason}", deployment.id().unwrap_or_default()))
        }
        Some(_) => Rollout::InProgress,
    }
}

/// Returns ECS's reason if tasks are missing, none is starting, and its newest event says that it cannot place them.
/// <https://docs.aws.amazon.com/AmazonECS/latest/developerguide/service-event-messages-list.html>
pub(super) fn placement_failure(service: &Service, now: Timestamp) -> Option<&str> {
    if service.running_count() >= service.desired_count() || service.pending_count() > 0 {
        return None;
    }
    let events = service.events().iter().filter_map(|event| Some((event.created_at()?.secs(), event.message()?)));
    let (at, message) = events.max()?;
    let is_failure = message.contains("unable to place a task") || message.contains("unable to consistently start");
    (is_failure && now.as_second() - at <= MAX_FAILURE_AGE_SECS).then_some(message)
}

#[cfg(test)]
mod tests {
    use aws_sdk_ecs::primitives::DateTime;
    use aws_sdk_ecs::types::ServiceEvent;

    use super::*;

    #[test]
    fn growth_has_stalled_if_the_newest_event_says_so_and_nothing_starts() {
        let failure = "(service web) was unable to place a task. Reason: Capacity is unavailable at this time.";
        for (events, pending, is_stalled) in [
            (&[(990, failure), (900, "has started 4 tasks")][..], 0, true),
            (&[(990, failure)], 1, false),
            (&[(995, "has started 1 tasks"), (990, failure)], 0, false),
            (&[(300, failure)], 0, false),
        ] {
            let event = |&(at, message): &(i64, &str)| {
                ServiceEvent::builder().created_at(DateTime::from_secs(at)).message(message).build()
            };
            let service = Service::builder().desired_count(10).running_count(5).pending_count(pending);
            let service = service.set_events(Some(events.iter().map(event).collect())).build();
            let reason = placement_failure(&service, Timestamp::from_second(1000).unwrap());
            assert_eq!(reason, is_stalled.then_some(failure), "{events:?}");
        }
    }

    #[test]
    fn only_the_started_deployment_completes_the_step() {
        let started = StartedDeployment { owner: String::new(), id: "new".into(), at: Timestamp::UNIX_EPOCH };
        for (deployments, seconds, expected) in [
            (&[["new", "PRIMARY", "COMPLETED"]][..], 1, "Completed"),
            (&[["new", "PRIMARY", "IN_PROGRESS"], ["old", "ACTIVE", "COMPLETED"]], 99, "InProgress"),
            (&[["old", "PRIMARY", "IN_PROGRESS"], ["new", "ACTIVE", "FAILED"]], 1, "new failed"),
            (&[["other", "PRIMARY", "IN_PROGRESS"], ["new", "ACTIVE", "IN_PROGRESS"]], 1, "or replaced"),
            (&[["old", "PRIMARY", "COMPLETED"]], 1, "InProgress"),
            (&[["old", "PRIMARY", "COMPLETED"]], 99, "rolled back"),
        ] {
            let built = deployments.iter().map(|&[id, status, state]| {
                Deployment::builder().id(id).status(status).rollout_state(state.into()).build()
            });
            let service = Service::builder().set_deployments(Some(built.collect())).build();
            let actual = rollout_status(&service, Some(&started), Timestamp::from_second(seconds).unwrap());
            assert!(format!("{actual:?}").contains(expected), "{deployments:?}: {actual:?}");
        }
    }
}
