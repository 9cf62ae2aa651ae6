//! A plan's parameters, and the binding of arguments to them.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::reference::format_value;
use crate::ids::StepName;
use crate::syntax::EscapeError;
use crate::time::{HumanDuration, parse_time};

/// An invalid value in the parameters of an action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidValue {
    /// The JSON pointer of the value in the parameters; empty if no single value is at fault.
    pub pointer: String,
    /// A one-line description of the problem.
    pub why: String,
}

/// The type of a parameter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ParameterKind {
    /// Any string.
    #[default]
    Text,
    /// An integer.
    Integer,
    /// `true` or `false`.
    Boolean,
    /// `90s`, `15m`.
    Duration,
    /// An RFC 3339 timestamp: `2026-01-15T03:30:00Z`.
    Time,
}

impl ParameterKind {
    /// Parses the value of `--set NAME=VALUE`.
    ///
    /// # Errors
    /// Fails if the value is not of this type.
    pub fn parse(self, text: &str) -> Result<Value, String> {
        let value = match self {
            // Programs and servers get RFC 3339.
            Self::Time if text.parse::<jiff::Timestamp>().is_err() => {
                parse_time(text).map_or_else(|_| text.into(), |time| time.to_string().into())
            }
            Self::Text | Self::Duration | Self::Time => Value::String(text.to_owned()),
            Self::Integer => text.parse::<i64>().map(Value::from).unwrap_or_else(|_| text.into()),
            Self::Boolean => text.parse::<bool>().map(Value::from).unwrap_or_else(|_| text.into()),
        };
        self.accepts(&value).map(|()| value)
    }

    /// Checks that `value` is of this type.
    ///
    /// # Errors
    /// Returns a message that names the expected type.
    pub fn accepts(self, value: &Value) -> Result<(), String> {
        let is_valid = match (self, value) {
            (Self::Text, Value::String(text)) => !text.is_empty(),
            (Self::Integer, Value::Number(number)) => number.is_i64(),
            (Self::Boolean, Value::Bool(_)) => true,
            (Self::Duration, Value::String(text)) => text.parse::<HumanDuration>().is_ok(),
            (Self::Time, Value::String(text)) => parse_time(text).is_ok(),
            _ => false,
        };
        let expected = match self {
            Self::Text => "a text with at least one character",
            Self::Integer => "a whole number",
            Self::Boolean => "`true` or `false`",
            Self::Duration => "a duration, for example `15m`",
            Self::Time => "a moment in RFC 3339, for example `2026-01-15T03:30:00Z`",
        };
        if is_valid { Ok(()) } else { Err(format!("`{}` is not {expected}", format_value(value))) }
    }

    /// Returns a placeholder of this type for a value that is not known yet.
    pub fn sample(self) -> Value {
        match self {
            Self::Text => "sample".into(),
            Self::Integer => 1.into(),
            Self::Boolean => true.into(),
            Self::Duration => "1m".into(),
            Self::Time => "2026-01-15T03:30:00Z".into(),
        }
    }
}

/// A parameter of a plan, supplied with `failoverd execute PLAN --set NAME=VALUE`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Parameter {
    /// The parameter's name.
    pub name: String,
    /// The parameter's type.
    pub kind: ParameterKind,
    /// The allowed values; if empty, any value of the type is allowed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub one_of: Vec<Value>,
    /// The parameter's purpose.
    pub description: String,
    /// The default value. In the plan of a run, the actual value.
    pub value: Option<Value>,
}

impl Parameter {
    /// Checks that `value` is allowed for this parameter.
    pub fn accepts(&self, value: &Value) -> Result<(), String> {
        self.kind.accepts(value)?;
        if self.one_of.is_empty() || self.one_of.contains(value) {
            return Ok(());
        }
        let available: Vec<String> = self.one_of.iter().map(format_value).collect();
        Err(format!("`{}` is not one of {}", format_value(value), available.join(", ")))
    }
}

/// Parameter values by name.
pub type Arguments = BTreeMap<String, Value>;

