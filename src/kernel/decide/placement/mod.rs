//! From which region can a unit serve, and at what cost?
//!
//! ```text
//! servers, traffic ─┐
//!                   ├─→ situation ─→ choices ─→ decision ─→ work ─→ a record, or a run (run/placement)
//! journal ──────────┘                   └─→ offers ─→ advice
//! ```
//!
//! Read `service_state`, `situation`, `choices`, `decision` and `work` in that order. They are pure, and know no clock,
//! probe or text. `observe` builds the situation, `offers` selects what people are shown, and `advice` words it.
//! `tests/sim/model_check` searches every history of a small world.
//!
//! A *unit* is the services that must move together, because they share a database or a name. Each is a *member* of it.

mod adoption;
pub(crate) mod advice;
pub(crate) mod amount;
pub(crate) mod choices;
pub(crate) mod decided;
pub(crate) mod decision;
pub(crate) mod observe;
mod offers;
pub(crate) mod record;
pub(crate) mod service_state;
mod serving;
pub(crate) mod situation;
pub(crate) mod work;
