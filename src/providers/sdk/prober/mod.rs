//! Connects probes to their targets, and attributes failures.
//!
//! This module has the code that all probe kinds share. Each kind is in its provider's folder; the kernel interprets
//! observations (rise and fall, quorum, incidents).
//!
//! Rules for every probe kind:
//! - Down is a statement about the target. A local failure is Unknown ([`classify`]).
//! - A cause's detail never contains a URL, a header or a password (S14).
//! - Secrets are read again for each new connection, so that rotation takes effect.
//! - Bodies, headers, rows, addresses and attempts all have explicit limits.

pub mod all_addresses;
mod attempt;
pub mod classify;
pub mod connection_cache;
mod context;
pub mod dial;
pub(crate) mod distance;
pub(crate) mod epoch_cache;
mod evaluate;
pub mod marks;
mod prerequisites;
pub(crate) mod recheck;
pub(crate) mod replay_meter;
pub mod resolver;
pub mod stage;
pub(crate) mod storage_watch;
pub mod tls;

pub use attempt::{TimeLimit, run_attempt};
pub(crate) use attempt::{TimedAttempt, run_timed};
pub use context::{ProbeBuildError, ProbeClients, ProbeContext};
pub use evaluate::{check_age, check_role};
pub(crate) use evaluate::{observation_of, observation_with_facts};
pub(crate) use prerequisites::wait_for_budget;
pub use prerequisites::{read_secret, read_server_name, wait_for_rate_limit};

#[allow(deprecated, reason = "the released paths")]
pub use crate::compat::probe::{attempt, to_observation, with_facts};

// Its path in earlier releases.
#[doc(hidden)]
pub use crate::scheduler as runner;

// Its path in earlier releases.
#[doc(hidden)]
pub use crate::aws::probe_client as aws_client;
