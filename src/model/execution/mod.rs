//! Types that describe plans, steps, runs and drills.

#[doc(hidden)]
pub mod action_facts;
pub mod drill;
pub mod guard;
pub mod parameter;
pub mod plan;
pub mod readiness;
pub mod reference;
#[doc(hidden)]
pub mod result;
#[doc(hidden)]
pub mod router_check;
pub mod schedule;
pub mod sizing;
pub mod step;
pub mod target;
pub mod terms;
pub mod touch;
