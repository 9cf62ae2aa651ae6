//! The subcommands that act on all services of a region at once. Each service keeps its own guards, run and approval.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::json;

use super::approve::ApproveArgs;
use super::drill::DrillArgs;
use super::events::respond::{Selection, approve_requests, deny_events, events_to_deny, requests_to_approve};
use super::failover::{FailbackArgs, FailoverArgs, lead_without_cluster};
use super::watch::watch_runs;
use crate::api::ClientError;
use crate::cli::commands::setup::dry_run::DryRunner;
use crate::cli::context::{Context, confirm, load_with_roles, now};
use crate::cli::exit::{Exit, Failure, not_found, print, print_json, print_stderr};
use crate::cli::options::{Global, RegionArgs};
use crate::cli::render::operate::impact::format_subject;
use crate::cli::render::style::{Tone, sanitize};
use crate::cli::render::time::{format_span, table_time};
use kernel::model::{Epoch, HumanDuration, RunId, RunKind, RunResult, ServiceName};
use kernel::plan::home_region;
use kernel::report::request_text::count_services;
use kernel::report::view::{IncidentView, ScenarioView, StatusView, StepStateView};
use kernel::wording::names::run_titles;
use kernel::{Answer, OperatorCommand, OrderedMove, Refusal};

/// The interval at which runs are polled while other services wait for them.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of requests in flight. One at a time, each would wait for an evaluation of all services.
/// The socket allows one user 24 connections.
const MAX_IN_FLIGHT: usize = 16;

/// The number of polls in which the daemon gets to start a wave, once the one before it is seen to be done.
const POLLS_FOR_START: u32 = 5;

/// More runs than a daemon starts in a second.
const RUNS_IN_A_SECOND: usize = 1_000;

/// The daemon's reply to the command for one service.
type Reply<'a> = (&'a ScenarioView, Result<Answer, ClientError>);

/// A command for one service of the region.
type ServiceCommand<'a> = (&'a ScenarioView, OperatorCommand);

/// Approves or denies the region's events.
pub(crate) async fn respond_for_region(
    context: &Context,
    scope: &RegionArgs,
    approve: Option<&ApproveArgs>,
) -> Result<(), Failure> {
    let view = context.client.status().await?;
    let candidates = region_scenarios(&view, scope)?;
    let region = scope.region.as_deref().unwrap_or_default();
    let selection = Selection::Region(region);
    let (requests, events) = (requests_to_approve(&view, selection), events_to_deny(&view, region));
    match approve {
        Some(args) if !requests.is_empty() => {
            return approve_requests(context, &requests, selection, &scope.except, args.approval()).await;
        }
        None if !events.is_empty() => return deny_events(context, events, &scope.except, true).await,
        Some(_) | None => {}
    }
    // An older daemon has no requests for events, and is answered one incident at a time.
    let incidents = context.client.open_incidents().await?;
    let waiting = incidents.into_iter().filter(|entry| entry.approval.is_some());
    let mut waiting: BTreeMap<_, _> = waiting.map(|entry| (entry.scenario.clone(), entry)).collect();
    let pending: Vec<(&ScenarioView, IncidentView)> =
        candidates.iter().filter_map(|scenario| Some((*scenario, waiting.remove(&scenario.name)?))).collect();
    if pending.is_empty() {
        return Err(Failure::new(Exit::Failed, "not_found", format!("nothing of {region} waits for approval now")));
    }
    let shown: Vec<&ScenarioView> = pending.iter().map(|(scenario, _)| *scenario).collect();
    print_stderr(&format_impact_table(context, &shown));
    if approve.is_some_and(|args| !args.yes) {
        confirm(&format!("Fail over {} now?", count_services(pending.len())))?;
    }
    // The response is bound to what was shown. A service that fails meanwhile, or whose plan changes, needs a new
    // one.
    let to_command = |(scenario, incident): (_, IncidentView)| {
        let approval = incident.approval.as_ref();
        let command = match approve {
            Some(args) => OperatorCommand::Approve {
                plan_hash: approval.map(|approval| approval.plan_hash.clone()),
                epoch: approval.map(|approval| approval.epoch),
                allow_data_loss: args.allow_data_loss,
                incident: incident.id,
            },
            None => OperatorCommand::Deny { incident: incident.id },
        };
        (scenario, command)
    };
    let commands: Vec<ServiceCommand<'_>> = pending.into_iter().map(to_command).collect();
    print_replies(context, submit_all(context, &commands).await).map(drop)
}

