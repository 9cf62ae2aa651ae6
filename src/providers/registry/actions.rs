//! The configuration of any action, across all providers.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::sdk::action::server_use::ServerUse;
use crate::sdk::clients::Clients;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::sources::Layers;
use crate::sdk::sanitize::redact::redact;
use crate::sdk::traits::AnyAction;
use crate::{Family, Kind, Parameters, Requirements, with_actions};
use kernel::model::{ActionKind, ActionSpec, InvalidValue, Syntax};

/// Declares the action enum and its dispatch methods from the list of providers.
macro_rules! action {
    ({} $( $key:ident: $family:ident($actions:ty), )+) => {
        /// An action. In the file: `rds.promote_read_replica = { … }`.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
        #[serde(rename_all = "snake_case")]
        #[allow(missing_docs, reason = "each family is documented at its own type")]
        pub enum ActionConfig {
            $( $family($actions), )+
        }

        /// All action kinds, ordered by family.
        pub static KINDS: LazyLock<Vec<&'static Kind>> =
            LazyLock::new(|| [$( <$actions>::KINDS, )+].into_iter().flatten().collect());

        /// Returns what the actions of a kind do with their server.
        #[doc(hidden)]
        pub fn server_uses(kind: &str) -> &'static [ServerUse] {
            let mut declared = [$( <$actions>::SERVER_USES, )+].into_iter().flatten();
            declared.find(|(name, _)| *name == kind).map_or(&[], |(_, uses)| uses)
        }

        /// The family names, as used for keys in a step.
        pub const FAMILIES: &[&str] = &[$( stringify!($key), )+];

        /// The `examples.toml` of each family.
        #[cfg(any(test, feature = "test-support"))]
        pub(super) const EXAMPLES: &[(&str, &str)] = &[$( (stringify!($key), <$actions>::EXAMPLES), )+];

        impl ActionConfig {
            /// Returns the name as spelled in the configuration: `family.verb`.
            pub fn kind(&self) -> ActionKind {
                ActionKind::new(match self {
                    $( Self::$family(action) => action.kind(), )+
                })
            }

            /// Returns the action's parameters.
            pub fn parameters(&self) -> &dyn Parameters {
                match self {
                    $( Self::$family(action) => action.parameters(), )+
                }
            }

            /// Returns the parameters for filling in values derived from the rest of the configuration.
            pub fn parameters_mut(&mut self) -> &mut dyn Parameters {
                match self {
                    $( Self::$family(action) => action.parameters_mut(), )+
                }
            }

            /// Returns the permissions and servers that the action requires.
            pub fn needs(&self) -> Requirements {
                match self {
                    $( Self::$family(action) => action.needs(), )+
                }
            }

            /// Builds the executable action.
            ///
            /// # Errors
            /// Fails if the parameters contradict each other.
            pub fn build(self, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
                let result = match self {
                    $( Self::$family(action) => action.build(clients), )+
                };
                result.map_err(|error| error.to_string())
            }
        }
    };
}

with_actions!(action!);

/// Returns the action kind called `name`.
pub fn find_kind(name: &str) -> Option<&'static Kind> {
    KINDS.iter().find(|kind| kind.name == name).copied()
}

/// Returns true if actions of this kind operate on a resource in the region that they call.
pub fn is_regional(kind: &ActionKind) -> bool {
    find_kind(kind.as_str()).is_some_and(|kind| kind.regional)
}

/// The families whose actions call AWS.
pub static AWS_FAMILIES: LazyLock<BTreeSet<&'static str>> = LazyLock::new(|| {
    let aws_kinds = KINDS.iter().filter(|kind| (kind.calls_aws)());
    aws_kinds.filter_map(|kind| Some(kind.name.split_once('.')?.0)).collect()
});

impl ActionConfig {
    /// Converts the action to the specification that a plan stores.
    ///
    /// # Errors
    /// Returns a one-line reason if the parameters cannot be serialized as JSON, such as a path that is not UTF-8.
    pub fn to_spec(&self) -> Result<ActionSpec, String> {
        let parameters = self.parameters();
        Ok(ActionSpec {
            kind: self.kind(),
            effect: parameters.effect(),
            repeat: parameters.repeat(),
            target: parameters.target(),
            service: parameters.service().map(Into::into),
            region: parameters.region().map(Into::into),
            estimate: parameters.estimate(),
            messages: self.message_pointers(),
            syntax: std::collections::BTreeMap::new(),
            makes: parameters.makes(),
            works: parameters.works(),
            in_place: parameters.within_region(),
            role: None,
            params: serde_json::to_value(self).map_err(|error| error.to_string())?,
        })
    }

    /// Returns pointers to the message parameters, relative to the root of the specification's parameters.
    fn message_pointers(&self) -> Vec<String> {
        let prefix: String = self.kind().as_str().split('.').map(|part| format!("/{part}")).collect();
        self.parameters().messages().iter().map(|pointer| format!("{prefix}{pointer}")).collect()
    }

    /// Returns the syntax of the string at `pointer` in the specification's parameters.
    pub fn syntax_at(&self, pointer: &str) -> Option<Syntax> {
        let prefix: String = self.kind().as_str().split('.').map(|part| format!("/{part}")).collect();
        self.parameters().syntax(pointer.strip_prefix(&prefix)?)
    }

    /// Parses the action from a specification.
    ///
    /// # Errors
    /// Returns a one-line reason if the parameters come from another version of failoverd.
    pub fn from_spec(spec: &ActionSpec) -> Result<Self, String> {
        let action: Self = serde_path_to_error::deserialize(&spec.params).map_err(|error| {
            format!("the parameters of {} cannot be read: {}: {}", spec.kind, error.path(), error.inner())
        })?;
        if action.kind() == spec.kind {
            Ok(action)
        } else {
            Err(format!("the step says {}, and its parameters are those of {}", spec.kind, action.kind()))
        }
    }

    /// Returns the errors that [`Self::validate`] would report, without inspecting any referenced file.
    pub fn errors(&self) -> Vec<InvalidValue> {
        let layers = Layers::default();
        let mut report = Report::new(&layers, false);
        self.validate(&Path::default(), &mut report);
        let to_invalid_value = |(path, message, fix): (&Path, &str, &str)| {
            let fix = if fix.is_empty() { String::new() } else { format!("; {fix}") };
            InvalidValue { pointer: path.pointer(), why: redact(&format!("{message}{fix}"), &[]) }
        };
        report.errors().map(to_invalid_value).collect()
    }

    /// Validates the parameters of the step at the path `step`.
    pub fn validate(&self, step: &Path, report: &mut Report<'_>) {
        let params_path = self.kind().as_str().split('.').fold(step.clone(), |path, part| path.key(part));
        self.parameters().check(&params_path, report);
    }
}

#[cfg(test)]
mod tests;
