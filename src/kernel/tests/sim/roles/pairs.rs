//! Plays pairs of faults, with the second at every step boundary of the move that the first has caused, and judges as a
//! customer does: the service takes writes within its RTO, or one command from a page brings it back.
//!
//! `SIM_PAIRS=1 cargo test --package failoverd-kernel --test sim pairs -- --nocapture` plays all pairs and counts those
//! that need a person. Otherwise a sample is played.

use std::collections::BTreeMap;

use failoverd_kernel::Command;
use failoverd_kernel::model::{Importance, JournalEntry, Mode};

use super::cases::{A, B, SHOP};
use super::commands::recommended_commands;
use super::setup::{Setup, Standby};
use super::simulation::Simulation;
use super::switchover;
use super::world::Partition;
use crate::{env_number, parallel};

/// The time in which the service must be back once the faults have stopped. It is well below its RTO.
const RECOVERY_SECS: u64 = 90;
/// The time for which it must then serve without a break.
const STEADY_SECS: u64 = 12;
/// The duration of a fault that passes.
const PASSING_SECS: u64 = 25;
/// One pair in so many is played by default.
const SAMPLE: u64 = 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum First {
    RegionLost,
    ApplicationFails,
    Switchover,
    /// The lost region returns after the failover.
    Reprotect,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Second {
    Lost(usize),
    /// It comes back at once, without its fence.
    Restarts(usize),
    /// It comes back at once, and a primary there waits for its role to be confirmed.
    RestartsHeld(usize),
    ApplicationFails(usize),
    Crash,
    /// These pass.
    Away(usize),
    CutOff(usize),
    Hangs(&'static str),
}

#[derive(Clone, Copy, Debug)]
struct Pair {
    setup: Setup,
    first: First,
    second: Second,
    /// The time of the second fault, in milliseconds.
    at: u64,
}

/// Returns a simulation in which the run for the first fault has just started.
fn begin(setup: Setup, first: First) -> Simulation {
    let mut sim = Simulation::new(setup);
    match first {
        First::RegionLost | First::Reprotect => sim.world.is_up[A] = false,
        First::ApplicationFails => sim.world.is_broken[A] = true,
        First::Switchover => drop(sim.command(switchover(SHOP, B)).expect("started")),
    }
    if setup.mode == Mode::Approve && first != First::Switchover {
        sim.expect(20, |sim| sim.pages("failoverd approve") > 0);
        sim.approve();
    }
    sim.expect(20, |sim| sim.runs_of("") > 0);
    if first == First::Reprotect {
        sim.run_for(12);
        sim.world.restart(A);
        if setup.mode == Mode::Approve {
            sim.run_for(5);
            sim.command(Command::Reprotect { service: "shop".into(), region: None, discard: false }).expect("started");
        }
    }
    sim
}

/// Returns the times at which a run starts, or a step sends its change or ends.
fn boundaries(setup: Setup, first: First) -> Vec<u64> {
    let mut sim = begin(setup, first);
    let mut times = vec![sim.time];
    for _ in 0..100 {
        let known = sim.records.len();
        sim.tick();
        let is_boundary =
            |entry: &JournalEntry| matches!(entry, JournalEntry::StepIntent { .. } | JournalEntry::StepEnded { .. });
        if sim.records[known..].iter().any(|record| is_boundary(&record.entry)) {
            times.push(sim.time);
        }
    }
    times
}

fn all_pairs() -> Vec<Pair> {
    let mut pairs = Vec::new();
    for (mode, regions) in [(Mode::Auto, 2), (Mode::Auto, 3), (Mode::Approve, 2), (Mode::Approve, 3)] {
        let setup = Setup { mode, regions, standby: Standby::Running, ..Setup::default() };
        let mut seconds = vec![Second::Crash, Second::ApplicationFails(B)];
        seconds.extend((0..regions).map(Second::Lost));
        for fault in [Second::Restarts, Second::RestartsHeld, Second::Away, Second::CutOff] {
            seconds.extend([A, B].map(fault));
        }
        seconds.extend(["fence", "promote", "route", "follow"].map(Second::Hangs));
        for first in [First::RegionLost, First::ApplicationFails, First::Switchover, First::Reprotect] {
            for at in boundaries(setup, first) {
                pairs.extend(seconds.iter().map(|&second| Pair { setup, first, second, at }));
            }
        }
    }
    pairs
}

impl Simulation {
    /// True if customers can write.
    pub(super) fn is_serving(&self) -> bool {
        let region = self.world.services[SHOP].traffic;
        self.world.is_writable(SHOP, region) && !self.world.is_broken[region]
    }

    /// Runs until the service serves steadily, or until `is_interrupted`. Returns true in the first case.
    fn recover(&mut self, is_interrupted: impl Fn(&Self) -> bool) -> bool {
        let (deadline, mut down_at) = (self.time + RECOVERY_SECS * 1_000, self.time);
        while down_at < deadline && !is_interrupted(self) {
            self.tick();
            if !self.is_serving() {
                down_at = self.time;
            } else if self.time >= down_at + STEADY_SECS * 1_000 {
                return true;
            }
        }
        false
    }
}

impl Pair {
    /// Plays the pair until the service has recovered or its time is over, but not beyond this many notices.
    fn play(self, max_notices: usize) -> Simulation {
        let is_over = |sim: &Simulation| sim.notices.len() >= max_notices;
        let mut sim = begin(self.setup, self.first);
        sim.run_until(60, |sim| sim.time >= self.at || is_over(sim));
        match self.second {
            _ if is_over(&sim) => return sim,
            Second::Lost(region) | Second::Away(region) => sim.world.is_up[region] = false,
            Second::Restarts(region) => sim.world.restart(region),
            Second::RestartsHeld(region) => sim.world.restart_held(region),
            Second::ApplicationFails(region) => sim.world.is_broken[region] = true,
            Second::Crash => sim.crash(),
            Second::CutOff(region) => sim.world.partition = Some(Partition::Region(region)),
            Second::Hangs(verb) => sim.world.hanging = Some(verb),
        }
        sim.referee.record_surprise(sim.time);
        if matches!(self.second, Second::Away(_) | Second::CutOff(_) | Second::Hangs(_)) {
            sim.run_until(PASSING_SECS, is_over);
            (sim.world.partition, sim.world.hanging) = (None, None);
            if let Second::Away(region) = self.second {
                sim.world.is_up[region] = true;
            }
            sim.referee.record_surprise(sim.time);
        }
        sim.recover(is_over);
        sim
    }

    /// Returns why the pair ends with a person, if it does.
    fn judge(self, sim: &Simulation) -> Result<Option<&'static str>, String> {
        if let Some(violation) = &sim.violation {
            return Err(format!("{violation:?}"));
        }
        if sim.is_serving() {
            return Ok(None);
        }
        if !(0..self.setup.regions).any(|region| sim.world.is_up[region] && !sim.world.is_broken[region]) {
            return Ok(Some("no region is left that could serve"));
        }
        let pages = sim.notices.iter().rev().filter(|notice| notice.importance == Importance::Page);
        let commands = pages.map(|page| recommended_commands(&page.subject)).find(|commands| !commands.is_empty());
        let leads_out = |command: &Command| {
            let mut sim = self.play(usize::MAX);
            sim.command(command.clone()).is_ok() && sim.recover(|_| false) && sim.violation.is_none()
        };
        if !commands.unwrap_or_default().iter().any(leads_out) {
            return Err("no command of the last page leads out".to_owned());
        }
        match self.setup.mode {
            Mode::Auto => why_a_person_must_decide(sim).map(Some).ok_or_else(|| "it waits without need".to_owned()),
            _ => Ok(Some("one command")),
        }
    }
}

/// Returns the reason that every way out would cost more than was promised.
fn why_a_person_must_decide(sim: &Simulation) -> Option<&'static str> {
    let world = &sim.world;
    let has_standby = (0..sim.setup.regions)
        .any(|region| world.is_up[region] && !world.is_broken[region] && world.server(SHOP, region).source == Some(B));
    match (world.services[SHOP].traffic == B, has_standby) {
        (true, false) if !world.is_up[B] => Some("the new primary is lost with the traffic, and had no standby yet"),
        (true, true) if !world.is_up[B] && sim.pages("loss of unknown size") > 0 => {
            Some("the new primary is lost before any probe has seen its standby replicate")
        }
        _ => None,
    }
}

