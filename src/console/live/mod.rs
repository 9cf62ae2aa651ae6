//! Builds the content and buttons of the live pages from a snapshot, without I/O.
//!
//! `fleet` derives the state of each service, `inputs` narrows it to the page's `target`, and each other module builds
//! one section. The size of a page is bounded, however many services there are.

mod approval;
mod claims;
mod elements;
mod figures;
mod fleet;
mod headline;
mod inputs;
mod lag;
mod listing;
mod map;
mod moves;
mod operators;
mod primary;
mod result;
mod runs;
mod target;
#[cfg(test)]
mod tests;
mod timeline;

use serde::Serialize;

use self::elements::{Button, Line, Link};
use self::fleet::Fleet;
use self::inputs::Inputs;
use self::target::Layout;
use super::snapshot::Snapshot;
use super::snapshot::lag::LagHistory;
use kernel::model::WallTime;

pub(super) use self::approval::{Losses, Question};
pub(super) use self::elements::Tone;
pub(super) use self::inputs::Viewer;
pub(super) use self::target::Target;

/// The map has a search from this many services on.
const MIN_SEARCHED: usize = 10;

#[derive(Serialize)]
struct Card {
    kind: &'static str,
    title: &'static str,
    lines: Vec<Line>,
}

#[derive(Serialize)]
pub(super) struct Live {
    layout: &'static str,
    pub(super) headline: String,
    tone: Tone,
    subtitle: String,
    links: Vec<Link>,
    is_stale: bool,
    /// True if the requested incident or service does not exist.
    pub(super) is_missing: bool,
    warnings: Vec<String>,
    figures: Vec<figures::Figure>,
    pub(super) question: Option<Question>,
    /// The reason that this visitor has no approval request to respond to.
    pub(super) no_question: String,
    stopped: Vec<Line>,
    gantt: Option<runs::gantt::Gantt>,
    cards: Vec<Card>,
    counts: Vec<map::Count>,
    /// The text of the search field, if the page has one.
    search: Option<String>,
    map: Option<map::Map>,
    list: Option<listing::Listing>,
    lag: Option<lag::LagChart>,
    timeline: Vec<timeline::TimelineEntry>,
}

impl Live {
    pub(super) fn buttons(&self) -> impl Iterator<Item = &Button> {
        let lines = self.cards.iter().flat_map(|card| &card.lines).chain(&self.stopped);
        lines.flat_map(|line| &line.buttons).chain(self.gantt.iter().flat_map(runs::gantt::Gantt::buttons))
    }
}

pub(super) fn build(
    snapshot: &Snapshot,
    history: &LagHistory,
    now: WallTime,
    viewer: Viewer<'_>,
    target: &Target,
) -> Live {
    let fleet = Fleet::new(snapshot, now);
    let cx = &Inputs::new(snapshot, &fleet, now, viewer, target);
    let ((tone, headline), down) = (headline::headline(cx), cx.down_services());
    let is_listing = target.layout == Layout::Listing;
    let is_listed = is_listing || !target.search.is_empty();
    let is_searchable = is_listed || (cx.services.len() >= MIN_SEARCHED && !target.is_wall());
    let is_unknown_incident = target.incident.as_ref().is_some_and(|id| snapshot.incident(id).is_none());
    let mut live = Live {
        layout: if is_listing { "listing" } else { "quiet" },
        headline,
        tone,
        subtitle: headline::subtitle(cx),
        links: headline::links(cx),
        is_stale: cx.is_stale(),
        is_missing: cx.services.is_empty() && (is_unknown_incident || target.service.is_some()),
        warnings: headline::warnings(cx),
        figures: Vec::new(),
        question: None,
        no_question: approval::no_question_reason(cx),
        stopped: Vec::new(),
        gantt: None,
        cards: Vec::new(),
        counts: map::counts(cx),
        search: is_searchable.then(|| target.search.clone()),
        map: (!is_listed && !cx.services.is_empty()).then(|| map::map(cx)),
        list: is_listed.then(|| listing::listing(cx)),
        lag: None,
        timeline: Vec::new(),
    };
    if is_listing {
        return live;
    }
    live.question = approval::question(cx);
    live.stopped = runs::controls::stopped_lines(cx);
    live.gantt = runs::gantt::gantt(cx, !live.stopped.is_empty());
    live.timeline = timeline::entries(cx);
    live.cards = Vec::from([
        Card { kind: "choice", title: "Waits for another approver", lines: operators::orders(cx) },
        Card { kind: "result", title: "Result of the failover", lines: result::lines(cx) },
        Card { kind: "people", title: "Who has it", lines: operators::people(cx) },
        Card { kind: "guards", title: "Why it does not act", lines: operators::blocked(cx) },
        Card { kind: "choice", title: "Choose the primary", lines: primary::lines(cx) },
        Card { kind: "tasks", title: "To do", lines: operators::to_do(cx) },
        Card { kind: "exposed", title: "Unprotected", lines: operators::unprotected(cx) },
        Card { kind: "moves", title: "Switchover and reprotect", lines: moves::lines(cx) },
        Card { kind: "claims", title: "Protection", lines: claims::lines(cx) },
        Card { kind: "daemon", title: "This daemon", lines: operators::daemon(cx) },
    ]);
    if down.is_empty() {
        live.figures = figures::when_quiet(cx);
    } else {
        live.layout = "outage";
        live.figures = figures::in_outage(cx, &down, live.question.is_some());
    }
    if target.incident.is_none() && (down.is_empty() || target.service.is_some()) {
        live.lag = lag::chart(cx, history);
    }
    live
}
