//! Checks plans without executing them, for the daemon (continuously) and for `failoverd readiness --local`.
//!
//! Contains the checker with its concurrency and time limits ([`Evaluator`]), the results persisted across restarts
//! ([`Baseline`]), and the certificates of other vantages ([`PeerCertificates`]). Each action defines its own checks in
//! `ready`, [`kernel::report::readiness`] combines the findings, and the daemon schedules checks and sends notices.
//!
//! Every check is a dry run in which no permit is granted, so an action that tried to change something would be
//! refused.

mod accepted;
mod applicable;
mod baseline;
mod certificates;
mod database_record;
mod dependencies;
mod differences;
mod evaluator;
mod inputs;
mod keys;
pub(crate) mod locations;
mod named_hosts;
mod packed;
mod peer_certificates;
mod precheck;
pub(crate) mod receivers;
mod recovery_time;
mod standbys;
mod status_checks;
mod summary;
mod targets;

pub(crate) use accepted::ACCEPTED;
pub(crate) use applicable::is_dormant;
pub(crate) use baseline::PackedBaseline;
pub use baseline::{Baseline, BaselineError, baseline_path};
pub(crate) use certificates::{check_certificate_file, check_etcd_certificate};
pub(crate) use differences::NOTICE_WAITS;
pub use evaluator::Evaluator;
pub use inputs::ReadinessConfig;
pub(crate) use inputs::etcd_servers;
pub(crate) use packed::Packed;
pub use peer_certificates::PeerCertificates;
pub(crate) use precheck::PlannedRun;
pub(crate) use standbys::Standbys;
pub(crate) use summary::StatusSummary;

#[doc(hidden)]
pub use crate::compat::readiness::*;
