//! Reports and views derived from the journal.

#[doc(hidden)]
pub mod backup;
mod chained_record;
pub(crate) mod chart;
pub mod event;
pub mod event_summary;
pub mod incident;
pub mod incident_context;
pub mod matrix;
#[doc(hidden)]
pub mod outage_text;
#[doc(hidden)]
pub mod part_names;
pub mod protection;
pub mod readiness;
pub mod request_text;
pub(crate) mod retrospective;
#[doc(hidden)]
pub mod run_schedule;
pub(crate) mod scope;
pub mod scorecard;
#[doc(hidden)]
pub mod service_status;
pub mod slo;
pub mod view;

#[doc(hidden)]
pub use crate::compat::report::*;
