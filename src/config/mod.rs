//! Loads and validates the configuration.
//!
//! [`load()`] turns lists of steps into tables, merges the files and the environment into one tree and replaces the keys in [`renamed`]. [`expand`]
//! rewrites templates, declared services, `for_each`, `run_plan` and drills into plain tables, [`deserialize`] reads the tree into the
//! types of [`raw`], and [`validate`] checks the references between sections and builds the engine's settings.
//! [`schema()`] describes the raw types for editors.
//!
//! Single values and the parameters of actions, probes and receivers are parsed and validated in the providers crate.

mod additions;
pub(crate) mod api_load;
pub(crate) mod clashes;
pub mod deserialize;
pub mod expand;
mod limits;
pub mod lists;
pub mod load;
mod loaded;
pub(crate) mod print;
pub mod raw;
pub mod renamed;
pub mod schema;
pub(crate) mod startup_settings;
mod step_lists;
mod time_limits;
pub mod validate;
mod variables;

pub use load::{DEFAULT_FILE, LoadOptions, load};
pub(crate) use loaded::receivers;
pub use loaded::{Loaded, LoadedProbe};
pub use schema::schema;

#[doc(hidden)]
pub use crate::compat::config::*;
