//! The action that proves a router by a harmless write. It wraps the action that moves the traffic.

use serde_json::json;

use super::plan::{ActionSpec, EffectKind, Step};

/// The kind of the check's action. No configuration can name it, and a release that does not know it calls nothing.
const KIND: &str = "router.check";
/// The keys of its parameters, which hold the kind and the parameters of the step that moves the traffic.
const ROUTE_KIND: &str = "kind";
const ROUTE_PARAMETERS: &str = "parameters";

/// Returns the action that moves the traffic, if `spec` checks its router.
#[doc(hidden)]
pub fn checked_route(spec: &ActionSpec) -> Option<ActionSpec> {
    if spec.kind != KIND.into() {
        return None;
    }
    let (kind, params) = (spec.params.get(ROUTE_KIND)?.as_str()?.into(), spec.params.get(ROUTE_PARAMETERS)?.clone());
    Some(ActionSpec { kind, params, effect: EffectKind::Route, ..spec.clone() })
}

/// Returns the action that checks the router of `route`.
#[doc(hidden)]
pub fn router_check(route: &ActionSpec) -> ActionSpec {
    let params = json!({ ROUTE_KIND: route.kind, ROUTE_PARAMETERS: route.params });
    ActionSpec { kind: KIND.into(), effect: EffectKind::Verify, params, ..route.clone() }
}

#[doc(hidden)]
pub fn is_router_check(step: &Step) -> bool {
    step.work.action().is_some_and(|spec| spec.effect == EffectKind::Verify && spec.kind == KIND.into())
}
