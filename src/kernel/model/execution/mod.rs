//! Types that describe plans, steps, runs and drills.

pub mod drill;
pub mod guard;
pub mod parameter;
pub mod plan;
pub mod readiness;
pub mod reference;
pub(crate) mod result;
pub mod schedule;
pub mod sizing;
pub mod step;
pub mod target;
pub mod terms;
pub mod touch;
