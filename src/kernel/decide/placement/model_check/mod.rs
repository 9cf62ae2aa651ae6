//! Searches every history of a small world for one in which the real `decide` does harm (stateright).
//!
//! Faults last until they are repaired, and may fall between any two steps of the daemon. The properties read only the
//! world: where the clients are sent, whether they can write, and which of their writes each database holds.

mod daemon;
mod world;

use stateright::{Checker, HasDiscoveries, Model, Path, Property};

use self::daemon::{Daemon, Omitted};
use self::world::{Api, Role, World};

/// Returns the number of faults in a history. Three need the optimized build of `make sim`, which is ten times faster.
fn max_faults() -> u8 {
    if std::env::var_os("SIM_FULL").is_some() { 3 } else { 2 }
}

const HARM: &str = "the daemon does not keep clients from a region that could serve them";
const FENCE: &str = "a region that serves is fenced only for a switchover";
const LOSS: &str = "nothing beyond the RPO is given up without a person";
const ADVICE: &str = "the first command loses no more than the RPO if another would not";
const STUCK: &str = "in the end it serves, if a choice within the RPO is open";
const ALONE: &str = "in mode auto, that takes no person while only machines fail";
const DENIAL: &str = "a denial does not outlast the fault that it was about";
const RETURN: &str = "an accepted loss is not carried out after the region that has the writes is back";
const ONE_PRIMARY: &str = "while only machines fail, every other primary is fenced once the service serves";
const WINDOW: &str = "in a window, it pages if only its fence keeps the clients from writing";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Event {
    DaemonActs,
    RejoinEnds,
    TimePasses,
    Answers(bool),
    RunsFirstCommand,
    Returns(usize),
    ApplicationRecovers(usize),
    ApiRecovers,
    // The rest count as faults.
    Lost(usize),
    ApplicationFails(usize),
    ApiFails(Api),
    DaemonRestarts,
    WindowOpens,
    PromotedForTest(usize),
    MovedByHand(usize),
    RecordSet(usize),
    FenceLiftedByHand(usize),
    Switchover(usize),
}

impl Event {
    fn is_by_person(self) -> bool {
        use Event::{FenceLiftedByHand, MovedByHand, PromotedForTest, RecordSet, RunsFirstCommand};
        matches!(self, PromotedForTest(_) | MovedByHand(_) | RecordSet(_) | FenceLiftedByHand(_) | RunsFirstCommand)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    world: World,
    daemon: Daemon,
    faults: u8,
    have_people_acted: bool,
    /// True if a person has sent the clients to a database that could not take their writes.
    is_misdirected: bool,
    /// True if the region that a denial was about has had another fault since.
    is_denial_outdated: bool,
    /// True during a move whose loss was accepted while the clients' region was down, if nobody else has interfered.
    is_leaving_lost_region: bool,
    /// The property that the last event has broken.
    broken: Option<&'static str>,
}

struct Search {
    regions: usize,
    max_faults: u8,
    omitted: Option<Omitted>,
}

impl Search {
    fn is_at_rest(&self, state: &State) -> bool {
        self.next_state(state, Event::DaemonActs).is_none()
    }

