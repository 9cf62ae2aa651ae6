//! Handles form submissions. A form names a button and carries no command, so it only takes effect if the current page
//! has the same button for this user.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::Response;

use super::auth::Visitor;
use super::live::{Live, Loss};
use super::render;
use super::state::{Console, Shared};
use crate::api::routes::execute_command;
use kernel::Command;
use kernel::model::HumanDuration;

/// Up to this many responses are submitted and reported individually. More are sent as one batch.
const MAX_UNBATCHED: usize = 3;

#[derive(Default)]
struct Form {
    csrf: String,
    button: Option<String>,
    approves: Option<bool>,
    /// The approval request as shown on the page. `also` holds the other requests that were ticked.
    about: Option<String>,
    also: Vec<String>,
    allow_loss: String,
}

type Outcome = (StatusCode, String);

impl Form {
    /// Parses a form body. Returns `None` if no console page could have sent it.
    fn parse(body: &[u8]) -> Option<Self> {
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
        let Some(request) = live.question.as_ref().filter(|request| request.may_answer) else {
            return Err((StatusCode::GONE, format!("Nothing was done: {}.", live.no_question)));
        };
        let shown_epoch =
            self.about.as_deref().map(|mark| request.first.epoch_in(mark).ok_or_else(outdated)).transpose()?;
        let epoch = visitor.link().and_then(|claim| claim.epoch).or(shown_epoch).ok_or_else(outdated)?;
        let allowed = if approves { self.allowed_loss(request.first.loss)? } else { None };
        let ticked = request
            .others
            .iter()
            .filter_map(|other| Some((other, self.also.iter().find_map(|mark| other.epoch_in(mark))?, None)));
        let responses: Vec<_> = [(&request.first, epoch, allowed)].into_iter().chain(ticked).collect();
        if responses.len() > MAX_UNBATCHED {
            let requests =
                responses.iter().map(|(item, epoch, _)| (item.incident.clone(), item.plan_hash.clone(), *epoch));
            return Ok(vec![Command::AnswerMany { approve: approves, questions: requests.collect() }]);
        }
        let responses = responses.into_iter().map(|(item, epoch, allow_data_loss)| {
            let (incident, plan_hash) = (item.incident.clone(), Some(item.plan_hash.clone()));
            if approves {
                Command::Approve { incident, plan_hash, epoch: Some(epoch), allow_data_loss }
            } else {
                Command::Deny { incident }
            }
        });
        Ok(responses.collect())
    }

    fn allowed_loss(&self, loss: Loss) -> Result<Option<HumanDuration>, Outcome> {
        let typed = self.allow_loss.trim().to_lowercase();
        let reason = match (loss, typed.parse::<HumanDuration>()) {
            (Loss::Within, allowed) => return Ok(allowed.ok()),
            (Loss::Above(predicted), Ok(allowed)) if allowed >= predicted => return Ok(Some(allowed)),
            (Loss::Above(predicted), _) => {
                format!("{predicted} of writes would be lost. Type at least that, with its unit")
            }
            // Any allowance accepts an unknown loss. This small one does not accept a larger loss that becomes known
            // later.
            (Loss::Unknown, _) if typed == "unknown" => return Ok(Some(HumanDuration::secs(1))),
            (Loss::Unknown, _) => "the loss is not known. Type unknown to accept that".to_owned(),
        };
        Err((StatusCode::CONFLICT, format!("Nothing was done: {reason}.")))
    }
}

pub(super) async fn submit(State(console): Shared, visitor: Visitor, uri: Uri, body: Bytes) -> Response {
    let Some(form) = Form::parse(&body) else {
        return render::message(StatusCode::BAD_REQUEST, "Nothing was done", "Go back and press a button.");
    };
    let commands = match console.verify_csrf(&visitor, &form.csrf) {
        true => form.commands(&visitor, &console.live_view(&visitor, uri.path(), true).await),
        false => Err((StatusCode::FORBIDDEN, "Nothing was done: the form had expired. Look again.".to_owned())),
    };
    let (status, message) = match commands {
        // Run on a separate task, so that a client that disconnects does not leave half a region unanswered.
        Ok(commands) => tokio::spawn(execute_commands(Arc::clone(&console), visitor.clone(), commands))
            .await
            .unwrap_or_else(|_| (StatusCode::INTERNAL_SERVER_ERROR, "The daemon failed on it.".to_owned())),
        Err(rejection) => rejection,
    };
    console.render_page(&visitor, uri.path(), &console.live_view(&visitor, uri.path(), true).await, (status, &message))
}

async fn execute_commands(console: Arc<Console>, visitor: Visitor, commands: Vec<Command>) -> Outcome {
    let (mut done, mut rejected) = (Vec::new(), Vec::new());
    for command in commands {
        match execute_command(
            Arc::clone(&console.parts.handle),
            console.parts.metrics.clone(),
            visitor.identity.clone(),
            command,
        )
        .await
        {
            Ok(reply) => done.push(reply.text),
            Err(refusal) => rejected.push(format!("refused: {refusal}")),
        }
    }
    let message = [&rejected[..], &done].concat().join("; ");
    (if rejected.is_empty() { StatusCode::OK } else { StatusCode::CONFLICT }, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_loss_must_be_typed_to_be_accepted() {
        let allowed = |typed: &str, loss| Form { allow_loss: typed.into(), ..Form::default() }.allowed_loss(loss).ok();
        let above = Loss::Above(HumanDuration::secs(167));
        assert_eq!(allowed(" 3 Min", above), Some(Some(HumanDuration::secs(180))));
        assert!(allowed("Unknown", Loss::Unknown).is_some());
        for (typed, loss) in [("", above), ("3", above), ("2m", above), ("unknown", above), ("3m", Loss::Unknown)] {
            assert_eq!(allowed(typed, loss), None, "{typed}");
        }
    }
}
