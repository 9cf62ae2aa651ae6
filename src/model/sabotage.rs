//! Deliberate bugs that can be injected into the engine to test the simulator, which must detect each one.
//!
//! They exist only with the cargo feature `sabotage`, which only tests turn on. None is active until a test enables it
//! for its thread. With that feature or `broken-rules`, the chaos runner can cause a [`Harm`] in a whole daemon.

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

/// A bug that makes the daemon harm a service that works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
#[doc(hidden)]
pub enum Harm {
    /// The stored roles alone decide which side is fenced.
    StoredStateFences,
    /// An epoch that the journal does not know is outbid.
    EpochsIgnored,
    /// The marks of another daemon are ignored.
    MarksIgnored,
    /// A side that returns during a move is fenced, even if it has the traffic.
    ReturnedSideAlwaysFenced,
    /// A server that went backwards still counts as the primary.
    SetbackIgnored,
    /// A standby that accepts writes counts as read-only.
    WritableStandbyIgnored,
    /// The observed traffic has no part in where a service runs.
    TrafficIgnored,
    /// Services that share a database move separately.
    SharedDatabaseIgnored,
    /// Every plan may start, whatever the mode and the maintenance windows.
    AdmitsEverything,
    /// A command's records are committed without validation.
    CommandsUnchecked,
    /// Both [`Self::StoredStateFences`] and [`Self::TrafficIgnored`].
    ServingSideIgnored,
    /// The clients' side is fenced before the router is proved.
    RouterUnproved,
    /// A service moves to a standby that shows the same fault.
    SameFaultIgnored,
    /// Writes beyond the RPO are given up without a person.
    RpoIgnored,
    /// A loss that is unknown counts as none.
    UnknownLossIgnored,
    /// An answer still counts when the outage gets worse.
    AnswerNeverLapses,
    /// An operator's choice does not replace a run.
    OperatorIgnored,
}

#[cfg(feature = "sabotage")]
thread_local! {
    static BROKEN: std::cell::Cell<Option<Sabotage>> = const { std::cell::Cell::new(None) };
    static CAUSED: std::cell::Cell<Option<Harm>> = const { std::cell::Cell::new(None) };
}

#[cfg(feature = "sabotage")]
static PACKS_EARLY: std::sync::OnceLock<()> = std::sync::OnceLock::new();

/// Makes all ledgers of this process compress their values early, so that short histories exercise packed values.
#[cfg(feature = "sabotage")]
#[doc(hidden)]
pub fn pack_early() {
    PACKS_EARLY.get_or_init(|| ());
}

#[cfg(feature = "sabotage")]
#[doc(hidden)]
pub fn packs_early() -> bool {
    PACKS_EARLY.get().is_some()
}

#[cfg(not(feature = "sabotage"))]
#[doc(hidden)]
pub const fn packs_early() -> bool {
    false
}

/// Enables only the given bug on this thread, or none.
#[cfg(feature = "sabotage")]
pub fn break_only(sabotage: Option<Sabotage>) {
    BROKEN.set(sabotage);
}

#[cfg(feature = "sabotage")]
#[doc(hidden)]
pub fn is_broken(sabotage: Sabotage) -> bool {
    BROKEN.get() == Some(sabotage)
}

#[cfg(not(feature = "sabotage"))]
#[doc(hidden)]
pub const fn is_broken(_: Sabotage) -> bool {
    false
}

/// Enables only the given harm on this thread, or none.
#[cfg(feature = "sabotage")]
#[doc(hidden)]
pub fn cause_only(harm: Option<Harm>) {
    CAUSED.set(harm);
}

static CAUSED_IN_PROCESS: std::sync::OnceLock<Harm> = std::sync::OnceLock::new();

/// Enables the harm of this name on all threads, until the process ends. Without one of the two features, it has no
/// effect.
#[doc(hidden)]
pub fn cause_in_process(name: &str) -> Result<(), serde_json::Error> {
    let harm = serde_json::from_value(name.into())?;
    CAUSED_IN_PROCESS.get_or_init(|| harm);
    Ok(())
}

#[doc(hidden)]
pub fn is_caused(harm: Harm) -> bool {
    #[cfg(feature = "sabotage")]
    if CAUSED.get() == Some(harm) {
        return true;
    }
    cfg!(any(feature = "sabotage", feature = "broken-rules")) && CAUSED_IN_PROCESS.get() == Some(&harm)
}
