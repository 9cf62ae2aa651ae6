//! Watches on deployments: streams one JSON object per line until the client disconnects.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::response::Response;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Shared;
use super::api::{ApiCall, streaming_response};
use super::objects::Filter;
use super::status::StatusError;
use super::store::Event;

struct Watch {
    shared: Arc<Shared>,
    filter: Filter,
    pending: VecDeque<Event>,
    revision: u64,
    revision_rx: watch::Receiver<u64>,
    deadline: Instant,
}

pub(super) fn serve(shared: &Arc<Shared>, call: &ApiCall) -> Result<Response, StatusError> {
    let number = |field: &str| -> Result<u64, StatusError> {
        let text = call.query.get(field).map(String::as_str).unwrap_or_default();
        let text = if text.is_empty() { "0" } else { text };
        text.parse().map_err(|_| StatusError::bad_request(format!("{field}: not a number: {text:?}")))
    };
    let seconds = match number("timeoutSeconds")? {
        0 => 1800,
        seconds => seconds,
    };
    let state = shared.lock();
    let mut revision = number("resourceVersion")?;
    let mut pending = VecDeque::new();
    if revision == 0 {
        // Revision 0 means "any version": send the existing objects first.
        revision = state.store.revision();
        let existing = state.store.deployments(call.namespace.as_deref());
        pending.extend(existing.into_iter().map(|object| Event { revision, kind: "ADDED", object }));
    }
    let watch = Watch {
        shared: Arc::clone(shared),
        filter: Filter::from_call(call)?,
        pending,
        revision,
        revision_rx: state.store.subscribe(),
        deadline: Instant::now() + Duration::from_secs(seconds),
    };
    Ok(streaming_response(futures::stream::unfold(watch, next_line)))
}

async fn next_line(mut watch: Watch) -> Option<(Result<Bytes, !>, Watch)> {
    loop {
        while let Some(event) = watch.pending.pop_front() {
            if watch.filter.matches(&event.object) {
                let line = format!("{}\n", json!({ "type": event.kind, "object": event.object }));
                return Some((Ok(line.into()), watch));
            }
        }
        // Mark as seen before reading the store, so that a change in between still wakes this task.
        watch.revision_rx.borrow_and_update();
        let events = watch.shared.lock().store.events_after(watch.revision);
        if let Some(last) = events.last() {
            watch.revision = last.revision;
            watch.pending.extend(events);
            continue;
        }
        tokio::select! {
            changed = watch.revision_rx.changed() => changed.ok()?,
            () = tokio::time::sleep_until(watch.deadline) => return None,
        }
    }
}
