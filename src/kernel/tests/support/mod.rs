//! What all harnesses around the engine share: virtual time, randomness, and the work that the engine asks for.
#![allow(dead_code, reason = "each test binary uses a part")]

pub mod rng;

use std::collections::BTreeSet;

use failoverd_kernel::EngineEffect;
use failoverd_kernel::model::{MonoTime, Now, ProbeName, StepCall, WallTime};

/// 2026-01-05T00:00:00Z
pub const START_WALL_MS: i64 = 1_767_571_200_000;

/// Returns both clocks at this time after the start.
pub fn now_at(milliseconds: u64) -> Now {
    Now { mono: MonoTime((milliseconds + 1_000) * 1_000_000), wall: WallTime(START_WALL_MS + milliseconds as i64) }
}

/// What an engine has asked of the world. It is done at the next step of time, so the world can change in between.
#[derive(Clone, Default)]
pub struct Requests {
    pub probes: BTreeSet<ProbeName>,
    pub calls: Vec<StepCall>,
}

impl Requests {
    /// Queues a probe or a call, and ignores any other effect.
    pub fn add(&mut self, effect: EngineEffect) {
        match effect {
            EngineEffect::ProbeNow(probe) => drop(self.probes.insert(probe)),
            EngineEffect::Call(call) => self.calls.push(*call),
            _ => {}
        }
    }
}
