//! The kinds of notification receiver, one file each, and the registry that builds them.

pub mod alertmanager;
pub mod email;
pub mod eventbridge;
pub mod jsm;
pub mod opsgenie;
pub mod pagerduty;
pub mod registry;
pub mod s3;
pub mod slack;
pub mod sns;
pub mod statuspage;
pub mod teams;
pub mod webhook;
