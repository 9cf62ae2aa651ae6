//! One simulated daemon: its clocks, incarnation, engine and checker.

use std::collections::BTreeMap;

use failoverd_kernel::Engine;
use failoverd_kernel::model::*;

use crate::check::Checker;
use crate::member::Shell;
use crate::support::START_WALL_MS;

/// A daemon's clocks relative to simulation time.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// The clock rate, in thousandths.
    pub rate: u64,
    /// The host's uptime at the start of the simulation, in milliseconds.
    pub uptime_offset: u64,
    /// The offset of the wall clock, in milliseconds. Positive is forward.
    pub wall_offset: i64,
}

impl Clock {
    /// Returns the monotonic time at the simulation time `at`.
    pub fn mono(&self, at: u64) -> MonoTime {
        MonoTime((at + self.uptime_offset) * 1_000 * self.rate)
    }

    /// Returns the first simulation millisecond at which the monotonic clock has reached `at`.
    pub fn sim_time_of(&self, at: MonoTime) -> u64 {
        at.0.div_ceil(1_000 * self.rate).saturating_sub(self.uptime_offset)
    }

    pub fn now(&self, at: u64) -> Now {
        let elapsed_ms = (at * self.rate / 1_000) as i64;
        Now { mono: self.mono(at), wall: WallTime(START_WALL_MS + elapsed_ms + self.wall_offset) }
    }
}

pub struct Node {
    pub name: &'static str,
    pub clock: Clock,
    pub engine: Option<Engine>,
    /// The incarnation number, unique across all daemons.
    pub incarnation: u64,
    pub checker: Checker,
    /// The settings for the next incarnation.
    pub settings: Settings,
    /// The settings that a reload loads.
    pub reload_settings: Settings,
    /// The last traced health of each probe.
    pub traced_health: BTreeMap<String, Health>,
    /// The time until which the process is frozen (SIGSTOP).
    pub frozen_until: Option<u64>,
    /// The time until which the disk is full.
    pub full_until: u64,
    /// The member state, if the daemon is part of a cluster.
    pub shell: Option<Shell>,
}

impl Node {
    pub fn new(name: &'static str, clock: Clock, settings: &Settings, reload_settings: &Settings) -> Self {
        let with_name = |settings: &Settings| Settings { name: name.into(), ..settings.clone() };
        Self {
            name,
            clock,
            engine: None,
            incarnation: 0,
            checker: Checker::new(with_name(settings)),
            settings: with_name(settings),
            reload_settings: with_name(reload_settings),
            traced_health: BTreeMap::new(),
            frozen_until: None,
            full_until: 0,
            shell: None,
        }
    }

    /// Returns true if the daemon makes decisions: it is running, and is either the only daemon or the leader.
    pub fn is_deciding(&self) -> bool {
        self.engine.is_some() && self.shell.as_ref().is_none_or(|shell| shell.is_leader)
    }
}
