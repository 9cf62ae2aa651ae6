//! The action of a step, of any kind, released or added.

use std::sync::Arc;

use serde_json::{Value, json};

use super::actions::{ActionConfig, family_of};
use super::added::ADDED;
use super::added::rows::AnyActionTable;
use crate::sdk::clients::Clients;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::sources::Layers;
use crate::sdk::part::ParseError;
use crate::sdk::sanitize::redact::redact;
use crate::sdk::traits::AnyAction;
use crate::{Parameters, Requirements};
use model::{ActionKind, ActionSpec, InvalidValue, Syntax};

/// An action with its parameters. Its methods are those of [`ActionConfig`].
#[doc(hidden)]
pub struct StepAction(Table);

enum Table {
    Released(Box<ActionConfig>),
    Added(&'static str, Box<dyn AnyActionTable>),
}

impl From<ActionConfig> for StepAction {
    fn from(action: ActionConfig) -> Self {
        Self(Table::Released(Box::new(action)))
    }
}

#[doc(hidden)]
impl StepAction {
    /// Joins the `released` actions of a step with those in its `additions`. Returns each with its family.
    pub fn all(released: Vec<(&'static str, ActionConfig)>, additions: &Value) -> Vec<(&'static str, Self)> {
        let mut actions: Vec<(&str, Self)> =
            released.into_iter().map(|(family, action)| (family, action.into())).collect();
        for added in Self::added(additions).flatten() {
            if let Table::Added(kind, _) = added.0 {
                actions.retain(|(_, action)| action.kind().as_str() != kind);
                actions.push((family_of(kind), added));
            }
        }
        actions
    }

    /// Parses the actions of a step that no released type can hold.
    fn added(step: &Value) -> impl Iterator<Item = Result<Self, ParseError>> {
        ADDED.actions.iter().filter_map(|row| {
            let parsed = (row.parse)(row.addition.find(step)?);
            Some(parsed.map(|table| Self(Table::Added(row.addition.name, table))))
        })
    }

    /// Returns the action without its added keys.
    ///
    /// # Errors
    /// Returns a one-line reason if its kind is not a released one.
    pub fn into_released(self) -> Result<ActionConfig, String> {
        if let Table::Released(action) = self.0 {
            return Ok(*action);
        }
        let mut step = self.to_json().map_err(|error| error.to_string())?;
        for row in &ADDED.actions {
            row.addition.take(&mut step);
        }
        serde_path_to_error::deserialize(&step).map_err(|_| format!("{} is not part of the Rust API", self.kind()))
    }

    /// Returns the action for a change in place, if nothing in it is added.
    pub fn released_mut(&mut self) -> Option<&mut ActionConfig> {
        match &mut self.0 {
            Table::Released(action) => Some(action),
            Table::Added(..) => None,
        }
    }

    pub fn kind(&self) -> ActionKind {
        match &self.0 {
            Table::Released(action) => action.kind(),
            Table::Added(kind, _) => ActionKind::new(*kind),
        }
    }

    pub fn parameters(&self) -> &dyn Parameters {
        match &self.0 {
            Table::Released(action) => action.parameters(),
            Table::Added(_, table) => table.parameters(),
        }
    }

    pub fn parameters_mut(&mut self) -> &mut dyn Parameters {
        match &mut self.0 {
            Table::Released(action) => action.parameters_mut(),
            Table::Added(_, table) => table.parameters_mut(),
        }
    }

    pub fn needs(&self) -> Requirements {
        match &self.0 {
            Table::Released(action) => action.needs(),
            Table::Added(_, table) => table.needs(),
        }
    }

    pub fn build(self, clients: Arc<Clients>) -> Result<Box<dyn AnyAction>, String> {
        match self.0 {
            Table::Released(action) => action.build(clients),
            Table::Added(_, table) => table.build(clients).map_err(|error| error.to_string()),
        }
    }

    pub fn validate(&self, step: &Path, report: &mut Report<'_>) {
        match &self.0 {
            Table::Released(action) => action.validate(step, report),
            Table::Added(kind, table) => {
                let at = kind.split('.').fold(step.clone(), |path, key| path.key(key));
                table.parameters().check(&at, report);
                table.check_added_keys(&at, report);
            }
        }
    }

    /// Returns `{ FAMILY: { VERB: PARAMETERS } }`.
    fn to_json(&self) -> serde_json::Result<Value> {
        match &self.0 {
            Table::Released(action) => serde_json::to_value(action),
            Table::Added(kind, table) => {
                Ok(kind.rsplit('.').fold(table.to_json()?, |inner, key| json!({ key: inner })))
            }
        }
    }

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
            params: self.to_json().map_err(|error| error.to_string())?,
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
        let pointer = pointer.strip_prefix(&prefix)?;
        match &self.0 {
            Table::Released(action) => action.parameters().syntax(pointer),
            Table::Added(_, table) => table.syntax_at(pointer),
        }
    }

    /// Parses the action from a specification.
    ///
    /// # Errors
    /// Returns a one-line reason if the parameters come from another version of failoverd.
    pub fn from_spec(spec: &ActionSpec) -> Result<Self, String> {
        let released = || serde_path_to_error::deserialize::<_, ActionConfig>(&spec.params).map(Self::from);
        let action = Self::added(&spec.params).next().unwrap_or_else(released).map_err(|error| {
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
}

impl ActionConfig {
    /// Converts the action to the specification that a plan stores.
    ///
    /// # Errors
    /// Returns a one-line reason if the parameters cannot be serialized as JSON, such as a path that is not UTF-8.
    pub fn to_spec(&self) -> Result<ActionSpec, String> {
        StepAction::from(self.clone()).to_spec()
    }

    /// Returns the syntax of the string at `pointer` in the specification's parameters.
    pub fn syntax_at(&self, pointer: &str) -> Option<Syntax> {
        StepAction::from(self.clone()).syntax_at(pointer)
    }

    /// Parses the action from a specification. Keys that its type lacks are left out.
    ///
    /// # Errors
    /// Returns a one-line reason if the parameters come from another version of failoverd.
    pub fn from_spec(spec: &ActionSpec) -> Result<Self, String> {
        StepAction::from_spec(spec)?.into_released()
    }

    /// Returns the errors that [`Self::validate`] would report, without inspecting any referenced file.
    pub fn errors(&self) -> Vec<InvalidValue> {
        StepAction::from(self.clone()).errors()
    }
}
