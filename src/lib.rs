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
//! Each module imports only `kernel` and the modules listed above it (`tests/architecture.rs`):
//!
//! | module | contents |
//! |---|---|
//! | [`providers::sdk::sanitize`] | redaction and sanitizing of external strings |
//! | [`providers::sdk::traits`] | traits for executing effects and observing external systems |
//! | [`providers::sdk::config`] | source locations, diagnostics and secret references |
//! | [`providers::sdk::clients`] | connections, credentials, TLS and rate limits for external services |
//! | [`providers::sdk::prober`] | probe scheduling and failure classification |
//! | [`validate`] | one directory per external service: its parameters, actions and probes |
//! | [`providers::notify`] | notification receivers |
//! | [`providers::discovery`] | discovery of existing resources, for a first configuration |
//! | [`config`] | configuration parsing and validation |
//! | [`store`] | the journal, on disk or in etcd |
//! | [`permissions`] | the permissions that a configuration requires |
//! | [`readiness`] | checks that the plans could be executed now |
//! | [`backtest`] | decisions over recorded history |
//! | [`report`] | incident reports |
//! | [`api`] | control socket, HTTP API, authorization and metrics |
//! | [`vantage`] | vote exchange between daemons and witnesses |
//! | [`console`] | web console, signed links and the API over the network |
//! | [`daemon`] | the event loop that connects these modules |
//! | [`cli`] | subcommands |

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod api;
pub mod backtest;
pub mod cli;
pub mod config;
pub mod console;
pub mod daemon;
#[doc(hidden)]
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;

pub mod permissions;
pub mod readiness;
pub mod report;
pub mod store;
pub mod vantage;

mod compat;
#[doc(hidden)]
pub use compat::*;
