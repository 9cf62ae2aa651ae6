//! Notice delivery: the outbox workers, digests, open alerts, report uploads and fatal alerts.

pub(super) mod address_book;
pub(super) mod alert_copies;
pub(super) mod alert_source;
pub(super) mod audit_anchors;
pub(super) mod digest;
mod fallback;
pub(super) mod fatal_alert;
mod late_pages;
pub(super) mod notices;
mod on_call;
pub(super) mod open_alerts;
mod order;
pub(super) mod receivers;
pub(super) mod report_upload;
pub(super) mod route;
mod unready;
mod worker;
