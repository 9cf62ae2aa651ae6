//! What servers answer and people type, through a whole outage, into everything that is shown of it: it stays text.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::brain::{Desk, NOW, later};
use crate::cli::render;
use crate::cli::render::Style;
use crate::clients::Clients;
use crate::config::{LoadOptions, load};
use crate::control::Metrics;
use crate::control::peer::{Gate, Lists};
use crate::notify::Templates;
use crate::notify::email::Email;
use crate::notify::slack::Slack;
use crate::notify::words::Words;
use crate::reports::page;
use crate::settings::Limits;
use kernel::model::access::Role;
use kernel::model::{
    Applied, Audience, CallOutcome, Cause, CauseKind, Notice, NoticeKind, Observation, Observed, Phase, Record,
    Settings, Verified,
};
use kernel::report::incident::{Linked, Report};
use kernel::report::view::{NoticeState, NoticeView, Page};
use kernel::{Brain, Command, Effect, Event};

/// What a text is made of: names as they are, and what each format would obey. `q7x` is in no text of ours.
const PIECES: &[&str] = &[
    "Conan O'Brien",
    "x'), ('y",
    "\"",
    "\\",
    "{{ 7919 * 104729 }}",
    "{% raw %}",
    "{{ item",
    "${HOME}",
    "$(id)",
    "<b id=q7x>",
    "</pre><script>q7x()</script>",
    "\" onload=\"q7x",
    "' onload='q7x",
    "&lt;",
    "&",
    " | q7x | ",
    "[q7x](http://q7x.example)",
    "\n# q7x",
    "```\nFORGED q7x",
    "\nFORGED q7x",
    "\r\nFORGED: q7x",
    "\rFORGED",
    "\u{2028}FORGED",
    "\u{85}FORGED",
    "\u{1b}[2J\u{1b}]0;q7x\u{7}",
    "\u{202e}",
    "\u{200b}",
    "\0",
    "\t",
    "=1+1",
    "<!channel>",
    "<@U7>",
    "日本 🔴",
    "e\u{301}",
    "%0d%0aFORGED",
    " ",
];

const CONFIG: &str = r#"
[daemon]
name = "shop"
mode = "approve"
[policy]
startup_grace = "1s"
[probes.api]
tcp = { address = "127.0.0.1:1" }
fall = 1
[scenarios.outage]
severity = "P1"
when = "api is down"
confirm_for = "1s"
rto = "30m"
plan = "switch"
[plans.switch.steps.call]
http.request = { url = "https://h.example/", effect = "route" }
[plans.switch.steps.hand]
after = ["call"]
task = { message = "look" }
[plans.tell.parameters.who]
type = "text"
[plans.tell.steps.post]
http.request = { url = "https://h.example/", body = { join = ["to ", { param = "who" }] }, effect = "call" }
"#;

fn settings() -> Settings {
    let folder = tempfile::tempdir().expect("a directory");
    let path = folder.path().join("failoverd.toml");
    std::fs::write(&path, CONFIG).expect("written");
    load(&LoadOptions::file_only(path)).unwrap_or_else(|faults| panic!("it is good: {faults}")).settings
}

/// An outage, as it is played with one text in place of all that comes from outside.
struct Outage {
    brain: Brain,
    text: String,
    at: u64,
    records: Vec<Record>,
    notices: Vec<Notice>,
    /// The bodies of what was to be sent.
    sent: Vec<Value>,
    refused: bool,
}

