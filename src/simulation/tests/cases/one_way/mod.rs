//! Histories of a scenario that is written by hand, without `from` and `to`: a primary that returns, a backup that fails
//! at any step, and operators who fail back at any time.
//!
//! They are played in the world of the other cases. The referee judges only declared services, so `checker` takes its
//! place (S10, S16, S17, L2, L4). `cases` has the fixed histories, and `seeds` draws random ones.

mod cases;
mod checker;
mod seeds;
mod setup;
mod simulation;
mod surroundings;
