//! What the providers know about an action without a call, for an engine that does not know their parameters.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::parameter::{InvalidValue, Parameter};
use super::plan::{ActionSpec, EffectKind};
use super::touch::{ResourceKind, Touch};
use crate::time::HumanDuration;

/// Returns the time for which resolvers keep a record that a routing action changes; `None` if it changes none. Only
/// the action's provider knows that.
#[doc(hidden)]
pub type RecordTtl = fn(&ActionSpec, &[Parameter]) -> Option<Duration>;

type ValidateFn = dyn Fn(&ActionSpec) -> Vec<InvalidValue> + Send + Sync;
type TouchesFn = dyn Fn(&ActionSpec, &[Parameter]) -> BTreeSet<Touch> + Send + Sync;

/// The facts about actions that need no call. The engine does not know any action's parameters, so its creator supplies
/// these.
#[derive(Clone)]
pub struct ActionFacts {
    validate: Arc<ValidateFn>,
    touches: Arc<TouchesFn>,
    record_ttl: RecordTtl,
}

impl ActionFacts {
    /// Creates the facts from two functions. `validate` checks an action whose values are all known, as `check` does
    /// for one in the file. `touches` returns the resources that an action changes, using the plan's parameters to
    /// bound unresolved values.
    pub fn new(
        validate: impl Fn(&ActionSpec) -> Vec<InvalidValue> + Send + Sync + 'static,
        touches: impl Fn(&ActionSpec, &[Parameter]) -> BTreeSet<Touch> + Send + Sync + 'static,
    ) -> Self {
        Self { validate: Arc::new(validate), touches: Arc::new(touches), record_ttl: released_ttl }
    }

    /// Sets the source of the TTLs that predictions include. Without it, only the released actions have one.
    #[doc(hidden)]
    #[must_use]
    pub fn with_record_ttl(self, record_ttl: RecordTtl) -> Self {
        Self { record_ttl, ..self }
    }

    /// Returns the resources that the action changes; none if it only reads.
    pub fn touches(&self, spec: &ActionSpec, parameters: &[Parameter]) -> BTreeSet<Touch> {
        (self.touches)(spec, parameters)
    }

    /// Returns the values that the action would refuse.
    #[doc(hidden)]
    pub fn validate(&self, spec: &ActionSpec) -> Vec<InvalidValue> {
        (self.validate)(spec)
    }

    #[doc(hidden)]
    pub fn record_ttl(&self) -> RecordTtl {
        self.record_ttl
    }
}

impl Default for ActionFacts {
    /// Accepts every action, and uses its display target as the name of the resource that it changes.
    fn default() -> Self {
        Self::new(|_| Vec::new(), |spec, _| touches_from_target(spec))
    }
}

/// Returns the resources that an action changes, judging only by its target, for actions whose parameters are opaque.
pub fn touches_from_target(spec: &ActionSpec) -> BTreeSet<Touch> {
    let changes = spec.effect != EffectKind::Verify;
    changes.then(|| Touch::new(ResourceKind::Other, [spec.target.as_str()])).into_iter().collect()
}

impl fmt::Debug for ActionFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ActionFacts")
    }
}

/// The [`RecordTtl`] of a program that supplies none. It knows only the actions that were released with it.
#[doc(hidden)]
pub fn released_ttl(spec: &ActionSpec, _: &[Parameter]) -> Option<Duration> {
    let changes_record = matches!(
        spec.kind.as_str(),
        "arc.routing_control" | "cloudflare.dns" | "dns.update" | "route53.shift" | "route53.upsert_alias"
    );
    if !changes_record || *spec.parameter("proxied") == true {
        return None;
    }
    let ttl = spec.parameter("ttl").as_str().and_then(|ttl| ttl.parse().ok());
    Some(ttl.map_or(Duration::from_secs(60), HumanDuration::get))
}
