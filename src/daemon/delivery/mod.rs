//! Notice delivery: the outbox workers, digests, alert resolution, report uploads and fatal alerts.

pub(super) mod audit_anchors;
pub(super) mod digest;
pub(super) mod fatal_alert;
pub(super) mod notices;
pub(super) mod open_alerts;
pub(super) mod receivers;
pub(super) mod report_upload;
