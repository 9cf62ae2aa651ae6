//! Announces the claims that are not proved, once. They need nobody now, and to repeat them would only dull people.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use kernel::model::{Importance, Notice, NoticeKind, ServiceName, WallTime, text};
use kernel::report::view::{Claim, ClaimView, ServiceClaims};
use kernel::wording::list_names;
use providers::sdk::host::private_file::replace;

/// The claims are read this often, and one is announced if it was not proved twice in a row.
const INTERVAL: Duration = Duration::from_secs(60);
const MAX_LISTED: usize = 20;

type Claims = BTreeSet<(ServiceName, Claim)>;

pub(crate) struct UnprovedNotices {
    /// Keeps `announced` across restarts. Losing it costs a repeated notice.
    file: PathBuf,
    announced: Claims,
    last_seen: Claims,
    due: Instant,
}

impl UnprovedNotices {
    pub(crate) fn beside(state: &Path) -> Self {
        let file = state.with_added_extension("unproved");
        let announced = std::fs::read(&file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Self {
            file,
            announced: announced.unwrap_or_default(),
            last_seen: Claims::new(),
            due: Instant::now() + INTERVAL,
        }
    }

    pub(crate) fn is_due(&self) -> bool {
        self.due <= Instant::now()
    }

    /// Returns one notice for all that is newly not proved.
    pub(crate) fn update(&mut self, at: WallTime, services: &[ServiceClaims]) -> Option<Notice> {
        self.due = Instant::now() + INTERVAL;
        let before = std::mem::take(&mut self.last_seen);
        let mut new = Vec::new();
        for service in services {
            for unproved in service.unproved() {
                let key = (service.service.clone(), unproved.claim);
                if before.contains(&key) && self.announced.insert(key.clone()) {
                    new.push((service.service.as_str(), unproved));
                }
                self.last_seen.insert(key);
            }
        }
        let (first, claim) = new.first()?;
        let names: BTreeSet<&str> = new.iter().map(|(name, _)| *name).collect();
        let subject = match names.len() {
            1 => format!("{first} is protected, not proved: {}", claim.evidence),
            count => format!("{}: {count} services are protected, not proved", list_names(names)),
        };
        let line = |(name, own): &(&str, &ClaimView)| {
            text::escape_line(&format!("{name}: {}: {}", own.claim, own.evidence)).into_owned()
        };
        let mut lines: Vec<String> = new.iter().take(MAX_LISTED).map(line).collect();
        lines.push(format!("`failoverd services {first}` shows the five claims of a service"));
        let subject = text::escape_line(&subject).into_owned();
        Some(Notice {
            body: lines.join("\n"),
            ..Notice::for_daemon(at, NoticeKind::Readiness, Importance::Info, subject)
        })
    }

    pub(crate) fn store(&self) {
        let bytes = serde_json::to_vec(&self.announced).unwrap_or_default();
        if let Err(error) = tokio::task::block_in_place(|| replace(&self.file, &bytes)) {
            tracing::warn!(file = %self.file.display(), %error, "after a restart, what is not proved is announced again");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kernel::report::view::ClaimState;

    #[test]
    fn lasting_doubts_share_one_notice_that_a_restart_does_not_repeat() {
        let (dir, at) = (tempfile::tempdir().unwrap(), WallTime(0));
        let claim = ClaimView {
            claim: Claim::IsAlike,
            state: ClaimState::NotProved,
            evidence: "unread".into(),
            at,
            details: Vec::new(),
        };
        let services = ["cart", "shop"].map(|name| ServiceClaims {
            backup: None,
            service: name.into(),
            claims: vec![claim.clone()],
            unlike: Vec::new(),
        });
        let start = || UnprovedNotices::beside(&dir.path().join("state.db"));
        let subjects = |notices: &mut UnprovedNotices| [(); 3].map(|()| Some(notices.update(at, &services)?.subject));
        let mut notices = start();
        assert_eq!(
            subjects(&mut notices),
            [None, Some("cart, shop: 2 services are protected, not proved".into()), None]
        );
        notices.store();
        assert_eq!(subjects(&mut start()), [None, None, None]);
    }
}
