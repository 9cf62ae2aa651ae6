//! The machine-readable reasons for which a command is refused.

/// The values of `Refusal::code`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum RefusalCode {
    /// The command names something that does not exist.
    NotFound,
    /// The command does not apply in the current state.
    NotNow,
    /// The run that the command replaces has yet to learn the outcome of a call.
    CallInFlight,
    /// This member is not the leader.
    NotLeading,
    /// The caller's role is insufficient.
    Role,
    /// A guard blocks the command.
    Guard,
    /// The run can no longer be aborted.
    PointOfNoReturn,
    /// Several runs are active, and the command names none.
    SeveralRuns,
    /// Some of the responses were accepted and others refused.
    InPart,
    /// The note is invalid.
    BadNote,
    /// The plan's parameters are invalid.
    BadParameters,
    /// A name or description is invalid.
    BadText,
    /// A time or duration is out of range.
    BadTime,
    /// The journal did not accept the record.
    State,
    /// The command reached the wrong handler.
    Internal,
}

impl RefusalCode {
    #[doc(hidden)]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NotFound => "not_found",
            Self::NotNow => "not_now",
            Self::CallInFlight => "call_in_flight",
            Self::NotLeading => "not_leading",
            Self::Role => "role",
            Self::Guard => "guard",
            Self::PointOfNoReturn => "point_of_no_return",
            Self::SeveralRuns => "several_runs",
            Self::InPart => "in_part",
            Self::BadNote => "bad_note",
            Self::BadParameters => "bad_parameters",
            Self::BadText => "bad_text",
            Self::BadTime => "bad_time",
            Self::State => "state",
            Self::Internal => "internal",
        }
    }
}
