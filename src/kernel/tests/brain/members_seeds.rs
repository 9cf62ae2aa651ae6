//! Three members in one long outage, with crashes, wrong clocks, and a store that is lost, full or restored. People do what
//! the messages say. No plan runs twice without a person's word, and no epoch is granted twice.
//!
//! Real are the brains, `Peers`, `adopt` and `proven`. The store and the shell are doubles that move once a second. Two members
//! may be away at once, and each may be cut off from the store. Lost and late messages are for the simulator (`../sim`).

use std::collections::BTreeSet;
use std::time::Duration;

use failoverd_kernel::journal::adopt::{adopt, next_term, pause};
use failoverd_kernel::journal::campaign::proven;
use failoverd_kernel::journal::peers::{Peers, Standing};
use failoverd_kernel::model::*;
use failoverd_kernel::{Brain, Command, Event};

use crate::apart::{failover, slow};
use crate::desk::Desk;
use crate::rng::Rng;

const NAMES: [&str; 3] = ["a", "b", "c"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Broken {
    Nothing,
    Adoption,
    Pause,
    Proof,
    /// A restore shows only in the copies of those that run.
    Mark,
    /// People start members that were not told while the one that led without the cluster is down.
    Advice,
}

struct Member {
    desk: Desk,
    peers: Peers,
    copy: Vec<Record>,
    side: Vec<Record>,
    can_lead: bool,
    is_away: bool,
    /// It reaches the other members, but not the store.
    is_cut: bool,
    /// Whom its command named as not told.
    untold: BTreeSet<VantageId>,
}

impl Member {
    fn is(&self) -> &Membership {
        self.desk.brain.membership()
    }

    fn follows(&self) -> bool {
        matches!(self.is(), Membership::Follows { .. })
    }

    fn step_down(&mut self) {
        if !self.follows() {
            self.desk.durable.clone_from(&self.copy);
            self.desk.step_down(usize::MAX);
        }
    }

    fn catch_up(&mut self, store: &[Record]) {
        let Some(new) = store.strip_prefix(&self.copy[..]) else { return };
        self.copy = store.to_vec();
        self.peers.copied(store.len() as u64, new);
        if self.follows() {
            self.desk.durable.extend_from_slice(new);
            self.desk.event(Event::Replicated { records: new.to_vec(), within: Some(Duration::from_secs(1)) });
        }
    }

    fn rebase(&mut self) {
        let ledger = self.desk.brain.ledger();
        self.side = adopt(ledger.clone(), &self.copy, &self.side)
            .unwrap_or_else(|_| vec![pause(ledger.seq, self.desk.now.wall)]);
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Etcd {
    Works,
    Full,
    Gone,
}

struct World {
    members: [Member; 3],
    is_restored: bool,
    store: Vec<Record>,
    etcd: Etcd,
    broken: Broken,
    /// The epochs of the runs that began anywhere.
    runs: Vec<Epoch>,
    /// Somebody was told that a run may be unknown, and went on.
    has_word: bool,
    happened: BTreeSet<&'static str>,
}

fn settings(place: usize) -> Settings {
    Settings { name: NAMES[place].into(), ..slow() }
}

fn peers(place: usize, awaited: BTreeSet<VantageId>) -> Peers {
    Peers::new(NAMES[place].into(), &NAMES.map(Into::into), awaited)
}

impl World {
    fn there(&self) -> Vec<usize> {
        (0..3).filter(|place| !self.members[*place].is_away).collect()
    }

    fn reaches(&self, place: usize) -> bool {
        self.etcd != Etcd::Gone && !self.members[place].is_away && !self.members[place].is_cut
    }

    /// One line, for `SIM_SEED=17`.
    fn shown(&self) -> String {
        let member = |it: &Member| {
            let is = if it.is_away { "away".to_owned() } else { format!("{:.6}", format!("{:?}", it.is())) };
            format!("{is} {}+{} cut {} awaits {:?}", it.copy.len(), it.side.len(), it.is_cut, it.peers.awaited())
        };
        let members = self.members.iter().map(member).collect::<Vec<_>>().join(" | ");
        format!("{:?} {} restored {} | {members} | {:?}", self.etcd, self.store.len(), self.is_restored, self.runs)
    }

    fn leader(&self) -> Option<usize> {
        self.members.iter().position(|member| matches!(member.is(), Membership::Leads { .. }))
    }

    /// Lets a member think, and keeps what it wrote.
    fn turn(&mut self, place: usize, think: impl FnOnce(&mut Desk)) -> Result<(), String> {
        let member = &mut self.members[place];
        let before = member.desk.durable.len();
        think(&mut member.desk);
        let new = member.desk.durable[before..].to_vec();
        for record in &new {
            let Entry::RunStarted { trigger, epoch, .. } = &record.entry else { continue };
            // Its person was told that those may have failed over already.
            let was_warned = trigger.is_by_hand() && !member.untold.is_empty();
            if !self.has_word
                && !was_warned
                && ((!trigger.is_by_hand() && !self.runs.is_empty()) || self.runs.contains(epoch))
            {
                return Err(format!("{} runs it again under epoch {epoch}, after {:?}", NAMES[place], self.runs));
            }
            self.runs.push(*epoch);
        }
        if *member.is() == Membership::Apart {
            member.side.extend(new);
        } else {
            member.copy.extend(new.clone());
            self.store.extend(new);
        }
        Ok(())
    }

    fn ask_each_other(&mut self) {
        for place in self.there() {
            for other in (0..3).filter(|other| *other != place) {
                let it = &self.members[other];
                let standing = Standing {
                    wall: it.desk.now.wall,
                    records: it.copy.len() as u64,
                    can_lead: it.can_lead,
                    apart: !it.side.is_empty(),
                    awaited: it.peers.awaited(),
                };
                let (now, answers) = (self.members[place].desk.now.mono, !it.is_away);
                self.members[place].peers.heard(&NAMES[other].into(), (now, now), Some(standing).filter(|_| answers));
            }
        }
    }

    fn round(&mut self, place: usize) -> Result<(), String> {
        let copies = (0..3)
            .filter(|place| self.reaches(*place))
            .map(|place| (NAMES[place].into(), self.members[place].copy.len() as u64))
            .collect();
        let is_whole = proven(self.store.len() as u64, &NAMES.map(Into::into), &copies).is_ok();
        let is_proven =
            self.broken == Broken::Proof || (is_whole && (!self.is_restored || self.broken == Broken::Mark));
        let (leader, reaches, member) = (self.leader(), self.reaches(place), &mut self.members[place]);
        if reaches {
            member.catch_up(&self.store);
        }
        let is_apart = !member.side.is_empty();
        member.can_lead = self.etcd == Etcd::Works
            && reaches
            && is_proven
            && member.copy == self.store
            && (is_apart || member.peers.apart().is_none());
        member.desk.event(Event::StoreReached { trouble: (!member.can_lead).then(String::new) });
        let yields = !is_apart && member.peers.yields(member.desk.now).is_some();
        if leader == Some(place) && (!member.can_lead || yields) {
            self.happened.insert(if yields { "a wrong clock yields" } else { "stepped down" });
            member.step_down();
        }
        if leader.is_some() || !member.can_lead || yields {
            return Ok(());
        }
        member.step_down();
        member.rebase();
        let side = std::mem::take(&mut member.side);
        if is_apart && self.broken != Broken::Adoption {
            self.happened.insert("adopted");
            self.store.extend(side);
        }
        member.catch_up(&self.store);
        if member.peers.apart().is_some() {
            return Ok(());
        }
        if !member.peers.unaccounted().is_empty() && self.broken != Broken::Pause {
            self.happened.insert("paused");
            self.store.push(pause(self.store.len() as u64, member.desk.now.wall));
            member.catch_up(&self.store);
        }
        self.turn(place, |desk| desk.event(Event::Leads { term: next_term(desk.brain.ledger()) }))
    }

    /// A person tries a failover, and does what the refusal says.
    fn person(&mut self, place: usize) -> Result<(), String> {
        let member = &mut self.members[place];
        if !member.follows() {
            return Ok(());
        }
        let is_advised = member.desk.command(failover()).unwrap_err().message.contains("--without-cluster");
        if !is_advised || member.peers.objection(member.copy.len() as u64, !member.side.is_empty()).is_some() {
            return Ok(());
        }
        member.desk.command(Command::LeadWithoutCluster).map_err(|why| why.message)?;
        self.has_word |= !member.peers.unaccounted().is_empty();
        member.rebase();
        member.desk.replicate(&member.side);
        self.turn(place, |desk| desk.event(Event::LeadsApart { by: "ann".into() }))?;
        self.ask_each_other();
        self.ask_each_other();
        let member = &mut self.members[place];
        member.untold = member.peers.unaware().cloned().collect();
        self.turn(place, |desk| drop(desk.command(failover())))
    }

    fn fault(&mut self, rng: &mut Rng) -> Result<(), String> {
        let place = *rng.pick(&self.there());
        let (is_last, member) = (self.there().len() == 1, &mut self.members[place]);
        match rng.below(40) {
            0..=1 => {
                member.step_down();
                member.is_away = true;
                if is_last {
                    let first = rng.below(3) as usize;
                    (first..first + 3).any(|place| self.restart(place % 3));
                }
            }
            2 | 11..=13 => drop(self.restart(rng.below(3) as usize)),
            14 | 15 => member.is_cut = rng.chance(400),
            3 => member.desk.clock_set = if rng.chance(500) { 0 } else { *rng.pick(&[3_600_000, -3_600_000]) },
            4..=6 => self.etcd = *rng.pick(&[Etcd::Works, Etcd::Works, Etcd::Full, Etcd::Gone]),
            7 => {
                let end =
                    if rng.chance(500) { member.copy.len() } else { rng.between(0, self.store.len() as u64) as usize };
                self.store.truncate(end);
                self.is_restored = true;
            }
            8..=10 => self.person(place)?,
            _ => {}
        }
        Ok(())
    }

    /// "Start them only while this member runs."
    fn restart(&mut self, place: usize) -> bool {
        let name = VantageId::from(NAMES[place]);
        let waits =
            self.members.iter().any(|other| other.is_away && !other.side.is_empty() && other.untold.contains(&name));
        if !self.members[place].is_away || (waits && self.broken != Broken::Advice) {
            return false;
        }
        let member = &mut self.members[place];
        member.is_away = false;
        member.desk.brain = Brain::new(settings(place), &member.copy, member.desk.now).unwrap();
        member.desk.brain.join();
        (member.peers, member.can_lead) = (peers(place, member.peers.awaited()), false);
        self.ask_each_other();
        for other in self.there() {
            self.members[other].untold.remove(&name);
        }
        true
    }

    fn second(&mut self) -> Result<(), String> {
        let newest = self.members.iter().map(|member| &member.copy).max_by_key(|copy| copy.len()).unwrap();
        if self.etcd == Etcd::Works && (0..3).all(|place| self.reaches(place)) && self.broken != Broken::Proof {
            self.is_restored = false;
            if newest.len() > self.store.len() {
                self.happened.insert("put back");
                self.store.clone_from(newest);
            }
        }
        self.ask_each_other();
        self.there().into_iter().try_for_each(|place| self.round(place))?;
        (0..3).try_for_each(|place| self.turn(place, Desk::next_second))?;
        self.ask_each_other();
        Ok(())
    }
}

fn play(seed: u64, broken: Broken) -> Result<BTreeSet<&'static str>, String> {
    let member = |place| Member {
        desk: Desk::following(settings(place)),
        peers: peers(place, BTreeSet::new()),
        copy: Vec::new(),
        side: Vec::new(),
        can_lead: false,
        is_away: false,
        is_cut: false,
        untold: BTreeSet::new(),
    };
    let mut world = World {
        members: [0, 1, 2].map(member),
        is_restored: false,
        store: Vec::new(),
        etcd: Etcd::Works,
        broken,
        runs: Vec::new(),
        has_word: false,
        happened: BTreeSet::new(),
    };
    let mut rng = Rng::new(seed);
    (0..5).try_for_each(|_| world.second())?;
    world.members.iter_mut().for_each(|member| member.desk.outage());
    for second in 0..120 {
        world.fault(&mut rng)?;
        if broken == Broken::Nothing && std::env::var("SIM_SEED").is_ok_and(|shown| shown == seed.to_string()) {
            println!("{second}: {}", world.shown());
        }
        world.second()?;
    }
    for place in (0..3).cycle().take(9) {
        world.restart(place);
        world.members[place].is_cut = false;
    }
    world.etcd = Etcd::Works;
    (0..5).try_for_each(|_| world.second())?;
    if broken == Broken::Nothing {
        // "Start it; then `failoverd resume`".
        world.turn(world.leader().ok_or("nobody leads")?, |desk| drop(desk.command(Command::Resume)))?;
        (0..50).try_for_each(|_| world.second())?;
        assert!(world.members.iter().all(|member| member.copy == world.store && member.side.is_empty()), "seed {seed}");
        assert!(
            world.store.iter().any(|record| matches!(record.entry, Entry::RunEnded { result: RunResult::Done, .. })),
            "seed {seed}"
        );
    }
    Ok(world.happened)
}

#[test]
fn no_schedule_runs_a_plan_twice_without_a_persons_word() {
    let seeds = std::env::var("SIM_SEEDS").map_or(300, |seeds| seeds.parse().unwrap());
    let each =
        (0..seeds).flat_map(|seed| play(seed, Broken::Nothing).unwrap_or_else(|why| panic!("seed {seed}: {why}")));
    assert_eq!(
        each.collect::<BTreeSet<_>>(),
        ["a wrong clock yields", "adopted", "paused", "put back", "stepped down"].into()
    );
}

#[test]
fn without_any_one_safeguard_some_schedule_does() {
    for broken in [Broken::Adoption, Broken::Pause, Broken::Proof, Broken::Mark, Broken::Advice] {
        assert!(
            (0..2_000).any(|seed| play(seed, broken).is_err_and(|why| why.contains("runs it again"))),
            "{broken:?}"
        );
    }
}
