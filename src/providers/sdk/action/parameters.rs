//! The metadata that every action derives from its parameters, without making any call.

use serde::Serialize;

use super::router::Router;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::values::arn::Partition;
use crate::sdk::config::{Secret, SecretText};
use model::{EffectKind, HumanDuration, Repeat, Syntax, Touch};

/// Metadata derived from an action's parameters, without making any call.
pub trait Parameters {
    /// Returns the kind of change, which the guards use.
    fn effect(&self) -> EffectKind;

    /// Returns the traits of an action that moves traffic. A program or a request that only claims that effect has none.
    #[doc(hidden)]
    fn router(&self) -> Option<&dyn Router> {
        None
    }

    /// Returns true if the value at `pointer` becomes a part of a longer text, so that it is escaped even if it stands alone.
    #[doc(hidden)]
    fn is_joined_by_program(&self, _pointer: &str) -> bool {
        false
    }

    /// Returns true if the daemon must call the action's `measure` from time to time. It is the same for all parameters.
    #[doc(hidden)]
    fn measures(&self) -> bool {
        false
    }

    /// Returns the login that the daemon may make for this step while an outage is being confirmed.
    #[doc(hidden)]
    fn early_login(&self) -> Option<crate::sdk::traits::EarlyLogin> {
        None
    }

    /// Returns the strategy for resolving an unknown outcome.
    fn repeat(&self) -> Repeat {
        Repeat::ByObservation
    }

    /// Returns the service whose writable copy the action moves. `Some` if and only if the effect is `Promote`.
    fn service(&self) -> Option<String> {
        None
    }

    /// Returns the region that the action calls, if any.
    fn region(&self) -> Option<String> {
        None
    }

    /// Sets the AWS partition of all regions. An action without its own region calls that partition's control plane.
    /// The default partition is not serialized, so plans keep their hash.
    fn use_partition(&mut self, _partition: Partition) {}

    /// Returns true if a promotion chooses among copies within one region, so that it may also run in the primary
    /// region.
    fn within_region(&self) -> bool {
        false
    }

    /// Returns a one-line description of the target, without secrets.
    fn target(&self) -> String;

    /// Returns the resources that the action changes, regardless of their new values. Empty for a read-only action.
    fn touches(&self) -> Vec<Touch>;

    /// Returns the expected duration, used until runs have measured it.
    fn estimate(&self) -> HumanDuration;

    /// Returns the outputs that `verify` provides to later steps.
    fn outputs(&self) -> &'static [Output] {
        &[]
    }

    /// Returns the outputs whose names are defined in the configuration.
    fn named_outputs(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns true if the action destroys data irreversibly (flushes a store, drops tables) and so needs an approval.
    /// `check` rejects a plan without an `approval` before it.
    fn needs_approval(&self) -> bool {
        false
    }

    /// Returns true if the action creates resources that later steps need. A dry run does not fail those steps because
    /// the resources are absent.
    fn makes(&self) -> bool {
        false
    }

    /// Returns true if the call performs the work itself instead of delegating it. It then gets the whole timeout of
    /// its step.
    fn works(&self) -> bool {
        false
    }

    /// Returns JSON pointers to the parameters that are message templates, rendered when the step starts. A pointer to
    /// a table or list covers every string in it.
    fn messages(&self) -> &'static [&'static str] {
        &[]
    }

    /// Returns the syntax of the string at `pointer` (relative to the parameters), so that interpolated values can be
    /// escaped.
    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        let is_url = ["/url", "/source"].iter().any(|suffix| pointer.ends_with(suffix));
        is_url.then_some(Syntax::Url)
    }

    /// Validates the parameters at `path` without making any call.
    fn check(&self, path: &Path, report: &mut Report<'_>);
}

/// A value that an action provides to later steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Output {
    /// The name, such as `endpoint`.
    pub name: &'static str,
    /// A description of the value.
    pub meaning: &'static str,
    /// An example value, which `check` uses as a placeholder.
    pub sample: &'static str,
}

/// Provides an empty `OUTPUTS` for parameters that define none. An inherent constant takes precedence.
pub trait NoOutputs {
    /// The empty list.
    const OUTPUTS: &'static [Output] = &[];
}

impl<T: Parameters> NoOutputs for T {}

/// Validates the service name that the guard "one promotion per service and epoch" uses.
pub fn validate_service(report: &mut Report<'_>, path: &Path, service: Option<&str>) {
    if let Some(service) = service {
        crate::sdk::config::validators::validate_name_value(report, &path.key("service"), service);
    }
}

/// Formats a URL for display, without its credentials, query and fragment.
pub fn display_url(text: &SecretText) -> String {
    match text {
        SecretText::Reference(Secret::At(server)) => server.host.clone(),
        SecretText::Reference(secret) => format!("the address in {secret}"),
        SecretText::Plain(plain) => match url::Url::parse(plain) {
            Ok(mut url) => {
                let _ = url.set_password(None);
                let _ = url.set_username("");
                url.set_query(None);
                url.set_fragment(None);
                url.to_string()
            }
            Err(_) => crate::sdk::sanitize::redact::redact(plain, &[]),
        },
    }
}
