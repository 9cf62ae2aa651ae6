//! Removes each line of ours whose reason has gone, or that hides a later change of the owner's.

use super::entries::Configuration;
use super::lines::{self, Line};
use super::recovery::{self, LIMITS, Limits, NEEDED};
use super::{earlier_release, standby_names};

/// What the server will be when it starts, according to its signal files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextStart {
    Primary,
    /// A primary with the agent's `standby.signal`.
    HeldPrimary,
    /// A primary that the settings of a fence hold, until it gets that file again.
    ReadOnlyPrimary,
    Standby,
    /// The owner restores it, with a `recovery.signal`.
    OwnersRecovery,
}

/// The lines that give way as soon as the owner changes their setting.
const YIELDING: [Line; 4] = [lines::SLOT, lines::WAL_KEEP_SIZE, lines::RESTORE_COMMAND, lines::SYNCHRONIZED_SLOTS];

pub(crate) fn tidy(configuration: &mut Configuration, next_start: NextStart, limits: &Limits) {
    if !configuration.is_complete() {
        return;
    }
    standby_names::tidy(configuration);
    earlier_release::remove_empty_lines(configuration, next_start == NextStart::Standby);
    for &line in lines::ALL {
        // The record of a line that the owner has replaced goes too.
        if !configuration.is_ours(line) || (YIELDING.contains(&line) && configuration.hides_change(line)) {
            configuration.take_back(line);
        }
    }
    for (line, default) in LIMITS {
        let shortfall = recovery::shortfall(configuration.owners_value(line).as_deref(), line, default, limits);
        let is_needed = matches!(next_start, NextStart::HeldPrimary | NextStart::Standby | NextStart::OwnersRecovery)
            && (shortfall.is_some() || limits.is_empty());
        if configuration.hides_change(line) && !is_needed {
            configuration.take_back(line);
        }
    }
    for (line, _) in NEEDED.into_iter().chain([(lines::SOURCE, "")]) {
        match next_start {
            NextStart::Primary | NextStart::OwnersRecovery => configuration.take_back(line),
            NextStart::Standby if configuration.hides_change(line) => configuration.take_back(line),
            NextStart::Standby | NextStart::HeldPrimary | NextStart::ReadOnlyPrimary => {}
        }
    }
    if matches!(next_start, NextStart::HeldPrimary | NextStart::Standby) {
        recovery::hold_limits(configuration, limits);
    }
}

/// Describes each line of ours that keeps one of the owner's from taking effect, and that only the owner can resolve.
pub(crate) fn hidden_settings(configuration: &Configuration) -> Vec<String> {
    let mut problems = Vec::new();
    let names = lines::STANDBY_NAMES;
    if configuration.hides_change(names) && configuration.altered(names) != Some(standby_names::FENCE_NAME) {
        problems.push(format!(
            "a line that failoverd has written hides your later change of {0}: run ALTER SYSTEM RESET {0}",
            names.name()
        ));
    }
    // A base backup carries our line to machines without an agent.
    for (line, _) in NEEDED.into_iter().filter(|(line, _)| *line != lines::HOT_STANDBY && configuration.is_ours(*line))
    {
        if let Some(entry) = configuration.last(line.name(), false) {
            problems.push(format!(
                "failoverd overrides {} in {}, and would do so in a restore from a base backup: delete that line",
                line.name(),
                entry.file.display()
            ));
        }
    }
    problems
}
