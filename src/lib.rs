//! `failoverd` watches a primary region, decides by quorum and by the owner's recovery objectives, and executes the
//! disaster-recovery plan.
//!
//! ```text
//! probe attempt ─Observation→ detector ─Vote→ quorum ─Verdict→ scenario ─Incident→ policy ─Decision→ run ─Call→ action
//!    ▲ other vantages' votes ────────────────┘                                                        ▲ Outcome ──┘
//!                                     journal ◄── every record                      notices, metrics ◄── effects
//! ```
//! All decisions are made by [`kernel::Engine`]: events and `now` go in, effects come out. The daemon drives it with
//! real time, the simulator with virtual time and seeded faults.
//!
//! External systems are in the [`providers`] crate. Each module here imports only `kernel`, `providers` and the modules
//! listed above it (`tests/architecture`):
//!
//! | module | contents |
//! |---|---|
//! | `sync` | locking that ignores poisoning |
//! | [`config`] | configuration parsing and validation |
//! | [`store`] | the journal, on disk or in etcd |
//! | [`permissions`] | the permissions that a configuration requires |
//! | [`diff`] | the effects of a change of the configuration |
//! | [`readiness`] | checks that the plans could be executed now |
//! | [`backtest`] | decisions over recorded history |
//! | [`report`] | incident reports |
//! | [`metrics`] | Prometheus metrics |
//! | [`api`] | control socket, HTTP API, authorization and health endpoints |
//! | [`vantage`] | vote exchange between daemons and witnesses |
//! | [`console`] | web console, signed links and the API over the network |
//! | [`daemon`] | the event loop that connects these modules |
//! | `simulation` | tests of a configuration in virtual time |
//! | [`agent`] | `failoverd agent`, on a PostgreSQL machine |
//! | [`cli`] | subcommands |

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]

pub mod agent;
pub mod api;
pub mod backtest;
pub mod cli;
pub mod config;
pub mod console;
pub mod daemon;
pub mod diff;
#[doc(hidden)]
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod metrics;
pub mod permissions;
pub mod readiness;
pub mod report;
mod simulation;
pub mod store;
mod sync;
pub mod vantage;

mod compat;
#[doc(hidden)]
pub use compat::*;
#[doc(hidden)]
pub use simulation::stepwise::Stepwise;