impl Outage {
    fn event(&mut self, event: Event) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            self.at += 10;
            for effect in self.brain.handle(later(self.at), event) {
                match effect {
                    Effect::Journal(records) => self.records.extend(records),
                    Effect::Notify(notice) => self.notices.push(notice),
                    Effect::Reply(reply) => assert!(reply.is_ok(), "{reply:?}: {:?}", self.records.last()),
                    Effect::Call(call) => {
                        let evidence = self.text.clone();
                        let outcome = match call.phase {
                            Phase::Observe => {
                                CallOutcome::Observed(Observed::NotDone { evidence, before: Value::Null })
                            }
                            Phase::Apply if !self.refused => {
                                self.refused = true;
                                CallOutcome::Applied(Applied::Refused { reason: evidence, again: false })
                            }
                            Phase::Apply | Phase::Compensate => {
                                self.sent.push(json!(call.spec.params));
                                CallOutcome::Applied(Applied::Accepted { evidence })
                            }
                            Phase::Verify => {
                                let outputs = [("said".to_owned(), evidence.clone())].into_iter().collect();
                                CallOutcome::Verified(Verified::Yes { evidence, outputs })
                            }
                        };
                        events.push_back(Event::Outcome { call: call.call, outcome });
                    }
                    _ => {}
                }
            }
        }
    }

    fn command(&mut self, command: Value) {
        let command: Command = serde_json::from_value(command).expect("a command");
        self.event(Event::Command { by: "ann (uid 7)".into(), role: Role::Approver, command });
    }

    fn observe(&mut self, is_up: bool) {
        let cause = Cause::new(CauseKind::ConnectionRefused, self.text.clone());
        let observation = match is_up {
            true => Observation::up(Duration::from_millis(1)),
            false => Observation::Down { cause, facts: None },
        };
        self.event(Event::Observed { probe: "api".into(), started: later(self.at).mono, observation });
    }

    /// Up to the question whether to fail over.
    fn asked(settings: &Settings, text: &str) -> Self {
        let brain = Brain::new(settings.clone(), &[], NOW).expect("a good configuration");
        let (records, notices, sent) = (Vec::new(), Vec::new(), Vec::new());
        let mut this = Self { brain, text: text.to_owned(), at: 0, records, notices, sent, refused: false };
        let begun = this.brain.begin(NOW, "test");
        this.records.extend(begun.into_iter().flat_map(|effect| match effect {
            Effect::Journal(records) => records,
            _ => Vec::new(),
        }));
        this.observe(true);
        this.wait();
        this
    }

    /// Ten seconds pass, in which the probe still fails.
    fn wait(&mut self) {
        for _ in 0..10 {
            self.at += 1000;
            self.observe(false);
            self.event(Event::Tick);
        }
    }

    /// Through the run: its step is refused and tried again, and its task done with a note.
    fn failed_over(&mut self) {
        let incident = self.brain.incidents()[0].id.clone();
        self.command(json!({ "command": "approve", "incident": incident }));
        self.wait();
        self.command(json!({ "command": "step_retry", "step": "call" }));
        self.wait();
        self.command(json!({ "command": "step_done", "step": "hand", "note": self.text }));
        self.wait();
        // No system takes a NUL, and neither does a parameter.
        let who = self.text.replace('\0', "") + "!";
        self.command(json!({ "command": "execute", "plan": "tell", "parameters": { "who": who } }));
        self.wait();
    }
}

/// One line of ours stays one, and nothing in it is obeyed.
fn is_plain(what: &str, shown: &str) {
    let hidden = shown.chars().find(|c| *c != '\n' && kernel::model::text::is_hidden(*c));
    assert!(hidden.is_none(), "{what} has {hidden:?}: {shown}");
    let forged = shown.lines().find(|line| line.trim_start_matches([' ', '>', '*']).starts_with("FORGED"));
    assert!(forged.is_none(), "{what} has a line of somebody else:\n{shown}");
    assert!(!shown.contains("829348951"), "{what} carried out a template:\n{shown}");
}

fn is_markup_of_ours(what: &str, shown: &str) {
    is_plain(what, shown);
    for theirs in ["<b id=q7x", "<script>q7x", "\" onload=\"q7x", "' onload='q7x"] {
        assert!(!shown.contains(theirs), "{what} has {theirs}:\n{shown}");
    }
}

fn is_markdown_of_ours(what: &str, shown: &str) {
    is_plain(what, shown);
    for theirs in ["<b id=q7x", "<script>q7x", "\n# q7x", " [q7x](", " | q7x | "] {
        assert!(!shown.contains(theirs), "{what} has {theirs}:\n{shown}");
    }
}

fn on_terminals(outage: &Outage) {
    let (now, style) = (later(outage.at), Style::default());
    let view = outage.brain.status(now);
    let (incidents, runs, at) = (outage.brain.incidents(), outage.brain.runs(now), now.wall);
    is_plain("status", &render::status::render_status(&view, at, &style));
    is_plain("explain", &render::explain::render_explain(&view.scenarios, at, &style));
    is_plain("watch", &render::changes::render_changes(None, &view).join("\n"));
    is_plain("incidents", &render::incident::render_incidents(&incidents, at, &style));
    is_plain("runs", &render::run::render_runs(&runs, at, &style));
    is_plain("people", &render::people::people(&view, at, &style));
    incidents
        .iter()
        .for_each(|incident| is_plain("incident", &render::incident::render_incident(incident, at, &style)));
    runs.iter().for_each(|run| is_plain("run", &render::run::render_run(run, at, &style)));
    let notices: Vec<NoticeView> = outage.notices.iter().map(|notice| undelivered(notice, &outage.text)).collect();
    is_plain("notices", &render::people::render_notices(&notices, at, &style));
    let card = outage.brain.scorecard(&Page::default());
    is_plain("scorecard", &render::scorecard::render_scorecard(&card, at, &style));
    is_markdown_of_ours("scorecard", &render::scorecard::render_markdown(&card));
    let evidence = outage.brain.plan_evidence(now);
    is_plain("matrix", &render::matrix::render_matrix(&evidence, &style));
    is_markdown_of_ours("matrix", &render::matrix::render_markdown(&evidence));
    is_markup_of_ours("matrix", &render::matrix::render_html(&evidence));
}