/// Runs `failoverd failover --region`.
pub(crate) async fn failover_region(context: &Context, args: &FailoverArgs) -> Result<(), Failure> {
    let view = context.client.status().await?;
    let mut scenarios = region_scenarios(&view, &args.of)?;
    // A service with several standby regions goes to the one that the daemon would choose.
    scenarios.retain(|scenario| {
        let placement = scenario.service.as_ref().and_then(|service| view.placement(service));
        placement.is_none_or(|placement| placement.scenario == scenario.name)
    });
    let moved: BTreeSet<_> = view.moved.iter().map(|moved| &moved.scenario).collect();
    let selected: Vec<&ScenarioView> =
        most_severe_per_service(scenarios).into_iter().filter(|scenario| !moved.contains(&scenario.name)).collect();
    print_stderr(&format_impact_table(context, &selected));
    let kind = if args.graceful { RunKind::Graceful } else { RunKind::Ungraceful };
    if !args.yes {
        confirm(&format!("Fail over {} now ({kind})?", count_services(selected.len())))?;
    }
    lead_without_cluster(context, args).await?;
    let kind = if args.graceful { OrderedMove::GracefulFailover } else { OrderedMove::Failover };
    let order = RegionOrder { kind, allow_data_loss: args.allow_data_loss, since: view.epoch, except: &args.of.except };
    move_in_waves(context, &selected, &order, args.watch).await
}

/// Runs `failoverd failback --region` for the services that failed over from the region.
pub(crate) async fn failback_region(context: &Context, args: &FailbackArgs) -> Result<(), Failure> {
    let view = context.client.status().await?;
    let away: BTreeSet<_> = view.moved.iter().filter(|moved| moved.failback).map(|moved| &moved.scenario).collect();
    let is_away = |scenario: &&ScenarioView| away.contains(&scenario.name);
    let selected: Vec<&ScenarioView> = region_scenarios(&view, &args.of)?.into_iter().filter(is_away).collect();
    if selected.is_empty() {
        let message = "no service of this region has failed over and has a `failback` plan";
        return Err(Failure::new(Exit::Failed, "not_found", message));
    }
    if !args.yes {
        let names: Vec<String> = selected.iter().map(|scenario| sanitize(&format_subject(scenario))).collect();
        let discard = if args.discard { ", and discard the data that only the old primaries have" } else { "" };
        confirm(&format!("Fail back {}{discard}?", names.join(", ")))?;
    }
    let kind = if args.discard { OrderedMove::DiscardingFailback } else { OrderedMove::Failback };
    let order = RegionOrder { kind, allow_data_loss: None, since: view.epoch, except: &args.of.except };
    move_in_waves(context, &selected, &order, args.watch).await
}

/// Runs `failoverd drill --region`. The drills run in sequence, because only one can be active.
pub(crate) async fn drill_region(context: &Context, args: &DrillArgs) -> Result<(), Failure> {
    let view = context.client.status().await?;
    let evidence = context.client.evidence().await?;
    let mut plans: Vec<_> =
        region_scenarios(&view, &args.of)?.into_iter().filter_map(|entry| entry.plan.clone()).collect();
    let mut seen = BTreeSet::new();
    plans.retain(|plan| seen.insert(plan.clone()));
    let with_drill: BTreeSet<_> = evidence.drills.iter().map(|drill| &drill.plan).collect();
    plans.retain(|plan| with_drill.contains(plan));
    if plans.is_empty() {
        return Err(Failure::new(Exit::Failed, "not_found", "no plan of its services has a drill"));
    }
    if !args.yes {
        let names: Vec<&str> = plans.iter().map(|plan| plan.as_str()).collect();
        confirm(&format!("Rehearse {}, one after the other?", names.join(", ")))?;
    }
    for plan in plans {
        let target = args.target.as_deref().map(Into::into);
        let response = context.submit(OperatorCommand::Drill { plan, target }).await?;
        let runs: Vec<RunId> = response.run.into_iter().collect();
        if args.watch { watch_runs(context, runs).await? } else { wait_for_runs(context, &runs).await? }
    }
    Ok(())
}

