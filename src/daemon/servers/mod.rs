//! Starts the daemon's listeners: the control socket, the metrics endpoint, the console and the health switches.

pub(super) mod console;
pub(super) mod control;
pub(crate) mod control_socket;
pub(super) mod health;
pub(super) mod health_switches;
pub(super) mod tcp;
