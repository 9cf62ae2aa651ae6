//! Minimal settings, to be completed with struct update syntax.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::model::{ActionSpec, EffectKind, HumanDuration, Mode, ProbeSettings, Repeat, Settings};

/// Returns a probe with a one-second interval.
pub(crate) fn probe(name: &str) -> ProbeSettings {
    ProbeSettings {
        name: name.into(),
        region: None,
        zone: None,
        target: "here".into(),
        interval: HumanDuration::secs(1),
        fast_interval: HumanDuration::secs(1),
        timeout: HumanDuration::secs(1),
        fall: 3,
        rise: 2,
        max_age: HumanDuration::secs(4),
        causes: BTreeMap::new(),
        window: None,
    }
}

/// Returns an action without a target or parameters.
pub(crate) fn action(kind: &str, effect: EffectKind) -> ActionSpec {
    ActionSpec {
        kind: kind.into(),
        effect,
        repeat: Repeat::ByObservation,
        target: String::new(),
        service: None,
        region: None,
        estimate: HumanDuration::secs(1),
        messages: Vec::new(),
        syntax: BTreeMap::new(),
        makes: false,
        works: false,
        in_place: false,
        role: None,
        params: Value::Null,
    }
}

/// Returns the settings of a single daemon without probes or scenarios.
pub(crate) fn settings() -> Settings {
    Settings {
        name: "here".into(),
        domain: "here".into(),
        mode: Mode::Auto,
        quorum: 1,
        witnesses: Vec::new(),
        on_silent_witnesses: Default::default(),
        flap_damping: None,
        startup_grace: HumanDuration::ZERO,
        cool_down: HumanDuration::ZERO,
        failover_limit: 1,
        failover_window: HumanDuration::secs(86_400),
        failovers_at_once: None,
        tilt_for: HumanDuration::secs(10),
        safety_percent: 120,
        probes: Vec::new(),
        anchors: Vec::new(),
        anchors_at_least: 0,
        severities: Vec::new(),
        services: Vec::new(),
        scenarios: Vec::new(),
        plans: Vec::new(),
        manual_scenario: None,
        drills: Default::default(),
        approvers: None,
        console_key: None,
        public_routes: Vec::new(),
        maintenance: Vec::new(),
    }
}
