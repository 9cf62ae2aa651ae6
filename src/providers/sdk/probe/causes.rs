//! The causes that probes can report, and their default meanings.

use serde::Serialize;

use model::{CauseKind, Meaning};

/// A cause that a probe kind can report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct CauseRow {
    /// The name under which the configuration and the results know it.
    pub cause: CauseKind,
    /// The default meaning, which the configuration can override.
    pub means: Meaning,
    /// A description of when the cause is reported.
    pub when: &'static str,
}

/// Creates a row that means Down.
pub const fn down(cause: CauseKind, when: &'static str) -> CauseRow {
    CauseRow { cause, means: Meaning::Down, when }
}

/// Creates a row that means Unknown.
pub const fn unknown(cause: CauseKind, when: &'static str) -> CauseRow {
    CauseRow { cause, means: Meaning::Unknown, when }
}

/// Creates a row that means Degraded.
pub const fn degraded(cause: CauseKind, when: &'static str) -> CauseRow {
    CauseRow { cause, means: Meaning::Degraded, when }
}

/// The causes of every kind that connects to its target.
pub const CONNECTION: &[CauseRow] = &[
    down(CauseKind::ConnectionRefused, "the target refused the connection"),
    down(
        CauseKind::ConnectionReset,
        "the connection was closed or reset. For a reused connection, a retry over a new one failed too",
    ),
    down(CauseKind::Unreachable, "the network reported the target as unreachable"),
    down(CauseKind::Timeout, "the target did not answer within `timeout`"),
    down(CauseKind::NameNotFound, "the host name does not exist (NXDOMAIN) or has no address"),
];

/// The local causes, common to all kinds.
pub const LOCAL: &[CauseRow] = &[
    unknown(
        CauseKind::LocalResource,
        "failoverd had no free socket, file descriptor or memory, or no route to the target",
    ),
    unknown(CauseKind::LocalResolver, "the resolver of failoverd's host failed or did not answer"),
    unknown(CauseKind::LocalCredentials, "a secret or credential could not be read or used"),
    unknown(CauseKind::Stalled, "failoverd itself stalled during the attempt"),
];

/// The causes of every kind that queries an API about its target.
pub const CONTROL_PLANE: &[CauseRow] = &[
    unknown(CauseKind::ControlPlane, "the API that reports on the target did not answer, or failed (5xx)"),
    unknown(CauseKind::LocalPermission, "the API rejected failoverd's credentials, or a permission is missing"),
    unknown(CauseKind::LocalThrottled, "the rate limit of the API, or failoverd's own (`limits`), was reached"),
    unknown(CauseKind::QueryFailed, "the API rejected the request"),
];
