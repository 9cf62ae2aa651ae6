//! The subcommands that change the daemon's state. Those with serious consequences show them and ask for confirmation
//! first.

use std::fmt::Write as _;
use std::io::{IsTerminal, Write as _};

use super::show::not_found;
use super::watch::Until;
use crate::cli::args::{Approve, Execute, Failback, Failover, StepCommand};
use crate::cli::args_declare::{Declare, Since};
use crate::cli::context::{Context, confirm, now};
use crate::cli::exit::{Exit, Failure, print, print_json};
use crate::cli::render::operate::incident::render_incident;
use crate::cli::render::style::{Style, Tone, sanitize};
use crate::cli::render::time::{format_span, timestamp};
use kernel::model::{
    Decision, HoldReason, HumanDuration, IncidentId, RunId, RunKind, ScenarioName, Severity, StepName, Truth, WallTime,
};
use kernel::report::view::{IncidentView, RunView, ScenarioView, StepView, VantageView};
use kernel::{Answer, Command};

impl Context {
    /// Sends a command to the daemon and prints the response.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the daemon is unreachable or rejects the command.
    pub async fn send_command(&self, command: Command) -> Result<Answer, Failure> {
        let response = self.client.command(&command).await?;
        if self.json {
            print_json(&response)?;
        } else {
            print(&format!("{}\n", kernel::model::text::escape_lines(&response.text)))?;
        }
        Ok(response)
    }

    /// Runs `failoverd approve`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if no single incident matches, the user declines, or the request fails.
    pub async fn approve(&self, args: &Approve) -> Result<(), Failure> {
        if let Some([run, step]) = args.step.as_deref() {
            return self.approve_step(Some(run.as_str().into()), step.as_str().into(), args.yes).await;
        }
        let incidents = match args.incident.as_deref() {
            Some(id) => vec![self.fetch_incident(id).await?],
            None => self.client.open_incidents().await?,
        };
        // With `--allow-data-loss`, an incident that is blocked by the predicted loss is also a candidate.
        let waits_for_loss = |incident: &IncidentView| {
            args.allow_data_loss.is_some()
                && matches!(
                    incident.decision,
                    Some(Decision::Hold(HoldReason::LagAboveRpo { .. } | HoldReason::LagUnknown { .. }))
                )
        };
        let is_pending = |incident: &IncidentView| {
            incident.closed.is_none() && (incident.approval.is_some() || waits_for_loss(incident))
        };
        let incident = select_incident(&incidents, args.incident.as_deref(), "waits for approval", is_pending)?;
        let scenario = self.client.explain(Some(&incident.scenario)).await?.pop();
        let text = format!(
            "{}{}",
            render_incident(incident, now(), &self.style),
            scenario.as_ref().map_or(String::new(), |scenario| format_impact(
                scenario,
                args.allow_data_loss,
                now(),
                &self.style
            ))
        );
        print_stderr(&text);
        // An incident that was denied or is blocked by data loss can also be approved by name; the daemon decides the
        // outcome. The approval is bound to the plan as shown now.
        let requested_hash = incident.approval.as_ref().map(|approval| approval.plan_hash.clone());
        let plan_hash = requested_hash.or_else(|| scenario.and_then(|scenario| scenario.plan_hash));
        // Without a terminal, naming the incident counts as confirmation. The plan hash binds the approval.
        let is_interactive = std::io::stdin().is_terminal() && std::io::stderr().is_terminal();
        if !args.yes && !is_interactive && args.incident.is_none() {
            return Err(Failure::usage(
                "there is no terminal to ask on: name the incident, or say --yes if it is meant",
            ));
        }
        if !args.yes && is_interactive {
            let plan = plan_hash.as_ref().map_or(String::new(), |hash| format!(" by plan {}", hash.short()));
            confirm(&format!("Fail over{plan} now?"))?;
        }
        let epoch = incident.approval.as_ref().map(|approval| approval.epoch);
        let command =
            Command::Approve { incident: incident.id.clone(), plan_hash, epoch, allow_data_loss: args.allow_data_loss };
        let response = self.send_command(command).await?;
        if args.watch { self.watch(Until::after(response.run)).await } else { Ok(()) }
    }

    /// Runs `failoverd deny`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if no single incident matches or the request fails.
    pub async fn deny(&self, incident: Option<&str>) -> Result<(), Failure> {
        let incident =
            self.resolve_incident(incident, "waits for approval", |candidate| candidate.approval.is_some()).await?;
        self.send_command(Command::Deny { incident }).await.map(drop)
    }

