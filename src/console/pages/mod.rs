//! The handlers of the console's pages: the live pages, their forms, and the pages of records.

pub(super) mod forms;
pub(super) mod live;
pub(super) mod on_call;
mod patch;
pub(super) mod records;
