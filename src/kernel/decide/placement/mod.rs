//! From which region can a unit serve, and at what cost?
//!
//! ```text
//! servers, traffic ─┐
//!                   ├─→ situation ─→ choices ─→ decision ─→ work ─→ prepare ─→ an operation (run/placement)
//! journal ──────────┘                   └─→ offers ─→ alert state ─→ a page, with advice
//! ```
//!
//! Read `service_state`, `situation`, `choices`, `decision` with `ending`, `work` with `conflict`, and `offers` in that
//! order. They are pure, and know no clock, probe or text, so `model_check` can search every history of a small world
//! through them. `observe` builds what they read, `prepare` turns the work into a run to start or end, `alert_state` says
//! when people are paged, and `advice` words what `offers` has selected.
//!
//! A *unit* is the services that must move together, because they share a database or a name. Each is a *member* of it.
//!
//! # An example
//!
//! `shop` runs in east with an RPO of 10 s. Its standby in west is 3 s behind, and the one in north 40 s. East is lost.
//!
//! 1. `observe` turns the probes and the journal into a `ServiceState`, in which amounts are classes. `shop` shares
//!    nothing, so that state is its unit's whole `Situation`.
//! 2. `choices` gives each region an obstacle or a cost, and sorts them:
//!
//!    | region | database | obstacle | writes given up |
//!    |---|---|---|---|
//!    | west | `Standby` | none | `WithinRpo` |
//!    | north | `Standby` | none | `BeyondRpo` |
//!    | east | `Down` | `Down` | |
//!
//! 3. `decision` finds no move under way (`Relocation::Remain`), and makes west the target.
//! 4. `work` finds an outage that nothing cheaper would end, such as lifting a fence: `Action::FailOver(west)`. The mode,
//!    the quorum and the other guards then say whether the run starts.
//!
//! The same steps are taken again whenever a fact changes. While the run advances, the decision is
//! `Relocation::Move(west)`. If west is lost too before its promotion, it is `Relocation::GiveUp`, because north is now
//! the better choice, and the run ends. North then becomes the target. It would lose more than the RPO, so no run
//! starts: `offers` selects north for the page, and `advice` words the command with which a person accepts that loss.

pub(crate) mod action;
mod adoption;
pub(crate) mod advice;
pub(crate) mod alert_state;
pub(crate) mod amount;
pub(crate) mod choices;
pub(crate) mod conflict;
pub(crate) mod decided;
pub(crate) mod decision;
pub(crate) mod ending;
pub(crate) mod evidence;
#[cfg(test)]
mod examples;
#[cfg(test)]
mod model_check;
pub(crate) mod observe;
pub(crate) mod offers;
pub(crate) mod operation;
pub(crate) mod prepare;
pub(crate) mod record;
pub(crate) mod router_notices;
pub(crate) mod service_state;
pub(crate) mod situation;
pub(crate) mod watch;
pub(crate) mod work;