    /// Runs `failoverd ack`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if no single incident matches or the request fails.
    pub async fn ack(&self, incident: Option<&str>) -> Result<(), Failure> {
        let incident = self.resolve_incident(incident, "is open", |_| true).await?;
        self.send_command(Command::Ack { incident }).await.map(drop)
    }

    /// Runs `failoverd declare`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails.
    pub async fn declare(&self, args: &Declare) -> Result<(), Failure> {
        let since = args.since.map(|since| match since {
            Since::At(at) => at,
            Since::Ago(ago) => now().minus(ago.get()),
        });
        let severity = Severity(args.severity.clone());
        self.send_command(Command::Declare { severity, what: args.what.clone(), since, public: args.public })
            .await
            .map(drop)
    }

    /// Runs `failoverd close`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if no single declared incident matches or the request fails.
    pub async fn close(&self, incident_id: Option<&str>, note: Option<String>) -> Result<(), Failure> {
        let incident = match incident_id {
            Some(id) => id.into(),
            None => {
                let declared = self.client.status().await?.declared;
                let [candidate] = declared.as_slice() else {
                    let ids: Vec<String> = declared
                        .iter()
                        .map(|candidate| format!("{} ({})", candidate.incident, sanitize(&candidate.what)))
                        .collect();
                    return Err(match ids.is_empty() {
                        true => Failure::new(Exit::Failed, "not_found", "no declared incident is open".to_owned()),
                        false => Failure::usage(format!("several are open; name one of: {}", ids.join(", "))),
                    });
                };
                candidate.incident.clone()
            }
        };
        self.send_command(Command::Close { incident, note }).await.map(drop)
    }

    /// Runs `failoverd failover`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the scenario is unknown, the user declines, or the request fails.
    pub async fn failover(&self, args: &Failover) -> Result<(), Failure> {
        let scenario_name = args.scenario.as_deref().unwrap_or_default();
        let name = ScenarioName::from(scenario_name);
        let mut view = self.client.status().await?;
        if args.without_cluster {
            view.scenarios.iter_mut().for_each(|scenario| scenario.guards.retain(|guard| guard.name != "leads"));
        }
        let scenario = view.scenarios.iter().find(|scenario| scenario.name == name).ok_or_else(|| {
            not_found("scenario", scenario_name, view.scenarios.iter().map(|scenario| scenario.name.as_str()))
        })?;
        print_stderr(&format_impact(scenario, args.allow_data_loss, now(), &self.style));
        print_stderr(&format_voters(&view.vantages));
        if !args.yes {
            confirm(&format!("Fail over {name} now?"))?;
        }
        self.lead_without_cluster(args).await?;
        let command = Command::Failover { scenario: name, allow_data_loss: args.allow_data_loss };
        let response = self.send_command(command).await?;
        if args.watch { self.watch(Until::after(response.run)).await } else { Ok(()) }
    }

    /// Runs `failoverd failback`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the user declines or the request fails.
    pub async fn failback(&self, args: &Failback) -> Result<(), Failure> {
        let name = ScenarioName::from(args.scenario.as_deref().unwrap_or_default());
        if !args.yes {
            let discard = if args.discard { ", and give up what only the old primary has" } else { "" };
            confirm(&format!("Bring {name} back now{discard}?"))?;
        }
        let response = self.send_command(Command::Failback { scenario: name, discard: args.discard }).await?;
        if args.watch { self.watch(Until::after(response.run)).await } else { Ok(()) }
    }

    /// Runs `failoverd execute`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the user declines or the request fails.
    pub async fn execute(&self, args: &Execute) -> Result<(), Failure> {
        let kind = if args.graceful { RunKind::Graceful } else { RunKind::Ungraceful };
        if !args.yes {
            let arguments: Vec<String> = args.set.iter().map(|(name, value)| format!("{name} = {value}")).collect();
            let arguments =
                if arguments.is_empty() { String::new() } else { format!(" with {}", arguments.join(", ")) };
            confirm(&format!("Carry out plan {}{arguments} now ({kind})?", args.plan))?;
        }
        let parameters = args.set.iter().map(|(name, value)| (name.clone(), value.as_str().into())).collect();
        let command = Command::Execute {
            plan: args.plan.as_str().into(),
            parameters,
            kind,
            allow_data_loss: args.allow_data_loss,
            incident: args.incident.as_deref().map(Into::into),
            anyway: args.anyway,
        };
        let response = self.send_command(command).await?;
        if args.watch { self.watch(Until::after(response.run)).await } else { Ok(()) }
    }