fn undelivered(notice: &Notice, reason: &str) -> NoticeView {
    NoticeView {
        id: 1,
        route: "chat".into(),
        state: NoticeState::Waiting,
        at: notice.at,
        kind: notice.kind,
        importance: notice.importance,
        incident: notice.incident.clone(),
        subject: notice.subject.clone(),
        attempts: 1,
        reason: Some(reason.to_owned()),
    }
}

fn in_reports(outage: &Outage) {
    let linked = crate::state::fuzz::linked(&outage.records).into_iter();
    let linked: Vec<Linked> = linked.map(|(record, checksum)| Linked { record, checksum }).collect();
    let incident = outage.brain.incidents()[0].id.clone();
    let report = Report::of(&linked, &incident).expect("a journal that can be read").expect("there is one");
    is_markdown_of_ours("report", &page::markdown(&report).expect("a good template"));
    is_markup_of_ours("report", &page::html(&report).expect("a good template"));
}

fn in_messages(outage: &Outage) {
    let clients = Arc::new(Clients::new(&Limits::default()));
    let slack = json!({ "webhook": "http://127.0.0.1:1/" });
    let slack = Slack::new(serde_json::from_value(slack).expect("a route"), "shop", clients).expect("a route");
    let email = json!({ "host": "mail", "from": "failoverd@shop.example", "to": ["a@shop.example"] });
    for notice in &outage.notices {
        is_plain("a notice's subject", &notice.subject);
        let message = slack.message(notice).to_string();
        for theirs in ["<!channel>", "<@U7>"] {
            assert!(!message.contains(theirs), "Slack is told {theirs}: {message}");
        }
        let words = Words::new(Audience::Internal, &Templates::default());
        let email =
            Email::new(serde_json::from_value(email.clone()).expect("a route"), "shop", words).expect("a route");
        let mail = String::from_utf8(email.message(notice).expect("a message")).expect("ASCII");
        let (headers, _) = mail.split_once("\r\n\r\n").expect("headers and a body");
        assert!(!headers.lines().any(|line| line.starts_with("FORGED")), "{headers}");
    }
}

/// The page of a signed link, as it stands when the question is asked.
async fn on_the_page(outage: Outage) {
    let asked = outage.notices.iter().find(|notice| notice.kind == NoticeKind::ApprovalAsked).expect("it was asked");
    let now = later(outage.at);
    let metrics = Metrics::new().expect("metrics");
    let scraped = metrics.render(&outage.brain.status(now)).expect("metrics");
    is_plain("metrics", &String::from_utf8(scraped).expect("UTF-8"));
    let gate = Gate::new(998, Lists { linked: vec!["ann".into()], ..Lists::default() }).0;
    let desk = Arc::new(Desk { brain: Mutex::new(outage.brain), at: now });
    let (mut pages, access) = super::brain::pages(desk, Arc::new(gate), metrics);
    let line = access.invitation(asked, Some("ann")).expect("a question");
    let path = line.strip_prefix("Answer as ann: https://a.example").expect("under the url");
    let mut request = axum::http::Request::builder().uri(path).body(axum::body::Body::empty()).expect("a request");
    request.extensions_mut().insert(std::net::SocketAddr::from(([127, 0, 0, 1], 1)));
    let Ok(response) = tower_service::Service::call(&mut pages, request).await;
    let body = axum::body::to_bytes(response.into_body(), 1 << 20).await.expect("a page");
    let page = String::from_utf8(body.into()).expect("UTF-8");
    assert!(page.contains("Approve as ann"), "{page}");
    is_markup_of_ours("the page of a link", &page);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_text_from_outside_stays_text_wherever_it_is_shown(
        pieces in prop::collection::vec(prop::sample::select(PIECES), 1..5)
    ) {
        let (text, settings) = (pieces.concat(), settings());
        let mut outage = Outage::asked(&settings, &text);
        on_terminals(&outage);
        outage.failed_over();
        on_terminals(&outage);
        in_reports(&outage);
        in_messages(&outage);
        prop_assert!(outage.sent.iter().any(|sent| sent["http"]["request"]["body"] == json!(format!("to {}!", text.replace('\0', "")))), "what a person typed is sent as it is: {:?}", outage.sent);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
        runtime.block_on(on_the_page(Outage::asked(&settings, &text)));
    }
}
