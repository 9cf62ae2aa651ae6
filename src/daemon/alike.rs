//! Do all members decide by the same? That one has another plan, or another mode, would else be found out in the outage in
//! which it leads.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::json;
use sha2::{Digest, Sha256};

use crate::state::etcd::MemberCard;
use kernel::model::{Importance, Notice, NoticeKind, Settings, VantageId, WallTime};

/// A new configuration reaches the members one after the other: so long that is no difference.
const LASTING: Duration = Duration::from_secs(600);

/// What a member decides by, in the parts that people know it by: a hash of each.
pub(super) fn parts(settings: &Settings) -> BTreeMap<String, String> {
    let all = [
        ("mode", json!(settings.mode)),
        ("probes", json!([settings.probes, settings.anchors, settings.anchors_at_least])),
        ("scenarios", json!([settings.scenarios, settings.services, settings.severities, settings.manual_scenario])),
        ("plans", json!([settings.plans, settings.drills])),
        (
            "policy",
            json!([
                [json!(settings.quorum), json!(settings.on_silent_witnesses), json!(settings.flap_damping)],
                [settings.startup_grace, settings.cool_down, settings.failover_window, settings.tilt_for],
                [json!(settings.failover_limit), json!(settings.failovers_at_once), json!(settings.safety_percent)],
                [json!(settings.approvers), json!(settings.public_routes)],
            ]),
        ),
    ];
    let hash = |part: &serde_json::Value| {
        let hash = Sha256::digest(part.to_string());
        hash.iter().take(6).map(|byte| format!("{byte:02x}")).collect()
    };
    all.iter().map(|(name, part)| ((*name).to_owned(), hash(part))).collect()
}

/// Who decides by another configuration than this member, and which parts of it are others. A member of a version that
/// does not say by what it decides has none.
pub(super) fn differences(there: &[MemberCard], own: &VantageId) -> Vec<String> {
    let Some(known) = there.iter().find(|card| card.name == *own).map(|card| &card.decides) else { return Vec::new() };
    let one = |card: &MemberCard| {
        let differ = card.decides.iter().filter(|(part, hash)| known.get(*part).is_some_and(|known| known != *hash));
        let differ: Vec<&str> = differ.map(|(part, _)| part.as_str()).collect();
        (!differ.is_empty())
            .then(|| format!("{} has another configuration than {own} ({})", card.name, differ.join(", ")))
    };
    there.iter().filter_map(one).collect()
}

/// Since when there is a difference, and whether somebody was told.
#[derive(Debug, Default)]
pub(super) struct Alike {
    since: Option<Instant>,
    is_told: bool,
}

impl Alike {
    /// The page about a difference that lasts, once. The leader's to send.
    pub(super) fn notice(&mut self, differences: &[String], now: Instant, at: WallTime) -> Option<Notice> {
        if differences.is_empty() {
            *self = Self::default();
            return None;
        }
        let since = *self.since.get_or_insert(now);
        if self.is_told || now.saturating_duration_since(since) < LASTING {
            return None;
        }
        self.is_told = true;
        let subject = format!(
            "{}; in an outage the member that leads acts by its own: give all members the same configuration",
            differences.join("; ")
        );
        Some(Notice::of_daemon(at, NoticeKind::Daemon, Importance::Page, subject))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn card(name: &str, decides: &[(&str, &str)]) -> MemberCard {
        MemberCard {
            apart: false,
            name: name.into(),
            domain: name.into(),
            version: String::new(),
            schema: 1,
            since: WallTime::default(),
            records: 0,
            decides: decides.iter().map(|(part, hash)| ((*part).to_owned(), (*hash).to_owned())).collect(),
        }
    }

    #[test]
    fn a_difference_is_named_and_paged_once_it_lasts() {
        let own = card("a", &[("mode", "1"), ("plans", "2"), ("probes", "3")]);
        let same = card("b", &[("mode", "1"), ("plans", "2"), ("probes", "3"), ("later", "4")]);
        let there = [own.clone(), same, card("old", &[])];
        assert_eq!(differences(&there, &own.name), Vec::<String>::new());
        let there = [own.clone(), card("b", &[("mode", "9"), ("plans", "8"), ("probes", "3")])];
        let differ = differences(&there, &own.name);
        assert_eq!(differ, ["b has another configuration than a (mode, plans)"]);

        let (mut alike, begun, at) = (Alike::default(), Instant::now(), WallTime::default());
        assert_eq!(alike.notice(&differ, begun, at), None, "it may be on its way");
        let notice = alike.notice(&differ, begun + LASTING, at).expect("it lasts");
        assert!(notice.subject.starts_with("b has another configuration"), "{}", notice.subject);
        assert_eq!(alike.notice(&differ, begun + 2 * LASTING, at), None, "once");
        assert_eq!(alike.notice(&[], begun + 3 * LASTING, at), None);
        assert_eq!(alike.notice(&differ, begun + 3 * LASTING, at), None, "a new one");
        assert!(alike.notice(&differ, begun + 4 * LASTING, at).is_some());
    }

    /// Approvals are bound to plan hashes, and members of different releases compare configuration hashes.
    #[test]
    fn hashes_of_the_examples_are_unchanged() {
        let examples = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("config/examples");
        let runbooks = ["atlantic", "corporate-intel", "firm-template", "platform", "waqiti"];
        let files = ["aws-calls.toml", "demo.toml", "first.toml", "minimal.toml"].map(String::from);
        let mut lines = Vec::new();
        for file in files.into_iter().chain(runbooks.map(|name| format!("{name}/failoverd.toml"))) {
            let config = crate::config::load(&crate::config::LoadOptions::file_only(examples.join(&file))).unwrap();
            lines.push(format!("{file}: {}", config.hash));
            lines.extend(parts(&config.settings).iter().map(|(part, hash)| format!("  member {part}: {hash}")));
            lines.extend(config.settings.plans.iter().map(|plan| format!("  plan {}: {}", plan.name, plan.hash())));
        }
        insta::assert_snapshot!("example_hashes", lines.join("\n"));
    }
}
