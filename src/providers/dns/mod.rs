//! Provider-independent DNS actions and probes.

mod part;
pub(crate) mod probe;
mod probe_settings;
mod record;
mod router;
pub(crate) mod sentinel;
pub(crate) mod settings;
pub(crate) mod update;
mod verify;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use part::DnsPart;
pub use probe_settings::DnsProbe;
pub use record::{DnsRecordType, RouteRecordType};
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
pub(crate) fn build(action: DnsAction, _clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
    Ok(match action {
        DnsAction::Verify(params) => Box::new(verify::Verify::new(params)?),
        DnsAction::Update(params) => Box::new(update::Update::new(params)?),
    })
}
