//! `sdk::config::layers`, which held both the sources of a configuration and their loader.

pub use crate::loader::{PREFIX, is_root_key, parse};
pub use crate::sdk::config::sources::{EMBEDDED_NAME, Layer, Layers, Location, Node, SyntaxError, Variable};

#[doc(hidden)]
impl Layers {
    #[deprecated = "use `loader::add_environment`"]
    pub fn add_environment(&mut self, environment: &std::collections::BTreeMap<String, String>) {
        crate::loader::add_environment(self, environment);
    }
    #[deprecated = "use `loader::add_environment`"]
    pub fn take_environment(&mut self, environment: &std::collections::BTreeMap<String, String>) {
        crate::loader::add_environment(self, environment);
    }
    #[deprecated = "use `loader::merge`"]
    pub fn merge(&self) -> Result<serde_json::Value, config::ConfigError> {
        crate::loader::merge(self)
    }
}
