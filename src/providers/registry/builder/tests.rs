use std::assert_matches;

use serde_json::{Value, json};

use super::*;
use crate::registry::StepAction;
use crate::registry::actions::{KINDS, find_kind};
use crate::registry::examples;
use crate::sdk::config::Limits;
use model::{EffectKind, Repeat};

fn spec(kind: &str, params: Value) -> ActionSpec {
    let (family, verb) = kind.split_once('.').expect("family.verb");
    ActionSpec {
        kind: kind.into(),
        effect: EffectKind::Call,
        repeat: Repeat::ByObservation,
        target: String::new(),
        service: None,
        region: None,
        estimate: model::HumanDuration::secs(1),
        messages: Vec::new(),
        syntax: std::collections::BTreeMap::new(),
        makes: false,
        works: false,
        in_place: false,
        role: None,
        params: json!({ family: { verb: params } }),
    }
}

#[test]
fn rate_limited_actions_are_paced() {
    let clients = Arc::new(Clients::new(&Limits::default()));
    for (kind, params) in [
        ("rds.promote_read_replica", json!({ "region": "us-west-2", "instance": "shop-replica" })),
        ("route53.upsert_alias", json!({ "zone": "Z1", "name": "api.example", "values": ["10.0.0.1"] })),
        // These are wrapped in the retry on write conflicts.
        ("kubernetes.scale", json!({ "deployment": "shop/api", "replicas": 3 })),
        ("kubernetes.set_env", json!({ "deployment": "shop/api", "env": { "A": "1" } })),
    ] {
        let action = build(&spec(kind, params), &clients).expect(kind);
        assert!(action.is_paced(), "{kind}");
    }
}

#[test]
fn every_kind_can_be_built() {
    let clients = Arc::new(Clients::new(&Limits::default()));
    let examples = examples::accepted(examples::REGION);
    let missing: Vec<&str> =
        KINDS.iter().map(|kind| kind.name).filter(|name| examples.iter().all(|(kind, _)| kind != name)).collect();
    assert!(missing.is_empty(), "add {missing:?} to `accepted` in the examples.toml of the service");
    for (kind, params) in examples {
        let spec = spec(&kind, params);
        let built = build(&spec, &clients);
        assert!(built.is_ok(), "{kind}: {:?}", built.err());
        let outputs = StepAction::from_spec(&spec).expect("its parameters").parameters().outputs();
        assert!(
            outputs.iter().all(|output| find_kind(&kind).is_some_and(|kind| kind.outputs.contains(output))),
            "{kind}: its page leaves one out"
        );
    }
}

#[test]
fn contradictory_parameters_are_rejected() {
    let clients = Arc::new(Clients::new(&Limits::default()));
    let invalid = examples::refused();
    assert!(!invalid.is_empty());
    for (kind, params) in invalid {
        let error = build(&spec(&kind, params.clone()), &clients).err();
        assert_matches!(error, Some(BuildError::Invalid { .. }), "{kind} {params}: {error:?}");
    }
    let error = build(&spec("rds.unknown", json!({})), &clients).err();
    assert_matches!(error, Some(BuildError::Params(_)));
}

#[test]
fn actions_that_move_traffic_declare_their_traits() {
    let mut routers = 0;
    for (kind, params) in examples::accepted(examples::REGION) {
        // A program or a request gets its effect from the user.
        let claims_effect = params.get("effect").is_some();
        let action = StepAction::from_spec(&spec(&kind, params)).expect("its parameters");
        let has_router = action.parameters().router().is_some();
        assert_eq!(has_router, action.parameters().effect() == EffectKind::Route && !claims_effect, "{kind}");
        routers += usize::from(has_router);
    }
    assert!(routers > 0);
}

#[test]
fn predictions_get_the_ttl_that_an_action_declares() {
    let record = json!({ "zone": "Z1", "name": "api.example", "values": ["10.0.0.1"] });
    let mut slow_record = record.clone();
    slow_record["ttl"] = "5m".into();
    for (kind, params, seconds) in [
        ("route53.upsert_alias", record, Some(60)),
        ("route53.upsert_alias", slow_record, Some(300)),
        ("route53.upsert_alias", json!({ "unreadable": true }), Some(60)),
        ("health_switch.set", json!({ "name": "east", "on": true }), None),
    ] {
        assert_eq!(record_ttl(&spec(kind, params.clone()), &[]), seconds.map(Duration::from_secs), "{params}");
    }
}
