//! Loads and validates the configuration.
//!
//! This module holds the raw types of the file (with their JSON Schema), the references between its sections, and the
//! lints. Parsing of individual values is in [`providers::sdk::config`]. Decisions based on the settings are made elsewhere.

pub mod aws_role;
pub mod deserialize;
pub mod drills;
mod expand;
pub mod lists;
pub mod load;
mod name_prefixes;
pub mod raw;
pub mod references;
pub mod renamed;
pub mod schema;
pub mod templates;
pub mod validate;

pub use load::{DEFAULT_FILE, LoadOptions, Loaded, LoadedProbe, load};
pub use schema::schema;

#[doc(hidden)]
pub use crate::compat::config::*;
