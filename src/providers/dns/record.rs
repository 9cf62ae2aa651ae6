//! Record types common to all DNS providers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The types of a record that traffic follows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum RouteRecordType {
    /// IPv4 address, or an alias.
    #[default]
    A,
    /// IPv6 address, or an alias.
    Aaaa,
    /// Another name.
    Cname,
}

impl RouteRecordType {
    /// Returns the type's name in DNS.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::A => "A",
            Self::Aaaa => "AAAA",
            Self::Cname => "CNAME",
        }
    }
}
