//! From which region can a unit serve, and at what cost?
//!
//! ```text
//! servers, traffic ─┐
//!                   ├─→ members ─→ situation ─→ choices ─→ decision ─→ duties ─→ record, or a run (run/placement)
//! journal ──────────┘                              └─→ offers ─→ advice
//! ```
//!
//! Read `member`, `situation`, `choices`, `decision` and `duties` in that order. They are pure, and know no clock, probe
//! or text. `observe` builds the situation, `offers` selects what people are shown, and `advice` words it. `tests/sim/model_check` searches every
//! history of a small world.

mod adoption;
pub(crate) mod advice;
pub(crate) mod amount;
pub(crate) mod choices;
pub(crate) mod decided;
pub(crate) mod decision;
pub(crate) mod duties;
pub(crate) mod member;
pub(crate) mod observe;
mod offers;
pub(crate) mod record;
mod serving;
pub(crate) mod situation;
