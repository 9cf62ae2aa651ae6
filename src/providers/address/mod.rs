//! Actions on server URLs that are stored in local files.

mod file;
mod settings;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use settings::{AddressRead, AddressSet};

actions! {
    /// Addresses in files of this host.
    AddressAction {
        /// Changes the host of the URL in a file.
        Set(AddressSet) = "address.set",
        /// Reads which server the URL in a file leads to.
        Read(AddressRead) = "address.read",
    }
}

/// Builds an `address.*` action.
pub(crate) fn build(action: AddressAction, _clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError> {
    match action {
        AddressAction::Set(params) => Ok(Box::new(file::Set { params })),
        AddressAction::Read(params) => Ok(Box::new(file::Read { params })),
    }
}
