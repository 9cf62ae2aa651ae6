//! `mysql.fence`.

use serde_json::{Value, json};

use crate::mysql::actions::readiness::Check;
use crate::mysql::client::{Flavor, Session, resume};
use crate::mysql::server::events::Events;
use crate::mysql::server::layout::fetch_unmanaged_with;
use crate::mysql::server::privileges::{self, Need};
use crate::mysql::server::state::MysqlState;
use crate::mysql::server::{epoch, read_only};
use crate::mysql::settings::MysqlFence;
use crate::sdk::failure::Failure;
use crate::sdk::readiness::database::{Question, ask};
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionResult, ReadyContext, TryAction};
use model::{Applied, Finding, Observed, Verified};

const PERSISTED_QUERY: &str = "SELECT 1 FROM performance_schema.persisted_variables \
    WHERE VARIABLE_NAME = 'super_read_only' AND VARIABLE_VALUE = 'ON'";

/// Makes a server refuse writes.
pub(crate) struct Fence(pub(crate) MysqlFence);

impl Fence {
    async fn connect(&self, context: &ActionContext) -> Result<(Session, MysqlState), Failure> {
        let mut session = resume(context, &self.0.url, self.0.ca_file.as_deref()).await?;
        let next: &[&str] = if session.flavor == Flavor::Mariadb { &[read_only::MARIADB_SET_BY_SQL] } else { &[] };
        let state = fetch_unmanaged_with(&mut session, next).await?;
        Ok((session, state))
    }
}

impl TryAction for Fence {
    const MAKES_SEVERAL_CHANGES: bool = true;

    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let subject = ready.subject.as_str();
        let unreadable = |failure: Failure| finding_from_failure(subject, failure);
        let (mut session, state) = self.connect(&ready.context).await.map_err(unreadable)?;
        let mut check = Check::new(&mut session, &state);
        check.starts_read_only = self.0.starts_read_only;
        let mut findings = ask(&mut check, subject, &[Question::RestartKeepsRole, Question::FenceHolds]).await;
        findings.push(Question::FenceHolds.mark(privileges::check(&mut session, subject, &[Need::Fence]).await));
        Ok(findings)
    }

    async fn try_observe(&self, context: &ActionContext) -> ActionResult<Observed> {
        let (mut session, state) = self.connect(context).await?;
        let evidence = state.describe();
        let needs_storing = state.channel().is_none() && state.variables.is_on("persisted_globals_load");
        // A hold may be ended without a guard, so it is turned into a fence.
        if state.is_fenced()
            && !read_only::is_held(&mut session, &state).await?
            && Events::passing_the_fence(&mut session).await?.is_none()
            && (!needs_storing || session.query(PERSISTED_QUERY).await.is_ok_and(|rows| !rows.is_empty()))
        {
            return Ok(Observed::Done { evidence });
        }
        epoch::check(context, &mut session).await?;
        context.keep(&self.0.url, session);
        Ok(Observed::NotDone { evidence, before: json!({ "writable": state.is_writable() }) })
    }

    async fn try_apply(&self, context: &ActionContext, _before: &Value) -> ActionResult<Applied> {
        let (mut session, state) = self.connect(context).await?;
        epoch::check(context, &mut session).await?;
        read_only::set(context, &mut session, &state).await?;
        context.keep(&self.0.url, session);
        Ok(Applied::Accepted { evidence: "it was made read-only".into() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let (mut session, state) = self.connect(context).await?;
        if !state.is_fenced() {
            return Ok(Verified::Lost { reason: state.describe() });
        }
        let problem = read_only::restart_problem(&mut session, &state, self.0.starts_read_only).await?;
        context.keep(&self.0.url, session);
        let note = problem.map(|problem| format!("; {problem}"));
        Ok(Verified::yes(format!("it refuses writes{}", note.unwrap_or_default())))
    }

    async fn try_compensate(&self, context: &ActionContext, before: &Value) -> ActionResult<Applied> {
        if before["writable"] == false {
            return Ok(Applied::Accepted { evidence: "it was read-only before, and stays so".into() });
        }
        let (mut session, state) = self.connect(context).await?;
        if state.channel().is_some_and(|channel| channel.is_applying()) {
            return Ok(Applied::Accepted { evidence: format!("{}, and stays read-only", state.describe()) });
        }
        epoch::check(context, &mut session).await?;
        read_only::lift(context, &mut session, &state).await?;
        Events::fetch(&mut session).await?.resume(context, &mut session, None).await?;
        Ok(Applied::Accepted { evidence: "the fence was lifted".into() })
    }
}