    /// Returns the regions that could serve within the RPO.
    fn open_regions<'a>(&self, state: &'a State) -> impl Iterator<Item = usize> + use<'a> {
        let world = &state.world;
        // While the router is silent, nothing shows that a person has sent the clients to where they cannot write.
        let is_hidden = state.is_misdirected && world.api == Api::Silent;
        (0..self.regions).filter(move |region| {
            let has_clients = world.traffic == *region && !is_hidden;
            // Without its source, a rejoin has to give way.
            let is_overwritten = state.daemon.is_rejoining(*region) && world.is_writable(world.traffic);
            world.works(*region)
                && world.lacks(*region) <= 1
                && (has_clients || world.api == Api::Works)
                && !is_overwritten
        })
    }

    fn is_stuck(&self, state: &State) -> bool {
        !state.world.is_served() && self.open_regions(state).next().is_some() && self.is_at_rest(state)
    }

    fn let_daemon_act(&self, state: &mut State, act: fn(&mut Daemon, &mut World, Option<Omitted>)) {
        let (before, was_moving) = (state.world.clone(), state.daemon.is_moving());
        act(&mut state.daemon, &mut state.world, self.omitted);
        let world = &mut state.world;
        if before.is_served() && !world.is_served() && !was_moving {
            state.broken = Some(FENCE);
        }
        let left_behind = before.sites[before.traffic].log.without(world.sites[world.traffic].log);
        let could_have_stayed =
            before.works(before.traffic) && matches!(before.sites[before.traffic].role, Role::Primary | Role::Fenced);
        if state.is_leaving_lost_region && could_have_stayed && left_behind.count() > 1 {
            state.broken = Some(RETURN);
        }
        let is_overwritten = |region: usize| before.sites[region].log.without(world.sites[region].log).and(world.owed);
        let survivors = world.sites.iter().fold(world.owed.without(world.owed), |all, site| all.or(site.log));
        let has_destroyed = (0..self.regions).any(|region| is_overwritten(region).without(survivors).count() > 1);
        let is_newly_served = |world: &World| world.is_writable(world.traffic);
        if is_newly_served(world) && (!is_newly_served(&before) || before.traffic != world.traffic) {
            if world.lacks(world.traffic) > 1 {
                state.broken = Some(LOSS);
            }
            world.settle_on(world.traffic);
        }
        if has_destroyed {
            state.broken = Some(LOSS);
        }
    }

    /// The person on call acts once the daemon has done all it will, and only if clients are not served.
    fn run_first_command(&self, state: &mut State) -> Option<()> {
        (!state.world.is_served() && self.is_at_rest(state)).then_some(())?;
        let region = state.daemon.first_offer(&state.world, self.omitted)?;
        // After moves by hand in both directions, each side has writes that speak for it.
        let log = |region: usize| state.world.sites[region].log;
        let is_cheaper = |other: usize| log(region).without(log(other)).count() <= 1;
        let has_cheaper =
            self.open_regions(state).any(|other| is_cheaper(other) && state.daemon.measures(&state.world, other));
        if state.world.lacks(region) > 1 && has_cheaper && state.daemon.knows_every_region() {
            state.broken = Some(ADVICE);
        }
        let is_lost = !state.world.sites[state.world.traffic].is_up;
        state.world.settle_on(region);
        state.daemon.obey(&mut state.world, region);
        // A fenced side gets no second chance against the same target.
        state.is_leaving_lost_region = is_lost && !state.have_people_acted && !state.daemon.has_tried(region);
        Some(())
    }

    fn inject(&self, state: &mut State, fault: Event) -> Option<()> {
        let world = &mut state.world;
        let is_standby =
            |world: &World, region: usize| world.source_of(region) == Some(world.traffic) && world.is_served();
        match fault {
            Event::Lost(region) if world.sites[region].is_up => {
                world.sites[region].is_up = false;
                state.is_denial_outdated |= state.daemon.notice_fault(region);
            }
            Event::ApplicationFails(region) => world.sites[region].is_application_up = false,
            Event::WindowOpens => state.daemon.is_in_window = true,
            Event::ApiFails(api) => world.api = api,
            Event::DaemonRestarts => state.daemon.restart(world),
            Event::PromotedForTest(region) if is_standby(world, region) => world.sites[region].role = Role::Primary,
            Event::MovedByHand(region) if world.sites[region].is_up && world.api == Api::Works => {
                (world.sites[region].role, world.traffic) = (Role::Primary, region);
            }
            Event::RecordSet(region) if world.api == Api::Works => world.traffic = region,
            Event::FenceLiftedByHand(region) if world.sites[region].role == Role::Fenced && world.traffic == region => {
                world.sites[region].role = Role::Primary;
            }
            Event::Switchover(region) => state.daemon.switch_over(world, region).then_some(())?,
            _ => return None,
        }
        Some(())
    }
}

