//! The trait of an action, or of further keys of one, that no released enum holds.

use std::sync::Arc;

use crate::sdk::clients::Clients;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::traits::{AnyAction, ParameterError};
use crate::{Parameters, Requirements};
use model::Syntax;

/// The parameters of an action in `registry::added`.
pub(crate) trait AddedAction: Send + Sync {
    /// Returns `self`, or the released parameters if the added keys change none of their answers.
    fn parameters(&self) -> &dyn Parameters;

    fn parameters_mut(&mut self) -> &mut dyn Parameters;

    /// Returns the permissions and servers that the action requires.
    fn needs(&self) -> Requirements;

    /// Validates the keys that [`Self::parameters`] does not know.
    fn check_added_keys(&self, _at: &Path, _report: &mut Report<'_>) {}

    /// See [`Parameters::syntax`].
    fn syntax_at(&self, pointer: &str) -> Option<Syntax> {
        self.parameters().syntax(pointer)
    }

    fn build(&self, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, ParameterError>;
}

/// Implements [`AddedAction`] for the parameters of a new action, which is a struct of `params` and `clients`.
macro_rules! added_action {
    ($parameters:ty => $action:ident) => {
        impl $crate::sdk::action::added::AddedAction for $parameters {
            fn parameters(&self) -> &dyn $crate::Parameters {
                self
            }

            fn parameters_mut(&mut self) -> &mut dyn $crate::Parameters {
                self
            }

            fn needs(&self) -> $crate::Requirements {
                $crate::Requirements::for_parameters(self, $crate::Parameters::region(self).as_deref())
            }

            fn build(
                &self,
                clients: std::sync::Arc<$crate::sdk::clients::Clients>,
            ) -> Result<Box<dyn $crate::sdk::traits::AnyAction>, $crate::sdk::traits::ParameterError> {
                Ok(Box::new($action { params: self.clone(), clients }))
            }
        }
    };
}

pub(crate) use added_action;
