//! Plays outages against a configuration in virtual time, for `failoverd test` and `failoverd check --what-if`.
//!
//! The daemon's own engine makes every decision. `world` stands in for everything outside it, so nothing here needs a
//! secret or a network.
//!
//! `file` reads a test file, and `parse` turns its sentences into the types of `script`. A `player` applies the events
//! to the world and records a `trace`, against which `verdict` checks the expectations. `runner` does this for one
//! test, and `what_if` for outages that it derives from the `model` of the configuration.
//!
//! A `history` is a player whom a `referee` watches, and whose `pages` a person `on_call` may answer. `random` draws
//! histories, and turns a wrong one into a test.

mod commands;
mod daemons;
pub(crate) mod file;
mod history;
pub(crate) mod model;
mod moves;
mod on_call;
pub(crate) mod pages;
mod parse;
mod player;
pub(crate) mod random;
mod referee;
mod rules;
pub(crate) mod runner;
mod script;
mod session;
mod slice;
pub(crate) mod stepwise;
#[cfg(test)]
mod tests;
mod trace;
mod verdict;
pub(crate) mod what_if;
mod world;
