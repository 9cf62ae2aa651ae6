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
//! | [`outside`] | redaction and sanitizing of external strings |
//! | [`ports`] | traits for executing effects and observing external systems |
//! | [`settings`] | source locations, diagnostics and secret references |
//! | [`clients`] | connections, credentials, TLS and rate limits for external services |
//! | [`probing`] | probe scheduling and failure classification |
//! | [`validate`] | one directory per external service: its parameters, actions and probes |
//! | [`notify`] | notification receivers |
//! | [`discovery`] | discovery of existing resources, for a first configuration |
//! | [`config`] | configuration parsing and validation |
//! | [`state`] | the journal, on disk or in etcd |
//! | [`rights`] | the permissions that a configuration requires |
//! | [`readiness`] | checks that the plans could be executed now |
//! | [`backtest`] | decisions over recorded history |
//! | [`reports`] | incident reports |
//! | [`control`] | control socket, HTTP API, authorization and metrics |
//! | [`vantage`] | vote exchange between daemons and witnesses |
//! | [`console`] | web console, signed links and the API over the network |
//! | [`daemon`] | the event loop that connects these modules |
//! | [`cli`] | subcommands |

#![warn(missing_docs)]

pub mod backtest;
pub mod cli;
pub mod clients;
pub mod config;
pub mod console;
pub mod control;
pub mod daemon;
pub mod discovery;
#[doc(hidden)]
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod notify;
pub mod outside;
pub mod ports;

pub mod probing;
pub mod readiness;
pub mod reports;
pub mod rights;
pub mod services;
pub mod settings;
pub mod state;
pub mod vantage;
