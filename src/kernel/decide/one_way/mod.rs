//! Where the service of a one-way scenario runs, and whether it may move back.
//!
//! A *one-way* scenario is written by hand, without `from` and `to`. Any other is a `Direction`, for which `placement`
//! decides. A one-way service has no stored roles: it is at home until a failover is done, and again after a failback.
//!
//! | question | module |
//! |---|---|
//! | Has the service moved? | `location` |
//! | Is the side that it moved to down? | `new_side` |
//! | May a primary that has returned be fenced? | `old_primary` |
//! | Is a plan a failback, and what would it lose? | `failback` |
//! | May the failback start? | `failback_checks` |
//!
//! `plan::failover_target` adds a *watcher* for each such scenario: a scenario without a plan, whose condition is the
//! failure of the new side. `run::one_way` starts the runs that need no operator.

pub(crate) mod failback;
pub(crate) mod failback_checks;
pub(crate) mod location;
pub(crate) mod new_side;
pub(crate) mod old_primary;
