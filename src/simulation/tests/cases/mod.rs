//! Fixed histories of declared services, each of which expects more than the referee does.

mod alert_only;
mod answers;
mod backups;
mod benefit;
mod case;
mod choices;
mod every_command;
mod expectations;
mod faults;
mod formats;
mod harm;
mod lost_primary;
mod managed;
mod one_view;
mod one_way;
mod orders;
mod pairs;
mod parts;
mod protection;
mod reminders;
mod roles;
mod second_faults;
mod setup;
mod units;
mod ways_out;

use std::time::Duration;

use self::case::Case;
use self::setup::*;
use crate::simulation::rules::Breach;
use crate::simulation::world::server::{Access, Stream};
use kernel::OperatorCommand as Command;
use kernel::model::*;
use kernel::report::incident::{ChainLink, Report};
use kernel::report::protection::Reason;

fn switchover(service: usize, to: usize) -> Command {
    let (service, to) = (Some(SERVICES[service].into()), Some(REGIONS[to].into()));
    Command::Switchover { service, region: None, except: Vec::new(), to }
}

fn evacuate(region: usize) -> Command {
    Command::Switchover { service: None, region: Some(REGIONS[region].into()), except: Vec::new(), to: None }
}

fn fail_over_to_b() -> Command {
    Command::Failover { scenario: "shop-a-to-b".into(), allow_data_loss: Some(HumanDuration::secs(3_600)) }
}

fn reprotect(discard: bool) -> Command {
    Command::Reprotect { service: "shop".into(), region: None, discard }
}

fn execute(plan: &str) -> Command {
    Command::Execute {
        plan: plan.into(),
        parameters: Arguments::new(),
        kind: RunKind::Ungraceful,
        allow_data_loss: None,
        incident: None,
        anyway: false,
    }
}

fn start_maintenance(service: usize, seconds: u64) -> Command {
    let scope = MaintenanceScope { services: [SERVICES[service].into()].into(), ..MaintenanceScope::default() };
    Command::StartMaintenance { scope, duration: HumanDuration::secs(seconds), reason: None }
}

/// True for the notice that a service is unprotected. It repeats the text of a page.
fn is_announcement(notice: &Notice) -> bool {
    notice.importance == Importance::Info && notice.alert().key.cause == AlertCause::Protection
}
