//! Plays a whole outage with hostile server responses and operator input, and checks that they stay inert text in every
//! output.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proptest::prelude::*;
use serde_json::{Value, json};

use crate::api::auth::peer::{AccessLists, Gate};
use crate::cli::render::Style;
use crate::config::{LoadOptions, load};
use crate::fuzzing::engine::{EngineHandle, NOW, later};
use crate::metrics::Metrics;
use crate::report::page;
use kernel::model::access::Role;
use kernel::model::{
    Applied, Audience, CallOutcome, Cause, CauseKind, JournalRecord, Notice, NoticeKind, Observed, Phase,
    ProbeObservation, Settings, Verified,
};
use kernel::report::incident::{ChainLink, Report};
use kernel::report::view::{NoticeState, NoticeView, Page};
use kernel::{Command, Engine, EngineEffect, EngineEvent};
use providers::notify::Templates;
use providers::notify::receivers::email::Email;
use providers::notify::receivers::slack::Slack;
use providers::notify::templating::renderer::Renderer;
use providers::sdk::clients::Clients;
use providers::sdk::config::Limits;

/// Fragments of hostile text: ordinary names, and syntax that each output format would interpret. `q7x` occurs in none
/// of our own strings.
const FRAGMENTS: &[&str] = &[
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
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("failoverd.toml");
    std::fs::write(&path, CONFIG).expect("written");
    load(&LoadOptions::file_only(path)).unwrap_or_else(|diagnostics| panic!("it is good: {diagnostics}")).settings
}

/// A simulated outage in which one string replaces all external input.
struct Outage {
    engine: Engine,
    text: String,
    elapsed_ms: u64,
    records: Vec<JournalRecord>,
    notices: Vec<Notice>,
    /// The parameters of the calls that were applied.
    sent: Vec<Value>,
    has_refused: bool,
}

impl Outage {
    fn feed(&mut self, event: EngineEvent) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            self.elapsed_ms += 10;
            for effect in self.engine.process(later(self.elapsed_ms), event) {
                match effect {
                    EngineEffect::Journal(records) => self.records.extend(records),
                    EngineEffect::Notify(notice) => self.notices.push(notice),
                    EngineEffect::Reply(reply) => assert!(reply.is_ok(), "{reply:?}: {:?}", self.records.last()),
                    EngineEffect::Call(call) => {
                        let evidence = self.text.clone();
                        let outcome = match call.phase {
                            Phase::Observe => {
                                CallOutcome::Observed(Observed::NotDone { evidence, before: Value::Null })
                            }
                            Phase::Apply if !self.has_refused => {
                                self.has_refused = true;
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
                        events.push_back(EngineEvent::Outcome { call: call.call, outcome, blocker: None });
                    }
                    _ => {}
                }
            }
        }
    }

    fn command(&mut self, command: Value) {
        let command: Command = serde_json::from_value(command).expect("a command");
        self.feed(EngineEvent::Command { by: "ann (uid 7)".into(), role: Role::Approver, command });
    }

    fn observe(&mut self, is_up: bool) {
        let cause = Cause::new(CauseKind::ConnectionRefused, self.text.clone());
        let observation = match is_up {
            true => ProbeObservation::up(Duration::from_millis(1)),
            false => ProbeObservation::Down { cause, facts: None },
        };
        self.feed(EngineEvent::Probed { probe: "api".into(), started: later(self.elapsed_ms).mono, observation });
    }

    /// Plays the outage up to the approval request.
    fn until_approval_request(settings: &Settings, text: &str) -> Self {
        let engine = Engine::from_records(settings.clone(), &[], NOW).expect("a good configuration");
        let (records, notices, sent) = (Vec::new(), Vec::new(), Vec::new());
        let mut outage =
            Self { engine, text: text.to_owned(), elapsed_ms: 0, records, notices, sent, has_refused: false };
        let effects = outage.engine.start(NOW, "test");
        outage.records.extend(effects.into_iter().flat_map(|effect| match effect {
            EngineEffect::Journal(records) => records,
            _ => Vec::new(),
        }));
        outage.observe(true);
        outage.wait();
        outage
    }

