//! The roles of the databases in `[targets]`: which server has each, and how steps use and change that.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::reference::{Reference, format_value};
use crate::ids::{ServiceName, StepName, TargetRole};

/// The role of the server that accepts writes.
pub const PRIMARY: &str = "primary";

/// Returns the role whose address is the active region of a service. No target has a name that begins with `@`.
#[doc(hidden)]
pub fn region_role(service: &str) -> TargetRole {
    format!("@{service}").into()
}

/// The server that has a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Assignment {
    /// The address that the configuration gives the role. The assignment ends when that is edited.
    pub configured: String,
    /// `host` or `host:port`.
    pub address: String,
    /// The server's region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
}

/// The server of each role.
pub type Assignments = BTreeMap<TargetRole, Assignment>;

/// A role and a server, in a plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RoleServer {
    pub role: TargetRole,
    /// See [`Assignment::configured`].
    pub configured: String,
    /// `host` or `host:port`, or a reference to a parameter or an output.
    pub address: Value,
    /// The server's region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
}

/// The roles that a step names and changes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StepRoles {
    /// The roles that its parameters depend on, with the servers that they have when the plan starts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uses: Vec<RoleServer>,
    /// The earlier steps whose changes of roles its parameters assume.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub assumes: Vec<StepName>,
    /// The servers that have these roles once the step is done.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub assigns: Vec<RoleServer>,
    /// True if the step exchanges two roles, and the plan or its scenario does not work in the other direction.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub one_way: bool,
}

impl RoleServer {
    /// Returns the service if this is its [`region_role`].
    #[doc(hidden)]
    pub fn followed_service(&self) -> Option<ServiceName> {
        self.role.as_str().strip_prefix('@').map(Into::into)
    }

    /// True if the role is that of a primary.
    pub fn is_primary(&self) -> bool {
        self.role.as_str().rsplit('.').next() == Some(PRIMARY)
    }
}

impl StepRoles {
    /// True if the step neither names nor changes a role.
    pub fn is_empty(&self) -> bool {
        self.uses.is_empty() && self.assigns.is_empty()
    }

    /// True if the step was loaded for the active region of this service.
    #[doc(hidden)]
    pub fn follows(&self, service: &ServiceName) -> bool {
        self.uses.iter().any(|used| used.followed_service().as_ref() == Some(service))
    }

    /// True if the step makes another server a primary.
    pub fn moves_primary(&self) -> bool {
        self.assigns.iter().any(RoleServer::is_primary)
    }

    /// Describes the changes in one line.
    pub fn describe(&self) -> String {
        let describe = |server: &RoleServer| {
            let reference = Reference::from_value(&server.address).map(|reference| reference.to_string());
            format!("{} becomes {}", reference.unwrap_or_else(|| format_value(&server.address)), server.role)
        };
        self.assigns.iter().map(describe).collect::<Vec<_>>().join(", ")
    }
}

/// Splits `host` or `host:port`. Returns `None` for any other text.
pub fn split_address(address: &str) -> Option<(&str, Option<u16>)> {
    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if !address.ends_with(']') => {
            (host, Some(port.parse::<u16>().ok().filter(|port| *port > 0)?))
        }
        _ => (address, None),
    };
    let is_valid = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(ipv6) => ipv6.contains(':') && ipv6.chars().all(|c| c.is_ascii_hexdigit() || ":.".contains(c)),
        None => {
            host.starts_with(|c: char| c.is_ascii_alphanumeric())
                && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        }
    };
    (is_valid && host.len() <= 253).then_some((host, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_is_a_host_with_an_optional_port() {
        assert_eq!(split_address("db.example"), Some(("db.example", None)));
        assert_eq!(split_address("10.0.0.7:5433"), Some(("10.0.0.7", Some(5433))));
        assert_eq!(split_address("[::1]"), Some(("[::1]", None)));
        assert_eq!(split_address("[::1]:6379"), Some(("[::1]", Some(6379))));
        for invalid in ["", ":1", "db:", "db:0", "db:99999", "a,b", "u@db", "db/x", "-h", "::1", "postgres://db"] {
            assert_eq!(split_address(invalid), None, "{invalid}");
        }
    }
}
