//! The live pages, and the server-sent events that update them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use minijinja::value::Serde;
use minijinja::{Value, context};

use super::patch;
use crate::api::Role;
use crate::console::auth::{AuthMethod, Visitor};
use crate::console::live::{self, Live, Target, Viewer};
use crate::console::render;
use crate::console::state::{Console, Shared};
use kernel::model::access::user_name;

const MIN_UPDATE_INTERVAL: Duration = Duration::from_secs(1);
/// A stream uses at most one part in this many of a CPU core.
const CPU_BUDGET_DIVISOR: u32 = 100;
const MAX_UPDATE_INTERVAL: Duration = Duration::from_secs(4);

/// Returns the template context for the frame around an authenticated visitor's pages.
pub(super) fn frame_context(visitor: &Visitor, path: &str) -> Value {
    let section = match path.split('/').nth(1).unwrap_or_default() {
        "events" => "/incidents".to_owned(),
        first => format!("/{first}"),
    };
    context! {
        path,
        section,
        person => user_name(&visitor.identity.by),
        role => visitor.identity.role.to_string(),
        menu => visitor.link().is_none() && path != "/wall",
        signed_in => matches!(visitor.method, AuthMethod::Session(_)),
    }
}

/// Builds the live view for this visitor and address.
pub(super) async fn view(console: &Console, visitor: &Visitor, uri: &Uri, fresh: bool) -> Live {
    let (handle, link) = (&console.parts.handle, visitor.link());
    let target = Target::parse(uri, link);
    let mut snapshot = console.snapshots.get(handle, target.incident.as_ref(), fresh).await;
    // In a large outage, a service's incident may not be among the newest.
    let missing = snapshot
        .status
        .scenarios
        .iter()
        .filter(|scenario| target.incident.is_none() && target.service.is_some() && scenario.service == target.service)
        .find_map(|scenario| scenario.incident.clone().filter(|id| snapshot.incident(id).is_none()));
    if let Some(id) = missing {
        snapshot = console.snapshots.get(handle, Some(&id), fresh).await;
    }
    let mut identity = visitor.identity.clone();
    if target.is_wall() {
        identity.role = Role::Viewer;
    }
    let (access, lag) = (console.access(), console.lag.borrow());
    let viewer = Viewer { identity: &identity, link, base: &access.base_path };
    live::build(&snapshot, &lag, console.now(), viewer, &target)
}

fn render_main(console: &Console, visitor: &Visitor, live: &Live) -> String {
    let (csrf, person) = (console.csrf_token(visitor), user_name(&visitor.identity.by));
    render::fragment("live", context! { live => Serde(live), csrf, person })
}

/// Renders a full live page. `said` is the result of a form submission, if any.
pub(super) fn render_page(
    console: &Console,
    visitor: &Visitor,
    path: &str,
    live: &Live,
    status: StatusCode,
    said: &str,
) -> Response {
    let frame = context! { said, refused => !status.is_success(), live => true, ..frame_context(visitor, path) };
    render::page(status, &live.headline, render_main(console, visitor, live), frame)
}

pub(in crate::console) async fn show(State(console): Shared, visitor: Visitor, uri: Uri) -> Response {
    if uri.query().is_some_and(|query| query.split('&').next() == Some("live")) {
        return stream(console, visitor, uri);
    }
    let mut live = view(&console, &visitor, &uri, false).await;
    if visitor.link().is_some() && live.question.is_none() {
        // The notice may have arrived before the cached snapshot was refreshed.
        live = view(&console, &visitor, &uri, true).await;
    }
    let status = if live.is_missing { StatusCode::NOT_FOUND } else { StatusCode::OK };
    render_page(&console, &visitor, uri.path(), &live, status, "")
}

/// Streams the page, and then its changes. The stream ends when the visitor's session or role does, and on reload; the
/// browser then reconnects and is authenticated with the new key.
fn stream(console: Arc<Console>, visitor: Visitor, uri: Uri) -> Response {
    let shared = Arc::new((console.access(), console, visitor, uri));
    let events = futures::stream::unfold((Duration::ZERO, String::new()), move |(pause, sent)| {
        let shared = Arc::clone(&shared);
        async move {
            let (access, console, visitor, uri) = &*shared;
            tokio::time::sleep(pause).await;
            let visitor = console.authenticate(visitor.method.clone())?;
            if !Arc::ptr_eq(access, &console.access()) {
                return None;
            }
            let started = Instant::now();
            let main = render_main(console, &visitor, &view(console, &visitor, uri, false).await);
            let event = if sent.is_empty() {
                Event::default().data(&main)
            } else if main == sent {
                Event::default().data("same")
            } else {
                Event::default().event("patch").data(patch::encode(&sent, &main))
            };
            let pause = (started.elapsed() * CPU_BUDGET_DIVISOR).clamp(MIN_UPDATE_INTERVAL, MAX_UPDATE_INTERVAL);
            Some((Ok::<_, !>(event), (pause, main)))
        }
    });
    ([("x-accel-buffering", "no")], Sse::new(events)).into_response()
}
