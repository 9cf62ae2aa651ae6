//! The reference page of the control API: its routes, and each command as JSON.

use super::page::Page;
use crate::api::openapi::{ROUTES, Route};
use crate::cli::reference::{Rows, Section};
use kernel::OperatorCommand;

pub(super) fn page() -> Page {
    let routes = ROUTES.iter().map(|Route { method, path, about: description, .. }| {
        vec![format!("`{method} {path}`"), (*description).to_owned()]
    });
    let mut commands: Vec<OperatorCommand> = super::commands::example_commands();
    commands.push(OperatorCommand::AnswerMany {
        approve: true,
        questions: vec![("INC-20261221-001".into(), "…".into(), kernel::model::Epoch(5))],
    });
    let event = kernel::model::EventName::from("EVT-20261221-001");
    let steps = vec![kernel::model::StepRef { run: "RUN-20261221-001".into(), step: "scale".into() }];
    commands.extend([
        OperatorCommand::AckEvent { event: event.clone() },
        OperatorCommand::ApproveEvent {
            event: event.clone(),
            version: Some("…".into()),
            except: vec!["shop".into()],
            allow_data_loss: None,
            allow_unknown_loss: false,
            overrule_denial: false,
        },
        OperatorCommand::DenyEvent { event, except: Vec::new() },
        OperatorCommand::RetrySteps { steps: steps.clone() },
        OperatorCommand::SkipSteps { steps: steps.clone() },
        OperatorCommand::ApproveSteps { steps },
        OperatorCommand::ResumeRuns { runs: vec!["RUN-20261221-001".into()] },
    ]);
    commands.push(OperatorCommand::LeadWithoutCluster);
    commands.push(OperatorCommand::DenyOrders { service: Some("shop".into()) });
    commands.push(OperatorCommand::MoveAfter {
        scenario: "shop-east-to-west".into(),
        kind: kernel::OrderedMove::Failover,
        allow_data_loss: None,
        after: vec!["auth".into()],
        since: kernel::model::Epoch(7),
        except: Vec::new(),
    });
    commands.push(OperatorCommand::PauseRun { run: "RUN-20261221-001".into() });
    commands.push(OperatorCommand::ResumeRun { run: "RUN-20261221-001".into() });
    let scope = kernel::model::MaintenanceScope { services: ["shop".into()].into(), ..Default::default() };
    let duration = kernel::model::HumanDuration::secs(7200);
    commands.push(OperatorCommand::StartMaintenance { scope: scope.clone(), duration, reason: None });
    commands.push(OperatorCommand::EndMaintenance { scope });
    let mut rows: Vec<Vec<String>> = commands
        .iter()
        .filter_map(|command| {
            let json = serde_json::to_string(command).ok()?;
            let rule = command.rule();
            let cells = [rule.least.to_string(), rule.approver_if.to_owned(), rule.persons_if.to_owned()];
            Some([vec![format!("`{}`", command.name())], cells.into(), vec![format!("`{json}`")]].concat())
        })
        .collect();
    rows.sort();
    let table = |columns, rows| vec![Rows { columns, rows }];
    Page {
        file: "api",
        man: ("failoverd-api", "7"),
        title: "API",
        about: "The daemon answers HTTP/1.1 with JSON on its Unix socket (`daemon.socket`). The caller's user ID and \
                `[control]` decide what it may do. With `[console]`, the same API is served over the network, to \
                tokens and client certificates.\n\nAn error is `{\"code\": \"…\", \"message\": \"…\"}`: 400 the \
                request is wrong, 401 the token is not valid, 403 the role does not allow it, 404 not found, 409 a \
                guard or the current state forbids it, 429 too many requests, 503 the daemon is shutting down, 504 \
                it did not answer in time. New keys may be added to a response; none is removed."
            .into(),
        sections: vec![
            Section {
                title: "Endpoints".into(),
                text: String::new(),
                tables: table(vec!["endpoint", "response"], routes.collect()),
            },
            Section {
                title: "Commands".into(),
                text: "The body of `POST /v1/command`. A key that may be left out is `null` here.".into(),
                tables: table(
                    vec!["command", "least role", "an approver, if", "several approvers, if", "for example"],
                    rows,
                ),
            },
        ],
    }
}
