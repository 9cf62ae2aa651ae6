//! `failoverd grade`: records whether a failover would have been right in an incident.

use clap::{Args, ValueEnum};

use crate::cli::context::Context;
use crate::cli::exit::Failure;
use kernel::OperatorCommand;
use kernel::model::Grade;

/// `failoverd grade`.
#[derive(Clone, Debug, Args)]
pub struct GradeArgs {
    /// Incident to grade; it must be over
    pub incident: String,
    /// Would a failover have been right?
    pub grade: GradeArg,
    /// Reason for the grade
    #[arg(long, value_name = "TEXT")]
    pub note: Option<String>,
}

/// What `failoverd grade` takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum GradeArg {
    /// Yes
    Right,
    /// No
    Wrong,
    /// It cannot be determined
    Unsure,
}

impl GradeArg {
    /// Converts the argument into a grade.
    pub fn grade(self) -> Grade {
        match self {
            Self::Right => Grade::Right,
            Self::Wrong => Grade::Wrong,
            Self::Unsure => Grade::Unsure,
        }
    }
}

/// Runs `failoverd grade`.
pub(crate) async fn grade(context: &Context, args: &GradeArgs) -> Result<(), Failure> {
    let (incident, grade) = (args.incident.as_str().into(), args.grade.grade());
    context.submit(OperatorCommand::Grade { incident, grade, note: args.note.clone() }).await.map(drop)
}
