//! The rows of the registry of added kinds. Each hides the type of its parameters behind a trait object.

use std::fmt::Debug;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::notify::parameters::{NotifierContext, ReceiverAddress, ReceiverParameters};
use crate::sdk::action::added::AddedAction;
use crate::sdk::action::requirements::{RequiredPermissions, calls_aws, describe_requirements};
use crate::sdk::action::server_use::ServerUse;
use crate::sdk::config::SecretText;
use crate::sdk::config::additions::{Added, Addition};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::part::ParseError;
use crate::sdk::prober::{ProbeBuildError, ProbeContext};
use crate::sdk::traits::{AnyNotifier, AnyProbe};
use crate::{CauseRow, Kind, Output, ProbeParameters, Requirements};
use model::{Audience, HumanDuration};

pub(crate) struct Rows {
    pub(crate) actions: Vec<ActionRow>,
    pub(crate) probes: Vec<ProbeRow>,
    pub(crate) receivers: Vec<ReceiverRow>,
}

/// What the type of any row's parameters derives.
pub(crate) trait Table:
    Clone + Debug + Serialize + DeserializeOwned + JsonSchema + Send + Sync + 'static
{
}

impl<T: Clone + Debug + Serialize + DeserializeOwned + JsonSchema + Send + Sync + 'static> Table for T {}

fn parse<P: Table>(table: &Value) -> Result<P, ParseError> {
    serde_path_to_error::deserialize(table)
}

pub(crate) struct ActionRow {
    pub(crate) addition: Addition,
    /// `None` for further keys of a released action.
    pub(crate) kind: Option<Kind>,
    pub(crate) server_uses: &'static [ServerUse],
    pub(crate) parse: fn(&Value) -> Result<Box<dyn AnyActionTable>, ParseError>,
}

impl ActionRow {
    /// Describes a new action, whose name is `family.verb`.
    pub(crate) fn new<P: Table + AddedAction + RequiredPermissions>(
        name: &'static str,
        about: &'static str,
        outputs: &'static [Output],
        server_uses: &'static [ServerUse],
    ) -> Self {
        let kind = Kind {
            name,
            about,
            outputs,
            needs: describe_requirements::<P>,
            calls_aws: calls_aws::<P>,
            regional: P::REGIONAL,
        };
        Self { kind: Some(kind), server_uses, ..Self::of::<P>(name, Added::Value(about)) }
    }

    /// Describes further keys of a released action. `P` reads each step that has one of them.
    pub(crate) fn keys<P: Table + AddedAction>(name: &'static str, keys: &'static [&'static str]) -> Self {
        Self::of::<P>(name, Added::Keys(keys))
    }

    fn of<P: Table + AddedAction>(name: &'static str, added: Added) -> Self {
        Self {
            addition: Addition::of::<P>(&["plans", "*", "steps", "*"], name, added),
            kind: None,
            server_uses: &[],
            parse: |table| Ok(Box::new(parse::<P>(table)?)),
        }
    }
}

pub(crate) trait AnyActionTable: AddedAction {
    fn to_json(&self) -> serde_json::Result<Value>;
}

impl<P: Table + AddedAction> AnyActionTable for P {
    fn to_json(&self) -> serde_json::Result<Value> {
        serde_json::to_value(self)
    }
}

pub(crate) struct ProbeRow {
    pub(crate) addition: Addition,
    pub(crate) causes: &'static [&'static [CauseRow]],
    pub(crate) parse: fn(&Value) -> Result<Box<dyn AnyProbeTable>, ParseError>,
}

impl ProbeRow {
    /// Describes a new kind of probe, or further keys of a released one.
    pub(crate) fn of<P: Table + ProbeParameters>(name: &'static str, added: Added) -> Self {
        Self {
            addition: Addition::of::<P>(&["probes", "*"], name, added),
            causes: P::CAUSES,
            parse: |table| Ok(Box::new(parse::<P>(table)?)),
        }
    }
}

/// [`ProbeParameters`] as a trait object.
pub(crate) trait AnyProbeTable {
    fn causes(&self) -> Vec<CauseRow>;
    fn cloud_limit(&self) -> Option<(&'static str, u32)>;
    fn needs(&self) -> Requirements;
    fn url(&self) -> Option<&SecretText>;
    fn check(&self, at: &Path, report: &mut Report<'_>, timeout: HumanDuration);
    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError>;
    fn to_json(&self) -> Value;
}

impl<P: Table + ProbeParameters> AnyProbeTable for P {
    fn causes(&self) -> Vec<CauseRow> {
        ProbeParameters::causes(self)
    }

    fn cloud_limit(&self) -> Option<(&'static str, u32)> {
        ProbeParameters::cloud_limit(self)
    }

    fn needs(&self) -> Requirements {
        ProbeParameters::needs(self)
    }

    fn url(&self) -> Option<&SecretText> {
        ProbeParameters::url(self)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, timeout: HumanDuration) {
        ProbeParameters::check(self, at, report, timeout);
    }

    fn build(&self, context: &ProbeContext) -> Result<Box<dyn AnyProbe>, ProbeBuildError> {
        ProbeParameters::build(self, context)
    }

    fn to_json(&self) -> Value {
        serde_json::to_value(self).unwrap_or_default()
    }
}

pub(crate) struct ReceiverRow {
    pub(crate) addition: Addition,
    pub(crate) parse: fn(&Value) -> Result<Arc<dyn AnyReceiverTable>, ParseError>,
}

impl ReceiverRow {
    /// Describes a new kind of receiver, or further keys of a released one.
    pub(crate) fn of<P: Table + ReceiverParameters + ReceiverAddress>(name: &'static str, added: Added) -> Self {
        Self {
            addition: Addition::of::<P>(&["notify", "*"], name, added),
            parse: |table| Ok(Arc::new(parse::<P>(table)?)),
        }
    }
}

/// [`ReceiverParameters`] as a trait object.
pub(crate) trait AnyReceiverTable: ReceiverAddress + Debug + Send + Sync {
    fn pages(&self) -> bool;
    fn renders_notices(&self) -> bool;
    fn needs(&self) -> Requirements;
    fn check(&self, at: &Path, report: &mut Report<'_>, audience: Audience) -> Option<String>;
    fn build(&self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String>;
}

impl<P: Table + ReceiverParameters + ReceiverAddress> AnyReceiverTable for P {
    fn pages(&self) -> bool {
        P::PAGES
    }

    fn renders_notices(&self) -> bool {
        self.says_itself()
    }

    fn needs(&self) -> Requirements {
        ReceiverParameters::needs(self)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>, audience: Audience) -> Option<String> {
        ReceiverParameters::check(self, at, report, audience)
    }

    fn build(&self, context: &NotifierContext<'_>) -> Result<Box<dyn AnyNotifier>, String> {
        ReceiverParameters::build(self.clone(), context)
    }
}
