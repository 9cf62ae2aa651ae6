//! Proves the routers outside AWS by a write that changes nothing.
//!
//! A name server answers queries whether or not the key may update its zone, and it has no simulator. So the leader
//! writes the record back as it is: at the start, after a reload, on request and daily.
//!
//! A member that was refused while it led goes on trying as a follower. The leader's success says nothing about that member's
//! key or address, so nothing else could end the refusal. The write cannot move traffic, whoever sends it and however late.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::sync::watch;

use crate::sync::lock;
use kernel::model::{
    ActionSpec, Applied, Aspect, EffectKind, Epoch, Finding, Mode, Observed, Plan, PlanName, PlanReadiness, Readiness,
    StepCheck, StepName,
};
use kernel::plan::router_check;
use kernel::report::readiness::{combine, is_dispensable};
use kernel::report::view::StatusView;
use providers::registry::{StepAction, build};
use providers::sdk::clients::Clients;
use providers::sdk::readiness::{NOT_PROVED, PROVED_BY};
use providers::sdk::traits::{ActionContext, Authority, Denied};

const VALID_FOR: Duration = Duration::from_hours(24);
const TIMEOUT: Duration = Duration::from_secs(10);

/// Allows the write while the daemon may change things by itself, and no run could be in its way.
struct WhileQuiet {
    status: watch::Receiver<Arc<StatusView>>,
    plan: PlanName,
    attempt: Attempt,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    Routine,
    AfterRefusal,
}

/// Returns why nothing may be written for this failover now.
fn obstacle(status: &StatusView, plan: &PlanName, attempt: Attempt) -> Option<&'static str> {
    let view = status.scenarios.iter().find(|view| view.plan.as_ref() == Some(plan));
    let leads = status.members.as_ref().is_none_or(|all| all.members.iter().any(|member| member.own && member.leads));
    if status.mode == Mode::AlertOnly || view.is_none_or(|view| view.mode == Mode::AlertOnly) {
        Some("in mode alert-only")
    } else if !leads && attempt == Attempt::Routine {
        Some("by a member that does not lead")
    } else if status.paused_by.is_some() || !status.maintenance.is_empty() {
        Some("in a pause or a maintenance window")
    } else if status.run.is_some() || status.in_doubt.is_some() || view.is_some_and(|view| view.incident.is_some()) {
        Some("in an outage or a run")
    } else {
        None
    }
}

impl Authority for WhileQuiet {
    fn permit(&self, _: Epoch) -> Result<(), Denied> {
        match obstacle(&self.status.borrow(), &self.plan, self.attempt) {
            Some(obstacle) => Err(Denied::StoreInDoubt(format!("nothing is written {obstacle}"))),
            None => Ok(()),
        }
    }
}

/// What a router makes of the write.
enum Answer {
    Accepted,
    Refused(String),
    HasNoWrite,
}

/// The last answer of a router.
#[derive(Clone)]
struct Proof {
    /// `None` for a router that has no such write. Only a run proves its step.
    finding: Option<Finding>,
    valid_until: Instant,
}

pub(super) struct RouterProofs {
    clients: Arc<Clients>,
    status: watch::Receiver<Arc<StatusView>>,
    proofs: Mutex<HashMap<(PlanName, StepName), Proof>>,
}

impl RouterProofs {
    pub(super) fn new(clients: Arc<Clients>, status: watch::Receiver<Arc<StatusView>>) -> Self {
        Self { clients, status, proofs: Mutex::default() }
    }

    /// Makes every proof due. Each still counts until it can be renewed.
    pub(super) fn expire(&self) {
        lock(&self.proofs).values_mut().for_each(|proof| proof.valid_until = Instant::now());
    }

    /// Adds the proofs of its routers to the result of a failover.
    pub(super) async fn add_to(&self, plan: &Plan, readiness: &mut PlanReadiness) {
        for result in &mut readiness.steps {
            let StepCheck::Found(findings) = &mut result.looked else { continue };
            let action =
                plan.step(&result.step).filter(|step| !is_dispensable(step)).and_then(|step| step.work.action());
            let Some(route) = action.filter(|spec| needs_proof(spec)) else { continue };
            // A router that cannot be read has a finding already.
            if findings.iter().all(|finding| finding.verdict == Readiness::Ready || finding.aspect == Aspect::Serves) {
                findings.extend(self.prove((plan.name.clone(), result.step.clone()), route).await);
            }
        }
        readiness.verdict = combine(readiness.findings());
    }

