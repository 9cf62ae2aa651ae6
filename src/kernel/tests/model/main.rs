//! Model-checks the lease, the journal and late calls of three daemons in every interleaving (stateright).
//!
//! The lease is the real implementation; the rest models the design. The store accepts an append only under the key of
//! its term and at the end of the journal. A new leader grants the run a new epoch. The permit is checked immediately
//! before a call. A call may arrive at any time after it was sent, and an append may arrive twice. Time advances in
//! ticks of the store, and a daemon's clock may run at half the store's speed.

use std::collections::BTreeSet;
use std::time::Duration;

use failoverd_kernel::journal::cluster::lease::Lease;
use failoverd_kernel::model::{MonoTime, Term};
use stateright::{Checker, Model, Property};

const DAEMONS: usize = 3;
const STEPS: u8 = 3;
/// Maximum number of times that the lease is acquired.
const MAX_TERMS: u8 = 3;
/// The lease TTL in store ticks. A tick is two units on a daemon's clock.
const TTL: u8 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Entry {
    Leads,
    Intent(u8),
    Done(u8),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Append {
    term: u8,
    after: usize,
    entry: Entry,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct LeaseGrant {
    term: u8,
    /// The time since the request was sent, by the daemon's clock.
    age: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct LeaderState {
    /// The length of the journal as this leader knows it.
    known_len: usize,
    append: Option<Append>,
    /// True if it has made the call for the pending intent.
    called: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Daemon {
    /// Its term, and the age of the newest acknowledged renewal.
    lease: Option<LeaseGrant>,
    leading: Option<LeaderState>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    daemons: [Daemon; DAEMONS],
    /// The key holder's term, and the remaining ticks.
    key: Option<(u8, u8)>,
    terms: u8,
    journal: Vec<(u8, Entry)>,
    /// Appends in flight, which may arrive more than once.
    appends: BTreeSet<Append>,
    /// Calls in flight: step, epoch and the caller's term.
    calls: BTreeSet<(u8, u8, u8)>,
    /// The calls that the target accepted, in order.
    accepted_calls: Vec<(u8, u8)>,
    refused: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum Action {
    Campaign(usize),
    Renew(usize),
    TakeOver(usize),
    Advance(usize),
    ConfirmAppend(usize),
    Arrive(Append),
    Deliver((u8, u8, u8)),
    StepDown(usize),
    /// Advances time. The bit mask selects the daemons whose clocks run at half speed.
    Tick(u8),
}

/// A flaw injected into the design.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Flaw {
    Nothing,
    /// The leader acts until its lease expires, without a safety margin.
    NoLeaseMargin,
    /// A run is taken over under its old epoch.
    SameEpoch,
    /// Appends do not check the end of the journal, so a duplicate is stored twice.
    NoCompare,
}

struct Design(Flaw);

impl Design {
    /// Checks the permit against the real lease.
    fn may_act(&self, daemon: &Daemon) -> bool {
        let Some(LeaseGrant { term, age }) = daemon.lease else { return false };
        let units = u64::from(TTL) * 2;
        let ttl = if self.0 == Flaw::NoLeaseMargin { units * 2 } else { units };
        let mut lease = Lease::new(Duration::from_nanos(ttl));
        lease.on_acquired(Term(term.into()), MonoTime(0));
        lease.may_act(MonoTime(age.into())).is_ok()
    }

    fn epoch(&self, journal: &[(u8, Entry)]) -> u8 {
        let leaders = journal.iter().filter(|(_, entry)| *entry == Entry::Leads).count() as u8;
        if self.0 == Flaw::SameEpoch { leaders.min(1) } else { leaders }
    }

    /// Returns the leader's next entry, based on the journal that it knows.
    fn next_entry(&self, world: &World, leading: &LeaderState) -> Option<Entry> {
        let entries = &world.journal[..leading.known_len];
        let last = entries.iter().rev().find(|(_, entry)| *entry != Entry::Leads).map(|(_, entry)| *entry);
        match last {
            None => Some(Entry::Intent(0)),
            Some(Entry::Done(step)) if step + 1 < STEPS => Some(Entry::Intent(step + 1)),
            // The leader observes the target to see whether the step is done.
            Some(Entry::Intent(step)) if world.accepted_calls.iter().any(|(done, _)| *done == step) => {
                Some(Entry::Done(step))
            }
            _ => None,
        }
    }
}

impl Model for Design {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![World {
            daemons: Default::default(),
            key: None,
            terms: 0,
            journal: Vec::new(),
            appends: BTreeSet::new(),
            calls: BTreeSet::new(),
            accepted_calls: Vec::new(),
            refused: false,
        }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        for (index, daemon) in world.daemons.iter().enumerate() {
            // A late response only makes the lease seem older, and a lost one has no effect.
            match daemon.lease {
                None if world.key.is_none() && world.terms < MAX_TERMS => actions.push(Action::Campaign(index)),
                Some(_) => actions.push(Action::Renew(index)),
                None => {}
            }
            match &daemon.leading {
                None if self.may_act(daemon) => actions.push(Action::TakeOver(index)),
                Some(LeaderState { append: None, .. }) if self.may_act(daemon) => actions.push(Action::Advance(index)),
                Some(LeaderState { append: Some(_), .. }) => actions.push(Action::ConfirmAppend(index)),
                _ => {}
            }
            // A daemon must step down when it may not act, and may crash at any time.
            if daemon.lease.is_some() {
                actions.push(Action::StepDown(index));
            }
        }
        actions.extend(world.appends.iter().copied().map(Action::Arrive));
        actions.extend(world.calls.iter().copied().map(Action::Deliver));
        if world.key.is_some() || world.daemons.iter().any(|daemon| daemon.lease.is_some()) {
            let timed = |index: &usize| world.daemons[*index] != Daemon::default();
            let timed: Vec<usize> = (0..DAEMONS).filter(timed).collect();
            for slow in 0..1_u8 << timed.len() {
                let bits = timed.iter().enumerate().filter(|(bit, _)| slow >> bit & 1 == 1);
                actions.push(Action::Tick(bits.fold(0, |bits, (_, index)| bits | 1 << index)));
            }
        }
    }

    fn next_state(&self, last: &World, action: Action) -> Option<World> {
        let mut world = last.clone();
        match action {
            Action::Campaign(index) => {
                world.terms += 1;
                world.key = Some((world.terms, TTL));
                world.daemons[index].lease = Some(LeaseGrant { term: world.terms, age: 0 });
            }
            Action::Renew(index) => {
                let term = last.daemons[index].lease?.term;
                last.key.filter(|(held, _)| *held == term)?;
                world.key = Some((term, TTL));
                world.daemons[index].lease = Some(LeaseGrant { term, age: 0 });
            }
            Action::TakeOver(index) => {
                let term = last.daemons[index].lease?.term;
                // A linearizable read, once the lease is known to be held.
                let known_len = last.journal.len();
                let append = Append { term, after: known_len, entry: Entry::Leads };
                world.appends.insert(append);
                world.daemons[index].leading = Some(LeaderState { known_len, append: Some(append), called: false });
            }
            Action::Advance(index) => {
                let term = last.daemons[index].lease?.term;
                let leading = world.daemons[index].leading.as_mut()?;
                if let Some(entry) = self.next_entry(last, leading) {
                    let append = Append { term, after: leading.known_len, entry };
                    world.appends.insert(append);
                    leading.append = Some(append);
                } else if let Some((_, Entry::Intent(step))) =
                    last.journal[..leading.known_len].iter().rev().find(|(_, entry)| *entry != Entry::Leads)
                    && !leading.called
                {
                    leading.called = true;
                    world.calls.insert((*step, self.epoch(&last.journal[..leading.known_len]), term));
                }
            }
            Action::ConfirmAppend(index) => {
                let leading = world.daemons[index].leading.as_mut()?;
                let append = leading.append.take()?;
                (last.journal.get(append.after) == Some(&(append.term, append.entry))).then_some(())?;
                leading.known_len += 1;
                leading.called &= !matches!(append.entry, Entry::Intent(_));
            }
            Action::Arrive(append) => {
                let holds_key = last.key.is_some_and(|(term, _)| term == append.term);
                let is_in_order = last.journal.len() == append.after || self.0 == Flaw::NoCompare;
                (holds_key && is_in_order).then_some(())?;
                world.journal.push((append.term, append.entry));
                // Appends at earlier positions can no longer succeed.
                let (end, keep_all) = (world.journal.len(), self.0 == Flaw::NoCompare);
                world.appends.retain(|append| keep_all || append.after >= end);
            }
            Action::Deliver(call) => {
                world.calls.remove(&call);
                let (step, epoch, _) = call;
                if last.accepted_calls.iter().all(|(_, accepted_epoch)| *accepted_epoch <= epoch) {
                    world.accepted_calls.push((step, epoch));
                } else {
                    world.refused = true;
                }
            }
            Action::StepDown(index) => world.daemons[index] = Daemon::default(),
            Action::Tick(slow) => {
                world.key = last.key.map(|(term, left)| (term, left - 1)).filter(|(_, left)| *left > 0);
                for (index, daemon) in world.daemons.iter_mut().enumerate() {
                    let by = if slow >> index & 1 == 1 { 1 } else { 2 };
                    if let Some(lease) = &mut daemon.lease {
                        lease.age = (lease.age + by).min(TTL * 2);
                    }
                }
            }
        }
        // Symmetry reduction: daemons are interchangeable.
        world.daemons.sort_unstable();
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no two may act at once", |design: &Design, world: &World| {
                world.daemons.iter().filter(|daemon| design.may_act(daemon)).count() <= 1
            }),
            Property::always("one effect for each step and epoch", |_, world: &World| {
                world.accepted_calls.iter().collect::<BTreeSet<_>>().len() == world.accepted_calls.len()
            }),
            Property::always("no effect of a lower epoch after a higher", |_, world: &World| {
                world.accepted_calls.is_sorted_by_key(|(_, epoch)| *epoch)
            }),
            Property::always("the journal is linear", |_, world: &World| {
                let steps = world.journal.iter().filter(|(_, entry)| *entry != Entry::Leads).enumerate();
                let follow = steps.map(|(index, (_, entry))| match entry {
                    Entry::Intent(step) => usize::from(*step) * 2 == index,
                    Entry::Done(step) => usize::from(*step) * 2 + 1 == index,
                    Entry::Leads => false,
                });
                let terms = world.journal.is_sorted_by_key(|(term, _)| *term);
                let starts_with_leads = |(term, _): &(u8, Entry)| {
                    world
                        .journal
                        .iter()
                        .find(|(other, _)| other == term)
                        .is_some_and(|(_, first)| *first == Entry::Leads)
                };
                terms
                    && follow.into_iter().all(|is_in_order| is_in_order)
                    && world.journal.iter().all(starts_with_leads)
            }),
            Property::sometimes("all steps are done", |_, world: &World| {
                world.journal.last().is_some_and(|(_, entry)| *entry == Entry::Done(STEPS - 1))
            }),
            Property::sometimes("another one finishes", |_, world: &World| {
                world.journal.last() == Some(&(2, Entry::Done(STEPS - 1))) && world.journal[0].0 == 1
            }),
            Property::sometimes("a late call is refused", |_, world: &World| world.refused),
        ]
    }
}

fn explore(flaw: Flaw) -> impl Checker<Design> {
    Design(flaw).checker().threads(2).spawn_bfs().join()
}

#[test]
fn safety_properties_hold_in_every_interleaving() {
    let checked = explore(Flaw::Nothing);
    println!("{} states, {} of them unique", checked.state_count(), checked.unique_state_count());
    checked.assert_properties();
}

#[test]
#[ignore = "a test of the tester: make sim"]
fn each_broken_design_has_a_counterexample() {
    for (flaw, property) in [
        (Flaw::NoLeaseMargin, "no two may act at once"),
        (Flaw::SameEpoch, "one effect for each step and epoch"),
        (Flaw::NoCompare, "the journal is linear"),
    ] {
        let stop_condition = stateright::HasDiscoveries::AnyOf([property].into());
        let checker = Design(flaw).checker().threads(2).finish_when(stop_condition).spawn_bfs().join();
        assert!(checker.discovery(property).is_some(), "{flaw:?} breaks nothing");
    }
}
