//! Integration tests that need a real server or process. `tests/fleet` provides the fixtures.

#![allow(clippy::disallowed_methods, reason = "fixtures write to their own Kubernetes cluster without a permit")]

mod actions;
mod audit;
mod backtest;
mod cli;
mod concurrent_services;
mod console;
mod dashboard;
mod data_loss;
mod deploy;
mod durability;
mod email;
mod failback;
#[path = "../faults/mod.rs"]
mod faults;
mod fixture;
mod fleet_selftest;
mod gray_failure;
mod install;
mod kube_contract;
mod kube_faults;
mod logging;
mod manual;
mod network_api;
mod notify;
mod objectives;
mod operations;
mod partitions;
mod permissions;
mod placement;
mod probes;
mod readiness;
mod run_guards;
mod runbooks;
mod state;
mod systemd;
mod two_way;
mod witness;
