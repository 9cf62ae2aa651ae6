//! The verbs on all services of a region at once. Each service keeps its own guards, its own run and its own answer.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use super::args::{Approve, DrillArgs, Failback, Failover, Global};
use super::args_region::OfRegion;
use super::check::{load_options, load_or_tell};
use super::context::{Context, confirm, now};
use super::exit::{Exit, Failure, print, print_json};
use super::render::style::{Tone, clean, lines};
use super::render::time::{moment, span};
use super::show::unknown;
use crate::control::ClientError;
use kernel::model::{RunId, RunKind, RunResult, ServiceName};
use kernel::plan::home_region;
use kernel::report::view::{IncidentView, ScenarioView, StatusView, StepStateView};
use kernel::{Answer, Command};

/// Up to so many services are answered, and told of, one by one.
const SINGLY: usize = 50;
/// So many answers fit into one request.
const TOGETHER: usize = 500;

/// How often it looks whether the services that others wait for are back.
const LOOK: Duration = Duration::from_secs(1);

/// A command for one service of the region.
type Wanted<'a> = (&'a ScenarioView, Command);

impl Context {
    /// One answer for every question of the region that is open.
    pub(super) async fn answer_region(&self, of: &OfRegion, yes: Option<&Approve>) -> Result<(), Failure> {
        let view = self.client.status().await?;
        let members = members(&view, of)?;
        let incidents = self.client.open_incidents().await?;
        let asked = |scenario: &&ScenarioView| -> Option<IncidentView> {
            let incident = incidents.iter().find(|one| one.scenario == scenario.name && one.approval.is_some());
            incident.cloned()
        };
        let asked: Vec<(&ScenarioView, IncidentView)> =
            members.iter().filter_map(|scenario| Some((*scenario, asked(scenario)?))).collect();
        if asked.is_empty() {
            let region = of.region.as_deref().unwrap_or_default();
            return Err(Failure::new(Exit::Failed, "not_found", format!("nothing of {region} waits for approval now")));
        }
        let shown: Vec<&ScenarioView> = asked.iter().map(|(scenario, _)| *scenario).collect();
        eprint!("{}", self.stakes_of(&shown));
        if yes.is_some_and(|args| !args.yes) {
            confirm(&format!("Fail over {} now?", services(asked.len())))?;
        }
        // Bound to what was shown: a service that fails meanwhile, or whose plan changes, is asked about next.
        if asked.len() > SINGLY && !self.json && yes.is_none_or(|args| args.allow_data_loss.is_none()) {
            let questions = asked
                .into_iter()
                .filter_map(|(_, one)| one.approval.map(|asked| (one.id, asked.plan_hash, asked.epoch)));
            let many = |some: &[_]| {
                (services(some.len()), Command::AnswerMany { approve: yes.is_some(), questions: some.to_vec() })
            };
            let commands: Vec<_> = questions.collect::<Vec<_>>().chunks(TOGETHER).map(many).collect();
            return self.give_all(&commands).await.map(drop);
        }
        let answer = |(scenario, incident): (&'_ ScenarioView, IncidentView)| -> (String, Command) {
            let approval = incident.approval.as_ref();
            let command = match yes {
                Some(args) => Command::Approve {
                    plan_hash: approval.map(|approval| approval.plan_hash.clone()),
                    epoch: approval.map(|approval| approval.epoch),
                    allow_data_loss: args.allow_data_loss,
                    incident: incident.id,
                },
                None => Command::Deny { incident: incident.id },
            };
            (scenario.name.to_string(), command)
        };
        let commands: Vec<(String, Command)> = asked.into_iter().map(answer).collect();
        self.give_all(&commands).await.map(drop)
    }

