//! `failoverd notify test`: proves the way to people before it is needed.

use std::sync::Arc;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Serialize;

use crate::cli::context::{load_options, load_or_report, now};
use crate::cli::exit::{Exit, Failure, not_found, print, print_json, print_stderr};
use crate::cli::options::Global;
use crate::cli::render::style::{Style, Tone, sanitize};
use crate::config::raw::File;
use crate::readiness::receivers::{check_receivers, reaches_operators};
use kernel::model::{Alert, AlertCause, AlertKey, HumanDuration, Importance, Notice, NoticeKind, Readiness};
use providers::registry::Receiver;
use providers::sdk::clients::Clients;
use providers::sdk::traits::AnyNotifier;

/// The subcommands of `notify`.
#[derive(Clone, Debug, Subcommand)]
pub enum NotifyCommand {
    /// Send a test page to the receivers, from this machine and with your own permissions, and resolve it again
    ///
    /// A check without a message, which the daemon also makes at `readiness.every`, verifies the credentials of
    /// Alertmanager, Slack with a token, Statuspage, email, SNS, EventBridge and S3. For the other receivers it only
    /// reads the secrets and sends `HEAD /`, so only a test page proves their key. The exit code is 1 if a receiver
    /// failed.
    Test(TestArgs),
}

/// `failoverd notify test`.
#[derive(Clone, Debug, Args)]
pub struct TestArgs {
    /// Receiver to test [default: all]. Those for customers, executives and archives are checked without a message
    receiver: Option<String>,
    /// Only check that each receiver responds; send nothing
    #[arg(long)]
    dry_run: bool,
    /// Time until the alert is resolved at pagers, which must be long enough for them to ring
    #[arg(long, value_name = "TIME", default_value = "1m", conflicts_with = "dry_run")]
    resolve_after: HumanDuration,
}

/// The result for one receiver.
#[derive(Serialize)]
struct TestResult {
    receiver: String,
    /// True if the receiver accepted a test page.
    sent: bool,
    #[serde(flatten)]
    verdict: Readiness,
}

/// Runs `failoverd notify test [RECEIVER]`.
///
/// # Errors
/// Returns a [`Failure`], with exit code 1 if a receiver failed.
pub(crate) async fn notify(global: &Global, NotifyCommand::Test(args): &NotifyCommand) -> Result<(), Failure> {
    let loaded = load_or_report(global, &load_options(global, true))?;
    let (mut receivers, file) = (loaded.receivers(), loaded.file);
    if let Some(name) = &args.receiver {
        if !receivers.contains_key(name) {
            return Err(not_found("receiver", name, receivers.keys().map(String::as_str)));
        }
        receivers.retain(|other, _| other == name);
    }
    if receivers.is_empty() {
        return Err(Failure::usage("the configuration has no receiver: add a `[notify.NAME]` table"));
    }
    let clients = Arc::new(file.clients());
    let (paged, checked) =
        receivers.into_iter().partition(|(_, receiver)| !args.dry_run && reaches_operators(&receiver.route));
    let checked = check_receivers(&checked, &clients, file.readiness.iam_simulation, now()).await;
    let mut results: Vec<TestResult> = checked
        .into_iter()
        .map(|checked| TestResult { receiver: checked.receiver.to_string(), sent: false, verdict: checked.verdict })
        .collect();
    let pages =
        paged.iter().map(|(name, receiver)| send_test_page(&file, &clients, name, receiver, args.resolve_after));
    results.extend(futures::future::join_all(pages).await);
    results.sort_by(|first, second| first.receiver.cmp(&second.receiver));
    if global.json {
        print_json(&results)?
    } else {
        print(&render_results(&results, &Style::detect()))?
    }
    let has_failed = results.iter().any(|result| matches!(result.verdict, Readiness::NotReady { .. }));
    if has_failed { Err(Failure::silent(Exit::Failed)) } else { Ok(()) }
}

async fn send_test_page(
    file: &File,
    clients: &Arc<Clients>,
    name: &str,
    receiver: &Receiver,
    resolve_after: HumanDuration,
) -> TestResult {
    let result = |sent, error: Option<String>| TestResult {
        receiver: name.to_owned(),
        sent,
        verdict: error.map_or(Readiness::Ready, |reason| Readiness::NotReady { reason }),
    };
    let notifier: Box<dyn AnyNotifier> = match receiver.build(&file.daemon.name, &file.templates, clients) {
        Ok(notifier) => notifier,
        Err(error) => return result(false, Some(error.to_string())),
    };
    // A key of its own for each test, so that a pager does not take it for an update of the last one.
    let key = AlertKey::new(AlertCause::Event, format!("test-{}", now().0));
    let notice = |importance, text: &str| {
        Notice::for_daemon(now(), NoticeKind::Daemon, importance, format!("TEST of the receiver {name}: {text}"))
    };
    let page = notice(Importance::Page, "no action is needed").with_alert(Alert::firing(key.clone()));
    if let Err(error) = notifier.deliver(&page).await {
        return result(false, Some(error));
    }
    if !receiver.pages() {
        return TestResult { verdict: receiver.route.check_subscribers(clients).await, ..result(true, None) };
    }
    if resolve_after.get() > Duration::ZERO {
        print_stderr(&format!("{name}: the test page was sent; resolving it in {resolve_after}, or on Ctrl-C\n"));
        let _interrupted = tokio::time::timeout(resolve_after.get(), tokio::signal::ctrl_c()).await;
    }
    let resolved = notifier.deliver(&notice(Importance::Info, "resolved").with_alert(Alert::resolved(key))).await;
    result(true, resolved.err().map(|error| format!("the test alert is still open; resolve it by hand: {error}")))
}

fn render_results(results: &[TestResult], style: &Style) -> String {
    let line = |result: &TestResult| {
        let (tone, text) = match (&result.verdict, result.sent) {
            (Readiness::Ready, true) => (Tone::Good, "test page accepted".to_owned()),
            (Readiness::Ready, false) => (Tone::Good, "ready; nothing was sent".to_owned()),
            (Readiness::Unknown { reason }, true) => (Tone::Warn, format!("test page accepted; {reason}")),
            (Readiness::Unknown { reason }, false) => (Tone::Warn, format!("unknown: {reason}")),
            (Readiness::NotReady { reason }, _) => (Tone::Bad, format!("FAILED: {reason}")),
        };
        format!("{}: {}\n", result.receiver, style.paint(tone, &sanitize(&text)))
    };
    results.iter().map(line).collect()
}
