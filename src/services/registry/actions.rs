//! Any action: one of those of the services in the list.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::clients::Clients;
use crate::outside::redact::redact;
use crate::ports::AnyAction;
use crate::services::{Family, Kind, Needs, Parameters, with_actions};
use crate::settings::layers::Layers;
use crate::settings::path::Path;
use crate::settings::report::Report;
use kernel::model::{ActionKind, ActionSpec, Syntax, WrongValue};

/// Declares an action as one of a service, and what follows from the list of them.
macro_rules! action {
    ({} $( $key:ident: $family:ident($actions:ident), )+) => {
        /// An action. In the file: `rds.promote_read_replica = { … }`.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
        #[serde(rename_all = "snake_case")]
        #[allow(missing_docs, reason = "each family says at its own place what it is")]
        pub enum ActionConfig {
            $( $family(crate::services::$key::$actions), )+
        }

        /// The kinds of all actions, by family.
        pub static KINDS: LazyLock<Vec<&'static Kind>> =
            LazyLock::new(|| [$( <crate::services::$key::$actions>::KINDS, )+].into_iter().flatten().collect());

        /// The families, as keys of a step.
        pub const FAMILIES: &[&str] = &[$( stringify!($key), )+];

        impl ActionConfig {
            /// `family.verb`, as in the file.
            pub fn kind(&self) -> ActionKind {
                ActionKind::new(match self {
                    $( Self::$family(action) => action.kind(), )+
                })
            }

            /// What its parameters tell.
            pub fn parameters(&self) -> &dyn Parameters {
                match self {
                    $( Self::$family(action) => action.parameters(), )+
                }
            }

            /// The same, to fill in what follows from the rest of the file.
            pub fn parameters_mut(&mut self) -> &mut dyn Parameters {
                match self {
                    $( Self::$family(action) => action.parameters_mut(), )+
                }
            }

            /// What it needs in order to work.
            pub fn needs(&self) -> Needs {
                match self {
                    $( Self::$family(action) => action.needs(), )+
                }
            }

            /// What carries it out.
            ///
            /// # Errors
            /// Where its parameters contradict each other.
            pub fn build(self, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
                match self {
                    $( Self::$family(action) => crate::services::$key::build(action, clients), )+
                }
            }
        }
    };
}

with_actions!(action!);

/// The kind of this name.
pub fn kind_of(name: &str) -> Option<&'static Kind> {
    KINDS.iter().find(|kind| kind.name == name).copied()
}

/// Does an action of this kind work on something in the region that it calls?
pub fn is_regional(kind: &ActionKind) -> bool {
    kind_of(kind.as_str()).is_some_and(|kind| kind.regional)
}

/// The families whose actions call AWS.
pub static OF_AWS: LazyLock<BTreeSet<&'static str>> = LazyLock::new(|| {
    let theirs = KINDS.iter().filter(|kind| (kind.calls_aws)());
    theirs.filter_map(|kind| Some(kind.name.split_once('.')?.0)).collect()
});

impl ActionConfig {
    /// The specification that a plan holds.
    ///
    /// # Errors
    /// One line, where the parameters cannot be written as JSON (a path that is not UTF-8).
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

    /// The parameters that are messages, from the root of the specification's parameters.
    fn message_pointers(&self) -> Vec<String> {
        let at: String = self.kind().as_str().split('.').map(|part| format!("/{part}")).collect();
        self.parameters().messages().iter().map(|pointer| format!("{at}{pointer}")).collect()
    }

    /// By which rules the text at a place of the specification's parameters is read.
    pub fn syntax_at(&self, pointer: &str) -> Option<Syntax> {
        let at: String = self.kind().as_str().split('.').map(|part| format!("/{part}")).collect();
        self.parameters().syntax(pointer.strip_prefix(&at)?)
    }

    /// The action of a specification.
    ///
    /// # Errors
    /// One line, where the parameters are those of another version of this program.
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

    /// What [`Self::check`] would call an error if it stood in the file. Looks at no file that it names.
    pub fn errors(&self) -> Vec<WrongValue> {
        let layers = Layers::default();
        let mut report = Report::new(&layers, false);
        self.check(&Path::default(), &mut report);
        let told = |(at, what, fix): (&Path, &str, &str)| {
            let fix = if fix.is_empty() { String::new() } else { format!("; {fix}") };
            WrongValue { pointer: at.pointer(), why: redact(&format!("{what}{fix}"), &[]) }
        };
        report.errors().map(told).collect()
    }

    /// Tells what is wrong with its parameters; `step` is the path of its step.
    pub fn check(&self, step: &Path, report: &mut Report<'_>) {
        let at = self.kind().as_str().split('.').fold(step.clone(), |path, part| path.key(part));
        self.parameters().check(&at, report);
    }
}

#[cfg(test)]
mod tests;
