//! The state that journal records replay to: the ledger, its incidents and runs, and their indexes.

mod abort;
mod cached_records;
pub mod compacted;
pub(crate) mod drill;
pub(crate) mod error;
pub mod grades;
pub mod grants;
pub(crate) mod id_counters;
pub mod incident;
pub mod index;
pub mod ledger;
pub(crate) mod moves;
pub mod outcome;
pub mod run;
pub(crate) mod tasks;
pub(crate) mod values;
