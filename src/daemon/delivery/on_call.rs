//! Points the reader of a page to the section of the manual that explains it, or else to a command.

use crate::console::MANUAL_URL;
use kernel::model::{AlertCause, AlertStatus, Importance, Notice};

/// `console` is the URL of the console, which serves the page of this version.
pub(super) fn add_manual_section(notice: &mut Notice, console: Option<&str>) {
    let alert = notice.alert();
    if notice.importance == Importance::Page && alert.status == AlertStatus::Firing {
        let separator = if notice.body.is_empty() || notice.body.ends_with('\n') { "" } else { "\n" };
        let section = section(alert.key.cause);
        let next = match console {
            Some(url) => format!("{url}/on-call#{section}"),
            // A phone cannot open a file of the daemon's host.
            None if MANUAL_URL.starts_with("file:") => format!("run `{}`", first_command(alert.key.cause)),
            None => format!("{MANUAL_URL}/on-call.md#{section}"),
        };
        notice.body += &format!("{separator}What to do: {next}");
    }
}

/// Returns the command that shows the state and the ways out.
fn first_command(cause: AlertCause) -> &'static str {
    use AlertCause::*;
    match cause {
        Budget | Readiness => "failoverd readiness",
        Protection => "failoverd services",
        Takeover | ConfigDrift | Clock | Store | NoLeader | Standalone => "failoverd members",
        _ => "failoverd status",
    }
}

fn section(cause: AlertCause) -> &'static str {
    use AlertCause::*;
    match cause {
        Incident | Outage => "a-service-is-down",
        Question => "you-are-asked-to-approve",
        Escalation => "nobody-has-responded",
        Stopped => "a-run-has-stopped",
        Overdue => "a-run-is-late",
        Run => "a-run-has-started-or-failed",
        Task | Duty => "a-task-is-open",
        TwoPrimaries => "two-primaries",
        Conflict => "the-roles-are-in-conflict",
        Blind | ProbeDown | Flapping => "a-probe-is-unknown-down-or-flapping",
        Budget | Readiness => "a-plan-is-not-ready",
        Protection => "a-service-is-unprotected",
        Paused | Takeover | ConfigDrift | Clock | Store | NoLeader | Standalone => "the-cluster-needs-you",
        ConfigRejected | StateInDoubt | Exited => "the-daemon-needs-you",
        Event => "something-happened-once",
    }
}
