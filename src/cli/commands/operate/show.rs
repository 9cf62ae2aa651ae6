//! The read-only subcommands: `status`, `incidents`, `explain` and `runs`.

use std::io::IsTerminal;

use crate::api::client::ClientError;
use crate::cli::context::{Context, now};
use crate::cli::exit::{Exit, Failure, print, print_json};
use crate::cli::render::operate::explain::render_explain;
use crate::cli::render::operate::incident::{render_incident, render_incidents};
use crate::cli::render::operate::run::{render_run, render_runs};
use crate::cli::render::operate::status::{render_full_status, render_status};
use kernel::report::view::IncidentView;

/// The default number of table rows at a terminal.
pub(crate) const DEFAULT_ROW_LIMIT: usize = 100;

impl Context {
    /// Runs `failoverd status`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails.
    pub async fn status(&self, all: bool) -> Result<(), Failure> {
        let view = self.client.status().await?;
        if self.json {
            return print_json(&view);
        }
        let render = if all { render_full_status } else { render_status };
        print(&render(&view, now(), &self.style))
    }

    /// Runs `failoverd incidents [ID]`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the incident is unknown or the request fails.
    pub async fn incidents(&self, id: Option<&str>, limit: Option<usize>) -> Result<(), Failure> {
        if let Some(id) = id {
            let matching = self.fetch_incident(id).await?;
            return if self.json {
                print_json(&matching)
            } else {
                print(&render_incident(&matching, now(), &self.style))
            };
        }
        let max_rows = limit.unwrap_or_else(|| self.default_limit());
        let incidents = self.client.newest_incidents(max_rows).await?;
        if self.json {
            return print_json(&incidents);
        }
        print(&format!(
            "{}{}",
            render_incidents(&incidents, now(), &self.style),
            truncation_note(incidents.len(), max_rows, limit)
        ))
    }

    /// Fetches an incident by ID. If it does not exist, the error suggests the nearest ID.
    pub(crate) async fn fetch_incident(&self, id: &str) -> Result<IncidentView, Failure> {
        match self.client.incident(&id.into()).await {
            Err(ClientError::Refused(refusal)) if refusal.code == "not_found" => {
                let incidents = self.client.newest_incidents(DEFAULT_ROW_LIMIT).await?;
                Err(not_found("incident", id, incidents.iter().map(|incident| incident.id.as_str())))
            }
            // An older daemon only serves the full list.
            Err(ClientError::Refused(refusal)) if refusal.code == "no_route" => {
                let incidents = self.client.incidents().await?;
                let matching = incidents.iter().find(|incident| incident.id.as_str() == id).cloned();
                matching.ok_or_else(|| not_found("incident", id, incidents.iter().map(|incident| incident.id.as_str())))
            }
            other => Ok(other?),
        }
    }

    /// Returns the default list length: the newest rows at a terminal, otherwise all.
    fn default_limit(&self) -> usize {
        if self.json || !std::io::stdout().is_terminal() { usize::MAX } else { DEFAULT_ROW_LIMIT }
    }

    /// Runs `failoverd explain [SCENARIO]`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails.
    pub async fn explain(&self, scenario: Option<&str>) -> Result<(), Failure> {
        let scenarios = self.client.explain(scenario.map(Into::into).as_ref()).await?;
        if self.json {
            return print_json(&scenarios);
        }
        print(&render_explain(&scenarios, now(), &self.style))
    }

    /// Runs `failoverd runs [ID]`.
    ///
    /// # Errors
    /// Returns a [`Failure`] if the request fails.
    pub async fn runs(&self, id: Option<&str>, limit: Option<usize>) -> Result<(), Failure> {
        match id {
            None => {
                let max_rows = limit.unwrap_or_else(|| self.default_limit());
                let runs = self.client.newest_runs(max_rows).await?;
                if self.json {
                    return print_json(&runs);
                }
                print(&format!(
                    "{}{}",
                    render_runs(&runs, now(), &self.style),
                    truncation_note(runs.len(), max_rows, limit)
                ))
            }
            Some(id) => {
                let run = self.client.run(&id.into()).await?;
                if self.json { print_json(&run) } else { print(&render_run(&run, now(), &self.style)) }
            }
        }
    }
}

/// Returns the note to print below a truncated table.
fn truncation_note(shown: usize, max_rows: usize, limit: Option<usize>) -> String {
    let is_truncated = limit.is_none() && shown == max_rows;
    if is_truncated { format!("These are the newest {max_rows}. More: --limit N\n") } else { String::new() }
}

/// Returns a not-found error that suggests the nearest name.
pub fn not_found<'a>(kind: &str, name: &str, candidates: impl Iterator<Item = &'a str>) -> Failure {
    let candidates: Vec<&str> = candidates.collect();
    let nearest = candidates
        .iter()
        .map(|candidate| (strsim::jaro_winkler(candidate, name), candidate))
        .filter(|(nearest, _)| *nearest > 0.8);
    let nearest =
        nearest.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, candidate)| format!("; did you mean `{candidate}`?"));
    let list_all = || match candidates.as_slice() {
        [] => "; there is none".into(),
        names => format!("; there is: {}", names.iter().take(10).copied().collect::<Vec<_>>().join(", ")),
    };
    let hint = nearest.unwrap_or_else(list_all);
    Failure::new(Exit::Failed, "not_found", format!("there is no {kind} `{name}`{hint}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offers_the_nearest_name() {
        let candidates = ["regional-outage", "database"];
        assert!(
            not_found("scenario", "regional-outge", candidates.into_iter())
                .message
                .ends_with("mean `regional-outage`?")
        );
        assert!(not_found("scenario", "zzz", candidates.into_iter()).message.ends_with("regional-outage, database"));
        assert!(not_found("scenario", "zzz", std::iter::empty()).message.ends_with("there is none"));
    }
}
