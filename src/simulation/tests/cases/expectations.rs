//! What cases expect, and the commands whose acceptance they expect.

use std::assert_matches;

use super::*;

impl Case {
    #[track_caller]
    pub(super) fn expect(&mut self, seconds: u64, is_met: impl Fn(&Self) -> bool) {
        assert!(self.run_until(seconds, is_met), "not within {seconds} s:\n{}", self.trace());
        assert!(self.violation().is_none(), "a rule is broken:\n{}", self.trace());
    }

    #[track_caller]
    pub(super) fn expect_protected(&mut self, region: usize) {
        self.expect(90, |case| case.traffic(SHOP) == region && case.is_protected());
    }

    #[track_caller]
    pub(super) fn expect_unfenced(&mut self, seconds: u64, region: usize) {
        assert!(!self.run_until(seconds, |case| !case.is_writable(SHOP, region)), "{}", self.trace());
    }

    #[track_caller]
    pub(super) fn expect_no_run(&mut self, seconds: u64) {
        self.run_for(seconds);
        assert_eq!(self.ledger().runs.values().count(), 0, "{}", self.trace());
    }

    /// Expects that the first run starts after this many seconds, within the time of the detection.
    #[track_caller]
    pub(super) fn expect_start_after(&mut self, seconds: u64) {
        self.expect_no_run(seconds - 1);
        self.expect(8, |case| case.ledger().runs.values().count() == 1);
    }

    #[track_caller]
    pub(super) fn expect_moved(&mut self, seconds: u64) {
        self.expect(seconds, |case| case.serves(SHOP, B));
    }

    /// Loses a region, and waits until the failover to another has ended.
    #[track_caller]
    pub(super) fn fail_over(&mut self, from: usize, to: usize) {
        self.lose(from);
        self.expect(40, |case| case.traffic(SHOP) == to && case.ledger().open_incidents().next().is_none());
    }

    #[track_caller]
    fn expect_accepted(&mut self, command: Option<Command>) {
        let result = command.map(|command| self.command(command));
        assert_matches!(result, Some(Ok(_)), "{result:?}\n{}", self.trace());
    }

    #[track_caller]
    pub(super) fn approve(&mut self) {
        self.expect_accepted(Some(Command::Approve {
            incident: self.incident(),
            plan_hash: None,
            epoch: None,
            allow_data_loss: None,
        }));
    }

    #[track_caller]
    pub(super) fn deny(&mut self) {
        self.expect_accepted(Some(Command::Deny { incident: self.incident() }));
    }

    /// Returns the commands of the newest page that has any.
    pub(super) fn newest_advice(&self) -> Vec<Command> {
        let pages = self.notices().iter().rev().filter(|notice| notice.importance == Importance::Page);
        pages.map(|page| self.commands_in(&page.subject)).find(|commands| !commands.is_empty()).unwrap_or_default()
    }

    #[track_caller]
    pub(super) fn obey_page(&mut self) {
        self.expect_accepted(self.newest_advice().into_iter().next());
    }

    /// Waits for a notice that contains `text`, and carries out the first command after it.
    #[track_caller]
    pub(super) fn follow_advice(&mut self, text: &str) {
        self.expect(60, |case| case.has_notice(text));
        let mut notices = self.notices().iter().rev().filter(|notice| !is_announcement(notice));
        let advice = notices.find_map(|notice| Some(notice.subject.split_once(text)?.1));
        self.expect_accepted(self.commands_in(advice.expect("a notice")).into_iter().next());
    }
}
