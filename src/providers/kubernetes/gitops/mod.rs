//! Predicts whether Argo CD or Flux would revert a change.

pub(super) mod argo_cd;
pub(crate) mod deploys;
pub(super) mod drift;
mod flux;
mod owners;
pub(crate) mod reconciler;
