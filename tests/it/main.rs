//! Integration tests that need a real server or process. `tests/fleet` provides the fixtures.
#[path = "../fleet/mod.rs"]
mod fleet;

mod actions;
mod audit;
mod backtest;
mod cli;
mod console;
mod cycle;
mod dashboard;
mod deploy;
#[cfg(feature = "crash-points")]
mod durability;
mod email;
mod failback;
#[path = "../faults/mod.rs"]
mod faults;
mod fleet_selftest;
mod gray;
mod install;
mod kube_contract;
mod kube_faults;
mod logging;
mod loss;
mod notify;
mod objectives;
mod operations;
mod partitions;
mod probes;
mod readiness;
mod rig;
mod rights;
mod runbooks;
mod side_by_side;
mod state;
mod systemd;
mod witness;
