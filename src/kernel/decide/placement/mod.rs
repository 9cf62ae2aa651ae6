//! From which region can a unit serve, and at what cost?
//!
//! ```text
//! servers, traffic ─┐
//!                   ├─→ situation ─→ choices ─→ decision ─→ work ─→ a record, or a run (run/placement)
//! journal ──────────┘                   └─→ offers ─→ advice
//! ```
//!
//! Read `service_state`, `situation`, `choices`, `decision`, `work` and `offers` in that order. They are pure, and know
//! no clock, probe or text, so `model_check` can search every history of a small world through them. `observe`
//! builds what they read, and `advice` words what `offers` has selected.
//!
//! A *unit* is the services that must move together, because they share a database or a name. Each is a *member* of it.

mod adoption;
pub(crate) mod advice;
pub(crate) mod amount;
pub(crate) mod choices;
pub(crate) mod decided;
pub(crate) mod decision;
#[cfg(test)]
mod model_check;
pub(crate) mod observe;
pub(crate) mod offers;
pub(crate) mod record;
pub(crate) mod service_state;
pub(crate) mod situation;
pub(crate) mod work;
