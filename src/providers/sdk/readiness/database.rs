//! The questions that decide whether a database could be failed over, and back. Every kind of database answers the
//! same ones, in the readiness checks of its steps.

use crate::sdk::failure::Failure;
use crate::sdk::readiness::{PROVED_BY, acceptable_finding};
use model::{Aspect, Finding, Readiness};

/// The fact of a finding that names the question which it answers.
const QUESTION: &str = "question";

/// A condition of a failover that a healthy, replicating database may still fail to meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Would the standby accept its promotion, with the daemon's rights?
    Promotable,
    /// Could the promoted standby commit while the other region is gone?
    CommitsAlone,
    /// Could the old primary replicate from the promoted standby?
    ServesOldPrimary,
    /// Does the standby receive all of the primary's data?
    Complete,
    /// Would the fence stop every client?
    FenceHolds,
    /// Does a server that restarts keep the role, or the fence, that it was given?
    RestartKeepsRole,
}

impl Question {
    /// All questions.
    pub const ALL: [Self; 6] = [
        Self::Promotable,
        Self::CommitsAlone,
        Self::ServesOldPrimary,
        Self::Complete,
        Self::FenceHolds,
        Self::RestartKeepsRole,
    ];

    /// Returns the name under which findings and the manual list the question.
    pub fn name(self) -> &'static str {
        match self {
            Self::Promotable => "can be promoted",
            Self::CommitsAlone => "commits alone",
            Self::ServesOldPrimary => "serves the old primary",
            Self::Complete => "is complete",
            Self::FenceHolds => "fence holds",
            Self::RestartKeepsRole => "restart keeps the role",
        }
    }

    /// Returns the question that a finding answers.
    pub fn of(finding: &Finding) -> Option<Self> {
        let name = finding.seen.get(QUESTION)?;
        Self::ALL.into_iter().find(|question| question.name() == name)
    }

    /// Marks a finding as an answer to this question. A promotion or a fence cannot be tried, so a yes to its question
    /// proves it.
    pub fn mark(self, mut finding: Finding) -> Finding {
        if matches!(self, Self::Promotable | Self::FenceHolds) && finding.verdict == Readiness::Ready {
            finding = finding.with_measurement(PROVED_BY, "the server's settings and the daemon's privileges");
        }
        finding.with(QUESTION, self.name())
    }

    /// Findings about permissions count whatever the roles are, so the way back is checked before it is needed.
    fn aspect(self) -> Aspect {
        match self {
            Self::Promotable | Self::ServesOldPrimary => Aspect::Permitted,
            Self::CommitsAlone | Self::Complete | Self::FenceHolds | Self::RestartKeepsRole => Aspect::Matches,
        }
    }
}

/// The answer to a [`Question`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The servers meet the condition.
    Yes,
    /// They do not. The text names the setting and the remedy.
    No(String),
    /// They do not, perhaps on purpose.
    NoUnlessAccepted {
        /// The name under which `readiness.accepts` accepts the problem.
        name: &'static str,
        /// The setting and the remedy.
        problem: String,
    },
    /// There is nothing to ask: no setting of this system changes the answer, or the step does not name the server.
    NotApplicable,
}

impl Answer {
    /// Returns `Yes` unless there is a problem.
    pub fn unless(problem: Option<String>) -> Self {
        problem.map_or(Self::Yes, Self::No)
    }
}

/// The servers of one kind of database, as a step's readiness check reaches them.
pub trait DatabaseCheck: Send {
    /// Asks the servers, without changing them.
    ///
    /// # Errors
    /// Returns the failed read. The answer is then unknown.
    fn answer(&mut self, question: Question) -> impl Future<Output = Result<Answer, Failure>> + Send;
}

/// Returns a finding about `subject` for each of the questions that applies.
pub async fn ask(database: &mut impl DatabaseCheck, subject: &str, questions: &[Question]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for &question in questions {
        let (subject, aspect) = (format!("{subject} ({})", question.name()), question.aspect());
        findings.push(question.mark(match database.answer(question).await {
            Ok(Answer::Yes) => Finding::ready(subject, aspect),
            Ok(Answer::No(problem)) => Finding::not_ready(subject, aspect, problem),
            Ok(Answer::NoUnlessAccepted { name, problem }) => acceptable_finding(subject, aspect, name, problem),
            Ok(Answer::NotApplicable) => continue,
            Err(failure) => Finding::unknown(subject, aspect, failure.reason),
        }));
    }
    findings
}
