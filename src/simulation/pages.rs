//! The pages as a person gets them, and the commands that they recommend.

use std::rc::Rc;
use std::time::Duration;

use super::player::Player;
use super::session::Watcher;
use super::world::World;
use kernel::model::{AlertCause, AlertKey, AlertStatus, Audience, Importance, MonoTime, Notice, NoticeKind, Settings};
use kernel::{OperatorCommand, Refusal};

/// Parses a line without its `failoverd` as the command line does. Returns what it would send, or the mistake.
pub(crate) type CommandReader = fn(&str, &Settings) -> Result<Vec<OperatorCommand>, String>;

/// The verbs of advice. A page that says how to abort a slow run does not recommend that.
const VERBS: [&str; 5] = ["approve", "failover", "reprotect", "step", "switchover"];

#[derive(Debug)]
pub(super) struct Page {
    pub(super) key: AlertKey,
    pub(super) at: MonoTime,
    pub(super) notice: Rc<Notice>,
    /// The services that it is about.
    pub(super) services: Vec<usize>,
    /// The commands that it recommends, in order.
    pub(super) commands: Vec<String>,
    /// Those of them that choose a region.
    pub(super) offers: Vec<Offer>,
}

/// A sentence of a page such as "To stay in east, which loses nothing: `failoverd failover shop@east`".
#[derive(Debug)]
pub(super) struct Offer {
    pub(super) service: usize,
    pub(super) region: usize,
    /// The most that it says it loses; `None` if that is unknown.
    pub(super) cost: Option<Duration>,
    /// True if it says that something does not work in that region.
    pub(super) has_caveat: bool,
    pub(super) command: String,
}

impl Page {
    /// True if it says that the daemon cannot recommend any of its choices.
    pub(super) fn asks_to_compare(&self) -> bool {
        self.notice.subject.contains("a person must compare")
    }

    /// Returns the command that a person runs: the first, unless the page says to compare. People then know what no
    /// probe shows, which is whose writes are the customers'.
    pub(super) fn first_command(&self, world: &World<'_>) -> Option<&String> {
        let chosen = self.offers.iter().map(|own| (own.has_caveat, own.service, own.region, &own.command));
        let approvals = self.commands.iter().filter(|line| line.starts_with("approve INC-")).filter_map(|line| {
            let scenario = world.model.settings.scenario(self.notice.scenario.as_ref()?)?;
            let service = world.service_index(&scenario.service)?;
            Some((false, service, world.services[service].region(&scenario.regions.as_ref()?.to)?, line))
        });
        let cheapest = approvals.chain(chosen).min_by_key(|(has_caveat, service, region, line)| {
            let servers = world.services[*service].databases.iter().map(|own| own.servers[*region]);
            let lacks = |server| world.databases.cluster(server).acknowledged.without(&world.databases[server].log);
            let position = self.commands.iter().position(|own| own == *line);
            (*has_caveat, servers.map(|server| lacks(server).duration()).max(), position)
        });
        let first = self.commands.first()?;
        let is_choice = self.asks_to_compare() && !first.starts_with("step");
        Some(cheapest.filter(|_| is_choice).map_or(first, |(.., line)| line))
    }

    /// False for a page that only says that a run has started, has recovered, or is late for no reason that it names.
    pub(super) fn has_command_or_cause(&self) -> bool {
        !self.commands.is_empty()
            || self.notice.subject.contains("`failoverd resume`")
            || match self.notice.kind {
                NoticeKind::RunStarted | NoticeKind::RunRecovered => false,
                NoticeKind::RunOverdue => !self.notice.subject.contains("has not started (failoverd"),
                _ => true,
            }
    }
}

fn offers(world: &World<'_>, text: &str) -> Vec<Offer> {
    let offer = |sentence: &str| {
        let sentence = sentence.strip_prefix("stay in ").or_else(|| sentence.strip_prefix("run in "))?;
        let (terms, command) = sentence.split_once(": `failoverd ")?;
        let command = command.split('`').next()?;
        let service = world.service_index(&command.split([' ', '@']).nth(1)?.into())?;
        let region = world.services[service].region(&terms.split([' ', ',']).next()?.into())?;
        let spans = terms.split("up to ").skip(1).map(|rest| read_span(rest.split(" so far").next()?));
        let spans: Option<Vec<Duration>> = if terms.contains("unknown amount") { None } else { spans.collect() };
        let cost = spans.map(|spans| spans.into_iter().max().unwrap_or_default());
        Some(Offer { service, region, cost, has_caveat: terms.contains(" although "), command: command.to_owned() })
    };
    text.split(". To ").skip(1).filter_map(offer).collect()
}

/// Reads a time as pages write it, such as `2 min 52 s`.
fn read_span(text: &str) -> Option<Duration> {
    let words: Vec<&str> = text.split(' ').collect();
    let part = |part: &[&str]| {
        let seconds = match *part.get(1)? {
            "ms" => 0.001,
            "s" => 1.0,
            "min" => 60.0,
            "h" => 3_600.0,
            _ => return None,
        };
        Duration::try_from_secs_f64(part[0].parse::<f64>().ok()? * seconds).ok()
    };
    words.chunks(2).map(part).sum()
}

