//! Actions on server URLs that are stored in local files.

mod file;
mod settings;

use std::sync::Arc;

use crate::sdk::action::family::actions;
use crate::sdk::clients::Clients;
use crate::sdk::traits::{AnyAction, ParameterError};

pub use settings::{AddressRead, AddressSet};

actions! {
    /// Actions on server URLs that are stored in local files.
    AddressAction {
        /// Changes the host of the URL in a file.
        Set(AddressSet) = "address.set",
        /// Reads the server address from the URL in a file.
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
