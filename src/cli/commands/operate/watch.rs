//! `failoverd watch`: a live display on a terminal, or one line per change elsewhere.

use std::collections::HashSet;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

use futures::StreamExt;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::api::ClientError;
use crate::cli::context::{Context, now};
use crate::cli::exit::{Exit, Failure, print, print_verbatim};
use crate::cli::render::Style;
use crate::cli::render::operate::changes::{render_changes, render_progress, render_run_changes};
use crate::cli::render::operate::run::render_result;
use crate::cli::render::operate::status::render_status_within;
use crate::cli::render::style::{Tone, terminal_size};
use crate::cli::render::time::format_whole_seconds;
use kernel::OperatorCommand;
use kernel::model::{Epoch, RunId, RunResult};
use kernel::report::view::{RunView, StatusView};
use kernel::wording::names::Generated;

/// Maximum time to wait for a restarting daemon.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum time to wait until a member that does not lead knows a run that the leader has started.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(30);

/// The condition that ends watching.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Until {
    /// Watch until interrupted.
    Stopped,
    /// Watch until the active run finishes or, if there is none, until the next one does.
    NextRunEnds,
    /// Watch until this run finishes.
    Ends(RunId),
}

impl Until {
    /// Returns the condition for the run that a command started, or for the next run if it has not started yet.
    pub fn after(run: Option<RunId>) -> Self {
        run.map_or(Self::NextRunEnds, Self::Ends)
    }
}