    /// `failoverd failover --region`.
    pub(super) async fn failover_region(&self, args: &Failover) -> Result<(), Failure> {
        let view = self.client.status().await?;
        let is_here = |scenario: &&ScenarioView| view.moved.iter().all(|moved| moved.scenario != scenario.name);
        let all: Vec<&ScenarioView> =
            first_of_each(members(&view, &args.of)?).into_iter().filter(|scenario| is_here(scenario)).collect();
        eprint!("{}", self.stakes_of(&all));
        let kind = if args.graceful { RunKind::Graceful } else { RunKind::Ungraceful };
        if !args.yes {
            confirm(&format!("Fail over {} now ({kind})?", services(all.len())))?;
        }
        self.without_cluster(args).await?;
        let wanted = all.into_iter().filter_map(|scenario| {
            let command = match &scenario.plan {
                Some(plan) if args.graceful => Command::Execute {
                    plan: plan.clone(),
                    parameters: Default::default(),
                    kind,
                    allow_data_loss: args.allow_data_loss,
                    incident: None,
                    anyway: false,
                },
                Some(_) => Command::Failover { scenario: scenario.name.clone(), allow_data_loss: args.allow_data_loss },
                None => return None,
            };
            Some((scenario, command))
        });
        self.in_waves(&wanted.collect::<Vec<_>>()).await
    }

    /// `failoverd failback --region`: of those that the region lost.
    pub(super) async fn failback_region(&self, args: &Failback) -> Result<(), Failure> {
        let view = self.client.status().await?;
        let is_away =
            |scenario: &&ScenarioView| view.moved.iter().any(|moved| moved.scenario == scenario.name && moved.failback);
        let all: Vec<&ScenarioView> = members(&view, &args.of)?.into_iter().filter(is_away).collect();
        if all.is_empty() {
            let what = "no service of it was failed over that has a `failback` plan";
            return Err(Failure::new(Exit::Failed, "not_found", what));
        }
        if !args.yes {
            let names: Vec<String> = all.iter().map(|scenario| clean(scenario.name.as_str())).collect();
            let discard = if args.discard { ", and give up what only the old primaries have" } else { "" };
            confirm(&format!("Bring back {}{discard}?", names.join(", ")))?;
        }
        let wanted = all
            .into_iter()
            .map(|scenario| (scenario, Command::Failback { scenario: scenario.name.clone(), discard: args.discard }));
        self.in_waves(&wanted.collect::<Vec<_>>()).await
    }

    /// `failoverd drill --region`: one after the other, since a drill is always by itself.
    pub(super) async fn drill_region(&self, args: &DrillArgs) -> Result<(), Failure> {
        let view = self.client.status().await?;
        let evidence = self.client.evidence().await?;
        let mut plans: Vec<_> = members(&view, &args.of)?.into_iter().filter_map(|one| one.plan.clone()).collect();
        plans.dedup();
        plans.retain(|plan| evidence.drills.iter().any(|drill| drill.plan == *plan));
        if plans.is_empty() {
            return Err(Failure::new(Exit::Failed, "not_found", "no plan of its services has a drill"));
        }
        if !args.yes {
            let names: Vec<&str> = plans.iter().map(|plan| plan.as_str()).collect();
            confirm(&format!("Rehearse {}, one after the other?", names.join(", ")))?;
        }
        for plan in plans {
            let target = args.target.as_deref().map(Into::into);
            let answer = self.give(Command::Drill { plan, target }).await?;
            self.until_over(&answer.run.into_iter().collect::<Vec<_>>()).await?;
        }
        Ok(())
    }

