//! `GET /v1/events`: what has changed, as server-sent events. A slow reader gets the newest state and skips those between.

use std::convert::Infallible;
use std::mem::discriminant;
use std::sync::Arc;

use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::StreamExt as _;

use super::api::Handle;
use super::openapi::with_seconds;
use kernel::model::Decision;
use kernel::report::view::{RunView, ScenarioView, StatusView};

/// Ends with the daemon, or once the reader `may` look no more.
pub(super) fn stream(handle: Arc<dyn Handle>, may: impl Fn() -> bool + Send + 'static) -> Response {
    let mut views = handle.watch();
    let first = Arc::clone(&views.borrow_and_update());
    let begin = futures::stream::iter([event("status", &*first)]);
    let rest = futures::stream::unfold((views, first, handle, may), |(mut views, was, handle, may)| async move {
        views.changed().await.ok().filter(|()| may())?;
        let is = Arc::clone(&views.borrow_and_update());
        let mut events = changes(&was, &is);
        for ended in was.runs.iter().filter(|run| !is.runs.iter().any(|other| other.id == run.id)) {
            events.extend(handle.run(&ended.id).await.map(|run| event("run", &run)));
        }
        Some((futures::stream::iter(events), (views, is, handle, may)))
    });
    let events = Sse::new(begin.chain(rest.flatten()).map(Ok::<_, Infallible>)).keep_alive(KeepAlive::default());
    ([("x-accel-buffering", "no")], events).into_response()
}

fn event<T: serde::Serialize + schemars::JsonSchema>(name: &str, view: &T) -> Event {
    Event::default().event(name).data(with_seconds(view).to_string())
}

fn changes(was: &StatusView, is: &StatusView) -> Vec<Event> {
    if of_daemon(was) != of_daemon(is) {
        return vec![event("status", is)];
    }
    let probes =
        was.probes.iter().zip(&is.probes).filter(|(was, is)| (was.health, was.degraded) != (is.health, is.degraded));
    let scenarios = was.scenarios.iter().zip(&is.scenarios).filter(|(was, is)| of_scenario(was) != of_scenario(is));
    let runs = is.runs.iter().filter(|is| !was.runs.iter().any(|was| was.id == is.id && of_run(was) == of_run(is)));
    let events = probes.map(|(_, is)| event("probe", is)).chain(scenarios.map(|(_, is)| event("scenario", is)));
    events.chain(runs.map(|run| event("run", run))).collect()
}

// What counts as a change: times and latencies move all the time, and do not.

fn of_daemon(view: &StatusView) -> impl PartialEq {
    let probes: Vec<_> = view.probes.iter().map(|probe| &probe.name).collect();
    let scenarios: Vec<_> = view.scenarios.iter().map(|scenario| &scenario.name).collect();
    let leader = view.members.as_ref().map(|members| &members.leader);
    (view.mode, &view.paused_by, &view.in_doubt, &view.declared, leader, probes, scenarios)
}

fn of_scenario(view: &ScenarioView) -> impl PartialEq {
    let reason = match &view.decision {
        Some(Decision::Hold(reason)) => reason.name(),
        _ => "",
    };
    (view.truth, &view.incident, view.decision.as_ref().map(discriminant), reason, &view.two_primaries)
}

fn of_run(view: &RunView) -> impl PartialEq {
    (&view.aborting_by, &view.paused_by, view.steps.iter().map(|step| (step.state, step.attempts)).collect::<Vec<_>>())
}