/// What the commands for the services of a region have in common.
struct RegionOrder<'a> {
    kind: OrderedMove,
    allow_data_loss: Option<HumanDuration>,
    since: Epoch,
    except: &'a [String],
}

impl RegionOrder<'_> {
    fn command_for(&self, scenario: &ScenarioView, moving: &BTreeSet<&ServiceName>) -> OperatorCommand {
        let Self { kind, allow_data_loss, since, except } = *self;
        let after: Vec<_> = scenario.after.iter().filter(|service| moving.contains(service)).cloned().collect();
        match &scenario.plan {
            // A daemon of an earlier release knows this one too.
            Some(plan) if after.is_empty() && except.is_empty() => kind.command(&scenario.name, plan, allow_data_loss),
            _ => {
                let except = except.iter().map(|service| service.as_str().into()).collect();
                OperatorCommand::MoveAfter {
                    scenario: scenario.name.clone(),
                    kind,
                    allow_data_loss,
                    after,
                    since,
                    except,
                }
            }
        }
    }
}

/// Hands all moves to the daemon, which starts each after those that it depends on. Then only watches: until the last
/// wave has started, or with `watch` until it has ended.
async fn move_in_waves(
    context: &Context,
    selected: &[&ScenarioView],
    order: &RegionOrder<'_>,
    watch: bool,
) -> Result<(), Failure> {
    let moving = selected.iter().filter_map(|scenario| scenario.service.as_ref()).collect();
    let planned: Vec<_> = selected.iter().map(|scenario| (*scenario, order.command_for(scenario, &moving))).collect();
    let waves = dependency_waves(&planned);
    let mut replies = Vec::new();
    for wave in &waves {
        replies.push(submit_all(context, &wave.iter().copied().cloned().collect::<Vec<_>>()).await);
    }
    if waves.len() > 1 && !context.json {
        print_stderr(
            "The daemon has all waves, and goes on without this command. `failoverd abort --all` cancels them.\n",
        );
    }
    let mut is_under_way = false;
    for (index, mut wave) in replies.into_iter().enumerate() {
        if waves.len() > 1 && !context.json {
            eprintln!("wave {} of {}:", index + 1, waves.len());
        }
        let are_all_started = !is_under_way || await_started_runs(context, &mut wave, order.since).await?;
        let count = wave.len();
        let runs = print_replies(context, wave)?;
        if !are_all_started {
            return Err(Failure::new(
                Exit::Failed,
                "stopped",
                "not every move has started: `failoverd audit list` says why",
            ));
        }
        is_under_way = runs.len() == count;
        if watch {
            watch_runs(context, runs).await?;
        } else if index + 1 < waves.len() {
            wait_for_runs(context, &runs).await?;
        }
    }
    Ok(())
}

