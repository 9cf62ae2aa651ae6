//! Types that describe the response to an incident: policy, objectives, data loss and notices.

#[doc(hidden)]
pub mod abort;
pub mod alert;
pub mod declaration;
pub(crate) mod event_change;
pub mod grade;
#[doc(hidden)]
pub mod guard_name;
#[doc(hidden)]
pub mod hold;
pub mod hold_reason;
#[doc(hidden)]
pub mod hold_wording;
pub mod loss;
pub mod maintenance;
pub mod notice;
pub mod objectives;
#[doc(hidden)]
pub mod order;
pub mod policy;
#[doc(hidden)]
pub mod purpose;
pub mod roles;
pub mod saved_copy;
#[doc(hidden)]
pub mod service_roles;
pub mod severity;
pub mod slo;

#[doc(hidden)]
pub use crate::compat::paths::response::*;
