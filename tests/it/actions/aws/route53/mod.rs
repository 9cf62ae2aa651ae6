//! The Route 53 actions.

mod batches;
mod load_balancer;
mod policies;
mod upsert;