/// Like [`add_started_runs`], with some patience. The end of one wave may show before the start of the next.
async fn await_started_runs(context: &Context, replies: &mut [Reply<'_>], since: Epoch) -> Result<bool, Failure> {
    for _ in 1..POLLS_FOR_START {
        if add_started_runs(context, replies, since).await? {
            return Ok(true);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    add_started_runs(context, replies, since).await
}

/// Adds to each reply the run that the daemon has started for it. Returns false if one has none.
async fn add_started_runs(context: &Context, replies: &mut [Reply<'_>], since: Epoch) -> Result<bool, Failure> {
    // Each run takes an epoch. The status may be a second old, and so lack the runs of this wave.
    let earlier = context.client.status().await?.epoch.0.saturating_sub(since.0);
    let runs = context.client.newest_runs(earlier as usize + replies.len() + RUNS_IN_A_SECOND).await?;
    let started: BTreeMap<_, _> =
        runs.iter().filter(|run| run.epoch > since).map(|run| (&run.scenario, &run.id)).collect();
    for (scenario, reply) in replies.iter_mut() {
        if let (Ok(answer), Some(&run)) = (reply, started.get(&scenario.name)) {
            *answer = Answer { text: format!("run {run} started"), run: Some(run.clone()) };
        }
    }
    Ok(replies.iter().all(|(scenario, _)| started.contains_key(&scenario.name)))
}

/// Splits commands into batches that are sent concurrently. A few commands keep their order, and a service never
/// overtakes a more severe one.
fn batches<'a, 'b>(commands: &'b [ServiceCommand<'a>]) -> impl Iterator<Item = &'b [ServiceCommand<'a>]> {
    let size = (commands.len() / MAX_IN_FLIGHT).clamp(1, MAX_IN_FLIGHT);
    commands.chunk_by(|(left, _), (right, _)| left.severity == right.severity).flat_map(move |equal| equal.chunks(size))
}

/// Sends the commands, up to the batch in which the daemon cannot be reached.
async fn submit_all<'a>(context: &Context, commands: &[ServiceCommand<'a>]) -> Vec<Reply<'a>> {
    let mut replies = Vec::new();
    for batch in batches(commands) {
        let responses = join_all(batch.iter().map(|(_, command)| context.client.submit(command))).await;
        let is_answered = responses.iter().all(|response| matches!(response, Ok(_) | Err(ClientError::Refused(_))));
        replies.extend(batch.iter().map(|(scenario, _)| *scenario).zip(responses));
        if !is_answered {
            break;
        }
    }
    replies
}

/// Prints the replies, and returns their runs. Fails if any command was rejected.
fn print_replies(context: &Context, replies: Vec<Reply<'_>>) -> Result<Vec<RunId>, Failure> {
    let (mut runs, mut rejected, mut results) = (Vec::new(), 0, Vec::new());
    // The rest of a batch has been sent too, so its responses are printed before an error ends the command.
    let mut failure = None;
    for (scenario, response) in replies {
        let (label, scenario) = (scenario.label(), scenario.name.as_str());
        let (text, line) = match response {
            Ok(Answer { text, run }) => {
                let line = json!({ "scenario": scenario, "text": text, "run": run });
                runs.extend(run);
                (text, line)
            }
            Err(ClientError::Refused(Refusal { code, message })) => {
                rejected += 1;
                (format!("REFUSED: {message}"), json!({ "scenario": scenario, "code": code, "message": message }))
            }
            Err(error) => {
                failure.get_or_insert(error);
                continue;
            }
        };
        if !context.json {
            print(&format!("{}: {}\n", sanitize(label), kernel::model::text::escape_lines(&text)))?;
        }
        results.push(line);
    }
    failure.map_or(Ok(()), Err)?;
    if context.json {
        print_json(&results)?;
    }
    if rejected == 0 { Ok(runs) } else { Err(Failure::silent(Exit::Failed)) }
}

/// Waits for the runs to finish. Fails if one is aborted or needs an operator.
async fn wait_for_runs(context: &Context, runs: &[RunId]) -> Result<(), Failure> {
    stream::iter(runs).map(|id| wait_for_run(context, id)).buffered(MAX_IN_FLIGHT).try_collect().await
}

