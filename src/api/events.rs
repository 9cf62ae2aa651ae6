//! `GET /v1/events`: status changes as server-sent events. A slow reader gets the newest state and skips intermediate
//! ones.

use std::collections::{HashMap, HashSet};
use std::mem::discriminant;
use std::sync::Arc;

use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::StreamExt as _;

use super::handle::Handle;
use super::openapi::with_seconds;
use kernel::model::Decision;
use kernel::report::view::{RunView, ScenarioView, StatusView};

/// Streams events until shutdown or until `is_authorized` returns false.
pub(crate) fn stream(handle: Arc<dyn Handle>, is_authorized: impl Fn() -> bool + Send + 'static) -> Response {
    let mut views = handle.watch();
    let first = Arc::clone(&views.borrow_and_update());
    let initial = futures::stream::iter([event("status", &*first)]);
    let updates = futures::stream::unfold(
        (views, first, handle, is_authorized),
        |(mut views, old, handle, is_authorized)| async move {
            views.changed().await.ok().filter(|()| is_authorized())?;
            let new = Arc::clone(&views.borrow_and_update());
            let mut events = diff_events(&old, &new);
            let active: HashSet<_> = new.runs.iter().map(|run| run.id.clone()).collect();
            for ended in old.runs.iter().filter(|run| !active.contains(&run.id)) {
                events.extend(handle.run(&ended.id).await.map(|run| event("run", &run)));
            }
            Some((futures::stream::iter(events), (views, new, handle, is_authorized)))
        },
    );
    let events = Sse::new(initial.chain(updates.flatten()).map(Ok::<_, !>)).keep_alive(KeepAlive::default());
    ([("x-accel-buffering", "no")], events).into_response()
}

fn event<T: serde::Serialize + schemars::JsonSchema>(name: &str, view: &T) -> Event {
    Event::default().event(name).data(with_seconds(view).to_string())
}

fn diff_events(old: &StatusView, new: &StatusView) -> Vec<Event> {
    if daemon_fingerprint(old) != daemon_fingerprint(new) {
        return vec![event("status", new)];
    }
    let probes = old
        .probes
        .iter()
        .zip(&new.probes)
        .filter(|(old, new)| (old.health, old.degraded) != (new.health, new.degraded));
    let scenarios = old
        .scenarios
        .iter()
        .zip(&new.scenarios)
        .filter(|(old, new)| scenario_fingerprint(old) != scenario_fingerprint(new));
    let previous: HashMap<_, _> = old.runs.iter().map(|run| (&run.id, run)).collect();
    let runs = new
        .runs
        .iter()
        .filter(|new| previous.get(&new.id).is_none_or(|old| run_fingerprint(old) != run_fingerprint(new)));
    let events = probes.map(|(_, new)| event("probe", new)).chain(scenarios.map(|(_, new)| event("scenario", new)));
    events.chain(runs.map(|run| event("run", run))).collect()
}

// The fingerprints define what counts as a change. They omit times and latencies, which change constantly.

fn daemon_fingerprint(view: &StatusView) -> impl PartialEq {
    let probes: Vec<_> = view.probes.iter().map(|probe| &probe.name).collect();
    let scenarios: Vec<_> = view.scenarios.iter().map(|scenario| &scenario.name).collect();
    let leader = view.members.as_ref().map(|members| &members.leader);
    (view.mode, (&view.paused_by, &view.maintenance), &view.in_doubt, &view.declared, leader, probes, scenarios)
}

fn scenario_fingerprint(view: &ScenarioView) -> impl PartialEq {
    let reason = match &view.decision {
        Some(Decision::Hold(reason)) => reason.name(),
        _ => "",
    };
    (view.truth, &view.incident, view.decision.as_ref().map(discriminant), reason, &view.two_primaries)
}

fn run_fingerprint(view: &RunView) -> impl PartialEq {
    (&view.aborting_by, &view.paused_by, view.steps.iter().map(|step| (step.state, step.attempts)).collect::<Vec<_>>())
}