/// Follows the daemon's status until `until` is met.
///
/// # Errors
/// Returns a [`Failure`] if the daemon cannot be reached, or with exit code 1 if the run was aborted.
pub(crate) async fn watch(context: &Context, until: Until) -> Result<(), Failure> {
    let mut screen = Screen::new(context.json, context.style);
    if let Until::Ends(id) = &until
        && let Ok(run) = context.client.run(id).await
        && Generated::of_run(&run.scenario, &run.plan).is_some()
    {
        screen.only_run = Some(run.id);
    }
    let mut wait = RunWait::new(until);
    let mut disconnected_since: Option<Instant> = None;
    let run = loop {
        match follow(context, &mut screen, &mut wait, &mut disconnected_since).await {
            Ok(run) => break run,
            Err(FollowError::Fatal(failure)) => return Err(failure),
            Err(FollowError::Lost(error)) => {
                // Do not retry if the daemon was never reachable, or if a program is reading the output.
                if !screen.has_drawn() || context.json {
                    return Err(error.into());
                }
                let since = *disconnected_since.get_or_insert_with(Instant::now);
                if since.elapsed() > RECONNECT_TIMEOUT {
                    return Err(error.into());
                }
                screen.show_disconnected(since.elapsed())?;
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    };
    screen.finish();
    report_result(context, &run).await
}

/// Sends a command that starts a run and, if `watch` is set, follows the run until it ends.
pub(super) async fn start_run(context: &Context, command: OperatorCommand, watch: bool) -> Result<(), Failure> {
    let response = context.submit(command).await?;
    if watch { self::watch(context, Until::after(response.run)).await } else { Ok(()) }
}

/// Follows several runs until all have ended. Fails if one was aborted.
pub(super) async fn watch_runs(context: &Context, runs: Vec<RunId>) -> Result<(), Failure> {
    let mut worst = Ok(());
    for run in runs {
        let fetched = context.client.run(&run).await.ok().filter(|run| run.result.is_some());
        let result = match fetched {
            Some(ended) => report_result(context, &ended).await,
            None => watch(context, Until::Ends(run)).await,
        };
        worst = worst.and(result);
    }
    worst
}

/// Follows one connection, and returns the awaited run once it has finished.
async fn follow(
    context: &Context,
    screen: &mut Screen,
    wait: &mut RunWait,
    disconnected_since: &mut Option<Instant>,
) -> Result<RunView, FollowError> {
    let mut views = Box::pin(context.client.watch().await?);
    let mut redraw = tokio::time::interval(Duration::from_secs(1));
    loop {
        tokio::select! {
            view = views.next() => {
                let view = view.unwrap_or_else(|| Err(stream_ended_error(context)))?;
                *disconnected_since = None;
                show_finished_runs(context, screen, &view).await?;
                let progress = wait.observe(&view);
                if !screen.has_drawn() && wait.until == Until::NextRunEnds {
                    screen.note("no run is active; waiting for the next one").map_err(FollowError::Fatal)?;
                }
                screen.show(view).map_err(FollowError::Fatal)?;
                let run = match progress {
                    RunProgress::Pending => continue,
                    RunProgress::Finished(run) => context.client.run(&run).await,
                    RunProgress::FinishedUnseen => Ok(fetch_newest_run(context).await?),
                };
                if let Some(run) = wait.confirm_end(run)? {
                    return Ok(run);
                }
            }
            _ = redraw.tick() => screen.tick().map_err(FollowError::Fatal)?,
        }
    }
}

/// Fetches each run that has left the status view and prints its last changes, which would otherwise never be
/// shown.
async fn show_finished_runs(context: &Context, screen: &Screen, view: &StatusView) -> Result<(), FollowError> {
    let before = screen.previous_view().map_or(&[][..], StatusView::active_runs);
    let active: HashSet<&RunId> = view.active_runs().iter().map(|run| &run.id).collect();
    for before in before.iter().filter(|before| !active.contains(&before.id)) {
        let after = context.client.run(&before.id).await?;
        for line in render_run_changes(before, &after, view.at) {
            print(&format!("{line}\n")).map_err(FollowError::Fatal)?;
        }
    }
    Ok(())
}

/// Fetches the newest run, which started and finished between two views.
async fn fetch_newest_run(context: &Context) -> Result<RunView, FollowError> {
    let newest = context.client.newest_runs(1).await?.into_iter().next();
    newest.ok_or_else(|| FollowError::Fatal(Failure::new(Exit::Failed, "not_found", "the run was not found")))
}

fn stream_ended_error(context: &Context) -> ClientError {
    ClientError::Broken { socket: context.client.socket().into(), why: "it has stopped".into() }
}

/// Prints a finished run and converts its result into an exit code.
async fn report_result(context: &Context, run: &RunView) -> Result<(), Failure> {
    if !context.json {
        print(&format!("\n{}", render_result(run, now(), &context.style)))?;
    }
    match run.result {
        Some(RunResult::Done) | None => Ok(()),
        Some(RunResult::Aborted) => Err(Failure::new(Exit::Failed, "aborted", format!("run {} was aborted", run.id))),
    }
}

/// Detects the end of the awaited run from successive status views.
struct RunWait {
    until: Until,
    /// The epoch of the first view. Each run takes a new epoch, which reveals a run that started and finished between
    /// two views.
    epoch: Option<Epoch>,
    started: Instant,
}

/// The state of the awaited run according to a view.
#[derive(Debug, PartialEq, Eq)]
enum RunProgress {
    /// The run has not finished.
    Pending,
    /// This run is not in the view.
    Finished(RunId),
    /// The newest run finished without appearing in any view.
    FinishedUnseen,
}

impl RunWait {
    fn new(until: Until) -> Self {
        Self { until, epoch: None, started: Instant::now() }
    }

    /// Returns the run if it has a result. A view that lacks a run may be older than the run's start.
    fn confirm_end(&mut self, fetched: Result<RunView, ClientError>) -> Result<Option<RunView>, ClientError> {
        match fetched {
            Ok(run) if run.result.is_some() => Ok(Some(run)),
            Ok(run) => {
                self.until = Until::Ends(run.id);
                Ok(None)
            }
            Err(ClientError::Refused(refusal))
                if refusal.code == "not_found" && self.started.elapsed() < REPLICATION_TIMEOUT =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn observe(&mut self, view: &StatusView) -> RunProgress {
        let active = view.run.as_ref().map(|run| &run.id);
        let first = *self.epoch.get_or_insert(view.epoch);
        match (&self.until, active) {
            (Until::Ends(run), _) if view.active_runs().iter().all(|candidate| candidate.id != *run) => {
                RunProgress::Finished(run.clone())
            }
            (Until::NextRunEnds, Some(active)) => {
                self.until = Until::Ends(active.clone());
                RunProgress::Pending
            }
            (Until::NextRunEnds, None) if view.epoch > first => RunProgress::FinishedUnseen,
            (Until::Stopped | Until::NextRunEnds | Until::Ends(_), _) => RunProgress::Pending,
        }
    }
}

/// The reason that following a connection stopped.
enum FollowError {
    /// The connection was lost and may come back.
    Lost(ClientError),
    /// An error that a retry cannot fix.
    Fatal(Failure),
}

impl From<ClientError> for FollowError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::NotRunning { .. } | ClientError::Broken { .. } => Self::Lost(error),
            ClientError::Permission { .. } | ClientError::Refused(_) | ClientError::Answer { .. } => {
                Self::Fatal(error.into())
            }
        }
    }
}

/// The output of `watch`.
struct Screen {
    style: Style,
    mode: OutputMode,
    last: Option<StatusView>,
    /// The move of a declared service that a command has started. Other changes then get no line.
    only_run: Option<RunId>,
}

enum OutputMode {
    /// Redrawn in place.
    Terminal(ProgressBar),
    /// One line per change. The flag is true once a lost connection has been reported.
    Lines(bool),
    /// One JSON view per line.
    Json,
}

impl Screen {
    fn new(json: bool, style: Style) -> Self {
        let mode = if json {
            OutputMode::Json
        } else if std::io::stdout().is_terminal() {
            let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stdout_with_hz(10));
            bar.set_style(ProgressStyle::with_template("{msg}").unwrap_or_else(|_| ProgressStyle::default_spinner()));
            OutputMode::Terminal(bar)
        } else {
            OutputMode::Lines(false)
        };
        Self { style, mode, last: None, only_run: None }
    }

    fn has_drawn(&self) -> bool {
        self.last.is_some()
    }

    /// Returns the previous view, in line mode only.
    fn previous_view(&self) -> Option<&StatusView> {
        if matches!(self.mode, OutputMode::Lines(_)) && self.only_run.is_none() { self.last.as_ref() } else { None }
    }

    /// Prints a line, in line mode only.
    fn note(&self, text: &str) -> Result<(), Failure> {
        if matches!(self.mode, OutputMode::Lines(_)) { print(&format!("{text}\n")) } else { Ok(()) }
    }

    fn show(&mut self, view: StatusView) -> Result<(), Failure> {
        match &mut self.mode {
            OutputMode::Terminal(_) => {
                self.last = Some(view);
                return self.tick();
            }
            OutputMode::Lines(reported) => {
                *reported = false;
                let lines = match &self.only_run {
                    Some(id) => {
                        let run = view.active_runs().iter().find(|run| run.id == *id);
                        run.map(|run| render_progress(self.last.as_ref(), run, view.at)).unwrap_or_default()
                    }
                    None => render_changes(self.last.as_ref(), &view),
                };
                for line in lines {
                    print(&format!("{line}\n"))?;
                }
            }
            OutputMode::Json if self.last.as_ref() == Some(&view) => {}
            OutputMode::Json => {
                let line = serde_json::to_string(&view).unwrap_or_default();
                print_verbatim(&format!("{line}\n"))?;
            }
        }
        self.last = Some(view);
        Ok(())
    }

    /// Redraws the display, so that countdowns advance between views.
    fn tick(&mut self) -> Result<(), Failure> {
        if let (OutputMode::Terminal(bar), Some(view)) = (&self.mode, &self.last) {
            // Detect the width again, because the terminal may have been resized.
            self.style.width = Style::detect().width;
            bar.set_message(fit_to_terminal(&render_status_within((view, &[]), now(), &self.style, terminal_height())));
            bar.tick();
        }
        Ok(())
    }

    fn show_disconnected(&mut self, since: Duration) -> Result<(), Failure> {
        match &mut self.mode {
            OutputMode::Terminal(bar) => {
                let frame = self.last.as_ref().map_or(String::new(), |view| {
                    render_status_within((view, &[]), now(), &self.style, terminal_height())
                });
                let text = format!("! the daemon has not answered for {}; trying again", format_whole_seconds(since));
                bar.set_message(fit_to_terminal(&format!("{frame}{}", self.style.paint(Tone::Bad, &text))));
                bar.tick();
                Ok(())
            }
            OutputMode::Lines(reported) if !*reported => {
                *reported = true;
                print("the daemon does not answer; trying again\n")
            }
            OutputMode::Lines(_) | OutputMode::Json => Ok(()),
        }
    }

    fn finish(&self) {
        if let OutputMode::Terminal(bar) = &self.mode {
            if self.only_run.is_some() { bar.finish_and_clear() } else { bar.abandon() }
        }
    }
}

