//! The buttons for the choices of a service that cannot recover by itself, in the order in which its page names them.

use super::elements::{Line, Tone, truncate_lines};
use super::fleet::{Service, State};
use super::inputs::Inputs;
use kernel::report::view::ChoiceView;

pub(super) fn lines(cx: &Inputs<'_>) -> Vec<Line> {
    if cx.viewer.link.is_some() || cx.target.is_wall() {
        return Vec::new();
    }
    truncate_lines(cx.services.iter().filter_map(|service| line(cx, service)).collect())
}

fn line(cx: &Inputs<'_>, service: &Service<'_>) -> Option<Line> {
    let (name, placement) = (service.name, service.placement?);
    let is_stuck = match service.state {
        State::Stopped => service.is_down() || placement.switching_to.is_some(),
        state => state == State::Blocked,
    };
    let choices: Vec<&ChoiceView> =
        cx.snapshot.records.choices.iter().filter(|choice| choice.service == placement.service).collect();
    if choices.is_empty() || !(is_stuck || placement.conflict.is_some()) {
        return None;
    }
    // The choice may lose writes, so it is made on the page that shows the service's databases.
    if cx.target.service.is_none() {
        let link = cx.link("Choose its primary", &format!("/services/{name}"));
        return Some(Line { link, ..Line::new(Tone::Warn, format!("{name} needs a decision.")) });
    }
    let button = |ChoiceView { region, sentence, command, .. }: &ChoiceView| {
        let subject = format!("{name}@{region}:{}", placement.active);
        let button = cx.button(&format!("Make {region} the primary"), &subject, command.clone().into());
        button.map(|button| button.with_warning(sentence.replace('`', "")))
    };
    let buttons = choices.into_iter().filter_map(button);
    Some(Line::new(Tone::Warn, format!("The active region of {name} is {}.", placement.active)).with_buttons(buttons))
}
