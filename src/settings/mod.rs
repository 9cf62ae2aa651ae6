//! What is needed to read a setting: where it stands, what is wrong with it, and its kinds of values.
//!
//! Lives here: layers, paths, faults with file, line and column, secrets by reference, and the checks that
//! many parameters share. Does not live here: any table of the file (each is beside what it is for, the rest
//! in `config`).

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
pub use fault::{Fault, Faults, Level};
pub use limits::Limits;
pub use secret::{Secret, SecretText};
pub use server_name::ServerName;
