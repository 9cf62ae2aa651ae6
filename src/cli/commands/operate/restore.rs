//! `failoverd restore`: brings deleted rows back from a service's backup, or shows what has changed since a time.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use clap::Args;
use jiff::Zoned;

use crate::api::ClientError;
use crate::cli::context::{Context, check_daemon_is_known, confirm, is_interactive};
use crate::cli::exit::{Exit, Failure, not_found, print, print_json, print_stderr};
use crate::cli::options::Global;
use crate::cli::past_time::parse_past_time;
use crate::cli::render::style::sanitize;
use kernel::OperatorCommand;
use kernel::model::{Arguments, RunId, RunKind, RunResult, StepName};
use kernel::plan::backup::{BackupUse, QUESTION_STEP};
use kernel::report::view::{RunView, StepStateView, StepView};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time for which the daemon may not answer, as in a restart. The run goes on meanwhile.
const RECONNECT_TIMEOUT: Duration = Duration::from_mins(5);
/// The shortest time between two lines about a step that is at work.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// `failoverd restore`.
#[doc(hidden)]
#[derive(Clone, Debug, Args)]
pub struct RestoreArgs {
    /// Service with a `backup`
    service: String,
    /// Last moment before the damage: `14:29`, `yesterday 23:50`, `20m ago`, `2026-02-05 10:14:30 Europe/Berlin`
    #[arg(long, value_name = "TIME")]
    to: String,
    /// Table whose missing rows return; can be repeated [default: only show the differences of all tables]
    #[arg(long, value_name = "NAME")]
    table: Vec<String>,
    /// SQL condition for the rows of each table, for example "tenant = 7"
    #[arg(long = "where", value_name = "CONDITION", requires = "table")]
    condition: Option<String>,
    /// Also give changed rows their old values, which reverts their later updates
    #[arg(long, requires = "table")]
    overwrite: bool,
    /// Do not ask; without a terminal and this flag, the run waits for `failoverd step approve`
    #[arg(long, short)]
    yes: bool,
}

/// Runs `failoverd restore`.
///
/// # Errors
/// Returns a [`Failure`] if the service has no backup, the user declines, or the run does not succeed.
#[doc(hidden)]
pub async fn restore(global: &Global, args: &RestoreArgs) -> Result<(), Failure> {
    check_daemon_is_known(global)?;
    let context = Context::new(global)?;
    let time = parse_past_time(&args.to, &Zoned::now()).map_err(Failure::usage)?;
    let command = build_command(&context, args, time.timestamp()).await?;
    let note = format!("Restoring a copy of {} as of {}.\n", args.service, time.strftime("%F %T%.f %Z (UTC%:z)"));
    print_stderr(&sanitize_lines(&note));
    let answer = match context.client.submit(&command).await {
        Err(ClientError::Refused(refusal)) if refusal.code == "not_found" => {
            let message = format!("{0} has no backup: add [services.{0}.backup] to the configuration", args.service);
            return Err(Failure::new(Exit::Failed, "not_found", message));
        }
        answer => answer?,
    };
    // Without a run, the command waits for further approvers.
    let Some(id) = answer.run.clone() else {
        return context.print_view(&answer, || sanitize_lines(&format!("{}\n", answer.text)));
    };
    print_stderr(&format!("{id} goes on if you leave; `failoverd abort {id}` ends it and removes the copy.\n"));
    let run = follow(&context, &id, args.yes).await?;
    if context.json {
        print_json(&run)?;
    }
    match (run.result, &run.aborting_by) {
        (Some(RunResult::Done), _) => Ok(()),
        (_, cause) => {
            let cause = sanitize(cause.as_deref().unwrap_or("it has stopped"));
            Err(Failure::new(Exit::Failed, "aborted", format!("{id} was aborted: {cause}")))
        }
    }
}

fn sanitize_lines(text: &str) -> String {
    text.lines().map(|line| sanitize(line) + "\n").collect()
}

