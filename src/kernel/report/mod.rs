//! Reports and views derived from the journal.

pub(crate) mod chart;
pub(crate) mod cluster_view;
pub(crate) mod decision_code;
pub mod incident;
pub mod incident_context;
pub mod matrix;
pub(crate) mod notification_view;
pub mod protection;
pub mod readiness;
pub(crate) mod retrospective;
pub(crate) mod scope;
pub mod scorecard;
pub mod slo;
pub mod view;

#[doc(hidden)]
pub use crate::compat::report::*;
