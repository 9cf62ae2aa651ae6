//! Crash points: places where a test can kill the daemon as abruptly as `kill -9`.
//!
//! With `FAILOVERD_CRASH_AT="NAME:N"` in the environment, a debug build kills itself the `N`-th time it reaches the
//! point `NAME` (`N` defaults to 1). `stop@NAME:N` freezes it there instead, like `kill -STOP`. In an optimized build
//! without the cargo feature `crash-points`, a point is a no-op, and its name is not even formatted.
//!
//! The journal has `before:KIND` and `after:KIND` for every record (`KIND` as in the record's JSON, for example
//! `before:step_intent:2`), and `append:I:before` and `append:I:after` for the process's `I`-th append
//! (`append:7:after`). In a cluster, `cluster:before` and `cluster:after` surround each write to etcd, and `permitted`
//! lies between each permit and its call.

/// Environment variable that overrides the journal schema version that this process advertises, to simulate a newer
/// `failoverd` next to a current one. Only a build with crash points reads it.
pub const SCHEMA: &str = "FAILOVERD_PLAYS_JOURNAL_SCHEMA";

/// Returns the journal schema version that this process supports.
pub fn journal_schema(supported: u32) -> u32 {
    let overridden = cfg!(crash_points).then(|| std::env::var(SCHEMA).ok()?.parse().ok()).flatten();
    overridden.unwrap_or(supported)
}

/// Environment variable that names the crash point.
pub const VARIABLE: &str = "FAILOVERD_CRASH_AT";

/// Kills the process if the environment selects this crash point.
#[cfg(not(crash_points))]
#[inline(always)]
pub fn point(_name: std::fmt::Arguments<'_>) {}

/// Kills the process if the environment selects this crash point.
#[cfg(crash_points)]
pub fn point(name: std::fmt::Arguments<'_>) {
    armed::point(&name.to_string());
}

#[cfg(crash_points)]
mod armed {
    use std::sync::OnceLock;
    use std::sync::atomic::{AtomicU64, Ordering};

    struct CrashPoint {
        name: String,
        hits_left: AtomicU64,
        freezes: bool,
    }

    static ARMED: OnceLock<Option<CrashPoint>> = OnceLock::new();

    pub(super) fn point(name: &str) {
        let armed = ARMED.get_or_init(|| std::env::var(super::VARIABLE).ok().map(|spec| parse(&spec)));
        let Some(armed) = armed else { return };
        if armed.name == name && armed.hits_left.fetch_sub(1, Ordering::SeqCst) == 1 {
            // Not `abort`: no handler or destructor may run on the way out.
            let signal = if armed.freezes { rustix::process::Signal::STOP } else { rustix::process::Signal::KILL };
            let _ = rustix::process::kill_process(rustix::process::getpid(), signal);
        }
    }

    fn parse(spec: &str) -> CrashPoint {
        let (freezes, spec) = spec.strip_prefix("stop@").map_or((false, spec), |rest| (true, rest));
        let (name, hits) = match spec.rsplit_once(':') {
            Some((name, suffix)) => match suffix.parse::<u64>() {
                Ok(hits) => (name, hits.max(1)),
                Err(_) => (spec, 1),
            },
            None => (spec, 1),
        };
        CrashPoint { name: name.to_owned(), hits_left: AtomicU64::new(hits), freezes }
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn parses_name_with_optional_count() {
            for (spec, name, hits) in [
                ("before:step_intent:3", "before:step_intent", 3),
                ("after:run_started", "after:run_started", 1),
                ("append:7:before", "append:7:before", 1),
                ("call", "call", 1),
                ("call:0", "call", 1),
            ] {
                let armed = parse(spec);
                assert_eq!((armed.name.as_str(), armed.hits_left.into_inner()), (name, hits), "{spec}");
            }
        }
    }
}
