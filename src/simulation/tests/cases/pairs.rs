//! Plays pairs of faults, with the second at every step boundary of the move that the first has caused, and judges as a
//! customer does: the service takes writes within its RTO, or one command from a page brings it back.
//!
//! `SIM_PAIRS=1 cargo test --lib pairs -- --nocapture` plays all pairs and counts those
//! that need a person. Otherwise a sample is played.

use std::collections::BTreeMap;

use super::*;
use crate::simulation::tests::{env_number, sample_step};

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
    /// The time of the second fault.
    at: Duration,
}

/// Returns a simulation in which the run for the first fault has just started.
fn begin(setup: Setup, first: First) -> Case {
    let mut case = Case::new(setup);
    match first {
        First::RegionLost | First::Reprotect => case.lose(A),
        First::ApplicationFails => case.break_health(A),
        First::Switchover => drop(case.command(switchover(SHOP, B)).expect("started")),
    }
    if setup.mode == Mode::Approve && first != First::Switchover {
        case.expect(20, |case| case.pages("failoverd approve") > 0);
        case.approve();
    }
    case.expect(20, |case| case.runs_of("") > 0);
    if first == First::Reprotect {
        case.run_for(12);
        case.restart(A);
        if setup.mode == Mode::Approve {
            case.run_for(5);
            case.command(Command::Reprotect { service: "shop".into(), region: None, discard: false }).expect("started");
        }
    }
    case
}

/// Returns the times at which a run starts, or a step sends its change or ends.
fn boundaries(setup: Setup, first: First) -> Vec<Duration> {
    let mut case = begin(setup, first);
    let mut times = vec![case.elapsed()];
    for _ in 0..100 {
        let known = case.records().len();
        case.tick();
        let is_boundary =
            |entry: &JournalEntry| matches!(entry, JournalEntry::StepIntent { .. } | JournalEntry::StepEnded { .. });
        if case.records()[known..].iter().any(|record| is_boundary(&record.entry)) {
            times.push(case.elapsed());
        }
    }
    times
}

fn all_pairs() -> Vec<Pair> {
    let mut pairs = Vec::new();
    for (mode, regions) in [(Mode::Auto, 2), (Mode::Auto, 3), (Mode::Approve, 2), (Mode::Approve, 3)] {
        let setup = Setup { mode, regions, ..Setup::default() };
        let mut seconds = vec![Second::Crash, Second::ApplicationFails(B)];
        seconds.extend((0..regions).map(Second::Lost));
        for fault in [Second::Restarts, Second::RestartsHeld, Second::Away, Second::CutOff] {
            seconds.extend([A, B].map(fault));
        }
        seconds.extend(["fence", "promote", "route", "rejoin"].map(Second::Hangs));
        for first in [First::RegionLost, First::ApplicationFails, First::Switchover, First::Reprotect] {
            for at in boundaries(setup, first) {
                pairs.extend(seconds.iter().map(|&second| Pair { setup, first, second, at }));
            }
        }
    }
    pairs
}

impl Case {
    fn is_fit(&self, region: usize) -> bool {
        self.world().is_fit(&self.world().services[SHOP], region)
    }

    /// Runs until the service serves steadily, or until `is_interrupted`. Returns true in the first case.
    fn recover(&mut self, is_interrupted: impl Fn(&Self) -> bool) -> bool {
        let (deadline, mut down_at) = (self.elapsed() + Duration::from_secs(RECOVERY_SECS), self.elapsed());
        while down_at < deadline && !is_interrupted(self) {
            self.tick();
            if !self.is_serving() {
                down_at = self.elapsed();
            } else if self.elapsed() >= down_at + Duration::from_secs(STEADY_SECS) {
                return true;
            }
        }
        false
    }
}

impl Pair {
    /// Plays the pair until the service has recovered or its time is over, but not beyond this many notices.
    fn play(self, max_notices: usize) -> Case {
        let is_over = |case: &Case| case.notices().len() >= max_notices;
        let mut case = begin(self.setup, self.first);
        case.run_until(60, |case| case.elapsed() >= self.at || is_over(case));
        match self.second {
            _ if is_over(&case) => return case,
            Second::Lost(region) | Second::Away(region) => case.lose(region),
            Second::Restarts(region) => case.restart(region),
            Second::RestartsHeld(region) => case.restart_held(region),
            Second::ApplicationFails(region) => case.break_health(region),
            Second::Crash => case.crash(),
            Second::CutOff(region) => case.given(&format!("region {} is cut off", REGIONS[region])),
            Second::Hangs("route") => case.given("router is silent"),
            Second::Hangs(verb) => case.step(verb, "hangs"),
        }
        if matches!(self.second, Second::Away(_) | Second::CutOff(_) | Second::Hangs(_)) {
            case.run_until(PASSING_SECS, is_over);
            case.reconnect();
            case.repair_calls();
            if let Second::Away(region) = self.second {
                case.bring_back(region);
            }
        }
        case.recover(is_over);
        case
    }