    /// Advances ten seconds during which the probe keeps failing.
    fn wait(&mut self) {
        for _ in 0..10 {
            self.elapsed_ms += 1000;
            self.observe(false);
            self.feed(EngineEvent::Tick);
        }
    }

    /// Plays the run: its step is refused and retried, and its task is completed with a note.
    fn fail_over(&mut self) {
        let incident = self.engine.incidents()[0].id.clone();
        self.command(json!({ "command": "approve", "incident": incident }));
        self.wait();
        self.command(json!({ "command": "step_retry", "step": "call" }));
        self.wait();
        self.command(json!({ "command": "step_done", "step": "hand", "note": self.text }));
        self.wait();
        // No system accepts a NUL, and neither does a parameter.
        let who = self.text.replace('\0', "") + "!";
        self.command(json!({ "command": "execute", "plan": "tell", "parameters": { "who": who } }));
        self.wait();
    }
}

/// Asserts that the output has no injected line, hidden character or evaluated template.
fn assert_plain(label: &str, output: &str) {
    let hidden = output.chars().find(|c| *c != '\n' && kernel::model::text::is_hidden(*c));
    assert!(hidden.is_none(), "{label} has {hidden:?}: {output}");
    let forged = output.lines().find(|line| line.trim_start_matches([' ', '>', '*']).starts_with("FORGED"));
    assert!(forged.is_none(), "{label} has a line of somebody else:\n{output}");
    assert!(!output.contains("829348951"), "{label} carried out a template:\n{output}");
}

fn assert_safe_html(label: &str, output: &str) {
    assert_plain(label, output);
    for injected in ["<b id=q7x", "<script>q7x", "\" onload=\"q7x", "' onload='q7x"] {
        assert!(!output.contains(injected), "{label} has {injected}:\n{output}");
    }
}

fn assert_safe_markdown(label: &str, output: &str) {
    assert_plain(label, output);
    for injected in ["<b id=q7x", "<script>q7x", "\n# q7x", " [q7x](", " | q7x | "] {
        assert!(!output.contains(injected), "{label} has {injected}:\n{output}");
    }
}

