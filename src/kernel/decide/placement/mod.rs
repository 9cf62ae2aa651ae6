//! Where a service runs, and what follows from that: the placement, the evidence for it, and the table of moves.

pub(crate) mod choices;
pub(crate) mod conflict;
pub(crate) mod control;
pub(crate) mod lineage;
pub(crate) mod next_move;
pub(crate) mod observe;
pub(crate) mod own_fence;
pub(crate) mod record;
pub(crate) mod state;

#[cfg(test)]
mod tests;
