//! Building blocks for reading settings: source locations, diagnostics and value types.
//!
//! This module has layers, key paths, diagnostics with file, line and column, secret references, and the validators
//! that many parameters share. It defines no table of the configuration file: each table is next to the code that uses
//! it, or else in `config`.

pub mod arn;
mod cluster;
pub mod common;
pub mod fault;
pub mod identity;
pub mod layers;
mod limits;
pub mod path;
pub mod report;
pub mod secret;
pub mod secrets;
pub mod server_name;
pub mod suggest;
pub mod text_file;
pub mod trust;

pub use cluster::KubernetesCluster;
pub use fault::{ConfigDiagnostic, Diagnostics, Level};
pub use limits::Limits;
pub use secret::{Secret, SecretText};
pub use server_name::ServerName;