async fn wait_for_run(context: &Context, id: &RunId) -> Result<(), Failure> {
    loop {
        let run = context.client.run(id).await?;
        let stopped = run.steps.iter().find(|step| step.state == StepStateView::Parked);
        let message = match (run.result, stopped) {
            (Some(RunResult::Done), _) => return Ok(()),
            (Some(result), _) => format!("run {id} was {result}: the services after it were not started"),
            (None, Some(step)) => format!(
                "step {} of run {id} is stopped and needs you ({}): the services after it were not started yet",
                step.name,
                sanitize(&step.detail)
            ),
            (None, None) => {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
        };
        return Err(Failure::new(Exit::Failed, "stopped", message));
    }
}

/// Formats the services that would fail over, one per line.
fn format_impact_table(context: &Context, scenarios: &[&ScenarioView]) -> String {
    let subject = if scenarios.iter().all(|own| own.declared_service().is_some()) { "SERVICE" } else { "SCENARIO" };
    let mut table = context.style.table(&[subject, "SEV", "DOWN SINCE", "PLAN", "TAKES", "RTO ENDS", "LOSS / RPO"]);
    for scenario in scenarios {
        let time =
            |at: Option<kernel::model::WallTime>| at.map_or("-".to_owned(), |at| table_time(&context.style, now(), at));
        let loss = match (scenario.predicted_loss, scenario.rpo) {
            (_, None) => "-".to_owned(),
            (None, Some(rpo)) => format!("UNKNOWN / {}", format_span(rpo.get())),
            (Some(loss), Some(rpo)) => format!("{} / {}", format_span(loss.get()), format_span(rpo.get())),
        };
        let plan = scenario.plan.as_ref().map_or_else(|| "none".to_owned(), |plan| run_titles(&scenario.name, plan).1);
        table.add_row([
            context.style.cell(Tone::Head, scenario.label()),
            context.style.cell(Tone::Plain, scenario.severity.to_string()),
            context.style.cell(Tone::Plain, time(scenario.outage_start)),
            context.style.cell(Tone::Plain, plan),
            context.style.cell(Tone::Plain, format_span(scenario.budget.get())),
            context.style.cell(Tone::Plain, time(scenario.deadline)),
            context.style.cell(Tone::Plain, loss),
        ]);
    }
    context.style.fit(table, &[3, 1, 2, 4])
}

/// Runs `failoverd plan --region`: a dry run of each plan of the region.
///
/// # Errors
/// Returns a [`Failure`], with exit code 1 if a step of any plan would block a run.
pub(crate) async fn plan(global: &Global, scope: &RegionArgs, timeout: Duration) -> Result<(), Failure> {
    let loaded = load_with_roles(global).await?;
    let settings = &loaded.settings;
    let region_name = scope.region.as_deref().unwrap_or_default();
    let is_included = |service: &ServiceName| scope.except.iter().all(|except| except != service.as_str());
    let in_region = settings.scenarios.iter().filter(|scenario| {
        home_region(settings, scenario).is_some_and(|region| region.as_str() == region_name)
            && is_included(&scenario.service)
    });
    let plans: BTreeSet<&str> =
        in_region.filter_map(|scenario| scenario.plan.as_ref()).map(|plan| plan.as_str()).collect();
    if plans.is_empty() {
        let regions: BTreeSet<String> = settings
            .scenarios
            .iter()
            .filter_map(|scenario| home_region(settings, scenario))
            .map(|region| region.to_string())
            .collect();
        return Err(not_found("region with a plan", region_name, regions.iter().map(String::as_str)));
    }
    let runner = DryRunner::new(global, &loaded, timeout).await;
    let mut worst = Ok(());
    for plan in plans {
        worst = worst.and(runner.run(Some(plan), &[]).await);
    }
    worst
}

/// Returns the scenarios of a region, without the excluded services.
fn region_scenarios<'a>(view: &'a StatusView, scope: &RegionArgs) -> Result<Vec<&'a ScenarioView>, Failure> {
    let region_name = scope.region.as_deref().unwrap_or_default();
    let region = |scenario: &'a ScenarioView| scenario.region.as_ref().map(|region| region.as_str());
    let in_region: Vec<&ScenarioView> =
        view.scenarios.iter().filter(|scenario| region(scenario) == Some(region_name)).collect();
    if in_region.is_empty() {
        let candidates: BTreeSet<&str> = view.scenarios.iter().filter_map(region).collect();
        let mut standbys = view.placements.iter().flat_map(|placement| &placement.standbys);
        if standbys.any(|standby| standby.region.as_str() == region_name) {
            let message = format!(
                "no service runs in {region_name}; `failoverd failback --to {region_name}` moves services back there"
            );
            return Err(Failure::new(Exit::Failed, "not_found", message));
        }
        return Err(not_found("region", region_name, candidates.into_iter()));
    }
    let service = |scenario: &'a ScenarioView| scenario.service.as_ref().map(|service| service.as_str());
    if let Some(except) =
        scope.except.iter().find(|except| in_region.iter().all(|entry| service(entry) != Some(except.as_str())))
    {
        let candidates: BTreeSet<&str> = in_region.iter().copied().filter_map(service).collect();
        return Err(not_found("service there", except, candidates.into_iter()));
    }
    let is_excluded =
        |entry: &'a ScenarioView| scope.except.iter().any(|except| service(entry) == Some(except.as_str()));
    Ok(in_region.into_iter().filter(|entry| !is_excluded(entry)).collect())
}

