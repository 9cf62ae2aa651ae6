//! What a button does. A form names a button and carries no command: it counts only if the page of this moment has the same
//! one for this person.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;

use super::access::Visitor;
use super::live::{Live, Loss};
use super::{Console, Shared, render};
use crate::control::api::carry_out;
use kernel::Command;
use kernel::model::HumanDuration;

/// Up to so many answers are given, and told, one by one.
const SINGLY: usize = 3;

#[derive(Default)]
struct Form {
    csrf: String,
    button: Option<String>,
    approves: Option<bool>,
    /// The question, and the others that were ticked, as the page had them.
    about: Option<String>,
    also: Vec<String>,
    allow_loss: String,
}

type Outcome = (StatusCode, String);

impl Form {
    /// `None` where no page of ours can have sent it.
    fn read(body: &[u8]) -> Option<Self> {
        let mut form = Self::default();
        for (name, value) in url::form_urlencoded::parse(body).into_owned() {
            match name.as_str() {
                "csrf" => form.csrf = value,
                "do" => form.button = Some(value),
                "answer" if value == "approve" || value == "deny" => form.approves = Some(value == "approve"),
                "about" => form.about = Some(value),
                "also" => form.also.push(value),
                "allow_loss" => form.allow_loss = value,
                "allow_loss_ms" => form.allow_loss = format!("{}ms", value.parse::<u64>().ok()?),
                _ => return None,
            }
        }
        (form.button.is_some() != form.approves.is_some()).then_some(form)
    }

    fn commands(&self, visitor: &Visitor, live: &Live) -> Result<Vec<Command>, Outcome> {
        let outdated = || (StatusCode::CONFLICT, "Nothing was done: the page was out of date. Look again.".to_owned());
        let Some(approves) = self.approves else {
            let button = live.buttons().find(|button| Some(&button.key) == self.button.as_ref());
            return button.map(|button| vec![button.command.clone()]).ok_or_else(outdated);
        };
        let Some(question) = live.question.as_ref().filter(|question| question.may_answer) else {
            return Err((StatusCode::GONE, format!("Nothing was done: {}.", live.no_question)));
        };
        let shown = self.about.as_deref().map(|mark| question.first.epoch_in(mark).ok_or_else(outdated)).transpose()?;
        let epoch = visitor.link().and_then(|claim| claim.epoch).or(shown).ok_or_else(outdated)?;
        let allowed = if approves { self.allowed(question.first.loss)? } else { None };
        let ticked = question
            .others
            .iter()
            .filter_map(|other| Some((other, self.also.iter().find_map(|mark| other.epoch_in(mark))?, None)));
        let all: Vec<_> = [(&question.first, epoch, allowed)].into_iter().chain(ticked).collect();
        if all.len() > SINGLY {
            let questions =
                all.iter().map(|(asked, epoch, _)| (asked.incident.clone(), asked.plan_hash.clone(), *epoch));
            return Ok(vec![Command::AnswerMany { approve: approves, questions: questions.collect() }]);
        }
        let all = all.into_iter().map(|(asked, epoch, allow_data_loss)| {
            let (incident, plan_hash) = (asked.incident.clone(), Some(asked.plan_hash.clone()));
            if approves {
                Command::Approve { incident, plan_hash, epoch: Some(epoch), allow_data_loss }
            } else {
                Command::Deny { incident }
            }
        });
        Ok(all.collect())
    }

    fn allowed(&self, loss: Loss) -> Result<Option<HumanDuration>, Outcome> {
        let typed = self.allow_loss.trim().to_lowercase();
        let why = match (loss, typed.parse::<HumanDuration>()) {
            (Loss::Within, allowed) => return Ok(allowed.ok()),
            (Loss::Above(predicted), Ok(allowed)) if allowed >= predicted => return Ok(Some(allowed)),
            (Loss::Above(predicted), _) => {
                format!("{predicted} of writes would be lost. Type at least that, with its unit")
            }
            // While nobody knows the loss, any allowance accepts it; this one accepts no larger loss that becomes known.
            (Loss::Unknown, _) if typed == "unknown" => return Ok(Some(HumanDuration::secs(1))),
            (Loss::Unknown, _) => "the loss is not known. Type unknown to accept that".to_owned(),
        };
        Err((StatusCode::CONFLICT, format!("Nothing was done: {why}.")))
    }
}

pub(super) async fn submit(State(console): Shared, visitor: Visitor, uri: Uri, body: Bytes) -> Response {
    let Some(form) = Form::read(&body) else {
        return render::message(StatusCode::BAD_REQUEST, "Nothing was done", "Go back and press a button.");
    };
    let commands = match console.is_own_form(&visitor, &form.csrf) {
        true => form.commands(&visitor, &console.live(&visitor, uri.path(), true).await),
        false => Err((StatusCode::FORBIDDEN, "Nothing was done: the form had expired. Look again.".to_owned())),
    };
    let (status, said) = match commands {
        // On a task of its own: a phone that goes away must not leave half a region unanswered.
        Ok(commands) => tokio::spawn(give(Arc::clone(&console), visitor.clone(), commands))
            .await
            .unwrap_or_else(|_| (StatusCode::INTERNAL_SERVER_ERROR, "The daemon failed on it.".to_owned())),
        Err(refused) => refused,
    };
    console.page(&visitor, uri.path(), &console.live(&visitor, uri.path(), true).await, (status, &said))
}

async fn give(console: Arc<Console>, visitor: Visitor, commands: Vec<Command>) -> Outcome {
    let (mut done, mut refused) = (Vec::new(), Vec::new());
    for command in commands {
        match carry_out(Arc::clone(&console.parts.handle), console.parts.metrics.clone(), visitor.who.clone(), command)
            .await
        {
            Ok(answer) => done.push(answer.text),
            Err(refusal) => refused.push(format!("refused: {refusal}")),
        }
    }
    let said = [&refused[..], &done].concat().join("; ");
    (if refused.is_empty() { StatusCode::OK } else { StatusCode::CONFLICT }, said)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_is_accepted_by_typing_it() {
        let allowed = |typed: &str, loss| Form { allow_loss: typed.into(), ..Form::default() }.allowed(loss).ok();
        let above = Loss::Above(HumanDuration::secs(167));
        assert_eq!(allowed(" 3 Min", above), Some(Some(HumanDuration::secs(180))));
        assert!(allowed("Unknown", Loss::Unknown).is_some());
        for (typed, loss) in [("", above), ("3", above), ("2m", above), ("unknown", above), ("3m", Loss::Unknown)] {
            assert_eq!(allowed(typed, loss), None, "{typed}");
        }
    }
}
