//! The AWS mocks and direct access to them.

pub mod api;
pub mod cbor;
pub mod fork_server;
pub mod moto;
