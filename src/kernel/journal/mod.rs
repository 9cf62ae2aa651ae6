//! The state that journal records replay to, and the rules for who may append the next record.

pub mod adopt;
pub(crate) mod book;
pub mod campaign;
pub(crate) mod drills;
pub mod evidence;
pub(crate) mod falls;
pub mod grades;
pub mod grants;
pub mod incident;
pub mod index;
pub mod kept;
pub mod lease;
pub mod ledger;
pub(crate) mod moves;
pub(crate) mod numbers;
pub mod outcome;
pub mod peers;
pub mod restore;
pub mod run;
pub(crate) mod telling;
pub(crate) mod times;
pub mod told;
