//! Types that describe the response to an incident: policy, objectives, data loss and notices.

pub(crate) mod abort;
pub mod alert;
pub mod declaration;
pub(crate) mod event_change;
pub mod grade;
pub(crate) mod guard_name;
pub(crate) mod hold;
pub mod hold_reason;
pub mod loss;
pub mod maintenance;
pub mod notice;
pub mod objectives;
pub(crate) mod order;
pub mod policy;
pub(crate) mod purpose;
pub mod roles;
pub mod saved_copy;
pub(crate) mod service_roles;
pub mod severity;
pub mod slo;

#[doc(hidden)]
pub use crate::compat::model::response::*;