async fn build_command(
    context: &Context,
    args: &RestoreArgs,
    time: jiff::Timestamp,
) -> Result<OperatorCommand, Failure> {
    let status = context.client.status().await?;
    let Some(placement) = status.placement(&args.service.as_str().into()) else {
        return Err(not_found("service", &args.service, status.placements.iter().map(|own| own.service.as_str())));
    };
    let mut parameters = Arguments::from([("time".to_owned(), time.to_string().into())]);
    let does = if args.table.is_empty() { BackupUse::Compare } else { BackupUse::Rows };
    if does == BackupUse::Rows {
        parameters.insert("tables".into(), args.table.join(",").into());
    }
    if let Some(condition) = &args.condition {
        parameters.insert("where".into(), condition.as_str().into());
    }
    if args.overwrite {
        parameters.insert("overwrite".into(), "true".into());
    }
    let plan = does.plan_name(&args.service, placement.active.as_str());
    Ok(OperatorCommand::Execute {
        plan,
        parameters,
        kind: RunKind::default(),
        allow_data_loss: None,
        incident: None,
        anyway: false,
    })
}

/// Prints the progress of the run, and asks its question. Returns the run once it has ended.
async fn follow(context: &Context, id: &RunId, yes: bool) -> Result<RunView, Failure> {
    let (mut shown, mut has_asked, mut answered) = (BTreeMap::new(), false, Instant::now());
    loop {
        let run = match context.client.run(id).await {
            Ok(run) => run,
            Err(error) if answered.elapsed() > RECONNECT_TIMEOUT => return Err(error.into()),
            Err(_) => {
                tokio::time::sleep(4 * POLL_INTERVAL).await;
                continue;
            }
        };
        for step in &run.steps {
            let text = describe_change(step, &mut shown);
            if context.json { print_stderr(&text) } else { print(&text)? }
        }
        if run.result.is_some() {
            return Ok(run);
        }
        if let Some(step) = run.steps.iter().find(|step| step.state == StepStateView::Parked) {
            let message = format!("{id} has stopped: `failoverd step retry {} --run {id}`", step.name);
            return Err(Failure::new(Exit::Failed, "stopped", message));
        }
        let is_question =
            |step: &&StepView| step.name.as_str() == QUESTION_STEP && step.state == StepStateView::Waiting;
        if let Some(step) = run.steps.iter().find(is_question).filter(|_| !has_asked) {
            has_asked = true;
            ask(context, id, step, yes).await?;
        }
        answered = Instant::now();
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn ask(context: &Context, id: &RunId, question: &StepView, yes: bool) -> Result<(), Failure> {
    print_stderr(&format!("\n{}\n", context.style.wrap(&sanitize(&question.target)).trim_end()));
    let (run, step) = (Some(id.clone()), question.name.clone());
    if !yes && !is_interactive() {
        print_stderr(&format!("Waiting for `failoverd step approve {step} --run {id}`.\n"));
        return Ok(());
    }
    let command = match yes || confirm("Bring them back?").is_ok() {
        true => OperatorCommand::StepApprove { run, step },
        false => OperatorCommand::Abort { run, all: false },
    };
    match context.client.submit(&command).await {
        // Somebody else may have answered, or the run may have ended. Its state shows that next.
        Err(ClientError::Refused(refusal)) => print_stderr(&sanitize_lines(&refusal.message)),
        answer => drop(answer?),
    }
    Ok(())
}

/// Returns the lines for a step whose detail has changed. `shown` has what was printed last for each step, and when.
fn describe_change(step: &StepView, shown: &mut BTreeMap<StepName, (String, Instant)>) -> String {
    let is_at_work = !step.state.is_terminal() && step.state != StepStateView::Parked;
    let is_due =
        |(detail, at): &(String, Instant)| *detail != step.detail && (!is_at_work || at.elapsed() >= PROGRESS_INTERVAL);
    // Most waits are over before anybody could read about them.
    if step.state == StepStateView::Waiting && !shown.contains_key(&step.name) {
        shown.insert(step.name.clone(), (String::new(), Instant::now()));
    }
    if step.detail.is_empty() || step.name.as_str() == QUESTION_STEP || !shown.get(&step.name).is_none_or(is_due) {
        return String::new();
    }
    shown.insert(step.name.clone(), (step.detail.clone(), Instant::now()));
    let output: String = step.output.iter().map(|line| format!("  {line}\n")).collect();
    sanitize_lines(&format!("{}: {}\n{output}", step.name, step.detail))
}
