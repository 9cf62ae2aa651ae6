//! Provider-independent DNS actions and probes.

pub(crate) mod probe;
mod probe_settings;
mod record;
pub(crate) mod sentinel;
pub(crate) mod settings;
mod update;
mod verify;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::AnyAction;

pub use probe_settings::{DnsProbe, DnsRecordType};
pub use record::RouteRecordType;
pub use settings::{DnsKeyAlgorithm, DnsUpdate, DnsVerify};

actions! {
    /// The domain name system, whoever runs the zone.
    DnsAction {
        /// Waits until all DNS servers give the expected answer.
        Verify(DnsVerify) = "dns.verify",
        /// Changes a DNS record with a signed dynamic update.
        Update(DnsUpdate) = "dns.update",
    }
}

/// Builds a DNS action.
pub fn build(action: DnsAction, _clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
    match action {
        DnsAction::Verify(params) => verify::Verify::new(params).map(|action| Box::new(action) as _),
        DnsAction::Update(params) => update::Update::new(params).map(|action| Box::new(action) as _),
    }
}
