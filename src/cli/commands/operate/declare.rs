//! `failoverd declare` and `failoverd close`: open and close an incident that no probe can detect.

use clap::Args;

use crate::cli::context::{Context, now};
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::style::sanitize;
use kernel::OperatorCommand;
use kernel::model::{HumanDuration, Severity, WallTime, parse_time};

/// `failoverd declare`.
#[derive(Clone, Debug, Args)]
pub struct DeclareArgs {
    /// Severity: one of those in the configuration
    pub severity: String,
    /// What has happened, in one line
    pub what: String,
    /// When it began: RFC 3339, or how long ago, for example 20m [default: now]
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    pub since: Option<Since>,
    /// Also notify customers and the status page, which read only that there is a disruption
    #[arg(long)]
    pub public: bool,
}

/// An absolute time, or a duration before now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Since {
    /// An absolute time.
    At(WallTime),
    /// A duration before now.
    Ago(HumanDuration),
}

/// An argument that is neither a time nor a duration.
#[derive(Debug, thiserror::Error)]
#[error("write a time such as 2026-02-05T10:14:00Z, or how long ago: 20m")]
struct InvalidSince;

fn parse_since(text: &str) -> Result<Since, InvalidSince> {
    if let Ok(ago) = text.parse() {
        return Ok(Since::Ago(ago));
    }
    let at = parse_time(text).map_err(|_| InvalidSince)?;
    Ok(Since::At(WallTime(at.as_millisecond())))
}

/// Runs `failoverd declare`.
pub(crate) async fn declare(context: &Context, args: &DeclareArgs) -> Result<(), Failure> {
    let since = args.since.map(|since| match since {
        Since::At(at) => at,
        Since::Ago(ago) => now().minus(ago.get()),
    });
    let severity = Severity(args.severity.clone());
    context
        .submit(OperatorCommand::Declare { severity, what: args.what.clone(), since, public: args.public })
        .await
        .map(drop)
}

/// Runs `failoverd close`.
///
/// # Errors
/// Returns a [`Failure`] if no single declared incident matches or the request fails.
pub(crate) async fn close(context: &Context, incident_id: Option<&str>, note: Option<String>) -> Result<(), Failure> {
    let incident = match incident_id {
        Some(id) => id.into(),
        None => {
            let declared = context.client.status().await?.declared;
            let [candidate] = declared.as_slice() else {
                let ids: Vec<String> = declared
                    .iter()
                    .map(|candidate| format!("{} ({})", candidate.incident, sanitize(&candidate.what)))
                    .collect();
                return Err(match ids.is_empty() {
                    true => Failure::new(Exit::Failed, "not_found", "no declared incident is open".to_owned()),
                    false => Failure::usage(format!("several are open; name one of: {}", ids.join(", "))),
                });
            };
            candidate.incident.clone()
        }
    };
    context.submit(OperatorCommand::Close { incident, note }).await.map(drop)
}