#[derive(Clone, Default)]
pub(super) struct Pager {
    /// Every notice, also those that page nobody.
    pub(super) notices: Vec<Rc<Notice>>,
    /// The newest page for each service of each alert that no notice has resolved.
    pub(super) unresolved: Vec<Rc<Page>>,
}

impl Pager {
    /// Returns the page, if the notice is one.
    pub(super) fn receive(&mut self, world: &World<'_>, notice: &Notice) -> Option<Rc<Page>> {
        let (alert, notice) = (notice.alert(), Rc::new(notice.clone()));
        self.notices.push(Rc::clone(&notice));
        if !notice.is_for(Audience::Internal) {
            return None;
        }
        if alert.status == AlertStatus::Resolved {
            self.unresolved.retain(|page| page.key != alert.key);
        }
        if notice.importance != Importance::Page || alert.status != AlertStatus::Firing {
            return None;
        }
        let lines = notice.subject.lines().chain(notice.body.lines().filter(|line| !is_history(line)));
        let is_advice = |line: &&str| line.split_once(' ').is_some_and(|(verb, _)| VERBS.contains(&verb));
        let commands = lines.flat_map(command_lines).filter(is_advice).map(str::to_owned).collect();
        let (services, offers) = (subjects(world, &notice), offers(world, &notice.subject));
        let page = Rc::new(Page { key: alert.key, at: world.now, services, commands, offers, notice });
        self.unresolved
            .retain(|old| old.key != page.key || old.services.iter().any(|own| !page.services.contains(own)));
        self.unresolved.push(Rc::clone(&page));
        Some(page)
    }

    /// Resolves the alerts whose cause has ended, as the daemon does. Those about single events last for a day.
    pub(super) fn resolve_ended(&mut self, player: &Player<'_>) {
        if self.unresolved.iter().all(|page| page.key.cause == AlertCause::Event) {
            return;
        }
        let open = player.engine().open_alerts(player.now());
        self.unresolved.retain(|page| match page.key.cause {
            AlertCause::Event => true,
            AlertCause::Protection => player.is_announced(&page.key),
            _ => open.contains(&page.key),
        });
    }
}

/// A notice that names no service is about all of them.
fn subjects(world: &World<'_>, notice: &Notice) -> Vec<usize> {
    let scenario = notice.scenario.as_ref().and_then(|scenario| world.model.settings.scenario(scenario));
    let words = || notice.subject.split(|c: char| !c.is_alphanumeric() && !"-_".contains(c));
    let is_named = |index: &usize| {
        let name = &world.services[*index].name;
        scenario.is_some_and(|scenario| scenario.service == *name) || words().any(|word| word == name.as_str())
    };
    let named: Vec<usize> = (0..world.services.len()).filter(is_named).collect();
    if named.is_empty() || words().any(|word| word == "services") { (0..world.services.len()).collect() } else { named }
}

/// True for a line of an incident's timeline, which begins with the time of day.
fn is_history(line: &str) -> bool {
    matches!(line.as_bytes(), [b'0'..=b'2', _, b':', _, _, b':', ..])
}

/// Returns the commands in a text, without their `failoverd`. A bare verb is only the name of a command.
pub(super) fn command_lines(text: &str) -> impl Iterator<Item = &str> {
    let lines =
        text.split("failoverd ").skip(1).filter_map(|rest| rest.split(['`', ')', ',', ';']).next()?.split(". ").next());
    lines.map(|line| line.trim_end_matches('.')).filter(|line| line.contains(' '))
}

/// True if the refusal says to wait for a call or a run.
pub(super) fn is_temporary(refusal: &Refusal) -> bool {
    refusal.code == Refusal::CALL_IN_FLIGHT || refusal.message.contains("Repeat the command")
}

/// Has as many people issue the commands as a move needs. Returns a refusal if none was accepted.
pub(super) fn obey(
    player: &mut Player<'_>,
    commands: &[OperatorCommand],
    watcher: &mut dyn Watcher,
) -> Result<(), Refusal> {
    let people = player.engine().settings().scenarios.iter().map(|scenario| scenario.approvals).max().unwrap_or(1);
    let mut replies = Vec::new();
    for command in commands {
        for person in 1..=people {
            let reply = player.command(&format!("on-call-{person}"), command, watcher);
            let may_need_another = reply.as_ref().is_ok_and(|answer| answer.run.is_none());
            // The command line repeats it then, whatever the first approver was told.
            if reply.as_ref().is_err_and(|refusal| refusal.code == Refusal::CALL_IN_FLIGHT) {
                return reply.map(drop);
            }
            replies.push(reply.map(drop));
            if !may_need_another {
                break;
            }
        }
    }
    replies.into_iter().reduce(Result::or).unwrap_or(Ok(()))
}