fn terminal_height() -> Option<u16> {
    terminal_size(std::io::stdout()).map(|(_, lines)| lines)
}

/// Returns the end of a frame that is taller than the terminal, because the run and the approval request are shown
/// last.
fn fit_to_terminal(frame: &str) -> String {
    let rows = terminal_height().map_or(0, usize::from);
    let lines: Vec<&str> = frame.trim_end().lines().collect();
    lines[lines.len().saturating_sub(if rows > 1 { rows - 1 } else { 23 })..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::sample::{failing_over, outage};

    fn run_id() -> RunId {
        failing_over().run.expect("a run").id
    }

    #[test]
    fn waits_for_next_run_if_none_is_active() {
        let mut wait = RunWait::new(Until::NextRunEnds);
        assert_eq!(wait.observe(&outage()), RunProgress::Pending);
        assert_eq!(wait.observe(&failing_over()), RunProgress::Pending);
        assert_eq!(wait.observe(&outage()), RunProgress::Finished(run_id()));
    }

    #[test]
    fn unseen_run_is_detected_by_epoch() {
        let mut wait = RunWait::new(Until::NextRunEnds);
        let mut view = outage();
        assert_eq!(wait.observe(&view), RunProgress::Pending);
        view.epoch = view.epoch.next();
        assert_eq!(wait.observe(&view), RunProgress::FinishedUnseen);
    }

    #[test]
    fn view_that_lacks_the_run_does_not_end_the_wait() {
        let (mut wait, run) = (RunWait::new(Until::Ends(run_id())), failing_over().run.expect("a run"));
        assert_eq!(wait.confirm_end(Ok(run.clone())).expect("no error"), None);
        let ended = RunView { result: Some(RunResult::Done), ..run };
        assert_eq!(wait.confirm_end(Ok(ended.clone())).expect("no error"), Some(ended));
    }

    #[test]
    fn awaited_run_may_have_finished_already() {
        assert_eq!(RunWait::new(Until::after(Some(run_id()))).observe(&outage()), RunProgress::Finished(run_id()));
        assert_eq!(RunWait::new(Until::after(Some(run_id()))).observe(&failing_over()), RunProgress::Pending);
        assert_eq!(RunWait::new(Until::after(None)).observe(&outage()), RunProgress::Pending);
        assert_eq!(RunWait::new(Until::Stopped).observe(&outage()), RunProgress::Pending);
    }
}
