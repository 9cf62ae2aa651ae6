//! Carries out the decisions about a service with several regions: it starts and ends their runs, and sends their pages.
//!
//! Nothing here reads a probe (`tests/architecture`). It gets the assessment, and the operations that `decide` has prepared.

mod act;
pub(crate) mod ending;
pub(crate) mod gather;
pub(crate) mod kept_target;
pub(crate) mod paging;
pub(crate) mod schedule;
pub(crate) mod supervise;
pub(crate) mod switchover;
