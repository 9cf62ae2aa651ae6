//! From which region can a service serve, and at what cost?
//!
//! ```text
//! servers, traffic ─┐                                   ┌─→ record, or a run (run/placement)
//!                   ├─→ situation ─→ choices ─→ decision
//! journal ──────────┘                   └─→ advice
//! ```
//!
//! Read `situation`, `choices` and `decision` in that order. They are pure, and know no clock, probe or text. `observe`
//! builds the situation, and `advice` words the choices. `tests/sim/model_check` searches every history of a small
//! world.

pub(crate) mod advice;
pub(crate) mod amount;
pub(crate) mod choices;
pub(crate) mod decision;
pub(crate) mod members;
pub(crate) mod observe;
pub(crate) mod record;
mod serving;
pub(crate) mod situation;