    /// Gives each command once the services that its own needs are back.
    async fn in_waves(&self, wanted: &[Wanted<'_>]) -> Result<(), Failure> {
        let waves = waves(wanted);
        for (place, wave) in waves.iter().enumerate() {
            if waves.len() > 1 && !self.json {
                eprintln!("wave {} of {}:", place + 1, waves.len());
            }
            let commands: Vec<(String, Command)> =
                wave.iter().map(|(scenario, command)| (scenario.name.to_string(), command.clone())).collect();
            let runs = self.give_all(&commands).await?;
            if place + 1 < waves.len() {
                self.until_over(&runs).await?;
            }
        }
        Ok(())
    }

    /// Gives the commands, shows the answers, and fails where one was refused.
    async fn give_all(&self, commands: &[(String, Command)]) -> Result<Vec<RunId>, Failure> {
        let (mut runs, mut refused, mut told) = (Vec::new(), 0, Vec::new());
        for (scenario, command) in commands {
            let answer: Result<Answer, ClientError> = self.client.command(command).await;
            let line: Value = match answer {
                Ok(answer) => {
                    runs.extend(answer.run.clone());
                    json!({ "scenario": scenario, "text": answer.text, "run": answer.run })
                }
                Err(ClientError::Refused(refusal)) => {
                    refused += 1;
                    json!({ "scenario": scenario, "code": refusal.code, "message": refusal.message })
                }
                Err(error) => return Err(error.into()),
            };
            if !self.json {
                let text = line["text"].as_str().map(str::to_owned);
                let text = text.unwrap_or_else(|| format!("REFUSED: {}", line["message"].as_str().unwrap_or_default()));
                print(&format!("{}: {}\n", clean(scenario), kernel::model::text::lines(&text)))?;
            }
            told.push(line);
        }
        if self.json {
            print_json(&told)?;
        }
        if refused == 0 { Ok(runs) } else { Err(Failure::said(Exit::Failed)) }
    }

    /// Waits for the end of these runs; one that needs a person is told, and ends the waiting.
    async fn until_over(&self, runs: &[RunId]) -> Result<(), Failure> {
        for id in runs {
            loop {
                let run = self.client.run(id).await?;
                let parked = run.steps.iter().find(|step| step.state == StepStateView::Parked);
                match (run.result, parked) {
                    (Some(RunResult::Done), _) => break,
                    (Some(result), _) => {
                        let what = format!("run {id} was {result}: what comes after it was not begun");
                        return Err(Failure::new(Exit::Failed, "stopped", what));
                    }
                    (None, Some(step)) => {
                        let what = format!(
                            "step {} of run {id} waits for a person ({}): what comes after it was not begun. Give the \
                             same command again once it is done",
                            step.name,
                            clean(&step.detail)
                        );
                        return Err(Failure::new(Exit::Failed, "stopped", what));
                    }
                    (None, None) => tokio::time::sleep(LOOK).await,
                }
            }
        }
        Ok(())
    }

    /// What would be failed over, a line each.
    fn stakes_of(&self, scenarios: &[&ScenarioView]) -> String {
        let mut table = self.style.table(&["SCENARIO", "SEV", "DOWN SINCE", "PLAN", "TAKES", "RTO ENDS", "LOSS / RPO"]);
        for scenario in scenarios {
            let time = |at: Option<kernel::model::WallTime>| at.map_or("-".to_owned(), |at| moment(now(), at));
            let loss = match (scenario.predicted_loss, scenario.rpo) {
                (_, None) => "-".to_owned(),
                (None, Some(rpo)) => format!("UNKNOWN / {}", span(rpo.get())),
                (Some(loss), Some(rpo)) => format!("{} / {}", span(loss.get()), span(rpo.get())),
            };
            let plan = scenario.plan.as_ref().map_or("none", |plan| plan.as_str());
            table.add_row([
                self.style.cell(Tone::Head, scenario.name.as_str()),
                self.style.cell(Tone::Plain, scenario.severity.to_string()),
                self.style.cell(Tone::Plain, time(scenario.outage_start)),
                self.style.cell(Tone::Plain, plan),
                self.style.cell(Tone::Plain, span(scenario.budget.get())),
                self.style.cell(Tone::Plain, time(scenario.deadline)),
                self.style.cell(Tone::Plain, loss),
            ]);
        }
        lines(&table)
    }
}

/// `failoverd plan --region`: a dry run of each plan of the region.
///
/// # Errors
/// [`Failure`]; exit code 1 where a step of any of them stands in the way.
pub async fn plan(global: &Global, of: &OfRegion, within: Duration) -> Result<(), Failure> {
    let loaded = load_or_tell(global, &load_options(global, true))?;
    let settings = &loaded.settings;
    let wanted = of.region.as_deref().unwrap_or_default();
    let is_wanted = |service: &ServiceName| of.except.iter().all(|except| except != service.as_str());
    let here = settings.scenarios.iter().filter(|scenario| {
        home_region(settings, scenario).is_some_and(|region| region.as_str() == wanted) && is_wanted(&scenario.service)
    });
    let plans: BTreeSet<&str> = here.filter_map(|scenario| scenario.plan.as_ref()).map(|plan| plan.as_str()).collect();
    if plans.is_empty() {
        let regions: BTreeSet<String> = settings
            .scenarios
            .iter()
            .filter_map(|scenario| home_region(settings, scenario))
            .map(|region| region.to_string())
            .collect();
        return Err(unknown("region with a plan", wanted, regions.iter().map(String::as_str)));
    }
    let mut worst = Ok(());
    for plan in plans {
        worst = worst.and(super::dryrun::plan(global, Some(plan), within, &[]).await);
    }
    worst
}

/// The scenarios of a region, without the services that are left out.
fn members<'a>(view: &'a StatusView, of: &OfRegion) -> Result<Vec<&'a ScenarioView>, Failure> {
    let wanted = of.region.as_deref().unwrap_or_default();
    let region = |scenario: &'a ScenarioView| scenario.region.as_ref().map(|region| region.as_str());
    let here: Vec<&ScenarioView> = view.scenarios.iter().filter(|scenario| region(scenario) == Some(wanted)).collect();
    if here.is_empty() {
        let known: BTreeSet<&str> = view.scenarios.iter().filter_map(region).collect();
        return Err(unknown("region", wanted, known.into_iter()));
    }
    let service = |scenario: &'a ScenarioView| scenario.service.as_ref().map(|service| service.as_str());
    if let Some(except) = of.except.iter().find(|except| here.iter().all(|one| service(one) != Some(except.as_str()))) {
        let known: BTreeSet<&str> = here.iter().copied().filter_map(service).collect();
        return Err(unknown("service there", except, known.into_iter()));
    }
    let is_left_out = |one: &'a ScenarioView| of.except.iter().any(|except| service(one) == Some(except.as_str()));
    Ok(here.into_iter().filter(|one| !is_left_out(one)).collect())
}

