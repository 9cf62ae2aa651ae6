//! The guard that holds a failover to which the decision about the whole service objects.

use crate::decide::approval::authorization::current_authorization;
use crate::decide::guards::guard::{Guard, GuardContext, GuardName};
use crate::decide::placement::decision::{Objection, failover_objection};
use crate::decide::placement::observe::assess;
use crate::decide::placement::observe::writes::Amount;
use crate::decide::placement::situation::ACTIVE;
use crate::decide::regions::stored::Direction;
use crate::model::Hold;
use crate::model::indexes::ScenarioIndex;

/// Returns a blocking guard if there is an objection. Otherwise the guard is not listed.
pub(crate) fn choice_guard(cx: GuardContext<'_>, index: ScenarioIndex) -> Option<Guard> {
    let GuardContext { inputs, now, scenario, incident } = cx;
    let (direction, incident) = (Direction::at(inputs.settings, index)?, incident?);
    let assessment = assess(inputs.settings, inputs, now, &scenario.service)?;
    let (active, to) = (assessment.name(ACTIVE), assessment.target_of(direction)?);
    let reason = match failover_objection(&assessment.situation, to)? {
        Objection::RouterFails => Hold::Vetoed {
            condition: format!(
                "the traffic cannot be moved now, so a fence would only cut off the clients of {active}"
            ),
        },
        Objection::OtherServes(region) => {
            Hold::Vetoed { condition: format!("{} has the clients, and takes their writes", assessment.name(region)) }
        }
        Objection::WritesElsewhere(region) => {
            let allowed =
                current_authorization(inputs, now, scenario, incident).and_then(|given| given.allow_data_loss);
            if assessment.amount_only_in(region, to).is_accepted(allowed) {
                return None;
            }
            let probe = scenario.replication.first()?.standby.clone();
            let amount = match assessment.amount_only_in(region, to) {
                Amount::Unknown => "may have",
                Amount::None | Amount::UpTo(_) => "has",
            };
            Hold::LagUnknown { probe, why: format!("{} {amount} writes that it lacks", assessment.name(region)) }
        }
    };
    Some(Guard::new(GuardName::Choice, Some(reason)))
}
