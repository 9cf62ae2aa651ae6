//! Every line that `failoverd` may write into a server's configuration, why, and when it goes. The manual's table is
//! generated from this one.

/// The name of a setting in `postgresql.auto.conf`. Only the table below makes one, and only such a line can be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Line(&'static str);

impl Line {
    pub(crate) const fn name(self) -> &'static str {
        self.0
    }
}

/// A row of the manual's table.
#[cfg(test)]
pub(super) struct Row {
    pub(super) lines: &'static [Line],
    pub(super) why: &'static str,
    pub(super) until: &'static str,
}

macro_rules! lines {
    ($($($constant:ident = $name:literal),+ => why: $why:literal, until: $until:literal;)*) => {
        $($(pub(crate) const $constant: Line = Line($name);)+)*

        /// The lines, with the prefixes [`EPOCH`] and [`RECORD`].
        pub(super) const ALL: &[Line] = &[$($($constant),+),*];

        #[cfg(test)]
        pub(super) const TABLE: &[Row] = &[$(Row { lines: &[$($constant),+], why: $why, until: $until }),*];
    };
}

lines! {
    READ_ONLY = "default_transaction_read_only" =>
        why: "A fence or a hold refuses writes.",
        until: "It is lifted, or the server is a standby.";
    STANDBY_NAMES = "synchronous_standby_names" =>
        why: "A fence or a hold makes commits wait. Without a standby it is empty, so that they do not. A new primary \
              waits for the standby that its predecessor has become.",
        until: "Your own value fits again. Outside a fence or a hold, also when you change yours.";
    SUSPENDED_NAMES = "failoverd.suspended_standby_names" =>
        why: "It keeps the value to which that setting returns.",
        until: "Commits wait for a standby again, or you change your value.";
    LEAVING = "failoverd.leaving_synchronous" =>
        why: "It tells the daemon that `asynchronous_after` is about to end.",
        until: "Commits no longer wait, or the standby is back.";
    HELD = "failoverd.held" =>
        why: "It tells the hold of a restart from a fence.",
        until: "The server's role is known.";
    SOURCE = "primary_conninfo" =>
        why: "A standby follows its peer, as the agent's `peers` has it now. The password is in `….failoverd-password`, \
              beside the data directory. A held primary must follow nobody.",
        until: "The agent guards the server as a primary. If your own files set it, it is empty for that time.";
    SLOT = "primary_slot_name" =>
        why: "A standby names only a slot that its primary has.",
        until: "Your own value fits again, or you change it.";
    TARGET = "recovery_target",
    TARGET_LSN = "recovery_target_lsn",
    TARGET_NAME = "recovery_target_name",
    TARGET_TIME = "recovery_target_time",
    TARGET_XID = "recovery_target_xid",
    TARGET_TIMELINE = "recovery_target_timeline",
    HOT_STANDBY = "hot_standby" =>
        why: "A held or rejoined server must replay all WAL and answer queries. What an old restore has left in \
              `postgresql.auto.conf` is deleted, and a line in your own files is overridden.",
        until: "You delete that line, or start a recovery with `recovery.signal`.";
    MAX_CONNECTIONS = "max_connections",
    MAX_PREPARED_TRANSACTIONS = "max_prepared_transactions",
    MAX_LOCKS_PER_TRANSACTION = "max_locks_per_transaction",
    MAX_WAL_SENDERS = "max_wal_senders",
    MAX_WORKER_PROCESSES = "max_worker_processes" =>
        why: "A standby or a held primary does not start with less than the server that wrote its WAL.",
        until: "You change your value, and that is enough or a primary shuts down cleanly.";
    WAL_KEEP_SIZE = "wal_keep_size" =>
        why: "A rejoin needs the WAL since the promotion.",
        until: "Every peer streams, the disk fills up, or you change your value.";
    RESTORE_COMMAND = "restore_command" =>
        why: "A promotion would wait for an archive that does not answer.",
        until: "The primary or the archive answers, or the server is promoted.";
    SYNCHRONIZED_SLOTS = "synchronized_standby_slots" =>
        why: "After a promotion, logical consumers wait only for standbys that exist.",
        until: "The server is a standby, or you change your value.";
    OWN_TIMELINES = "failoverd.own_timelines" =>
        why: "It lists the timelines that the end of a hold has begun, which a rejoin must tell from a peer's.",
        until: "The server is rejoined.";
    EPOCH = "failoverd.epoch_" =>
        why: "It keeps an older run from changing the server.",
        until: "A newer run replaces it.";
    RECORD = "failoverd.overridden_" =>
        why: "It marks one of these lines as ours, and keeps the line of `ALTER SYSTEM` that it has displaced.",
        until: "That line goes.";
}

/// The lines that live in other files than `postgresql.auto.conf`: the place, why, and until when.
#[cfg(test)]
pub(super) const OTHER_FILES: [[&str; 3]; 3] = [
    [
        "`standby.signal`",
        "A primary restarts read-only.",
        "No daemon may promote its standby, or the agent is removed.",
    ],
    [
        "`failoverd-inherited.conf`, which the first line of `postgresql.conf` includes, and the lines of `initdb` there",
        "A first standby gets its primary's settings. Each line that you write or edit comes later, and wins.",
        "You change or delete them.",
    ],
    ["The end of `pg_hba.conf`", "A first standby gets its primary's login rules.", "You delete them."],
];