    async fn prove(&self, key: (PlanName, StepName), route: &ActionSpec) -> Option<Finding> {
        let last = lock(&self.proofs).get(&key).cloned();
        if let Some(last) = last.as_ref().filter(|last| Instant::now() < last.valid_until) {
            return last.finding.clone();
        }
        let subject = format!("update of {}", route.target);
        let attempt = match last.as_ref().and_then(|last| last.finding.as_ref()) {
            Some(finding) if finding.verdict != Readiness::Ready => Attempt::AfterRefusal,
            _ => Attempt::Routine,
        };
        let (finding, valid_for) = match self.write(&key, route, attempt).await {
            Ok(Answer::HasNoWrite) => (None, VALID_FOR),
            Ok(Answer::Accepted) => {
                let finding = Finding::ready(subject, Aspect::Permitted);
                (Some(finding.with_measurement(PROVED_BY, "a write that changed nothing")), VALID_FOR)
            }
            Ok(Answer::Refused(reason)) => {
                (Some(Finding::not_ready(subject, Aspect::Permitted, reason)), Duration::ZERO)
            }
            Err(reason) => {
                let unproved = Finding::ready(subject, Aspect::Permitted).with_measurement(NOT_PROVED, reason);
                return last.map_or(Some(unproved), |last| last.finding);
            }
        };
        lock(&self.proofs).insert(key, Proof { finding: finding.clone(), valid_until: Instant::now() + valid_for });
        finding
    }

    /// An error says why the router has given no answer.
    async fn write(
        &self,
        (plan, step): &(PlanName, StepName),
        route: &ActionSpec,
        attempt: Attempt,
    ) -> Result<Answer, String> {
        let action = build(&router_check(route), &self.clients).map_err(|error| error.to_string())?;
        let context = ActionContext {
            run: None,
            step: step.clone(),
            epoch: Epoch(0),
            attempt: 1,
            deadline: Instant::now() + TIMEOUT,
            authority: Arc::new(WhileQuiet { status: self.status.clone(), plan: plan.clone(), attempt }),
        };
        match action.observe(&context).await {
            Observed::Done { .. } => return Ok(Answer::HasNoWrite),
            Observed::NotDone { .. } => {}
            _ => return Err("the traffic provider cannot be read".into()),
        }
        let obstacle = obstacle(&self.status.borrow(), plan, attempt);
        if let Some(obstacle) = obstacle {
            return Err(format!("only a write shows whether it is allowed, and none is tried {obstacle}"));
        }
        tracing::info!(record = %route.target, "proving the traffic provider by a write that changes nothing");
        match action.apply(&context, &Value::Null).await.map_err(|denied| denied.to_string())? {
            Applied::Accepted { .. } => Ok(Answer::Accepted),
            Applied::Refused { reason, again: false } => Ok(Answer::Refused(reason)),
            Applied::Refused { reason, again: true } | Applied::Unknown { reason } => Err(reason),
        }
    }
}

/// True for a step that moves traffic outside AWS, whose requests IAM's simulator cannot judge.
fn needs_proof(spec: &ActionSpec) -> bool {
    spec.effect == EffectKind::Route && StepAction::from_spec(spec).is_ok_and(|action| action.needs().aws.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::sample;
    use kernel::report::view::MembershipView;

    #[test]
    fn follower_writes_only_after_its_own_refusal() {
        let mut status = sample::healthy();
        (status.mode, status.scenarios[0].mode) = (Mode::Approve, Mode::Approve);
        status.members = Some(MembershipView {
            leader: Some("other".into()),
            term: None,
            trouble: None,
            differences: Vec::new(),
            without_cluster: false,
            clocks: Vec::new(),
            members: Vec::new(),
        });
        let plan = status.scenarios[0].plan.clone().unwrap();
        assert_eq!(obstacle(&status, &plan, Attempt::Routine), Some("by a member that does not lead"));
        assert_eq!(obstacle(&status, &plan, Attempt::AfterRefusal), None);
    }

    #[test]
    fn nothing_is_written_while_the_daemon_keeps_its_hands_off() {
        let mut quiet = sample::healthy();
        (quiet.mode, quiet.scenarios[0].mode) = (Mode::Approve, Mode::Approve);
        let plan = quiet.scenarios[0].plan.clone().unwrap();
        let is_permitted = |change: fn(&mut StatusView)| {
            let mut status = quiet.clone();
            change(&mut status);
            let (status, attempt) = (watch::channel(Arc::new(status)).1, Attempt::AfterRefusal);
            WhileQuiet { status, plan: plan.clone(), attempt }.permit(Epoch(0)).is_ok()
        };
        assert!(is_permitted(|_| {}));
        assert!(!is_permitted(|status| status.mode = Mode::AlertOnly));
        assert!(!is_permitted(|status| status.scenarios[0].mode = Mode::AlertOnly));
        assert!(!is_permitted(|status| status.paused_by = Some("ann".into())));
        assert!(!is_permitted(|status| status.in_doubt = Some("the disk".into())));
        assert!(!is_permitted(|status| status.scenarios[0].incident = Some("INC-20260105-001".into())));
    }
}
