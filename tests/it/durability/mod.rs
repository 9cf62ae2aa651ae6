//! Durability of runs. failoverd is killed at every boundary of a real plan against real services, and resumes from
//! what it observes: nothing is done twice and nothing is skipped.

mod boundaries;
mod effects;
mod restarts;
mod unknown_outcomes;
