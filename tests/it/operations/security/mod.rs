//! Access control, sandboxing and the protection of secrets.

mod file_permissions;
mod hostile_clients;
mod password_rotation;
mod roles;
pub mod sandbox;
mod secret_canaries;
mod signed_links;
