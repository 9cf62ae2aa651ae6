//! `mysql.verify_write`.

use crate::mysql::actions::readiness::filter_problem;
use crate::mysql::client::connect;
use crate::mysql::server::layout::require_gtids;
use crate::mysql::server::privileges::{self, Need};
use crate::mysql::server::read_only::prove_writable;
use crate::mysql::server::state::MysqlState;
use crate::mysql::settings::MysqlVerifyWrite;
use crate::sdk::readiness::database::Question;
use crate::sdk::readiness::finding_from_failure;
use crate::sdk::traits::{ActionContext, ActionResult, ReadyContext, TryAction};
use model::{Aspect, Finding, Observed, Verified};

/// Polls until a server accepts a write.
pub(crate) struct VerifyWrite(pub(crate) MysqlVerifyWrite);

impl TryAction for VerifyWrite {
    async fn try_ready(&self, ready: &ReadyContext) -> Result<Vec<Finding>, Finding> {
        let subject = ready.subject.as_str();
        let session = connect(&ready.context, &self.0.url, self.0.ca_file.as_deref()).await;
        let mut session = session.map_err(|failure| finding_from_failure(subject, failure))?;
        let state =
            MysqlState::fetch(&mut session).await.map_err(|error| finding_from_failure(subject, error.into()))?;
        // RDS promotes without GTIDs, and has them off by default. No other step of its plan logs in to the replica.
        let problem = match require_gtids(&state) {
            Err(failure) if state.channel().is_some() => Some(failure.reason),
            _ => None,
        };
        Ok(vec![
            Finding::from_problem(subject, Aspect::Matches, problem),
            Question::Complete.mark(Finding::from_problem(
                format!("filters of {subject}"),
                Aspect::Matches,
                filter_problem(&state),
            )),
            privileges::check(&mut session, subject, &[Need::TestWrite]).await,
        ])
    }

    async fn try_observe(&self, _context: &ActionContext) -> ActionResult<Observed> {
        Ok(Observed::InProgress { evidence: "testing a write".into() })
    }

    async fn try_verify(&self, context: &ActionContext) -> ActionResult<Verified> {
        let mut session = connect(context, &self.0.url, self.0.ca_file.as_deref()).await?;
        let state = MysqlState::fetch(&mut session).await?;
        Ok(prove_writable(&mut session, &state).await?)
    }
}
