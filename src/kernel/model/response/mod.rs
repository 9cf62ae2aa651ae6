//! Types that describe the response to an incident: policy, objectives, data loss and notices.

pub mod alert;
pub mod declaration;
pub mod grade;
pub mod hold_reason;
pub mod loss;
pub mod maintenance;
pub mod notice;
pub mod objectives;
pub mod policy;
pub mod roles;
pub mod saved_copy;
pub mod severity;
pub mod slo;
pub mod trigger;
