//! A person who knows whether customers are served, and what the pages say.

use std::collections::BTreeMap;
use std::time::Duration;

use super::pages::{Page, Pager};
use super::script::{Action, Temper};
use super::world::World;
use kernel::model::{AlertCause, MonoTime};
use kernel::report::view::{PlacementView, StandbyState, StandbyView, StatusView};

/// The time to read a page.
const READING: Duration = Duration::from_secs(3);
/// The time to see whether a command has helped.
const PATIENCE: Duration = Duration::from_secs(10);
/// The time after an event, and after a chore, until the person reads the status again.
const STATUS_INTERVAL: Duration = Duration::from_secs(40);
/// Maximum number of tries of one command for one page, between two events.
const MAX_TRIES: u32 = 3;

#[derive(Clone, Copy, Default)]
struct Tries {
    count: u32,
    last: MonoTime,
}

#[derive(Clone)]
pub(super) struct OnCall {
    temper: Temper,
    tries: BTreeMap<String, Tries>,
    denied: Vec<String>,
    last_event: MonoTime,
    is_all_repaired: bool,
}

impl OnCall {
    pub(super) fn new(temper: Temper) -> Self {
        Self { temper, tries: BTreeMap::new(), denied: Vec::new(), last_event: MonoTime::ZERO, is_all_repaired: false }
    }

    pub(super) fn note_event(&mut self, now: MonoTime, action: &Action) {
        self.is_all_repaired = matches!(action, Action::Repair);
        self.tries.clear();
        self.last_event = now;
    }

    pub(super) fn is_present(&self) -> bool {
        self.temper != Temper::Away || self.is_all_repaired
    }

    /// A try that is told to wait for a run does not count.
    pub(super) fn note_busy(&mut self, line: &str) {
        if let Some(tries) = self.tries.get_mut(line) {
            tries.count -= 1;
        }
    }

    /// A command that was accepted is repeated only for a new page.
    pub(super) fn note_accepted(&mut self, line: &str) {
        if let Some(tries) = self.tries.get_mut(line) {
            tries.count = tries.count.max(MAX_TRIES);
        }
    }

    /// Returns the command to run now, from the newest page that calls for one.
    pub(super) fn next_command(
        &mut self,
        world: &World<'_>,
        pager: &Pager,
        status: Option<&StatusView>,
    ) -> Option<String> {
        if !self.is_present() {
            return None;
        }
        let read = pager.unresolved.iter().filter(|page| world.now >= page.at + READING);
        let answers = read.filter_map(|page| Some((page.at, self.answer(world, page)?)));
        let status = status.filter(|_| world.now >= self.last_event + STATUS_INTERVAL);
        let chores = status
            .into_iter()
            .flat_map(|status| chores(world, status, self.is_all_repaired))
            .map(|line| (MonoTime::ZERO, line));
        let answers = answers.chain(chores).filter_map(|(at, line)| {
            let Tries { count, last } = self.tries.get(&line).copied().unwrap_or_default();
            // One reprotect may take only one of several regions.
            let is_due_again = at > last || (line.starts_with("reprotect") && world.now > last + STATUS_INTERVAL);
            ((count < MAX_TRIES || (is_due_again && count < MAX_TRIES * 2)) && world.now >= last + PATIENCE)
                .then_some((at, line))
        });
        let (_, line) = answers.max()?;
        let tries = self.tries.entry(line.clone()).or_default();
        *tries = Tries { count: tries.count + 1, last: world.now };
        self.denied.extend(line.strip_prefix("deny ").map(str::to_owned));
        Some(line)
    }

    /// Returns the page's first command. For a service that works, it is the first that does not move it.
    fn answer(&self, world: &World<'_>, page: &Page) -> Option<String> {
        let line = page.first_command(world)?;
        let request = line.strip_prefix("approve ").and_then(|rest| rest.split(' ').next());
        let is_denied = request.is_some_and(|request| self.denied.iter().any(|denied| denied == request));
        let mut concerned = page.services.iter().flat_map(|service| world.unit(*service));
        if !concerned.all(|service| world.is_served(&world.services[service])) {
            // A denial is taken back on a fresh page, and not on one about an earlier event.
            let is_outdated = page.at < self.last_event && (is_denied || page.key.cause == AlertCause::Event);
            return (!is_outdated).then(|| line.clone());
        }
        if let Some(request) = request {
            let denies = self.temper == Temper::Denies && page.key.cause == AlertCause::Question && !is_denied;
            return denies.then(|| format!("deny {request}"));
        }
        let is_upkeep = |other: &&String| {
            // A page that must move the service to where it serves offers `reprotect` as the way to stay elsewhere.
            let keeps_other_side = page.commands.iter().any(|choice| stays(world, choice));
            stays(world, other)
                || (other.starts_with("reprotect") && !keeps_other_side)
                || (*other == line && line.starts_with("step"))
        };
        if knows_of_test(world) { None } else { page.commands.iter().find(is_upkeep).cloned() }
    }
}

/// A test is left alone while customers are served, unless some of them write to its copy.
fn knows_of_test(world: &World<'_>) -> bool {
    let has_customers = |service| {
        let mut used = world.entry(service).into_iter().flat_map(|region| world.used_servers(service, region));
        used.any(|server| world.databases[server].has_testers)
    };
    world.databases.servers.iter().any(|server| server.has_testers) && !world.services.iter().any(has_customers)
}

/// Returns the reprotects that the status asks for. They page nobody.
fn chores(world: &World<'_>, status: &StatusView, is_all_repaired: bool) -> Vec<String> {
    let is_waiting = |placement: &&PlacementView| {
        let needs_command = |standby: &StandbyView| {
            standby.state == StandbyState::NeedsReprotect
                || (is_all_repaired && standby.state == StandbyState::NotReplicating)
        };
        let service = world.service_index(&placement.service).map(|index| &world.services[index]);
        placement.standbys.iter().any(needs_command)
            && placement.conflict.is_none()
            && status.active_runs().is_empty()
            && service.is_some_and(|service| {
                world.is_served(service) && world.primary(service) == service.region(&placement.active)
            })
            && !knows_of_test(world)
    };
    status.placements.iter().filter(is_waiting).map(|placement| format!("reprotect {}", placement.service)).collect()
}

/// True if the command chooses the region that serves.
fn stays(world: &World<'_>, line: &str) -> bool {
    let Some((service, region)) = line.split(' ').find_map(|word| word.split_once('@')) else { return false };
    let service = world.service_index(&service.into()).map(|index| &world.services[index]);
    service.is_some_and(|service| world.primary(service) == service.region(&region.into()))
}