    /// Returns why the pair ends with a person, if it does.
    fn judge(self, case: &Case) -> Result<Option<&'static str>, String> {
        if let Some(violation) = &case.violation() {
            return Err(format!("{violation:?}"));
        }
        if case.is_serving() {
            return Ok(None);
        }
        if !(0..self.setup.regions).any(|region| case.is_fit(region)) {
            return Ok(Some("no region is left that could serve"));
        }
        let leads_out = |command: &Command| {
            let mut case = self.play(usize::MAX);
            case.command(command.clone()).is_ok() && case.recover(|_| false) && case.violation().is_none()
        };
        if !case.newest_advice().iter().any(leads_out) {
            return Err("no command of the last page leads out".to_owned());
        }
        match self.setup.mode {
            Mode::Auto => why_a_person_must_decide(case).map(Some).ok_or_else(|| "it waits without need".to_owned()),
            _ => Ok(Some("one command")),
        }
    }
}

/// Returns the reason that every way out would cost more than was promised.
fn why_a_person_must_decide(case: &Case) -> Option<&'static str> {
    let follows_b = |region| case.server(SHOP, region).source == Some(case.server_id(SHOP, B));
    let has_standby = (0..case.setup.regions).any(|region| case.is_fit(region) && follows_b(region));
    match (case.traffic(SHOP) == B && case.world().network.is_lost(REGIONS[B]), has_standby) {
        (true, false) => Some("the new primary is lost with the traffic, and had no standby yet"),
        (true, true) if case.pages("loss of unknown size") > 0 => {
            Some("the new primary is lost before any probe has seen its standby replicate")
        }
        _ => None,
    }
}

#[test]
fn every_pair_of_faults_ends_writable_or_one_command_away() {
    let step = env_number("SIM_PAIRS").unwrap_or(SAMPLE * sample_step());
    let pairs: Vec<Pair> = all_pairs().into_iter().step_by(step as usize).collect();
    if let Some(index) = env_number("SIM_SEED") {
        let (pair, case) = (pairs[index as usize], pairs[index as usize].play(usize::MAX));
        return assert!(pair.judge(&case).is_ok(), "{pair:?}: {:?}\n{}", pair.judge(&case), case.trace());
    }
    let play = |(index, pair): (usize, &Pair)| {
        let case = pair.play(usize::MAX);
        (index, pair.judge(&case), case.notices().to_vec())
    };
    let results: Vec<_> = pairs.iter().enumerate().map(play).collect();
    let (mut counts, mut failures, mut pages) = (BTreeMap::new(), Vec::new(), BTreeMap::new());
    for (index, result, notices) in &results {
        let Pair { setup, first, second, at } = pairs[*index];
        let name = format!("{index}: {} {} {first:?}, {second:?} at {at:?}", setup.mode, setup.regions);
        match result {
            Ok(reason) => *counts.entry((setup.mode, reason.unwrap_or("recovered by itself"))).or_insert(0) += 1,
            Err(problem) => failures.push(format!("{name}: {problem}")),
        }
        let earlier = begin(setup, first).notices().len();
        for (position, page) in notices.iter().enumerate().skip(earlier).filter(|(_, page)| !is_announcement(page)) {
            let wording: String = page.subject.chars().filter(|c| !c.is_ascii_digit()).collect();
            pages.entry(wording).or_insert((name.clone(), pairs[*index], position, &page.subject));
        }
    }
    // Each command that a message recommends is accepted in the state that printed it.
    let mut tried = 0;
    for (name, pair, position, subject) in pages.values() {
        for command in Case::new(pair.setup).commands_in(subject) {
            tried += 1;
            let mut case = pair.play(position + 1);
            // At the very end of a run, the probes have yet to show what it has changed.
            let mut result = case.command(command.clone()).or_else(|_| {
                case.tick();
                case.command(command.clone())
            });
            // The command line waits for a call in flight.
            let deadline = case.elapsed() + Duration::from_secs(RECOVERY_SECS);
            while result.as_ref().is_err_and(|refusal| refusal.code == kernel::Refusal::CALL_IN_FLIGHT)
                && case.elapsed() < deadline
            {
                case.tick();
                result = case.command(command.clone());
            }
            if let Err(refusal) = result {
                failures.push(format!("{name}: {command:?} is refused ({refusal}) after: {subject}"));
            }
        }
    }
    counts.iter().for_each(|((mode, reason), count)| println!("{mode}: {count} pairs: {reason}"));
    println!("{tried} recommended commands were carried out");
    assert!(failures.is_empty() && tried > 0, "{} failures:\n{}", failures.len(), failures.join("\n"));
}
