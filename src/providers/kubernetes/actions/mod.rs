//! The `kubernetes.*` actions other than scaling.

pub mod apply;
pub mod cordon;
pub mod create_job;
pub mod delete_pods;
pub mod manifests;
pub mod ready;
pub mod restart;
pub mod rollout_undo;
pub mod secret;
pub mod set_env;
pub(super) mod suspend;
pub mod wait;
