//! Lets a failover start only if the decision about the service calls for it, and has no objection to its target.

use crate::decide::approval::authorization::current_authorization;
use crate::decide::context::Inputs;
use crate::decide::guards::guard::{Guard, GuardContext};
use crate::decide::guards::target::{StandbyApplication, fitness_guards, member_loss_hold};
use crate::decide::placement::amount::Amount;
use crate::decide::placement::choices::TakenDown;
use crate::decide::placement::decision::{Objection, failover_objection};
use crate::decide::placement::observe::evidence::evidence;
use crate::decide::placement::observe::parts::{is_process_unread, start_awaited_until};
use crate::decide::placement::observe::servers::foreign_record;
use crate::decide::placement::observe::{Assessment, assess};
use crate::decide::placement::service_state::{ACTIVE, Database};
use crate::decide::placement::work::has_cheaper_remedy;
use crate::decide::policy::time_to_decide;
use crate::decide::regions::stored::{Direction, active_directions};
use crate::model::indexes::ScenarioIndex;
use crate::model::response::guard_name::GuardName;
use crate::model::{Hold, HumanDuration, Now, ServiceName};
use crate::wording::guards::{MemberObstacle, Unfitness, Veto, WritesElsewhere};

/// Returns a blocking guard if there is an objection. Otherwise the guard is not listed.
pub(crate) fn choice_guard(cx: GuardContext<'_>, index: ScenarioIndex) -> Option<Guard> {
    let GuardContext { inputs, now, scenario, incident } = cx;
    let (direction, incident) = (Direction::at(inputs.settings, index)?, incident?);
    let assessment = assess(inputs.settings, inputs, now, &scenario.service)?;
    assessment.target_of(direction)?;
    let allowed = current_authorization(inputs, now, scenario, incident).and_then(|given| given.allow_data_loss);
    // A move that was just given up may have left the active database fenced, or its process stopped. The next one would keep
    // it so.
    let may_be_fenced = || {
        assessment.member[ACTIVE].database == Database::Unknown
            && evidence(inputs, now, direction).source_before_run == Some(Database::Fenced)
    };
    if let Some(given_up) = inputs.ledger.newest_run_of(incident).filter(|run| run.is_superseded()) {
        if may_be_fenced() || is_process_unread(inputs, now, direction) {
            return Some(Guard::new(GuardName::Choice, Some(Hold::Confirming { until: now.wall })));
        }
        // A start is quicker than any move, so it gets its chance also when the RTO has no time left.
        if let Some(until) = start_awaited_until(inputs, now, direction, given_up).filter(|until| now.mono < *until)
            && !assessment.member.is_failover_approved()
        {
            let hold = || Hold::Confirming { until: now.wall_of(until) };
            return Some(Guard::timed(GuardName::Choice, now.mono, Some(until), hold));
        }
    }
    if has_cheaper_remedy(&assessment.member, &assessment.decision) {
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
    Some(match failover_objection(&assessment.member, assessment.decision.choice(to))? {
        Objection::RouterFails => Veto::RouterFails { active }.into(),
        Objection::TargetIsSilent => Veto::TargetIsSilent { active, target: assessment.name(to) }.into(),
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
        Objection::TakesDownService => taken_down_hold(inputs, now, assessment, direction)?,
        Objection::WritesOfOtherService => member_loss_hold(inputs, now, direction, allowed)?,
    })
}

/// Returns the hold that names the service which a move in this direction would strand.
pub(super) fn taken_down_hold(
    inputs: Inputs<'_>,
    now: Now,
    assessment: &Assessment<'_>,
    direction: Direction<'_>,
) -> Option<Hold> {
    let (unit, to) = (&assessment.unit, &direction.pair.to);
    let (service, reason) = match assessment.decision.choice(assessment.target_of(direction)?).taken_down? {
        TakenDown::ServiceElsewhere => {
            unit.elsewhere.as_ref().map(|(service, home)| (service, Unfitness::RunsIn(home.clone())))?
        }
        TakenDown::Service(id) => {
            let (service, _) = unit.ids.iter().find(|(_, own)| **own == id)?;
            let own = active_directions(inputs.settings, inputs, service).into_iter().find(|own| own.pair.to == *to);
            let cx = own.map(|own| GuardContext { inputs, now, scenario: own.scenario, incident: None });
            let mut guards = cx.into_iter().flat_map(|cx| fitness_guards(cx, true, StandbyApplication::Required));
            let hold = guards.find_map(|guard| guard.hold_reason);
            (service, hold.map_or_else(|| Unfitness::CannotRunIn(to.clone()), Unfitness::Held))
        }
    };
    Some(member_veto(inputs, direction, service, MemberObstacle::Unfit(&reason)))
}

pub(super) fn member_veto(
    inputs: Inputs<'_>,
    direction: Direction<'_>,
    member: &ServiceName,
    obstacle: MemberObstacle<'_>,
) -> Hold {
    let shared = inputs.decider.units().what_is_shared(direction.service(), member);
    Veto::Member { member, shared, obstacle }.into()
}