fn check_terminal_output(outage: &Outage) {
    let (now, style) = (later(outage.elapsed_ms), Style::default());
    let view = outage.engine.status(now);
    let (incidents, runs, at) = (outage.engine.incidents(), outage.engine.runs(now), now.wall);
    assert_plain("status", &crate::cli::render::operate::status::render_status(&view, at, &style));
    assert_plain("explain", &crate::cli::render::operate::explain::render_explain(&view.scenarios, at, &style));
    assert_plain("watch", &crate::cli::render::operate::changes::render_changes(None, &view).join("\n"));
    assert_plain("incidents", &crate::cli::render::operate::incident::render_incidents(&incidents, at, &style));
    assert_plain("runs", &crate::cli::render::operate::run::render_runs(&runs, at, &style));
    assert_plain("people", &crate::cli::render::operate::follow_ups::render_open_items(&view, at, &style));
    incidents.iter().for_each(|incident| {
        assert_plain("incident", &crate::cli::render::operate::incident::render_incident(incident, at, &style))
    });
    runs.iter().for_each(|run| assert_plain("run", &crate::cli::render::operate::run::render_run(run, at, &style)));
    let notices: Vec<NoticeView> = outage.notices.iter().map(|notice| undelivered(notice, &outage.text)).collect();
    assert_plain("notices", &crate::cli::render::operate::follow_ups::render_notices(&notices, at, &style));
    let scorecard = outage.engine.scorecard(&Page::default());
    assert_plain("scorecard", &crate::cli::render::history::scorecard::render_scorecard(&scorecard, at, &style));
    assert_safe_markdown("scorecard", &crate::cli::render::history::scorecard::render_markdown(&scorecard));
    let evidence = outage.engine.plan_evidence(now);
    assert_plain("matrix", &crate::cli::render::history::matrix::render_matrix(&evidence, &style));
    assert_safe_markdown("matrix", &crate::cli::render::history::matrix::render_markdown(&evidence));
    assert_safe_html("matrix", &crate::cli::render::history::matrix::render_html(&evidence));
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

fn check_reports(outage: &Outage) {
    let linked = crate::store::fuzz::with_checksums(&outage.records).into_iter();
    let linked: Vec<ChainLink> = linked.map(|(record, checksum)| ChainLink::new(record, checksum)).collect();
    let incident = outage.engine.incidents()[0].id.clone();
    let report = Report::from_links(&linked, &incident).expect("a journal that can be read").expect("there is one");
    assert_safe_markdown("report", &page::markdown(&report).expect("a good template"));
    assert_safe_html("report", &page::html(&report).expect("a good template"));
}

fn check_notifications(outage: &Outage) {
    let clients = Arc::new(Clients::new(&Limits::default()));
    let slack = json!({ "webhook": "http://127.0.0.1:1/" });
    let slack = Slack::new(serde_json::from_value(slack).expect("a route"), "shop", clients).expect("a route");
    let email = json!({ "host": "mail", "from": "failoverd@shop.example", "to": ["a@shop.example"] });
    for notice in &outage.notices {
        assert_plain("a notice's subject", &notice.subject);
        let message = slack.message(notice).to_string();
        for injected in ["<!channel>", "<@U7>"] {
            assert!(!message.contains(injected), "Slack is told {injected}: {message}");
        }
        let words = Renderer::new(Audience::Internal, &Templates::default());
        let email =
            Email::new(serde_json::from_value(email.clone()).expect("a route"), "shop", words).expect("a route");
        let mail = String::from_utf8(email.message(notice).expect("a message")).expect("ASCII");
        let (headers, _) = mail.split_once("\r\n\r\n").expect("headers and a body");
        assert!(!headers.lines().any(|line| line.starts_with("FORGED")), "{headers}");
    }
}

/// Checks the metrics and the page of a signed link while the approval request is open.
async fn check_approval_page(outage: Outage) {
    let request_notice =
        outage.notices.iter().find(|notice| notice.kind == NoticeKind::ApprovalAsked).expect("it was asked");
    let now = later(outage.elapsed_ms);
    let metrics = Metrics::new().expect("metrics");
    let scraped = metrics.render(&outage.engine.status(now)).expect("metrics");
    assert_plain("metrics", &String::from_utf8(scraped).expect("UTF-8"));
    let gate = Gate::new(998, AccessLists { linked: vec!["ann".into()], ..AccessLists::default() }).0;
    let handle = Arc::new(EngineHandle { engine: Mutex::new(outage.engine), now });
    let (mut console, access) = super::super::engine::console_router(handle, Arc::new(gate), metrics);
    let line = access.link_line(request_notice, Some("ann")).expect("a question");
    let path = line.strip_prefix("Answer as ann: https://a.example").expect("under the url");
    let mut request = axum::http::Request::builder().uri(path).body(axum::body::Body::empty()).expect("a request");
    request.extensions_mut().insert(std::net::SocketAddr::from(([127, 0, 0, 1], 1)));
    let Ok(response) = tower_service::Service::call(&mut console, request).await;
    let body = axum::body::to_bytes(response.into_body(), 1 << 20).await.expect("a page");
    let page = String::from_utf8(body.into()).expect("UTF-8");
    assert!(page.contains("Approve as ann"), "{page}");
    assert_safe_html("the page of a link", &page);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 60, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn external_text_is_inert_in_every_output(
        fragments in prop::collection::vec(prop::sample::select(FRAGMENTS), 1..5)
    ) {
        let (text, settings) = (fragments.concat(), settings());
        let mut outage = Outage::until_approval_request(&settings, &text);
        check_terminal_output(&outage);
        outage.fail_over();
        check_terminal_output(&outage);
        check_reports(&outage);
        check_notifications(&outage);
        prop_assert!(outage.sent.iter().any(|sent| sent["http"]["request"]["body"] == json!(format!("to {}!", text.replace('\0', "")))), "what a person typed is sent as it is: {:?}", outage.sent);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
        runtime.block_on(check_approval_page(Outage::until_approval_request(&settings, &text)));
    }
}