    /// Runs `failoverd step`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the user declines or the request fails.
    pub async fn step(&self, subcommand: &StepCommand) -> Result<(), Failure> {
        let (StepCommand::Retry { of: target, .. }
        | StepCommand::Skip(target)
        | StepCommand::Approve { of: target, .. }
        | StepCommand::Done { of: target, .. }) = subcommand;
        let (run, step) = (target.run.as_deref().map(Into::into), target.step.as_str().into());
        let command = match subcommand {
            StepCommand::Retry { all: incidents, .. } => Command::StepRetry { run, all: *incidents, step },
            StepCommand::Skip(_) => Command::StepSkip { run, step },
            StepCommand::Approve { yes, .. } => return self.approve_step(run, step, *yes).await,
            StepCommand::Done { note, .. } => Command::StepDone { run, step, note: note.clone() },
        };
        self.send_command(command).await.map(drop)
    }

    /// Shows a step's approval request and asks for confirmation. Without a terminal, the command itself is the
    /// confirmation.
    async fn approve_step(&self, run: Option<RunId>, step: StepName, yes: bool) -> Result<(), Failure> {
        if !yes && std::io::stdin().is_terminal() && std::io::stderr().is_terminal() {
            let runs = self.client.runs().await?;
            // If there is no such step, the daemon rejects the command with a reason.
            if let Some((run, step_view)) = find_step(&runs, run.as_ref(), &step) {
                print_stderr(&format!(
                    "{} of {} ({}) asks:\n  {}\n",
                    sanitize(step.as_str()),
                    run.id,
                    run.plan,
                    sanitize(if step_view.stopped_by.is_some() { &step_view.detail } else { &step_view.target })
                ));
                confirm("Approve it?")?;
            }
        }
        self.send_command(Command::StepApprove { run, step }).await.map(drop)
    }

    /// Returns the named incident, or the only open one that matches.
    async fn resolve_incident(
        &self,
        incident_id: Option<&str>,
        description: &str,
        predicate: impl Fn(&IncidentView) -> bool,
    ) -> Result<IncidentId, Failure> {
        match incident_id {
            // Skip the lookup, because the daemon gives a better error message.
            Some(id) => Ok(id.into()),
            None => {
                let incidents = self.client.open_incidents().await?;
                select_incident(&incidents, None, description, |incident| {
                    incident.closed.is_none() && predicate(incident)
                })
                .map(|candidate| candidate.id.clone())
            }
        }
    }
}

/// Finds the step in the given run, or in the newest active run that has it.
fn find_step<'a>(runs: &'a [RunView], run: Option<&RunId>, step: &StepName) -> Option<(&'a RunView, &'a StepView)> {
    let open = runs.iter().filter(|candidate| candidate.ended.is_none() && run.is_none_or(|id| candidate.id == *id));
    open.filter_map(|run| Some((run, run.steps.iter().find(|candidate| candidate.name == *step)?))).next()
}

/// Returns the incident with this ID, or the only one that matches.
fn select_incident<'a>(
    incidents: &'a [IncidentView],
    incident_id: Option<&str>,
    description: &str,
    predicate: impl Fn(&IncidentView) -> bool,
) -> Result<&'a IncidentView, Failure> {
    if let Some(id) = incident_id {
        let found = incidents.iter().find(|incident| incident.id.as_str() == id);
        return found.ok_or_else(|| not_found("incident", id, incidents.iter().map(|incident| incident.id.as_str())));
    }
    let matching: Vec<&IncidentView> = incidents.iter().filter(|incident| predicate(incident)).collect();
    match matching.as_slice() {
        [candidate] => Ok(candidate),
        [] => Err(Failure::new(Exit::Failed, "not_found", format!("no incident {description} now"))),
        several => {
            let ids: Vec<String> =
                several.iter().map(|candidate| format!("{} ({})", candidate.id, candidate.scenario)).collect();
            Err(Failure::usage(format!("more than one incident {description}; name one of: {}", ids.join(", "))))
        }
    }
}

