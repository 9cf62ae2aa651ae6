//! What speaks for or against a claim. There is no default: whoever has observed nothing must say so.

use std::fmt::Display;

use kernel::model::WallTime;
use kernel::report::view::{Claim, ClaimState, ClaimView};

/// What one step, receiver, probe or store contributes to a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Evidence {
    state: ClaimState,
    text: String,
    at: WallTime,
}

impl Evidence {
    /// Something was seen to work at this time.
    pub(super) fn seen(what: impl Display, at: WallTime) -> Self {
        Self { state: ClaimState::Proved, text: what.to_string(), at }
    }

    /// Nothing was seen. The text names the command, grant or line that would prove it.
    pub(super) fn missing(remedy: impl Display, at: WallTime) -> Self {
        Self { state: ClaimState::NotProved, text: remedy.to_string(), at }
    }

    /// Something was seen to fail.
    pub(super) fn against(problem: impl Display, at: WallTime) -> Self {
        Self { state: ClaimState::Broken, text: problem.to_string(), at }
    }

    pub(super) fn state(&self) -> ClaimState {
        self.state
    }

    pub(super) fn text(&self) -> &str {
        &self.text
    }

    /// Combines the evidence of things that are all needed. The first of the worst counts. If all were seen to work,
    /// the result names each, and is as old as the oldest.
    pub(super) fn weakest(all: impl IntoIterator<Item = Self>) -> Option<Self> {
        all.into_iter().reduce(|first, next| match (first.state, next.state) {
            (ClaimState::Proved, ClaimState::Proved) if first.text != next.text => {
                Self::seen(format!("{}; {}", first.text, next.text), first.at.min(next.at))
            }
            _ if next.state > first.state => next,
            _ => first,
        })
    }

    /// Combines the evidence of things of which one is enough. The first of the best counts.
    pub(super) fn strongest(all: impl IntoIterator<Item = Self>) -> Option<Self> {
        all.into_iter().min_by_key(|own| own.state)
    }

    pub(super) fn into_view(self, claim: Claim, details: Vec<String>) -> ClaimView {
        ClaimView { claim, state: self.state, evidence: self.text, at: self.at, details }
    }
}
