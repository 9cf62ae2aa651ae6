//! Tracks whether each service could be failed over now, and announces changes (L4).

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::{Importance, MonoTime, Notice, NoticeKind, Now, Readiness, ServiceName, text};
use crate::report::view::{PlanReadinessView, StatusView};

/// A change is announced once it has lasted this long.
const DEBOUNCE: Duration = Duration::from_secs(10);
/// A plan whose readiness check fails to run this many times in a row no longer protects its service.
const MAX_UNCHECKED_ROUNDS: u32 = 3;
/// Maximum number of services listed in one notice.
const MAX_LISTED_SERVICES: usize = 50;

/// The protection status of a service: whether it could be failed over now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Protection {
    /// The service.
    pub service: ServiceName,
    /// The reason that the service is unprotected; `None` if it is protected.
    pub unprotected: Option<Unprotected>,
}

/// The reason that a service could not be failed over now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Unprotected {
    /// The most important reason.
    pub reason: Reason,
    /// A human-readable explanation.
    pub detail: String,
}

/// The reasons, the most important first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The journal or the lease is in doubt.
    StateInDoubt,
    /// An operator paused the daemon.
    Paused,
    /// A run of the service has stopped and needs an operator.
    RunStopped,
    /// A run of the service is in progress.
    RunActive,
    /// The service was failed over and has not been failed back.
    Moved,
    /// The daemon has just started, or has dropped its votes after a stall.
    WarmingUp,
    /// A `requires` condition is not met.
    BackupDown,
    /// An `unless` condition is met.
    Vetoed,
    /// The predicted loss is above the RPO, or unknown.
    DataLoss,
    /// The scenario's condition cannot be evaluated.
    Blind,
    /// The readiness check of a plan failed.
    PlanNotReady,
    /// The readiness of a plan has been unknown for several checks.
    PlanUnknown,
    /// `failover_limit` is reached.
    LimitReached,
    /// The cool-down has not ended.
    CoolDown,
    /// The mode is `alert-only`.
    AlertOnly,
    /// No scenario of the service has a plan.
    NoPlan,
}

impl Reason {
    /// Returns the name used in JSON and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::StateInDoubt => "state_in_doubt",
            Self::Paused => "paused",
            Self::RunStopped => "run_stopped",
            Self::RunActive => "run_active",
            Self::Moved => "moved",
            Self::WarmingUp => "warming_up",
            Self::BackupDown => "backup_down",
            Self::Vetoed => "vetoed",
            Self::DataLoss => "data_loss",
            Self::Blind => "blind",
            Self::PlanNotReady => "plan_not_ready",
            Self::PlanUnknown => "plan_unknown",
            Self::LimitReached => "limit_reached",
            Self::CoolDown => "cool_down",
            Self::AlertOnly => "alert_only",
            Self::NoPlan => "no_plan",
        }
    }
}

impl Protection {
    /// Records a reason, unless a more important one is already set.
    pub(crate) fn mark_unprotected(&mut self, reason: Reason, detail: impl FnOnce() -> String) {
        if self.reason().is_none_or(|current| reason < current) {
            self.unprotected = Some(Unprotected { reason, detail: detail() });
        }
    }

    /// Returns the reason that the service is unprotected, if it is.
    pub fn reason(&self) -> Option<Reason> {
        self.unprotected.as_ref().map(|unprotected| unprotected.reason)
    }
}

impl fmt::Display for Protection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.unprotected {
            None => write!(f, "{} is protected", self.service),
            Some(Unprotected { detail, .. }) => write!(f, "{} is unprotected: {detail}", self.service),
        }
    }
}

impl StatusView {
    /// Adds the results of the readiness checks, which the kernel does not make, and their effect on protection.
    #[must_use]
    pub fn with_readiness(mut self, readiness: Vec<PlanReadinessView>) -> Self {
        let failed = readiness.iter().filter_map(|plan| match plan.verdict {
            Readiness::NotReady { .. } => Some((&plan.plan, (plan, Reason::PlanNotReady, "is not ready"))),
            Readiness::Unknown { .. } if plan.unchecked >= MAX_UNCHECKED_ROUNDS => {
                Some((&plan.plan, (plan, Reason::PlanUnknown, "cannot be checked")))
            }
            _ => None,
        });
        let failed: BTreeMap<_, _> = failed.collect();
        for scenario in &self.scenarios {
            let Some((plan, reason, problem)) = scenario.plan.as_ref().and_then(|plan| failed.get(plan)) else {
                continue;
            };
            let index = self.protection.binary_search_by(|entry| Some(&entry.service).cmp(&scenario.service.as_ref()));
            if let Ok(index) = index {
                self.protection[index]
                    .mark_unprotected(*reason, || format!("plan {} {problem}: {}", plan.plan, plan.verdict.reason()));
            }
        }
        Self { readiness, ..self }
    }
}

/// Debounces changes of protection and creates their notices.
#[derive(Debug, Default)]
pub struct Announcer {
    services: BTreeMap<ServiceName, AnnouncedState>,
}

#[derive(Debug)]
struct AnnouncedState {
    reason: Option<Reason>,
    /// The time since which the service's state has differed from the announced one.
    differs_since: Option<MonoTime>,
}

impl Announcer {
    /// Takes the current state, sorted by service. Returns one notice for the services that have become unprotected,
    /// with `importance`, and one for those that are protected again.
    pub fn update(&mut self, now: Now, protections: &[Protection], importance: Importance) -> Vec<Notice> {
        self.services.retain(|service, _| protections.binary_search_by(|entry| entry.service.cmp(service)).is_ok());
        let changed = protections.iter().filter(|protection| self.has_changed(now.mono, protection));
        let (restored, lost): (Vec<_>, Vec<_>) = changed.partition(|protection| protection.unprotected.is_none());
        let lost = notice(now, &lost, "unprotected", importance);
        lost.into_iter().chain(notice(now, &restored, "protected", Importance::Info)).collect()
    }

    fn has_changed(&mut self, now: MonoTime, protection: &Protection) -> bool {
        let reason = protection.reason();
        if matches!(reason, Some(Reason::RunActive | Reason::WarmingUp)) {
            // These end by themselves, and runs have notices of their own.
            self.services.entry(protection.service.clone()).and_modify(|announced| announced.differs_since = None);
            return false;
        }
        // A state that the configuration asks for is not announced at startup.
        let initial = reason.filter(|reason| matches!(reason, Reason::AlertOnly | Reason::NoPlan));
        let announced = self.services.entry(protection.service.clone());
        let announced = announced.or_insert(AnnouncedState { reason: initial, differs_since: None });
        let since = announced.differs_since.take().unwrap_or(now);
        if announced.reason == reason {
            return false;
        }
        let is_due = now.since(since) >= DEBOUNCE;
        match is_due {
            true => announced.reason = reason,
            false => announced.differs_since = Some(since),
        }
        is_due
    }
}

fn notice(now: Now, services: &[&Protection], state: &str, importance: Importance) -> Option<Notice> {
    let line = |protection: &&Protection| text::escape_line(&protection.to_string()).into_owned();
    let (subject, body) = match services {
        [] => return None,
        [only] => (line(only), String::new()),
        many => {
            let mut lines: Vec<String> = many.iter().take(MAX_LISTED_SERVICES).map(line).collect();
            lines.push("`failoverd status --all` shows all services".to_owned());
            (format!("{} services are {state}", many.len()), lines.join("\n"))
        }
    };
    Some(Notice { body, ..Notice::for_daemon(now.wall, NoticeKind::Protection, importance, subject) })
}
