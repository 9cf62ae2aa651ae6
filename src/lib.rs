//! `failoverd` watches a primary region, decides by quorum and by the owner's recovery objectives,
//! and carries out the disaster-recovery plan.
//!
//! ```text
//! probe attempt ─Observation→ detector ─Vote→ quorum ─Verdict→ scenario ─Incident→ policy ─Decision→ run ─Call→ action
//!    ▲ other vantages' votes ────────────────┘                                                        ▲ Outcome ──┘
//!                                     journal ◄── every record                      notices, metrics ◄── effects
//! ```
//! Everything that decides is [`kernel::Brain`]: events and `now` go in, effects come out. The daemon drives
//! it with real time, the simulator with virtual time and seeded faults.
//!
//! Each folder imports only `kernel` and what stands above it (`tests/architecture.rs`):
//!
//! | folder | what lives there |
//! |---|---|
//! | [`outside`] | texts from outside: without secrets, and nothing but text wherever they are shown |
//! | [`ports`] | how effects leave, and how the outside is seen: the traits |
//! | [`settings`] | where a setting stands, what is wrong with it, secrets by reference |
//! | [`clients`] | connections, credentials, TLS, rate limits of outside services |
//! | [`probing`] | when targets are looked at, and whose fault a failure is |
//! | [`services`] | one folder for each outside service: its parameters, actions and probes |
//! | [`notify`] | routes to people |
//! | [`discovery`] | what is there already, for a first configuration |
//! | [`config`] | from text to checked settings |
//! | [`state`] | the journal on disk, or in etcd |
//! | [`rights`] | what a configuration has to be permitted |
//! | [`readiness`] | could the plans be carried out now? |
//! | [`backtest`] | decisions over recorded history |
//! | [`reports`] | the report on an incident as a document |
//! | [`control`] | socket, HTTP API, who may do what, metrics |
//! | [`vantage`] | votes between daemons and witnesses |
//! | [`console`] | the pages for people, signed links, and the API over the network |
//! | [`daemon`] | the loop that wires all of it |
//! | [`cli`] | the verbs |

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