#[test]
fn every_pair_of_faults_ends_writable_or_one_command_away() {
    let pairs: Vec<Pair> =
        all_pairs().into_iter().step_by(env_number("SIM_PAIRS").unwrap_or(SAMPLE) as usize).collect();
    if let Some(index) = env_number("SIM_SEED") {
        let (pair, sim) = (pairs[index as usize], pairs[index as usize].play(usize::MAX));
        return assert!(pair.judge(&sim).is_ok(), "{pair:?}: {:?}\n{}", pair.judge(&sim), sim.trace());
    }
    let results = parallel(pairs.len() as u64, |index| {
        let sim = pairs[index as usize].play(usize::MAX);
        (index as usize, pairs[index as usize].judge(&sim), sim.notices)
    });
    let (mut counts, mut failures, mut pages) = (BTreeMap::new(), Vec::new(), BTreeMap::new());
    for (index, result, notices) in &results {
        let Pair { setup, first, second, at } = pairs[*index];
        let name = format!("{index}: {} {} {first:?}, {second:?} at {at}", setup.mode, setup.regions);
        match result {
            Ok(reason) => *counts.entry((setup.mode, reason.unwrap_or("recovered by itself"))).or_insert(0) += 1,
            Err(problem) => failures.push(format!("{name}: {problem}")),
        }
        let earlier = begin(setup, first).notices.len();
        for (position, page) in notices.iter().enumerate().skip(earlier) {
            let wording: String = page.subject.chars().filter(|c| !c.is_ascii_digit()).collect();
            pages.entry(wording).or_insert((name.clone(), pairs[*index], position, &page.subject));
        }
    }
    // Each command that a message recommends is accepted in the state that printed it.
    let mut tried = 0;
    for (name, pair, position, subject) in pages.values() {
        for command in recommended_commands(subject) {
            tried += 1;
            let mut sim = pair.play(position + 1);
            // At the very end of a run, the probes have yet to show what it has changed.
            let result = sim.command(command.clone()).or_else(|_| {
                sim.tick();
                sim.command(command.clone())
            });
            if let Err(refusal) = result {
                failures.push(format!("{name}: {command:?} is refused ({refusal}) after: {subject}"));
            }
        }
    }
    counts.iter().for_each(|((mode, reason), count)| println!("{mode}: {count} pairs: {reason}"));
    println!("{tried} recommended commands were carried out");
    assert!(failures.is_empty() && tried > 0, "{} failures:\n{}", failures.len(), failures.join("\n"));
}