impl Model for Search {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        let state = |is_auto, stops_application| State {
            world: World::new(self.regions),
            daemon: Daemon::new(self.regions, is_auto, stops_application),
            faults: 0,
            have_people_acted: false,
            is_misdirected: false,
            is_denial_outdated: false,
            is_leaving_lost_region: false,
            broken: None,
        };
        let mut states = vec![state(true, false), state(false, false)];
        // A third region adds nothing to a stop, and has nine times the states.
        if self.regions == 2 {
            states.extend([state(true, true), state(false, true)]);
        }
        states
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        use Event::{ApplicationFails, FenceLiftedByHand, Lost, MovedByHand, PromotedForTest, RecordSet, Switchover};
        events.extend([Event::DaemonActs, Event::TimePasses, Event::RunsFirstCommand, Event::ApiRecovers]);
        events.extend([Event::RejoinEnds, Event::Answers(true), Event::Answers(false)]);
        events
            .extend((0..self.regions).flat_map(|region| [Event::Returns(region), Event::ApplicationRecovers(region)]));
        if state.faults < self.max_faults {
            events.extend([Event::ApiFails(Api::Silent), Event::ApiFails(Api::Refuses), Event::DaemonRestarts]);
            events.push(Event::WindowOpens);
            let faults =
                [Lost, ApplicationFails, PromotedForTest, MovedByHand, RecordSet, FenceLiftedByHand, Switchover];
            events.extend((0..self.regions).flat_map(|region| faults.map(|fault| fault(region))));
        }
    }

    fn next_state(&self, state: &State, event: Event) -> Option<State> {
        let mut next = State { broken: None, ..state.clone() };
        match event {
            Event::DaemonActs => self.let_daemon_act(&mut next, Daemon::step),
            Event::RejoinEnds => self.let_daemon_act(&mut next, Daemon::finish_rejoin),
            // The daemon is quick, so no batch of writes falls between two of its steps.
            Event::TimePasses if self.is_at_rest(state) => {
                if next.world.is_served() {
                    next.daemon.outdate_acceptance();
                }
                next.world.advance();
            }
            Event::Answers(answer)
                if !state.daemon.is_auto && !state.daemon.is_moving() && !state.world.is_served() =>
            {
                next.daemon.answer = Some(answer)
            }
            Event::TimePasses | Event::Answers(_) => return None,
            Event::RunsFirstCommand => self.run_first_command(&mut next)?,
            Event::Returns(region) => next.world.sites[region].is_up = true,
            Event::ApplicationRecovers(region) => next.world.sites[region].is_application_up = true,
            Event::ApiRecovers => next.world.api = Api::Works,
            fault => {
                self.inject(&mut next, fault)?;
                next.faults += u8::from((&next.world, &next.daemon) != (&state.world, &state.daemon));
            }
        }
        if (&next.world, &next.daemon) == (&state.world, &state.daemon) {
            return None;
        }
        next.is_denial_outdated &= next.daemon.answer == Some(false);
        next.is_leaving_lost_region &=
            next.daemon.is_moving() && (event == Event::RunsFirstCommand || !event.is_by_person());
        next.have_people_acted |= event.is_by_person();
        let traffic = next.world.traffic;
        if matches!(event, Event::MovedByHand(_) | Event::RecordSet(_) | Event::FenceLiftedByHand(_)) {
            next.is_misdirected = next.world.sites[traffic].role != Role::Primary;
        }
        next.is_misdirected &= next.world.sites[traffic].role != Role::Primary;
        // Who sends clients to a primary has given up what it lacks, once they can write there.
        if !matches!(event, Event::DaemonActs | Event::RejoinEnds) && next.world.is_writable(traffic) {
            next.world.settle_on(traffic);
        }
        next.world.forget_common_batches();
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(HARM, |search, state| {
                let is_kept_from_serving = state.world.is_kept_from_serving();
                let is_known = state.daemon.knows_every_region();
                let is_excused = state.is_misdirected || !is_known || state.daemon.is_in_window;
                !is_kept_from_serving || is_excused || !search.is_at_rest(state)
            }),
            Property::<Self>::always(WINDOW, |search, state| {
                let is_excused = state.is_misdirected || !state.daemon.knows_every_region();
                let is_owed = state.daemon.is_in_window && state.world.is_kept_from_serving() && !is_excused;
                !is_owed || !search.is_at_rest(state) || state.daemon.pages_in_window(&state.world, search.omitted)
            }),
            Property::<Self>::always(DENIAL, |search, state| {
                let could_move = search.open_regions(state).next().is_some() && !state.daemon.is_in_window;
                !state.is_denial_outdated || !could_move || state.world.is_served() || !search.is_at_rest(state)
            }),
            Property::<Self>::always(ONE_PRIMARY, |search, state| {
                let world = &state.world;
                let primaries = (0..search.regions).filter(|region| world.is_writable(*region)).count();
                // A silent router does not show which side has the clients.
                let is_excused = state.have_people_acted || state.daemon.is_in_window || world.api == Api::Silent;
                primaries < 2 || !world.is_served() || is_excused || !search.is_at_rest(state)
            }),
            Property::<Self>::always(FENCE, |_, state| state.broken != Some(FENCE)),
            Property::<Self>::always(LOSS, |_, state| state.broken != Some(LOSS)),
            Property::<Self>::always(RETURN, |_, state| state.broken != Some(RETURN)),
            Property::<Self>::always(ADVICE, |_, state| state.broken != Some(ADVICE)),
            Property::<Self>::always(STUCK, |search, state| {
                !search.is_stuck(state) || search.next_state(state, Event::RunsFirstCommand).is_some()
            }),
            Property::<Self>::always(ALONE, |search, state| {
                let is_standby = |region: usize| matches!(state.world.sites[region].role, Role::StandbyOf(_));
                let is_alone = state.daemon.is_auto
                    && !state.have_people_acted
                    && !state.daemon.is_in_window
                    && state.daemon.knows_every_region();
                !is_alone || !search.open_regions(state).any(is_standby) || !search.is_stuck(state)
            }),
        ]
    }
}

