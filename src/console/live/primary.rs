//! The buttons that make a region the primary of a service which cannot recover by itself.

use super::elements::{Line, Tone, truncate_lines};
use super::fleet::{Service, State, is_blocked_by};
use super::inputs::Inputs;
use kernel::Command;
use kernel::model::{HumanDuration, Mode, RegionName};
use kernel::report::view::{StandbyState, StandbyView};

/// The loss that a button accepts. It also covers a loss of unknown size.
const ACCEPTED_LOSS: HumanDuration = HumanDuration::secs(3_600);

pub(super) fn lines(cx: &Inputs<'_>) -> Vec<Line> {
    if cx.viewer.link.is_some() || cx.target.is_wall() {
        return Vec::new();
    }
    truncate_lines(cx.services.iter().filter_map(|service| line(cx, service)).collect())
}

fn line(cx: &Inputs<'_>, service: &Service<'_>) -> Option<Line> {
    let (name, placement) = (service.name, service.placement?);
    let is_stuck = match service.state {
        State::Stopped => service.is_down || placement.switching_to.is_some(),
        state => state == State::Blocked,
    };
    let can_act = service.scenario.mode != Mode::AlertOnly && !is_blocked_by(service.scenario, "paused");
    if !can_act || !(is_stuck || placement.conflict.is_some()) {
        return None;
    }
    // The choice may lose writes, so it is made on the page that shows the service's databases.
    if cx.target.service.is_none() {
        let link = cx.link("Choose its primary", &format!("/services/{name}"));
        return Some(Line { link, ..Line::new(Tone::Warn, format!("{name} needs a decision.")) });
    }
    let button = |region: &RegionName| {
        let choice = format!("{name}@{region}");
        let command = Command::Failover { scenario: choice.as_str().into(), allow_data_loss: Some(ACCEPTED_LOSS) };
        let warning = format!(
            "{name} continues with the data of {region}. You give up the writes that only another region has: up to \
             an hour of them, or any amount if it cannot be measured."
        );
        let button =
            cx.button(&format!("Make {region} the primary"), &format!("{choice}:{}", placement.active), command);
        button.map(|button| button.with_warning(warning))
    };
    let answers = |standby: &&StandbyView| !matches!(standby.state, StandbyState::Down | StandbyState::Unknown);
    let others = placement.standbys.iter().filter(answers).map(|standby| &standby.region);
    let buttons = std::iter::once(&placement.active).chain(others).filter_map(button);
    Some(Line::new(Tone::Warn, format!("The active region of {name} is {}.", placement.active)).with_buttons(buttons))
}