/// Arguments cannot be bound to a plan's parameters.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BindError {
    /// An argument names no parameter.
    #[error("the plan has no parameter `{name}`: it has {}", if declared.is_empty() { "none".to_owned() } else { declared.join(", ") })]
    UnknownArgument {
        /// The argument's name.
        name: String,
        /// The names of the plan's parameters.
        declared: Vec<String>,
    },
    /// A parameter has neither an argument nor a default.
    #[error("the parameter `{name}` ({description}) is missing: add --set {name}=…")]
    Missing {
        /// The parameter's name.
        name: String,
        /// The parameter's purpose.
        description: String,
    },
    /// An argument has the wrong type or is not one of the parameter's allowed values.
    #[error("the parameter `{name}`: {reason}")]
    Invalid {
        /// The parameter's name.
        name: String,
        /// The message of [`Parameter::accepts`].
        reason: String,
    },
    /// A step refers to a parameter that the plan does not declare.
    #[error("the plan has no parameter `{0}`")]
    Undeclared(String),
    /// A value cannot be escaped where a step inserts it.
    #[error(transparent)]
    Escape(#[from] EscapeError),
    /// The parameters of a step's action cannot be resolved.
    #[error("step {step}: {error}")]
    InStep {
        step: StepName,
        /// The cause.
        error: Box<BindError>,
    },
}

impl From<BindError> for String {
    fn from(error: BindError) -> Self {
        error.to_string()
    }
}

/// Returns the parameters with their defaults overridden by `arguments`.
///
/// # Errors
/// Fails if a parameter is unknown, missing or of the wrong type.
pub fn bind_parameters(parameters: &[Parameter], arguments: &Arguments) -> Result<Vec<Parameter>, BindError> {
    let names: Vec<&str> = parameters.iter().map(|parameter| parameter.name.as_str()).collect();
    if let Some(unknown) = arguments.keys().find(|name| !names.contains(&name.as_str())) {
        let declared = names.into_iter().map(str::to_owned).collect();
        return Err(BindError::UnknownArgument { name: unknown.clone(), declared });
    }
    let mut values = Vec::new();
    for parameter in parameters {
        let value = arguments.get(&parameter.name).or(parameter.value.as_ref());
        let name = || parameter.name.clone();
        let value =
            value.ok_or_else(|| BindError::Missing { name: name(), description: parameter.description.clone() })?;
        parameter.accepts(value).map_err(|reason| BindError::Invalid { name: name(), reason })?;
        values.push(Parameter { value: Some(value.clone()), ..parameter.clone() });
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn parameters_are_validated() {
        let at_param = Parameter {
            name: "at".into(),
            kind: ParameterKind::Time,
            one_of: Vec::new(),
            description: "when".into(),
            value: None,
        };
        let count_param = Parameter {
            name: "many".into(),
            kind: ParameterKind::Integer,
            one_of: vec![2.into(), 5.into()],
            description: "n".into(),
            value: Some(2.into()),
        };
        let parameters = [at_param, count_param];
        let arguments = |pairs: &[(&str, Value)]| {
            pairs.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect::<Arguments>()
        };
        let error = |pairs: &[(&str, Value)]| bind_parameters(&parameters, &arguments(pairs)).unwrap_err().to_string();
        assert!(error(&[]).contains("`at` (when) is missing"));
        assert!(error(&[("at", json!("now"))]).contains("RFC 3339"));
        assert!(error(&[("when", json!("x"))]).contains("it has at, many"));
        let timestamp = ParameterKind::Time.parse("2026-01-15T03:30:00Z").unwrap();
        assert_eq!(error(&[("at", timestamp), ("many", json!(3))]), "the parameter `many`: `3` is not one of 2, 5");
        let timestamp = ParameterKind::Time.parse("2026-01-15T03:30:00Z").unwrap();
        let values = bind_parameters(
            &parameters,
            &arguments(&[("at", timestamp), ("many", ParameterKind::Integer.parse("5").unwrap())]),
        );
        assert_eq!(values.unwrap()[1].value, Some(5.into()));
        assert!(ParameterKind::Integer.parse("five").is_err() && ParameterKind::Boolean.parse("yes").is_err());
        for kind in [
            ParameterKind::Text,
            ParameterKind::Integer,
            ParameterKind::Boolean,
            ParameterKind::Duration,
            ParameterKind::Time,
        ] {
            assert_eq!(kind.accepts(&kind.sample()), Ok(()));
        }
    }
}
