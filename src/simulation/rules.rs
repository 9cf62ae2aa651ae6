//! The rules by which the referee judges a history. docs/random-histories.md says what each demands.

use std::fmt;

use kernel::model::{MonoTime, ServiceName};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    Harm,
    Needless,
    Stuck,
    Loss,
    Split,
    Ignored,
    Silent,
    Noisy,
    HandsOff,
    Doubt,
    Advice,
    Quiet,
    Protected,
    Unprotected,
    Unsaved,
    OpenPage,
}

impl Rule {
    pub(super) const ALL: [Self; 16] = [
        Self::Harm,
        Self::Needless,
        Self::Stuck,
        Self::Loss,
        Self::Split,
        Self::Ignored,
        Self::Silent,
        Self::Noisy,
        Self::HandsOff,
        Self::Doubt,
        Self::Advice,
        Self::Quiet,
        Self::Protected,
        Self::Unprotected,
        Self::Unsaved,
        Self::OpenPage,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Harm => "harm",
            Self::Needless => "needless",
            Self::Stuck => "stuck",
            Self::Loss => "loss",
            Self::Split => "split",
            Self::Ignored => "ignored",
            Self::Silent => "silent",
            Self::Noisy => "noisy",
            Self::HandsOff => "hands-off",
            Self::Doubt => "doubt",
            Self::Advice => "advice",
            Self::Quiet => "quiet",
            Self::Protected => "protected",
            Self::Unprotected => "unprotected",
            Self::Unsaved => "unsaved",
            Self::OpenPage => "open-page",
        }
    }
}

/// One way to break a rule. A history is shrunk only for as long as it keeps its breach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Breach {
    ServingSideRefuses,
    ServingSideDemoted,
    MemberLeftBehind,
    NeedlessStop,
    NotServed,
    LaterThanPredicted,
    RecordNotCorrected,
    WritesMissing,
    PromotionLoses,
    FullerCopyOverwritten,
    TwoSidesAcknowledge,
    FenceLiftedBesideRival,
    ChoiceIgnored,
    OutageNotPaged,
    StuckMoveNotPaged,
    TooManyPages,
    TwoPrimariesNotPaged,
    ResolvedTooEarly,
    ForbiddenStart,
    ActsBesideOtherDaemon,
    StateInDoubt,
    AdviceRefused,
    AdviceTakesDatabase,
    AdviceDoesNotHelp,
    AdviceLosesMore,
    CostUnderstated,
    OrdinaryWorkMoves,
    PlannedMoveOpensIncident,
    ProtectedButOutOfOrder,
    ProtectedButNotBack,
    ProtectedButLoses,
    NotProtectedAgain,
    WritesNotSaved,
    PageStaysOpen,
}

impl Breach {
    pub(super) fn rule(self) -> Rule {
        match self {
            Self::ServingSideRefuses | Self::ServingSideDemoted | Self::MemberLeftBehind => Rule::Harm,
            Self::NeedlessStop => Rule::Needless,
            Self::NotServed | Self::LaterThanPredicted | Self::RecordNotCorrected => Rule::Stuck,
            Self::WritesMissing | Self::PromotionLoses | Self::FullerCopyOverwritten => Rule::Loss,
            Self::TwoSidesAcknowledge | Self::FenceLiftedBesideRival => Rule::Split,
            Self::ChoiceIgnored => Rule::Ignored,
            Self::OutageNotPaged | Self::StuckMoveNotPaged | Self::TwoPrimariesNotPaged | Self::ResolvedTooEarly => {
                Rule::Silent
            }
            Self::TooManyPages => Rule::Noisy,
            Self::ForbiddenStart | Self::ActsBesideOtherDaemon => Rule::HandsOff,
            Self::StateInDoubt => Rule::Doubt,
            Self::AdviceRefused
            | Self::AdviceTakesDatabase
            | Self::AdviceDoesNotHelp
            | Self::AdviceLosesMore
            | Self::CostUnderstated => Rule::Advice,
            Self::OrdinaryWorkMoves | Self::PlannedMoveOpensIncident => Rule::Quiet,
            Self::ProtectedButOutOfOrder | Self::ProtectedButNotBack | Self::ProtectedButLoses => Rule::Protected,
            Self::NotProtectedAgain => Rule::Unprotected,
            Self::WritesNotSaved => Rule::Unsaved,
            Self::PageStaysOpen => Rule::OpenPage,
        }
    }
}

/// A broken rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) breach: Breach,
    pub(super) at: MonoTime,
    pub(super) service: Option<ServiceName>,
    /// What the referee saw.
    pub(super) text: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let service = self.service.as_ref().map(|service| format!("{service}: ")).unwrap_or_default();
        write!(formatter, "{}: {service}{}", self.breach.rule().name(), self.text)
    }
}
