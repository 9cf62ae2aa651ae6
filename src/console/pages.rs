//! The live page, and the server-sent events that keep it so.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use minijinja::value::Serde;
use minijinja::{Value, context};

use super::access::{Visitor, Way};
use super::live::{Live, Scene};
use super::{Console, Shared, render};
use crate::control::Role;
use kernel::model::IncidentId;
use kernel::model::access::person;

const EVERY: Duration = Duration::from_secs(1);
/// A page takes at most one part in so many of a core.
const SHARE: u32 = 100;
const SLOWEST: Duration = Duration::from_secs(4);

/// What is around every page of somebody who is let in.
pub(super) fn frame(visitor: &Visitor, path: &str) -> Value {
    context! {
        path,
        person => person(&visitor.who.by),
        role => visitor.who.role.to_string(),
        menu => visitor.link().is_none() && path != "/wall",
        signed_in => matches!(visitor.way, Way::Session(_)),
    }
}

impl Console {
    /// What this visitor sees at this path now.
    pub(super) async fn live(&self, visitor: &Visitor, path: &str, exact: bool) -> Live {
        let (handle, link) = (&*self.parts.handle, visitor.link());
        let only =
            link.map(|claim| claim.incident.clone()).or_else(|| path.strip_prefix("/incidents/").map(IncidentId::from));
        let mut snapshot = self.snapshots.get(handle, exact).await;
        if let Some(id) = &only {
            snapshot.include(handle, id).await;
        }
        let mut who = visitor.who.clone();
        if path == "/wall" {
            who.role = Role::Viewer;
        }
        let asked = Scene::new(&snapshot, self.now(), &who, only.as_ref(), link).first_asked();
        if let Some(id) = &asked {
            snapshot.include(handle, id).await;
        }
        Scene::new(&snapshot, self.now(), &who, only.as_ref(), link).live()
    }

    fn main(&self, visitor: &Visitor, path: &str, live: &Live) -> String {
        render::part("live", context! { live => Serde(live), csrf => self.form_token(visitor), ..frame(visitor, path) })
    }

    /// `said`: what came of a button.
    pub(super) fn page(
        &self,
        visitor: &Visitor,
        path: &str,
        live: &Live,
        (status, said): (StatusCode, &str),
    ) -> Response {
        let around = context! { said, refused => !status.is_success(), live => true, ..frame(visitor, path) };
        render::page(status, &live.headline, self.main(visitor, path, live), around)
    }
}

pub(super) async fn show(State(console): Shared, visitor: Visitor, uri: Uri) -> Response {
    if uri.query() == Some("live") {
        return stream(console, visitor, uri);
    }
    let mut live = console.live(&visitor, uri.path(), false).await;
    if visitor.link().is_some() && live.question.is_none() {
        // The notice may have been quicker than the snapshot.
        live = console.live(&visitor, uri.path(), true).await;
    }
    let status = if live.is_missing { StatusCode::NOT_FOUND } else { StatusCode::OK };
    console.page(&visitor, uri.path(), &live, (status, ""))
}

/// Ends when the visitor's time or role does, and at a reload: the browser then asks again, under the new key.
fn stream(console: Arc<Console>, visitor: Visitor, uri: Uri) -> Response {
    let Ok(place) = Arc::clone(&console.streams).try_acquire_owned() else { return render::too_many() };
    let fixed = Arc::new((console.access(), console, visitor, uri, place));
    let events = futures::stream::unfold((Duration::ZERO, String::new()), move |(pause, sent)| {
        let fixed = Arc::clone(&fixed);
        async move {
            let (access, console, visitor, uri, _place) = &*fixed;
            tokio::time::sleep(pause).await;
            let visitor = console.admit(visitor.way.clone()).filter(|_| Arc::ptr_eq(access, &console.access()))?;
            let began = Instant::now();
            let main = console.main(&visitor, uri.path(), &console.live(&visitor, uri.path(), false).await);
            let event = Event::default().data(if main == sent { "same" } else { &main });
            Some((Ok::<_, Infallible>(event), ((began.elapsed() * SHARE).clamp(EVERY, SLOWEST), main)))
        }
    });
    ([("x-accel-buffering", "no")], Sse::new(events)).into_response()
}
