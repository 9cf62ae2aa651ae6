//! Formats a command as a command line for a second approver to repeat.

use crate::event::{OperatorCommand, OrderedMove};
use crate::model::{HumanDuration, Mode, RunKind, Settings};
use crate::plan::home_region;

/// Returns the full command line if the command can need several approvers, and otherwise only its name.
pub(crate) fn to_command_line(settings: &Settings, command: &OperatorCommand) -> String {
    let loss = |loss: &Option<HumanDuration>| {
        loss.map(|loss| format!(" --allow-data-loss {}", loss.literal().replace(' ', ""))).unwrap_or_default()
    };
    match command {
        OperatorCommand::Failover { scenario, allow_data_loss } => {
            let name = settings.scenario(scenario).map_or_else(|| scenario.to_string(), |own| own.failover_name());
            format!("failoverd failover {name}{}", loss(allow_data_loss))
        }
        OperatorCommand::Failback { scenario, discard } => {
            format!("failoverd failback {scenario}{}", if *discard { " --discard" } else { "" })
        }
        OperatorCommand::Switchover { service, region, except, to } => {
            let service = service.iter().map(|service| format!(" {service}"));
            let flags = region.iter().map(|region| format!(" --from {region}"));
            let flags = flags.chain(except.iter().map(|service| format!(" --except {service}")));
            let flags = flags.chain(to.iter().map(|region| format!(" --to {region}")));
            format!("failoverd switchover{}", service.chain(flags).collect::<String>())
        }
        OperatorCommand::Reprotect { service, region, discard } => {
            let region = region.as_ref().map(|region| format!(" --region {region}")).unwrap_or_default();
            format!("failoverd reprotect {service}{region}{}", if *discard { " --discard" } else { "" })
        }
        OperatorCommand::Execute { plan, parameters, kind, allow_data_loss, incident, anyway } => {
            let set = parameters.iter().map(|(name, value)| {
                let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                format!(" --set '{name}={}'", value.replace('\'', r"'\''"))
            });
            let kind = if *kind == RunKind::Graceful { " --graceful" } else { "" };
            let incident_flag = incident.as_ref().map(|id| format!(" --incident {id}")).unwrap_or_default();
            let anyway = if *anyway { " --anyway" } else { "" };
            format!(
                "failoverd execute {plan}{}{kind}{}{incident_flag}{anyway}",
                set.collect::<String>(),
                loss(allow_data_loss)
            )
        }
        OperatorCommand::MoveAfter { scenario, kind, allow_data_loss, except, .. } => {
            let region = settings.scenario(scenario).and_then(|scenario| home_region(settings, scenario));
            let words = match kind {
                OrderedMove::Failover => "failover --from",
                OrderedMove::GracefulFailover => "failover --graceful --from",
                OrderedMove::Failback => "failback --to",
                OrderedMove::DiscardingFailback => "failback --discard --to",
            };
            let except: String = except.iter().map(|service| format!(" --except {service}")).collect();
            format!("failoverd {words} {}{except}{}", region.unwrap_or_else(|| "REGION".into()), loss(allow_data_loss))
        }
        OperatorCommand::StepApprove { run: Some(run), step } => format!("failoverd step approve {step} --run {run}"),
        OperatorCommand::LeadWithoutCluster => "failoverd failover SCENARIO --without-cluster".to_owned(),
        OperatorCommand::Mode { mode } => {
            format!("failoverd mode {}", mode.as_ref().map_or_else(|| "config".to_owned(), Mode::to_string))
        }
        other => format!("failoverd {}", other.name().replace('_', " ")),
    }
}