/// Of each service the most severe scenario that has a plan.
fn first_of_each(scenarios: Vec<&ScenarioView>) -> Vec<&ScenarioView> {
    let mut seen = BTreeSet::new();
    scenarios.into_iter().filter(|one| one.plan.is_some() && seen.insert(one.service.clone())).collect()
}

/// What may begin at once, then what needs it, and so on. What needs itself, which `check` refuses, comes last.
fn waves<'a, 'b>(wanted: &'b [Wanted<'a>]) -> Vec<Vec<&'b Wanted<'a>>> {
    let mut left: Vec<&Wanted<'a>> = wanted.iter().collect();
    let mut waves = Vec::new();
    while !left.is_empty() {
        let waiting: BTreeSet<Option<ServiceName>> = left.iter().map(|(one, _)| one.service.clone()).collect();
        let is_free = |(one, _): &&Wanted<'_>| one.after.iter().all(|needed| !waiting.contains(&Some(needed.clone())));
        let (free, rest): (Vec<_>, Vec<_>) = left.into_iter().partition(is_free);
        if free.is_empty() {
            waves.push(rest);
            break;
        }
        waves.push(free);
        left = rest;
    }
    waves
}

fn services(count: usize) -> String {
    if count == 1 { "1 service".to_owned() } else { format!("{count} services") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::sample::outage;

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
    fn a_region_is_its_services_without_those_left_out_in_their_order() {
        let view =
            view(&[("shop", "east", &["auth"]), ("auth", "east", &["db"]), ("db", "east", &[]), ("far", "west", &[])]);
        let of = |region: &str, except: &[&str]| OfRegion {
            region: Some(region.into()),
            except: except.iter().map(|name| (*name).into()).collect(),
        };
        let all = members(&view, &of("east", &["db"])).expect("there is one");
        let wanted: Vec<Wanted<'_>> = all.into_iter().map(|scenario| (scenario, Command::Pause)).collect();
        let names: Vec<Vec<&str>> =
            waves(&wanted).iter().map(|wave| wave.iter().map(|(one, _)| one.name.as_str()).collect()).collect();
        assert_eq!(names, [["auth-outage"], ["shop-outage"]], "db is left out, and nobody waits for it");
        let wrong = members(&view, &of("north", &[])).expect_err("there is none");
        assert!(wrong.message.contains("north") && wrong.message.contains("east"), "{}", wrong.message);
        assert!(members(&view, &of("east", &["far"])).expect_err("elsewhere").message.contains("auth"));
    }
}