/// Returns each service's most severe scenario that has a plan.
fn most_severe_per_service(scenarios: Vec<&ScenarioView>) -> Vec<&ScenarioView> {
    let mut seen = BTreeSet::new();
    scenarios.into_iter().filter(|entry| entry.plan.is_some() && seen.insert(entry.service.clone())).collect()
}

/// Groups the commands into waves in dependency order. Cycles, which validation rejects, go into the last wave.
fn dependency_waves<'a, 'b>(planned: &'b [ServiceCommand<'a>]) -> Vec<Vec<&'b ServiceCommand<'a>>> {
    let mut remaining: Vec<&ServiceCommand<'a>> = planned.iter().collect();
    let mut waves = Vec::new();
    while !remaining.is_empty() {
        let waiting: BTreeSet<Option<ServiceName>> = remaining.iter().map(|(entry, _)| entry.service.clone()).collect();
        let is_ready = |(entry, _): &&ServiceCommand<'_>| {
            entry.after.iter().all(|dependency| !waiting.contains(&Some(dependency.clone())))
        };
        let (ready, blocked): (Vec<_>, Vec<_>) = remaining.into_iter().partition(is_ready);
        if ready.is_empty() {
            waves.push(blocked);
            break;
        }
        waves.push(ready);
        remaining = blocked;
    }
    waves
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::sample::outage;
    use kernel::model::Severity;

    fn view(services: &[(&str, &str, &[&str])]) -> StatusView {
        let mut view = outage();
        let scenario = view.scenarios.remove(0);
        view.scenarios = services
            .iter()
            .map(|(service, region, after)| ScenarioView {
                name: format!("{service}-outage").as_str().into(),
                service: Some((*service).into()),
                region: Some((*region).into()),
                after: after.iter().map(|name| (*name).into()).collect(),
                ..scenario.clone()
            })
            .collect();
        view
    }

    #[test]
    fn region_excludes_services_and_orders_by_dependency() {
        let view =
            view(&[("shop", "east", &["auth"]), ("auth", "east", &["db"]), ("db", "east", &[]), ("far", "west", &[])]);
        let scope = |region: &str, except: &[&str]| RegionArgs {
            region: Some(region.into()),
            except: except.iter().map(|name| (*name).into()).collect(),
        };
        let selected = region_scenarios(&view, &scope("east", &["db"])).expect("there is one");
        let planned: Vec<ServiceCommand<'_>> =
            selected.into_iter().map(|scenario| (scenario, OperatorCommand::Pause)).collect();
        let names: Vec<Vec<&str>> = dependency_waves(&planned)
            .iter()
            .map(|wave| wave.iter().map(|(entry, _)| entry.name.as_str()).collect())
            .collect();
        assert_eq!(names, [["auth-outage"], ["shop-outage"]], "db is left out, and nobody waits for it");
        let error = region_scenarios(&view, &scope("north", &[])).expect_err("there is none");
        assert!(error.message.contains("north") && error.message.contains("east"), "{}", error.message);
        assert!(region_scenarios(&view, &scope("east", &["far"])).expect_err("elsewhere").message.contains("auth"));
    }

    #[test]
    fn many_commands_are_batched_within_their_severity() {
        let severe = ScenarioView { severity: Severity("P0".into()), ..outage().scenarios[0].clone() };
        let minor = ScenarioView { severity: Severity("P2".into()), ..severe.clone() };
        let sizes = |severe_count: usize, minor_count: usize| -> Vec<usize> {
            let commands = [
                vec![(&severe, OperatorCommand::Pause); severe_count],
                vec![(&minor, OperatorCommand::Pause); minor_count],
            ];
            batches(&commands.concat()).map(<[_]>::len).collect()
        };
        assert_eq!(sizes(2, 1), [1, 1, 1]);
        assert_eq!(sizes(40, 10_000)[..4], [16, 16, 8, 16]);
    }
}
