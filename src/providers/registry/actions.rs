//! The released actions as one enum, and the metadata of all actions. A new action is a row of `added`.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::added::ADDED;
use crate::sdk::action::server_use::ServerUse;
use crate::sdk::clients::Clients;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::traits::AnyAction;
use crate::{Family, Kind, Parameters, Requirements, with_actions};
use model::ActionKind;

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
        pub static KINDS: LazyLock<Vec<&'static Kind>> = LazyLock::new(|| {
            let mut kinds: Vec<&Kind> = [$( <$actions>::KINDS, )+].into_iter().flatten().collect();
            kinds.extend(ADDED.actions.iter().flat_map(|row| &row.kind));
            kinds.sort_by_key(|kind| action_families().iter().position(|family| *family == family_of(kind.name)));
            kinds
        });

        /// Returns what the actions of a kind do with their server.
        #[doc(hidden)]
        pub fn server_uses(kind: &str) -> &'static [ServerUse] {
            let released = [$( <$actions>::SERVER_USES, )+].into_iter().flatten().copied();
            let added = ADDED.actions.iter().map(|row| (row.addition.name, row.server_uses));
            released.chain(added).find(|(name, _)| *name == kind).map_or(&[], |(_, uses)| uses)
        }

        /// The names of the families in [`ActionConfig`], as used for keys in a step.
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

pub(super) fn family_of(kind: &str) -> &str {
    kind.split_once('.').map_or(kind, |(family, _)| family)
}

/// Returns the names of all families, as used for keys in a step.
#[doc(hidden)]
pub fn action_families() -> &'static [&'static str] {
    static ALL: LazyLock<Vec<&str>> = LazyLock::new(|| {
        let added: BTreeSet<&str> = ADDED.actions.iter().map(|row| family_of(row.addition.name)).collect();
        FAMILIES.iter().copied().chain(added.into_iter().filter(|family| !FAMILIES.contains(family))).collect()
    });
    &ALL
}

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
    aws_kinds.map(|kind| family_of(kind.name)).collect()
});

impl ActionConfig {
    /// Validates the parameters of the step at the path `step`.
    pub fn validate(&self, step: &Path, report: &mut Report<'_>) {
        let params_path = self.kind().as_str().split('.').fold(step.clone(), |path, part| path.key(part));
        self.parameters().check(&params_path, report);
    }
}

#[cfg(test)]
mod tests;
