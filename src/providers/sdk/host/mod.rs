//! Files and child processes on the host of the daemon.

pub(crate) mod disk;
mod environment;
pub mod jobs;
pub mod private_file;
pub mod process;
pub(crate) mod saved_file;
pub(crate) mod watched_files;
