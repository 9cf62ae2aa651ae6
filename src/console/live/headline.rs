//! The one sentence at the top, what is wrong with the daemon itself, and why it does not act.

use std::collections::BTreeSet;

use super::{Line, Scene, Tone, common, service, services, whole};
use kernel::model::{Decision, Health, HoldReason, Truth, said};
use kernel::report::view::ScenarioView;

impl Scene<'_> {
    /// The scenarios whose service is down where it runs: the side that a failover has left does not count.
    pub(super) fn down(&self) -> Vec<&ScenarioView> {
        let left: BTreeSet<_> = self.status.moved.iter().map(|moved| &moved.scenario).collect();
        let is_other = |scenario: &ScenarioView| match &scenario.decision {
            Some(Decision::Hold(HoldReason::RunActive { .. })) => false,
            Some(Decision::Hold(HoldReason::AlreadyRun { left: true, .. })) => true,
            Some(Decision::Hold(HoldReason::AlreadyRun { .. })) => left.contains(&scenario.name),
            Some(Decision::Hold(HoldReason::ExplainedBy { scenario, .. })) => left.contains(scenario),
            _ => false,
        };
        self.scenarios().filter(|scenario| scenario.incident.is_some() && !is_other(scenario)).collect()
    }

    pub(super) fn headline(&self) -> (Tone, String) {
        let down = self.down();
        if let Some(start) = down.iter().filter_map(|scenario| scenario.outage_start).min() {
            let since = format!("DOWN since {} ({})", self.clock(start), whole(self.now.since(start)));
            let who = services(down.iter().map(|scenario| service(scenario)));
            let is_one = common(down.iter().map(|scenario| Some(service(scenario)))).is_some();
            let text = match (common(down.iter().map(|scenario| scenario.region.as_ref())), is_one) {
                (Some(region), true) => format!("{who} is {since} in {region}."),
                (Some(region), false) => format!("{region} is {since}: {who}."),
                (None, true) => format!("{who} is {since}."),
                (None, false) => format!("{who} are {since}."),
            };
            return (Tone::Bad, text + &self.moved());
        }
        if let Some(declared) = self.status.declared.iter().find(|declared| self.shows(Some(&declared.incident))) {
            return (
                Tone::Bad,
                format!("{} since {}: {}", declared.severity, self.clock(declared.since), declared.what),
            );
        }
        let (tone, text) = self.without_outage();
        (if self.is_stale() { Tone::Warn } else { tone }, format!("{} {text}", self.moved()).trim().to_owned())
    }

    fn without_outage(&self) -> (Tone, String) {
        // A member that follows, or has no leader, may see an outage that is no incident yet.
        let unclear = self.scenarios().filter(|scenario| scenario.incident.is_none() && scenario.truth != Truth::False);
        let unclear: Vec<&str> = unclear.map(service).collect();
        if !unclear.is_empty() {
            return (Tone::Warn, format!("The state of {} is not known.", services(unclear)));
        }
        if self.scenarios().any(|scenario| scenario.incident.is_some()) {
            return (Tone::Warn, "The former primary is still down.".into());
        }
        if let Some(id) = self.only {
            return match self.snapshot.incident(id).map(|incident| incident.closed) {
                Some(Some(at)) => (Tone::Plain, format!("{id} ended at {}.", self.clock(at))),
                Some(None) => (Tone::Warn, format!("{id} is open.")),
                None => (Tone::Warn, "This incident is not known here.".into()),
            };
        }
        let unwell = self.status.probes.iter().filter(|probe| probe.health != Health::Up).count();
        let all: BTreeSet<&str> = self.scenarios().map(service).collect();
        match (all.len(), unwell) {
            (0, _) => (Tone::Warn, "No service is watched: the configuration has no scenario.".into()),
            (1, 0) => (Tone::Good, format!("{} is up.", services(all))),
            (many, 0) => (Tone::Good, format!("All {many} services are up.")),
            _ => (Tone::Warn, format!("No service is down. Probes that are not up: {unwell}.")),
        }
    }

    /// A sentence with a blank before it, or nothing.
    fn moved(&self) -> String {
        let shown: BTreeSet<&str> = self.scenarios().map(service).collect();
        let moved: Vec<_> = self.status.moved.iter().filter(|moved| shown.contains(moved.service.as_str())).collect();
        let Some(since) = moved.iter().map(|moved| moved.since).max() else { return String::new() };
        let region =
            common(moved.iter().map(|moved| moved.region.as_ref())).map_or("the backup", |region| region.as_str());
        let (who, run) =
            (services(moved.iter().map(|moved| moved.service.as_str())), if moved.len() == 1 { "runs" } else { "run" });
        format!(" {who} {run} in {region} since the failover of {}.", self.clock(since))
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let status = self.status;
        let of_daemon = [
            self.is_stale().then(|| format!("No news from the daemon for {}.", whole(self.now.since(status.at)))),
            (!self.has_leader()).then(|| "No member leads: nothing is decided. Run failoverd members.".to_owned()),
            status.in_doubt.as_ref().map(|what| format!("Nothing new is started: {what}.")),
            status.isolated.then(|| format!("This daemon may be isolated: {} do not answer.", status.tellers())),
            status.paused_by.as_ref().map(|by| format!("Paused by {by}: no run and no step is started.")),
        ];
        let two = self.scenarios().filter_map(|scenario| scenario.two_primaries.as_ref());
        let two = two
            .map(|(one, other)| format!("TWO PRIMARIES: {one} and {other} both take writes. Fence one of them now."));
        of_daemon.into_iter().flatten().chain(two).collect()
    }

    /// Only the guards that block, each with what clears it.
    pub(super) fn blocked(&self) -> Vec<Line> {
        let line = |scenario: &ScenarioView| {
            let why = match scenario.decision.as_ref()? {
                Decision::Act | Decision::AskApproval { .. } | Decision::Hold(HoldReason::RunActive { .. }) => {
                    return None;
                }
                Decision::Alert => "the mode is alert-only. To allow a failover: `failoverd mode approve`".to_owned(),
                Decision::Hold(reason) => {
                    let failing = scenario.guards.iter().filter(|guard| !guard.passes && guard.name != "leads");
                    let mut all: Vec<String> = failing
                        .map(|guard| match guard.until {
                            Some(at) => format!("{} ({} left)", guard.detail, said::span(at.since(self.now))),
                            None => guard.detail.clone(),
                        })
                        .collect();
                    if all.is_empty() {
                        all.push(reason.to_string());
                    }
                    let remedy = scenario.remedy().map(|remedy| format!(". {remedy}"));
                    all.join("; ") + &remedy.unwrap_or_default()
                }
            };
            Some(Line {
                incident: scenario.incident.clone(),
                ..Line::new(Tone::Plain, format!("{}: {why}.", scenario.name))
            })
        };
        self.down().into_iter().filter_map(line).collect()
    }
}
