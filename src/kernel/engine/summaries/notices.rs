//! Builds summaries, and silences the notices that they replace.

use crate::journal::state::ledger::Ledger;
use crate::model::text::escape_line;
use crate::model::{Alert, Importance, IncidentId, Notice, NoticeKind, Now, Settings};
use crate::notify::receivers::default_receivers;
use crate::wording::views::SummaryLine;

/// Maximum number of lines in the body of a summary.
const MAX_LINES: usize = 50;

/// The state of the engine after the evaluation that made a notice.
#[derive(Clone, Copy)]
pub(super) struct Inputs<'a> {
    pub(super) settings: &'a Settings,
    pub(super) ledger: &'a Ledger,
    pub(super) now: Now,
}

/// Makes a page informational, without changing what it does to its alert.
pub(super) fn demoted(notice: Notice) -> Notice {
    let alert = notice.alert();
    Notice { importance: Importance::Info, ..notice }.with_alert(alert)
}

/// Takes the receivers from a notice. It is still logged, ends its alert, and has its report stored.
pub(super) fn muted(notice: Notice) -> Notice {
    Notice { routes: Some(Vec::new()), ..demoted(notice) }
}

/// Joins the first lines, and counts the others.
pub(super) fn body(lines: &[String]) -> String {
    let mut listed: Vec<String> = lines.iter().take(MAX_LINES).map(|line| escape_line(line).into_owned()).collect();
    if let more @ 1.. = lines.len().saturating_sub(MAX_LINES) {
        listed.push(SummaryLine::More { count: more }.to_string());
    }
    listed.join("\n")
}

/// Builds an informational summary. In a chat, it joins the thread of the incident `thread`.
pub(super) fn summary(inputs: Inputs<'_>, kind: NoticeKind, thread: Option<&IncidentId>, subject: String) -> Notice {
    let notice = Notice::for_daemon(inputs.now.wall, kind, Importance::Info, subject);
    // The alert of that incident has ended, and must not open again.
    let alert = notice.alert();
    Notice { incident: thread.cloned(), routes: default_receivers(inputs.settings), ..notice }.with_alert(alert)
}

pub(super) fn as_page(notice: Notice, alert: Alert) -> Notice {
    Notice { importance: Importance::Page, ..notice }.with_alert(alert)
}
