//! The trace of a simulation: always a hash, plus text when a failed seed is rerun.

use std::collections::{BTreeMap, VecDeque};

/// A violated promise.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation {
    /// The promise's tag, such as `S4` or `L2`.
    pub promise: &'static str,
    pub message: String,
}

impl Violation {
    pub fn new(promise: &'static str, message: impl Into<String>) -> Self {
        Self { promise, message: message.into() }
    }
}

pub fn ensure(condition: bool, promise: &'static str, message: impl FnOnce() -> String) -> Result<(), Violation> {
    if condition { Ok(()) } else { Err(Violation::new(promise, message())) }
}

/// Default number of most recent lines to retain.
pub const DEFAULT_MAX_LINES: usize = 90;

#[derive(Debug)]
pub struct Trace {
    pub hash: u64,
    pub events: u64,
    pub counts: BTreeMap<&'static str, u64>,
    pub verbose: bool,
    pub max_lines: usize,
    lines: VecDeque<String>,
}

impl Trace {
    pub fn new(verbose: bool) -> Self {
        Self {
            hash: 0xcbf2_9ce4_8422_2325,
            events: 0,
            counts: BTreeMap::new(),
            verbose,
            max_lines: DEFAULT_MAX_LINES,
            lines: VecDeque::new(),
        }
    }

    /// Records an event of `kind` at time `at`. The description is built only in verbose mode.
    pub fn record(&mut self, at: u64, kind: &'static str, description: impl FnOnce() -> String) {
        self.events += 1;
        for byte in kind.bytes().chain(at.to_le_bytes()) {
            self.hash = (self.hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
        let description = if self.verbose { description() } else { String::new() };
        if !description.is_empty() {
            if self.lines.len() == self.max_lines {
                self.lines.pop_front();
            }
            let description: String = description.chars().take(260).collect();
            self.lines.push_back(format!("{:>9.3} {kind}: {description}", at as f64 / 1000.0));
        }
    }

    pub fn count(&mut self, label: &'static str) {
        *self.counts.entry(label).or_default() += 1;
    }

    pub fn text(&self) -> String {
        self.lines.iter().cloned().collect::<Vec<_>>().join("\n")
    }
}
