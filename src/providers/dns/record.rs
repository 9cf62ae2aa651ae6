//! Record types common to all DNS providers.

use hickory_resolver::proto::rr::RecordType;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::readiness::left_behind;
use model::Finding;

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
    /// Returns the type of the address record for the other IP version.
    pub(crate) fn other_version(self) -> Option<Self> {
        match self {
            Self::A => Some(Self::Aaaa),
            Self::Aaaa => Some(Self::A),
            Self::Cname => None,
        }
    }

    /// Returns the finding for a record of this type that no step moves.
    pub(crate) fn left_behind(self, name: &str) -> Finding {
        let fix = format!("declare a second part with `record = \"{}\"`", self.as_str());
        left_behind(name, &format!("its {} record", self.as_str()), &fix)
    }

    /// Returns the type's name in DNS.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::A => "A",
            Self::Aaaa => "AAAA",
            Self::Cname => "CNAME",
        }
    }
}

impl From<RouteRecordType> for RecordType {
    fn from(record: RouteRecordType) -> Self {
        match record {
            RouteRecordType::A => Self::A,
            RouteRecordType::Aaaa => Self::AAAA,
            RouteRecordType::Cname => Self::CNAME,
        }
    }
}

/// The DNS record types that can be asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum DnsRecordType {
    /// IPv4 address.
    #[default]
    A,
    /// IPv6 address.
    Aaaa,
    /// Alias.
    Cname,
    /// Text.
    Txt,
    /// Mail exchanger.
    Mx,
    /// Name server.
    Ns,
    /// Start of authority.
    Soa,
    /// Service.
    Srv,
}

impl From<DnsRecordType> for RecordType {
    fn from(record: DnsRecordType) -> Self {
        match record {
            DnsRecordType::A => Self::A,
            DnsRecordType::Aaaa => Self::AAAA,
            DnsRecordType::Cname => Self::CNAME,
            DnsRecordType::Txt => Self::TXT,
            DnsRecordType::Mx => Self::MX,
            DnsRecordType::Ns => Self::NS,
            DnsRecordType::Soa => Self::SOA,
            DnsRecordType::Srv => Self::SRV,
        }
    }
}
