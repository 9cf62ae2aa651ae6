//! What a target reports: as the engine holds it, as the API shows it, and as earlier recordings have it.

use std::time::Duration;

use failoverd_kernel::model::*;
use failoverd_kernel::{Engine, EngineEvent};
use serde_json::{Value, json};

use crate::settings::settings;
use crate::support::now_at;

/// Every figure to which 0.3.0 gave a meaning.
fn released_view() -> Value {
    json!({"role": "primary", "figures": [
        {"name": "traffic", "value": 1.0},
        {"name": "local_failover", "value": 180.0, "unit": "s"},
        {"name": "repairing", "value": 1.0},
        {"name": "held", "value": 1.0},
        {"name": "held_by_agent", "value": 1.0},
        {"name": "replication_broken", "value": 1.0},
        {"name": "diverged", "value": 1.0},
        {"name": "promotion_is_final", "value": 1.0},
        {"name": "storage_full", "value": 1.0},
        {"name": "failoverd_epoch", "value": 7.0},
        {"name": "failoverd_daemon:other", "value": 1.0},
    ]})
}

fn same_facts() -> ProbeFacts {
    use Symptom::*;
    ProbeFacts {
        role: Some(Role::Primary),
        is_route: true,
        local_failover: Some(Duration::from_secs(180)),
        symptoms: [Repairing, Held, HeldByAgent, ReplicationBroken, Diverged, PromotionIsFinal, StorageFull].into(),
        epoch: Some(Epoch(7)),
        other_daemons: vec!["other".into()],
        ..ProbeFacts::default()
    }
}

/// Returns an engine that has read one recorded attempt with these facts.
fn engine_after(event: &str, facts: Value) -> Engine {
    let observation = json!({"up": {"latency": {"secs": 0, "nanos": 1000}, "facts": facts}});
    let event = json!({event: {"probe": "api", "started": now_at(1).mono, "observation": observation}});
    let mut engine = Engine::from_records(settings(), &[], now_at(0)).unwrap();
    let _effects = engine.process(now_at(1), serde_json::from_value::<EngineEvent>(event).unwrap());
    engine
}

fn checkpoint_of(engine: &Engine) -> Value {
    serde_json::to_value(engine.checkpoint(now_at(1), "test")).unwrap()
}

fn restore(checkpoint: Value) -> Engine {
    Engine::from_checkpoint(serde_json::from_value(checkpoint).unwrap(), &[]).unwrap()
}

fn is_held(engine: &Engine) -> bool {
    engine.has_symptom(&"api".into(), Symptom::Held)
}

#[test]
fn view_has_the_released_figures() {
    assert_eq!(json!(Facts::from(same_facts())), released_view());
}

#[test]
fn released_figures_become_fields_and_the_view_comes_back_unchanged() {
    let facts = ProbeFacts::from(serde_json::from_value::<Facts>(released_view()).unwrap());
    assert_eq!(json!(Facts::from(facts.clone())), released_view());
    assert_eq!(ProbeFacts { measurements: Vec::new(), ..facts }, same_facts());
}

#[test]
fn recording_of_format_3_keeps_its_symptoms() {
    let engine = engine_after("observed", released_view());
    assert!(is_held(&engine));

    let mut checkpoint = checkpoint_of(&engine);
    let index = engine.probe_index(&"api".into()).unwrap();
    checkpoint["volatile"]["detectors"][index]["facts"] = released_view();
    assert!(is_held(&restore(checkpoint)));
}

#[test]
fn symptom_survives_a_checkpoint() {
    let engine = engine_after("probed", json!({"symptoms": ["held"]}));
    assert!(is_held(&restore(checkpoint_of(&engine))));
}

#[test]
fn measurement_with_the_name_of_a_symptom_is_none() {
    let engine = engine_after("probed", json!({"measurements": [{"name": "held", "value": 1.0}]}));
    assert!(!is_held(&engine));
    assert!(!is_held(&restore(checkpoint_of(&engine))));
}
