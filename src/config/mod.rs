//! Loads and validates the configuration.
//!
//! This module holds the raw types of the file (with their JSON Schema), the references between its sections, and the
//! lints. Parsing of individual values is in [`crate::settings`]. Decisions based on the settings are made elsewhere.

mod beginnings;
pub mod check;
pub mod drills;
pub mod each;
mod expand;
pub mod lists;
pub mod load;
pub mod read;
pub mod references;
pub mod renamed;
pub mod role;
pub mod schema;
pub mod shape;

pub use load::{DEFAULT_FILE, LoadOptions, Loaded, LoadedProbe, load};
pub use schema::schema;
