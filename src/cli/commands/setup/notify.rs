//! `failoverd notify test`: proves the way to people before it is needed.

use std::sync::Arc;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Serialize;

use crate::api::client::{Client, ClientError};
use crate::cli::context::{Context, load_options, load_or_report, now};
use crate::cli::exit::{Exit, Failure, not_found, print, print_json, print_stderr};
use crate::cli::options::Global;
use crate::cli::render::style::{Style, Tone, sanitize};
use crate::config::raw::File;
use crate::readiness::receivers::{ReceiverTest, check_receivers, reaches_operators, written_digest};
use kernel::model::{HumanDuration, Readiness};
use providers::registry::Receiver;
use providers::sdk::clients::Clients;

/// The subcommands of `notify`.
#[derive(Clone, Debug, Subcommand)]
pub enum NotifyCommand {
    /// Send a test page to the receivers, and resolve it again
    ///
    /// The running daemon sends it, and from then on counts the receiver as proved. Without a daemon, it is sent from
    /// this machine and with your own permissions, which proves nothing to the daemon.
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
    let daemon = Context::new(global)?.client;
    let pages = paged.iter().map(|(name, receiver)| {
        send_test_page(
            Sender { daemon: Some(&daemon), file: &file, clients: &clients, receiver },
            name,
            args.resolve_after,
        )
    });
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

/// Sends the notices of one receiver's test.
struct Sender<'a> {
    /// `None` once the daemon has turned out not to take the test.
    daemon: Option<&'a Client>,
    file: &'a File,
    clients: &'a Arc<Clients>,
    receiver: &'a Receiver,
}

impl Sender<'_> {
    async fn send(&mut self, test: &ReceiverTest) -> Result<(), String> {
        if let Some(daemon) = self.daemon {
            match daemon.test_receiver(test).await {
                Ok(Readiness::Ready) => return Ok(()),
                Ok(verdict) => return Err(verdict.reason().to_owned()),
                Err(ClientError::NotRunning { .. }) => {}
                // The daemon may have sent it, and nobody should be paged twice.
                Err(error @ ClientError::Broken { .. }) if !test.resolves => return Err(error.to_string()),
                Err(error) => print_stderr(&format!(
                    "{}: sent from here, which proves nothing to the daemon: {}\n",
                    test.receiver,
                    sanitize(&error.to_string())
                )),
            }
            self.daemon = None;
        }
        let notifier = self.receiver.build(&self.file.daemon.name, &self.file.templates, self.clients);
        notifier.map_err(|error| error.to_string())?.deliver(&test.notice(now())).await
    }
}

async fn send_test_page(mut sender: Sender<'_>, name: &str, resolve_after: HumanDuration) -> TestResult {
    let Sender { receiver, clients, .. } = sender;
    let result = |sent, error: Option<String>| TestResult {
        receiver: name.to_owned(),
        sent,
        verdict: error.map_or(Readiness::Ready, |reason| Readiness::NotReady { reason }),
    };
    let settings = Some(written_digest(&receiver.route));
    let page = ReceiverTest { receiver: name.to_owned(), number: now().0, resolves: false, settings };
    if let Err(error) = sender.send(&page).await {
        return result(false, Some(error));
    }
    if !receiver.pages() {
        return TestResult { verdict: receiver.route.check_subscribers(clients).await, ..result(true, None) };
    }
    if resolve_after.get() > Duration::ZERO {
        print_stderr(&format!("{name}: the test page was sent; resolving it in {resolve_after}, or on Ctrl-C\n"));
        let _interrupted = tokio::time::timeout(resolve_after.get(), tokio::signal::ctrl_c()).await;
    }
    let resolved = sender.send(&ReceiverTest { resolves: true, ..page }).await;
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
