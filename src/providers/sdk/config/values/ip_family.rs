//! The version of the Internet Protocol that a connection uses.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A version of the Internet Protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema, strum::Display)]
#[serde(rename_all = "lowercase")]
pub enum IpFamily {
    /// IPv4 only.
    #[strum(to_string = "IPv4")]
    Ipv4,
    /// IPv6 only.
    #[strum(to_string = "IPv6")]
    Ipv6,
}

impl IpFamily {
    /// Returns true if `address` is of this family.
    pub fn contains(self, address: IpAddr) -> bool {
        address.is_ipv4() == (self == Self::Ipv4)
    }
}
