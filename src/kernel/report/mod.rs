//! Reports and views derived from the journal.

pub(crate) mod chart;
pub(crate) mod coded;
pub(crate) mod hindsight;
pub mod incident;
pub mod known;
pub mod matrix;
pub mod protection;
pub mod readiness;
pub(crate) mod scope;
pub mod scorecard;
pub mod slo;
pub mod view;
pub(crate) mod view_members;
pub(crate) mod view_people;
