//! Deliberate bugs that can be injected into the engine to test the simulator, which must detect each one.
//!
//! They exist only with the cargo feature `sabotage`, which release builds reject. None is active until a test enables
//! it for its thread.

/// A bug that can be injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sabotage {
    /// A call under a superseded epoch is allowed.
    EpochCheck,
    /// One failure domain counts as a quorum.
    QuorumCount,
    /// A step is called before its intent is handed to the journal.
    IntentOrder,
    /// Data loss does not block a failover.
    RpoGuard,
    /// The leader acts until its lease expires, without a safety margin.
    LeaseMargin,
    /// A run is taken over under the epoch of the former leader.
    OldEpochAtTakeOver,
    /// A primary that returns during a run is not noticed.
    GuardsEndAtFirstChange,
    /// A failback has no data-loss guard.
    FailbackUnguarded,
    /// A promoted server is assumed to have replayed all that it received.
    ShortfallIgnored,
    /// A replica's position is trusted regardless of its timeline.
    LineageIgnored,
    /// A server that is already a primary is accepted without checks.
    DetachedCopyTrusted,
    /// The side that a service moved to is not monitored.
    NewSideUnwatched,
    /// A service whose backup is down counts as protected.
    DeadBackupProtects,
    /// Repairs and failbacks count as failovers.
    EveryRunCounts,
    /// A planned move fences before it has verified replication.
    FenceUnchecked,
}

impl Sabotage {
    /// The bugs in quorum, journal and leadership.
    pub const ALL: [Self; 6] = [
        Self::EpochCheck,
        Self::QuorumCount,
        Self::IntentOrder,
        Self::RpoGuard,
        Self::LeaseMargin,
        Self::OldEpochAtTakeOver,
    ];

    /// The bugs that show only when the simulated databases hold data.
    pub const DATA_BUGS: [Self; 9] = [
        Self::GuardsEndAtFirstChange,
        Self::FailbackUnguarded,
        Self::ShortfallIgnored,
        Self::LineageIgnored,
        Self::DetachedCopyTrusted,
        Self::NewSideUnwatched,
        Self::DeadBackupProtects,
        Self::EveryRunCounts,
        Self::FenceUnchecked,
    ];
}

#[cfg(all(feature = "sabotage", not(debug_assertions)))]
compile_error!("the feature `sabotage` breaks what decides: it is for tests of debug builds only");

#[cfg(feature = "sabotage")]
thread_local! {
    static BROKEN: std::cell::Cell<Option<Sabotage>> = const { std::cell::Cell::new(None) };
}

/// Enables only the given bug on this thread, or none.
#[cfg(feature = "sabotage")]
pub fn break_only(sabotage: Option<Sabotage>) {
    BROKEN.set(sabotage);
}

#[cfg(feature = "sabotage")]
pub(crate) fn is_broken(sabotage: Sabotage) -> bool {
    BROKEN.get() == Some(sabotage)
}

#[cfg(not(feature = "sabotage"))]
pub(crate) const fn is_broken(_: Sabotage) -> bool {
    false
}