/// Formats the expected cost and risks of failing over.
fn format_impact(scenario: &ScenarioView, allowed: Option<HumanDuration>, now: WallTime, style: &Style) -> String {
    let mut text = String::new();
    let plan = scenario.plan.as_ref().map_or("none", |plan| plan.as_str());
    let _ = writeln!(text, "  plan         {plan}, takes {}", format_span(scenario.budget.get()));
    if let Some(deadline) = scenario.deadline {
        let _ = writeln!(text, "  RTO          ends {}", timestamp(now, deadline));
    }
    for line in &scenario.stakes {
        let (label, costs) = line.split_once(": ").unwrap_or(("", line));
        let _ = writeln!(text, "  {:<12} {}", sanitize(label), sanitize(costs));
    }
    let is_acceptable = match (scenario.predicted_loss, scenario.rpo) {
        (_, None) => true,
        (Some(loss), Some(rpo)) => loss <= rpo || allowed.is_some_and(|allowed| loss <= allowed),
        (None, Some(_)) => allowed.is_some(),
    };
    if let Some(rpo) = scenario.rpo {
        let loss = scenario.predicted_loss.map_or("UNKNOWN".into(), |loss| format_span(loss.get()));
        let allowed = allowed.map_or(String::new(), |allowed| format!(", you allow {}", format_span(allowed.get())));
        let writes = match scenario.predicted_writes {
            writes if writes.is_unknown() => String::new(),
            writes => format!(" ({writes})"),
        };
        let line = format!("  data loss    {loss}{writes} predicted; the RPO is {}{allowed}", format_span(rpo.get()));
        let _ = writeln!(text, "{}", style.paint(if is_acceptable { Tone::Plain } else { Tone::Bad }, &line));
    }
    if !is_acceptable {
        let _ = writeln!(text, "  It will be refused unless that loss is allowed: --allow-data-loss TIME");
    }
    if scenario.truth != Truth::True {
        let line = "  The scenario's condition does not hold now: what is watched may be well.";
        let _ = writeln!(text, "{}", style.paint(Tone::Warn, line));
    }
    for guard in scenario.guards.iter().filter(|guard| !guard.passes) {
        let line = format!("  guard        ✗ {}: {}", sanitize(&guard.name), sanitize(&guard.detail));
        let _ = writeln!(text, "{}", style.paint(Tone::Warn, &line));
    }
    text
}

/// Names the vantages whose votes the decision rests on, if others are silent.
fn format_voters(vantages: &[VantageView]) -> String {
    let names = |silent| -> Vec<String> {
        vantages
            .iter()
            .filter(|vantage| vantage.silent == silent)
            .map(|vantage| sanitize(vantage.name.as_str()))
            .collect()
    };
    match (names(false), names(true)) {
        (_, silent) if silent.is_empty() => String::new(),
        (responsive, silent) => format!(
            "  judged by    {}{}; no answer of {}\n",
            responsive.join(", "),
            if responsive.len() == 1 { " alone" } else { "" },
            silent.join(", ")
        ),
    }
}

/// Writes to standard error, apart from the command's output.
fn print_stderr(text: &str) {
    // Standard error may be closed, which must not fail the command.
    let _closed = std::io::stderr().write_all(text.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::sample::{NOW, incident, outage};

    #[test]
    fn silent_vantages_are_listed() {
        let vantage = |name: &str, silent: bool| VantageView {
            name: name.into(),
            domain: name.into(),
            own: !silent,
            heard: None,
            silent,
            up: 0,
            down: 0,
            unknown: 0,
        };
        let vantages = ["a", "b", "c"].map(|name| vantage(name, false));
        assert_eq!(format_voters(&vantages), "");
        let last = [vantage("a", true), vantage("b", true), vantage("c", false)];
        assert_eq!(format_voters(&last), "  judged by    c alone; no answer of a, b\n");
    }

    #[test]
    fn sole_incident_need_not_be_named() {
        let waiting = incident();
        let mut other = incident();
        other.id = "INC-20260730-002".into();
        other.approval = None;
        let is_pending = |incident: &IncidentView| incident.approval.is_some();
        let both = [waiting.clone(), other.clone()];
        assert_eq!(select_incident(&both, None, "waits", is_pending).expect("one").id, waiting.id);
        assert_eq!(select_incident(&both, Some("INC-20260730-002"), "waits", is_pending).expect("named").id, other.id);
        assert_eq!(select_incident(&[other], None, "waits", is_pending).expect_err("none").exit, Exit::Failed);
        let error = select_incident(&[waiting.clone(), waiting], None, "waits", is_pending).expect_err("two");
        assert!(error.exit == Exit::Usage && error.message.contains("(regional-outage)"), "{}", error.message);
    }

    #[test]
    fn shows_failover_impact() {
        let mut scenario = outage().scenarios.remove(0);
        insta::assert_snapshot!(format_impact(&scenario, None, NOW, &Style::default()));
        scenario.predicted_loss = None;
        let text = format_impact(&scenario, None, NOW, &Style::default());
        assert!(
            text.contains("UNKNOWN (48 kB, 12 transactions) predicted") && text.contains("--allow-data-loss TIME"),
            "{text}"
        );
        let text = format_impact(&scenario, Some(HumanDuration::secs(30)), NOW, &Style::default());
        assert!(text.contains("you allow 30 s") && !text.contains("refused"), "{text}");
    }
}
