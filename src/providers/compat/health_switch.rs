//! Former signatures of the health switches.

use std::path::Path;

use crate::health_switch::client::{self, Setting, SwitchError};

#[deprecated = "use the action `health_switch.set`"]
pub fn set(directory: &Path, name: &str, setting: &Setting) -> Result<(), SwitchError> {
    client::set(directory, name, setting)
}
