//! The Redis actions, against real servers.

mod commands;
mod managed;
mod promote;
mod rejoin;
mod takeover;
