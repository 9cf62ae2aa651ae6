//! The Route 53 actions.

mod batches;
mod policies;
mod upsert;
