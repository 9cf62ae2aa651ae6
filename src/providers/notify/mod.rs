//! Notification receivers.
//!
//! This module formats and delivers notices. Each kind of receiver has one file with its parameters; to add a kind, add
//! its file and a row to `registry/added/mod.rs`. The engine decides who is notified and when, and the
//! outbox of the state store keeps notices until they are delivered.
//!
//! A delivery needs no permit: a duplicate notice, even from two daemons, is better than none.

mod delivery;
mod error;
mod heartbeat;
mod hosts;
mod lifecycle;
pub mod parameters;
mod readiness;
pub mod receivers;
mod smtp;
pub mod templating;
mod try_notifier;

pub use error::DeliveryError;
pub use heartbeat::Heartbeat;
pub use hosts::hosts;
pub use lifecycle::{UNIQUE_SOURCE_MARK, WaitReason, dedicated_alert};
pub use receivers::registry::{BuildError, KINDS, NotifyFrom, NotifyRoute, build};
pub use templating::templates::{AudienceTemplates, Template, Templates};

#[doc(hidden)]
#[cfg(any(test, feature = "test-support"))]
pub mod sample {
    //! Sample notices for tests.

    use model::{Importance, Notice, NoticeKind, Severity, WallTime};

    /// Returns a paging notice of the incident `INC-1`.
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
            body: "first failed check".into(),
            approval: None,
            routes: None,
            situation: None,
            alert: None,
        }
    }

    /// Returns an informational notice of the incident `INC-1`.
    pub fn info(kind: NoticeKind) -> Notice {
        Notice { importance: Importance::Info, ..page(kind, "P0") }
    }
}
