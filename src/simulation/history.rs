//! A player whom a referee watches, second by second.

use std::time::Duration;

use super::pages::{CommandReader, is_temporary, obey};
use super::player::Player;
use super::referee::{Referee, TICK};
use super::rules::Finding;
use super::trace::Kind;
use kernel::Refusal;

pub(super) struct History<'a> {
    pub(super) player: Player<'a>,
    pub(super) referee: Option<Referee>,
    /// The time since the start at which the referee judges next.
    next_tick: Duration,
}

impl<'a> History<'a> {
    pub(super) fn unjudged(player: Player<'a>) -> Self {
        Self { player, referee: None, next_tick: Duration::ZERO }
    }

    pub(super) fn judged(mut player: Player<'a>, read_command: CommandReader) -> Self {
        player.announce_protection();
        player.run_warm_up();
        Self { referee: Some(Referee::new(&player, read_command)), player, next_tick: Duration::ZERO }
    }

    /// See [`Player::branch`].
    #[cfg(test)]
    pub(super) fn branch(&self) -> Option<Self> {
        Some(Self { player: self.player.branch()?, referee: self.referee.clone(), next_tick: self.next_tick })
    }

    /// Returns the first finding of each kind, in order.
    pub(super) fn findings(&self) -> &[Finding] {
        self.referee.as_ref().map_or(&[], |referee| &referee.findings)
    }

    /// Runs until this time after the start.
    pub(super) fn run_until(&mut self, end: Duration) {
        let (player, Some(referee)) = (&mut self.player, &mut self.referee) else { return self.player.run_until(end) };
        while self.next_tick <= end && !player.is_cut_short() {
            player.run(player.origin + self.next_tick, referee);
            referee.judge(player);
            answer_pages(player, referee);
            self.next_tick += TICK;
        }
        player.run(player.origin + end, referee);
    }

    /// True if there is no point in going on.
    pub(super) fn is_over(&self) -> bool {
        !self.findings().is_empty() || self.player.is_cut_short()
    }

    /// Runs until the script is over and the daemon has had its time, or until a rule is broken.
    pub(super) fn run_until_steady(&mut self) {
        self.run_until_steady_before(Duration::MAX);
    }

    /// The same, but it stops before `limit`.
    pub(super) fn run_until_steady_before(&mut self, limit: Duration) {
        while !self.is_over() && self.next_tick < limit {
            self.run_until(self.next_tick);
            if self.player.is_script_over() && self.referee.as_ref().is_none_or(|own| own.is_steady(&self.player)) {
                return;
            }
        }
    }
}

fn answer_pages(player: &mut Player<'_>, referee: &mut Referee) {
    if referee.expects_no_help() || player.daemons.is_absent() {
        return;
    }
    let Some(line) = referee
        .on_call
        .as_mut()
        .and_then(|person| person.next_command(&player.world, &referee.pager, player.shown.as_deref()))
    else {
        return;
    };
    let Some(mut reply) = run_line(player, referee, &line) else { return };
    // The loss has grown since the page, and the refusal says how to accept it.
    if reply.as_ref().is_err_and(|refusal| refusal.message.starts_with("would lose")) && !line.contains("--allow") {
        reply = run_line(player, referee, &format!("{line} --allow-data-loss 1h")).unwrap_or(reply);
    }
    let Some(person) = &mut referee.on_call else { return };
    let Err(refusal) = reply else { return person.note_accepted(&line) };
    if is_temporary(&refusal) {
        person.note_busy(&line);
    }
}

/// Returns `None` for a line that cannot be read, which the rule on advice reports.
fn run_line(player: &mut Player<'_>, referee: &mut Referee, line: &str) -> Option<Result<(), Refusal>> {
    let commands = (referee.read_command)(line, player.engine().settings()).ok()?;
    let now = player.now().wall;
    player.world.trace.push(now, Kind::Reply, format!("on-call runs `failoverd {line}`"));
    let reply = obey(player, &commands, referee);
    if let Err(refusal) = &reply {
        player.world.trace.push(now, Kind::Reply, format!("refused: {refusal}"));
    }
    Some(reply)
}
