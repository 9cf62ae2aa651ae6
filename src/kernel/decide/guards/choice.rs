//! Lets a failover start only if the decision about the service calls for it, and has no objection to its target.

use crate::decide::approval::authorization::current_authorization;
use crate::decide::context::Inputs;
use crate::decide::guards::guard::{Guard, GuardContext};
use crate::decide::guards::unit::{member_loss_hold, stranded_member_hold};
use crate::decide::placement::amount::Amount;
use crate::decide::placement::decision::{Objection, failover_objection, has_cheaper_remedy};
use crate::decide::placement::observe::servers::foreign_record;
use crate::decide::placement::observe::{Assessment, assess};
use crate::decide::placement::situation::ACTIVE;
use crate::decide::policy::time_to_decide;
use crate::decide::regions::stored::Direction;
use crate::model::indexes::ScenarioIndex;
use crate::model::response::guard_name::GuardName;
use crate::model::{Hold, HumanDuration, Now};
use crate::wording::guards::{Veto, WritesElsewhere};

/// Returns a blocking guard if there is an objection. Otherwise the guard is not listed.
pub(crate) fn choice_guard(cx: GuardContext<'_>, index: ScenarioIndex) -> Option<Guard> {
    let GuardContext { inputs, now, scenario, incident } = cx;
    let (direction, incident) = (Direction::at(inputs.settings, index)?, incident?);
    let assessment = assess(inputs.settings, inputs, now, &scenario.service)?;
    assessment.target_of(direction)?;
    let allowed = current_authorization(inputs, now, scenario, incident).and_then(|given| given.allow_data_loss);
    if has_cheaper_remedy(&assessment.situation) {
        let remaining = time_to_decide(inputs, now, scenario, incident);
        let until = now.wall + remaining;
        return Some(Guard::timed(GuardName::Choice, now.mono, Some(now.mono + remaining), || Hold::Confirming {
            until,
        }));
    }
    objection_hold(inputs, now, &assessment, direction, allowed).map(|hold| Guard::new(GuardName::Choice, Some(hold)))
}

/// Returns what the assessed situation has against a failover in this direction, with this loss allowed.
pub(crate) fn objection_hold(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    direction: Direction<'_>,
    allowed: Option<HumanDuration>,
) -> Option<Hold> {
    let (active, to) = (assessment.name(ACTIVE), assessment.target_of(direction)?);
    Some(match failover_objection(&assessment.situation, to)? {
        Objection::RouterFails => Veto::RouterFails { active }.into(),
        Objection::RecordLeadsElsewhere => {
            Hold::Vetoed { condition: foreign_record(inputs, now, direction)?.to_string() }
        }
        Objection::OtherServes(region) => Veto::OtherServes { region: assessment.name(region) }.into(),
        Objection::WritesElsewhere(region) => {
            let amount = assessment.amount_only_in(region, to);
            if amount.is_accepted(allowed) {
                return None;
            }
            let standby = &direction.scenario.replication.first()?.standby;
            WritesElsewhere { standby, region: assessment.name(region), is_certain: amount != Amount::Unknown }.into()
        }
        Objection::StrandsMember => stranded_member_hold(inputs, now, direction)?,
        Objection::WritesOfMember => member_loss_hold(inputs, now, direction, allowed)?,
    })
}
