//! Two regions, each with an API and a database with content. A test double of PostgreSQL's physical replication:
//! <https://www.postgresql.org/docs/current/warm-standby.html>

use std::time::Duration;

use failoverd_kernel::model::*;

pub const EAST: usize = 0;
pub const WEST: usize = 1;

/// The interval between the client's writes, in milliseconds.
pub const WRITE_INTERVAL_MS: u64 = 200;

/// A write, identified by the time at which it was acknowledged.
pub type Write = u64;

#[derive(Clone, Debug)]
pub struct Database {
    pub is_up: bool,
    pub role: Role,
    pub is_fenced: bool,
    pub timeline: u32,
    /// The writes that the database has made or received.
    pub log: Vec<Write>,
    /// A replica cannot replay past this many writes.
    pub damaged_at: Option<usize>,
    /// The number of writes received and replayed at the last promotion since the database started.
    promoted: Option<(usize, usize)>,
    pub promoted_at: Option<u64>,
}

#[derive(Clone, Debug)]
pub struct World {
    pub now: u64,
    pub databases: [Database; 2],
    pub apis: [bool; 2],
    pub traffic: usize,
    pub is_scaled: bool,
    /// True if the link carries no data while the replica still reports that it is streaming.
    pub is_link_silent: bool,
    pub is_client_idle: bool,
    /// True if the databases refuse to be fenced, as a managed one refuses `ALTER SYSTEM`.
    pub refuses_fence: bool,
    /// The acknowledged writes that have not been deliberately discarded.
    pub acknowledged: Vec<Write>,
}

fn offset(writes: usize) -> u64 {
    1_000 + 100 * writes as u64
}

impl World {
    pub fn new() -> Self {
        let database = |role| Database {
            is_up: true,
            role,
            is_fenced: false,
            timeline: 2,
            log: Vec::new(),
            damaged_at: None,
            promoted: None,
            promoted_at: None,
        };
        Self {
            now: 0,
            databases: [database(Role::Primary), database(Role::Replica)],
            apis: [true; 2],
            traffic: EAST,
            is_scaled: false,
            is_link_silent: false,
            is_client_idle: false,
            refuses_fence: false,
            acknowledged: Vec::new(),
        }
    }

    /// Diverges the standby, as if it had been promoted to a timeline of the same number, had written a lot, and had
    /// not been rewound.
    pub fn diverge_standby(&mut self) {
        self.databases[WEST].log = vec![u64::MAX; 2_000];
    }

    pub fn is_serving(&self, side: usize) -> bool {
        let database = &self.databases[side];
        self.apis[side] && database.is_up && database.role == Role::Primary && !database.is_fenced
    }

    /// Returns true if this side's replica considers itself connected to the other side.
    pub fn is_streaming(&self, side: usize) -> bool {
        let (replica, source) = (&self.databases[side], &self.databases[1 - side]);
        let is_prefix =
            replica.log.len() <= source.log.len() && replica.log.last() == source.log[..replica.log.len()].last();
        replica.is_up && replica.role == Role::Replica && source.is_up && source.role == Role::Primary && is_prefix
    }

    /// Advances to `now`. The replica receives all earlier writes, and then the client writes.
    pub fn advance(&mut self, now: u64) {
        self.now = now;
        for side in [EAST, WEST] {
            if self.is_streaming(side) && !self.is_link_silent {
                let source = &self.databases[1 - side];
                let (new_writes, timeline) = (source.log[self.databases[side].log.len()..].to_vec(), source.timeline);
                self.databases[side].log.extend(new_writes);
                self.databases[side].timeline = timeline;
            }
        }
        if now.is_multiple_of(WRITE_INTERVAL_MS) && !self.is_client_idle && self.is_serving(self.traffic) {
            self.databases[self.traffic].log.push(now);
            self.acknowledged.push(now);
        }
    }

    pub fn set_region(&mut self, side: usize, is_up: bool) {
        self.apis[side] = is_up;
        self.set_database(side, is_up);
    }

    pub fn set_database(&mut self, side: usize, is_up: bool) {
        let database = &mut self.databases[side];
        database.promoted = database.promoted.filter(|_| is_up && database.is_up);
        database.is_up = is_up;
    }

    pub fn promote(&mut self, side: usize) {
        let database = &mut self.databases[side];
        let received = database.log.len();
        database.log.truncate(database.damaged_at.take().unwrap_or(received));
        database.promoted = Some((received, database.log.len()));
        database.promoted_at = Some(self.now);
        (database.role, database.timeline) = (Role::Primary, database.timeline + 1);
    }

