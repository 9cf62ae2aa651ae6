//! Switches one rule against harm off in a real daemon, to show that the chaos runner notices.
//!
//! That takes the cargo feature `broken-rules`, which only the tests' build has.

use std::sync::OnceLock;

use serde::Deserialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Rule {
    /// What serves is left alone, whatever the journal says.
    ServingSide,
    /// The router is proved before the clients' side is fenced.
    RouterFirst,
    /// Nothing moves to a standby that shows the same fault.
    MoveHelps,
    /// Nothing beyond the RPO is given up without a person.
    Rpo,
    /// A loss that is unknown is not taken for none.
    Unknown,
    /// An answer lapses when the outage gets worse.
    AnswerLapses,
    /// An operator's choice replaces any run.
    OperatorWins,
}

static BROKEN: OnceLock<Rule> = OnceLock::new();

impl Rule {
    pub(crate) fn is_broken(self) -> bool {
        cfg!(feature = "broken-rules") && BROKEN.get() == Some(&self)
    }
}

/// Breaks the rule of this name until the process ends.
#[cfg(feature = "broken-rules")]
#[doc(hidden)]
pub fn break_rule(name: &str) -> Result<(), serde_json::Error> {
    let rule = serde_json::from_value(name.into())?;
    BROKEN.get_or_init(|| rule);
    Ok(())
}