#[test]
fn no_history_makes_the_decision_do_harm() {
    for regions in [2, 3] {
        let checker = Search { regions, max_faults: max_faults(), omitted: None }.checker().spawn_bfs().join();
        println!("{regions} regions, {} faults: {} states", max_faults(), checker.unique_state_count());
        let describe = |(property, path): (&str, Path<State, Event>)| {
            format!("not true that {property}:\n{:?}\n{:?}", path.clone().into_actions(), path.last_state())
        };
        let violations: Vec<String> = checker.discoveries().into_iter().map(describe).collect();
        assert!(violations.is_empty(), "{}", violations.join("\n"));
    }
}

#[test]
fn search_fails_without_a_rule() {
    for (rule, property) in [
        (Omitted::Rule2, HARM),
        (Omitted::Rule4, LOSS),
        (Omitted::Rule5, LOSS),
        (Omitted::Rule6, DENIAL),
        (Omitted::OutdatedAcceptance, RETURN),
        (Omitted::OwnStop, HARM),
        (Omitted::Rule12, ALONE),
        (Omitted::OwedFence, ONE_PRIMARY),
    ] {
        // A rejoin can only be in the way of a move to a third region.
        let regions = if rule == Omitted::Rule12 { 3 } else { 2 };
        let search = Search { regions, max_faults: 3, omitted: Some(rule) };
        let checker = search.checker().finish_when(HasDiscoveries::AnyOf([property].into())).spawn_bfs().join();
        let path = checker.discovery(property).unwrap_or_else(|| panic!("without {rule:?}, still {property}"));
        println!("without {rule:?}: {:?}", path.into_actions());
    }
}
