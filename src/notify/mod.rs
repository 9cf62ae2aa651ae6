//! Routes to people.
//!
//! Lives here: how a notice is delivered and in which words, one file per kind of route with its parameters;
//! a new kind is its file and its line in the list of `route.rs`. Does not live here: what is told to whom and
//! when (the brain), what is kept until it is delivered (the outbox in `state`).
//!
//! A delivery needs no permit: telling people twice, or by two daemons, is better than not at all.

pub mod alertmanager;
pub mod email;
pub mod eventbridge;
pub mod jsm;
mod lifecycle;
pub mod opsgenie;
pub mod pagerduty;
pub mod parameters;
mod post;
mod route;
pub mod s3;
pub mod slack;
pub mod sns;
pub mod statuspage;
pub mod teams;
mod templates;
pub mod webhook;
mod worded;
pub mod words;

use std::time::Duration;

pub use lifecycle::{Wait, own_alert};
pub use route::{KINDS, NotifyFrom, NotifyRoute, build};
pub use templates::{AudienceTemplates, Template, Templates};

/// How long one delivery may take, if the caller does not bound it more tightly.
const DELIVERY: Duration = Duration::from_secs(20);

/// Why a route cannot be built. `check` finds it before a notice is lost.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BuildError {
    /// No kind, or more than one.
    #[error("a route has exactly one of {}", KINDS.join(", "))]
    NotOne,
    /// Its parameters contradict each other.
    #[error("{0}")]
    Invalid(String),
}

#[cfg(test)]
pub(crate) mod sample {
    //! Notices for tests.

    use kernel::model::{Importance, Notice, NoticeKind, Severity, WallTime};

    /// Of the incident `INC-1`, loud.
    pub fn page(kind: NoticeKind, severity: &str) -> Notice {
        Notice {
            kind,
            importance: Importance::Page,
            at: WallTime(1_785_381_164_000),
            scenario: Some("outage".into()),
            severity: Some(Severity(severity.into())),
            incident: Some("INC-1".into()),
            run: None,
            subject: format!("{severity} outage"),
            body: "first bad observation".into(),
            approval: None,
            routes: None,
            situation: None,
        }
    }

    /// The same, quiet.
    pub fn info(kind: NoticeKind) -> Notice {
        Notice { importance: Importance::Info, ..page(kind, "P0") }
    }
}
