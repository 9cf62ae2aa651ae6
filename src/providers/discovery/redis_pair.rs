//! The former path of [`super::database_pair`].

pub use super::database_pair::discover;
