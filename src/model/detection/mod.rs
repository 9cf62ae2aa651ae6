//! Types that describe a target's health: observations, votes, verdicts and conditions.

pub mod ballot;
pub mod condition;
pub mod extent;
pub mod facts;
pub mod health;
pub mod histogram;
pub mod sample_run;
#[doc(hidden)]
pub mod symptom;
pub mod vote;
pub mod window;