    /// Rebuilds this side as a replica of the other. Writes that only this side had are lost.
    pub fn follow(&mut self, side: usize) {
        let source = self.databases[1 - side].clone();
        self.acknowledged.retain(|write| source.log.binary_search(write).is_ok());
        self.databases[side] =
            Database { role: Role::Replica, is_fenced: false, promoted: None, promoted_at: None, ..source };
    }

    /// Returns the acknowledged writes that this side's database lacks.
    pub fn missing_on(&self, side: usize) -> impl Iterator<Item = Write> {
        let log = &self.databases[side].log;
        self.acknowledged.iter().copied().filter(|write| log.binary_search(write).is_err())
    }

    pub fn probe_api(&self, side: usize) -> ProbeObservation {
        match self.apis[side] {
            true => ProbeObservation::up(Duration::from_millis(5)),
            false => ProbeObservation::down(CauseKind::HttpStatus, "503"),
        }
    }

    pub fn probe_database(&self, side: usize, expect: Option<Role>) -> ProbeObservation {
        let database = &self.databases[side];
        if !database.is_up {
            return ProbeObservation::down(CauseKind::ConnectionRefused, "refused");
        }
        let (written, history) = (database.log.len(), Some(database.timeline.to_string()));
        let replayed = database.damaged_at.unwrap_or(written).min(written);
        let mut facts = ProbeFacts {
            role: Some(database.role),
            offset: Some(offset(written)),
            transaction: Some(replayed as u64),
            cluster: Some("7".into()),
            ..ProbeFacts::default()
        };
        if database.role == Role::Primary {
            (facts.history, facts.completed) = (history, Some(written as u64));
            facts.read_only = Some(database.is_fenced);
            facts.promoted_at = database.promoted.map(|(received, _)| offset(received));
            facts.replay_ended_at = database
                .promoted
                .filter(|(received_len, replayed_len)| replayed_len < received_len)
                .map(|(_, replayed_len)| offset(replayed_len));
        } else {
            let streams = self.is_streaming(side);
            (facts.streaming, facts.history) = (Some(streams), history.filter(|_| streams));
            facts.lag = streams.then(Lag::default);
            let bytes = Some(offset(written) - offset(replayed));
            facts.to_replay = (replayed < written).then_some(Lag { time: Duration::ZERO, bytes });
        }
        let facts = Some(Box::new(facts));
        match expect {
            Some(role) if role != database.role => {
                ProbeObservation::Down { cause: Cause::new(CauseKind::WrongRole, "the other role"), facts }
            }
            _ => ProbeObservation::Up { latency: Duration::from_millis(5), facts, degraded: None },
        }
    }

    /// Performs one phase of a step. The action's kind names the operation, and its target names the side.
    pub fn perform_call(&mut self, call: &StepCall) -> CallOutcome {
        let (verb, side) = verb_and_side(call);
        let database = &self.databases[side];
        let is_done = match verb {
            "promote" => database.role == Role::Primary,
            "fence" => database.is_fenced,
            "follow" => self.is_streaming(side) && database.damaged_at.is_none(),
            "route" => self.traffic == side,
            _ => self.is_scaled,
        };
        let is_reachable = database.is_up || matches!(verb, "route" | "scale");
        let (evidence, reason) = (call.spec.target.clone(), "no connection".to_owned());
        match call.phase {
            Phase::Observe if !is_reachable => CallOutcome::Observed(Observed::Unknown { reason }),
            Phase::Observe if is_done => CallOutcome::Observed(Observed::Done { evidence }),
            Phase::Observe => CallOutcome::Observed(Observed::NotDone { evidence, before: "before".into() }),
            Phase::Verify if is_reachable && is_done => CallOutcome::Verified(Verified::yes(evidence)),
            Phase::Verify => CallOutcome::Verified(Verified::NotYet { evidence }),
            _ if !is_reachable => CallOutcome::Applied(Applied::Refused { reason, again: true }),
            _ if verb == "fence" && self.refuses_fence => {
                CallOutcome::Applied(Applied::Refused { reason: "permission denied".to_owned(), again: false })
            }
            phase => {
                let applies = phase == Phase::Apply;
                match verb {
                    "promote" if applies => self.promote(side),
                    "follow" if applies => self.follow(side),
                    "fence" => self.databases[side].is_fenced = applies,
                    "route" => self.traffic = if applies { side } else { 1 - side },
                    _ => self.is_scaled = applies,
                }
                CallOutcome::Applied(Applied::Accepted { evidence })
            }
        }
    }
}

pub fn verb_and_side(call: &StepCall) -> (&str, usize) {
    let verb = call.spec.kind.as_str().trim_start_matches("test.");
    (verb, if call.spec.target.ends_with("east") { EAST } else { WEST })
}
