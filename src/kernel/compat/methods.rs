//! Former names of methods.

#[doc(hidden)]
impl crate::journal::anchor::Anchor {
    #[deprecated = "use `parse_all`"]
    pub fn read(text: &str) -> Result<Vec<Self>, usize> {
        Self::parse_all(text)
    }
}

#[doc(hidden)]
impl crate::detect::voting::ballot::BallotValidator {
    #[deprecated = "use `reconfigure`"]
    pub fn adjust(&mut self, domain: crate::model::ids::FailureDomain, timeout: std::time::Duration) {
        self.reconfigure(domain, timeout);
    }
    #[deprecated = "use `record_request`"]
    pub fn ask(&mut self, now: crate::model::time::MonoTime, nonce: crate::model::ids::Nonce) {
        self.record_request(now, nonce);
    }
    #[deprecated = "use `validate`"]
    pub fn judge(
        &mut self,
        now: crate::model::time::MonoTime,
        ballot: &crate::model::detection::ballot::Ballot,
        settings: &crate::model::settings::Settings,
    ) -> Result<crate::detect::voting::ballot::AcceptedBallot, crate::detect::voting::ballot::BallotRejection> {
        self.validate(now, ballot, settings)
    }
}

#[doc(hidden)]
impl crate::engine::Engine {
    #[deprecated = "use `initial_checkpoint`"]
    pub fn beginning(
        &self,
        now: crate::model::time::Now,
        version: &str,
    ) -> crate::engine::recording::checkpoint::Checkpoint {
        self.initial_checkpoint(now, version)
    }
    #[deprecated = "use `probe_index`"]
    pub fn place(&self, probe: &crate::model::ids::ProbeName) -> Option<usize> {
        self.probe_index(probe)
    }
    #[deprecated = "use `is_busy`"]
    pub fn is_occupied(&self) -> bool {
        self.is_busy()
    }
    #[deprecated = "use `awaits_second_approver`"]
    pub fn waits_for_second(&self, now: crate::model::time::Now) -> bool {
        self.awaits_second_approver(now)
    }
    #[deprecated = "use `report_data`"]
    pub fn known(
        &self,
        id: &crate::model::ids::IncidentId,
    ) -> Option<crate::report::incident_context::IncidentContext> {
        self.report_data(id)
    }
    #[deprecated = "use `from_ledger`"]
    pub fn of(
        settings: crate::model::settings::Settings,
        ledger: crate::journal::state::ledger::Ledger,
        last: Option<crate::model::time::WallTime>,
        now: crate::model::time::Now,
    ) -> Self {
        Self::from_ledger(settings, ledger, last, now)
    }
    #[deprecated = "use `ingest`"]
    pub fn take_in(&mut self, now: crate::model::time::Now, event: crate::event::Event) {
        self.ingest(now, event);
    }
}

#[doc(hidden)]
impl crate::engine::recording::codec::Writer {
    #[deprecated = "use `ingested_input`"]
    pub fn taken_in(
        &mut self,
        now: crate::model::time::Now,
        event: &crate::event::Event,
        probe_index: impl Fn(&crate::model::ids::ProbeName) -> Option<usize>,
    ) {
        self.ingested_input(now, event, probe_index);
    }
    #[deprecated = "use `buffered_len`"]
    pub fn waiting(&self) -> usize {
        self.buffered_len()
    }
}

#[doc(hidden)]
impl crate::journal::cluster::lease::Lease {
    #[deprecated = "use `on_lost`"]
    pub fn lost(&mut self) {
        self.on_lost();
    }
    #[deprecated = "use `on_renewed`"]
    pub fn renewed(&mut self, term: crate::model::ids::Term, sent: crate::model::time::MonoTime) {
        self.on_renewed(term, sent);
    }
    #[deprecated = "use `on_acquired`"]
    pub fn taken(&mut self, term: crate::model::ids::Term, sent: crate::model::time::MonoTime) {
        self.on_acquired(term, sent);
    }
}

#[doc(hidden)]
impl crate::journal::cluster::peers::Peers {
    #[deprecated = "use `retain`"]
    pub fn only(&mut self, keep: impl Fn(&crate::model::ids::VantageId) -> bool) {
        self.retain(keep);
    }
    #[deprecated = "use `all_aware`"]
    pub fn all_know(&self) -> bool {
        self.all_aware()
    }
    #[deprecated = "use `responding`"]
    pub fn answering(
        &self,
    ) -> impl Iterator<Item = (&crate::model::ids::VantageId, &crate::journal::cluster::peers::PeerStatus)> {
        self.responding()
    }
    #[deprecated = "use `standalone_peer`"]
    pub fn apart(&self) -> Option<&crate::model::ids::VantageId> {
        self.standalone_peer()
    }
    #[deprecated = "use `all_polled_since`"]
    pub fn are_asked_since(&self, since: crate::model::time::MonoTime) -> bool {
        self.all_polled_since(since)
    }
    #[deprecated = "use `on_copied`"]
    pub fn copied(&mut self, records: u64, new: &[crate::model::record::Record]) {
        self.on_copied(records, new);
    }
    #[deprecated = "use `record_response`"]
    pub fn heard(
        &mut self,
        name: &crate::model::ids::VantageId,
        argument2: (crate::model::time::MonoTime, crate::model::time::MonoTime),
        status: Option<crate::journal::cluster::peers::PeerStatus>,
    ) {
        self.record_response(name, argument2, status);
    }
    #[deprecated = "use `clock_skew`"]
    pub fn wrong_clock(&self, name: &crate::model::ids::VantageId, now: crate::model::time::Now) -> Option<String> {
        self.clock_skew(name, now)
    }
    #[deprecated = "use `yield_reason`"]
    pub fn yields(&self, now: crate::model::time::Now) -> Option<String> {
        self.yield_reason(now)
    }
}

#[doc(hidden)]
impl crate::journal::evidence::Quantiles {
    #[deprecated = "use `from_samples`"]
    pub fn of(times: &[std::time::Duration]) -> Option<Self> {
        Self::from_samples(times)
    }
}

#[doc(hidden)]
impl crate::journal::state::grants::Grants {
    #[deprecated = "use `needs_second_format`"]
    pub fn is_of_second_format(&self, entry: &crate::model::record::Entry) -> bool {
        self.needs_second_format(entry)
    }
}

#[doc(hidden)]
impl crate::journal::state::ledger::Ledger {
    #[deprecated = "use `is_epoch_current`"]
    pub fn is_next_of(&self, service: &crate::model::ids::ServiceName, epoch: crate::model::ids::Epoch) -> bool {
        self.is_epoch_current(service, epoch)
    }
    #[deprecated = "use `measured_p95`"]
    pub fn measured(
        &self,
        plan: &crate::model::ids::PlanName,
        step: &crate::model::ids::StepName,
        kind: &crate::model::ids::ActionKind,
    ) -> Option<std::time::Duration> {
        self.measured_p95(plan, step, kind)
    }
}

#[doc(hidden)]
impl crate::journal::state::outcome::Outcomes {
    #[deprecated = "use `for_plan`"]
    pub fn of_plan(
        &self,
        plan: &crate::model::ids::PlanName,
    ) -> impl DoubleEndedIterator<Item = (&crate::model::ids::RunId, &crate::journal::state::outcome::Outcome)> {
        self.for_plan(plan)
    }
}

#[doc(hidden)]
impl crate::journal::state::run::RunLedger {
    #[deprecated = "use `service_restored_at`"]
    pub fn brought_back(&self) -> Option<crate::model::time::WallTime> {
        self.service_restored_at()
    }
    #[deprecated = "use `has_changes`"]
    pub fn changed(&self) -> bool {
        self.has_changes()
    }
}

#[doc(hidden)]
impl crate::journal::state::run::StepLedger {
    #[deprecated = "use `is_finished`"]
    pub fn is_over(&self) -> bool {
        self.is_finished()
    }
}

#[doc(hidden)]
impl crate::model::detection::condition::Condition {
    #[deprecated = "use `down_probes`"]
    pub fn wanted_down(&self) -> Vec<crate::model::ids::ProbeName> {
        self.down_probes()
    }
}

#[doc(hidden)]
impl crate::model::detection::extent::Extent {
    #[deprecated = "use `merge`"]
    pub fn with(self, previous: &Self) -> Self {
        self.merge(previous)
    }
}

#[doc(hidden)]
impl crate::model::detection::facts::Follower {
    #[deprecated = "use `is_same_replica`"]
    pub fn is(&self, other: &Self) -> bool {
        self.is_same_replica(other)
    }
}

#[doc(hidden)]
impl crate::model::detection::health::Observation {
    #[deprecated = "use `reclassify`"]
    pub fn meaning(
        self,
        causes: &std::collections::BTreeMap<crate::model::CauseKind, crate::model::detection::health::Meaning>,
    ) -> Self {
        self.reclassify(causes)
    }
}

#[doc(hidden)]
impl crate::model::detection::histogram::Bucket {
    #[deprecated = "use `from_index`"]
    pub fn at(index: usize) -> Option<Self> {
        Self::from_index(index)
    }
    #[deprecated = "use `from_duration`"]
    pub fn of(duration: std::time::Duration) -> Self {
        Self::from_duration(duration)
    }
    #[deprecated = "use `index`"]
    pub fn place(self) -> usize {
        self.index()
    }
}

#[doc(hidden)]
impl crate::model::detection::window::WindowSettings {
    #[deprecated = "use `time_to_breach`"]
    pub fn crossed_after(&self) -> std::time::Duration {
        self.time_to_breach()
    }
    #[deprecated = "use `retention`"]
    pub fn forgotten_after(&self) -> std::time::Duration {
        self.retention()
    }
    #[deprecated = "use `required_samples`"]
    pub fn needed(&self) -> f64 {
        self.required_samples()
    }
    #[deprecated = "use `shortest_window`"]
    pub fn shortest(&self) -> std::time::Duration {
        self.shortest_window()
    }
}

#[doc(hidden)]
impl crate::model::execution::plan::Plan {
    #[deprecated = "use `parse_arguments`"]
    pub fn read(
        &self,
        raw: &crate::model::execution::parameter::Arguments,
    ) -> Result<crate::model::execution::parameter::Arguments, String> {
        Ok(self.parse_arguments(raw)?)
    }
    #[deprecated = "use `bind`"]
    pub fn with(&self, arguments: &crate::model::execution::parameter::Arguments) -> Result<Self, String> {
        Ok(self.bind(arguments)?)
    }
}

#[doc(hidden)]
impl crate::model::execution::readiness::Finding {
    #[deprecated = "use `from_problem`"]
    pub fn judged(
        subject: impl Into<String>,
        aspect: crate::model::execution::readiness::Aspect,
        problem: Option<String>,
    ) -> Self {
        Self::from_problem(subject, aspect, problem)
    }
    #[deprecated = "use `with_measurement`"]
    pub fn measuring(self, key: &str, value: impl std::fmt::Display) -> Self {
        self.with_measurement(key, value)
    }
    #[deprecated = "use `from_observed`"]
    pub fn observed(subject: &str, observed: crate::model::execution::step::Observed) -> Self {
        Self::from_observed(subject, observed)
    }
}

#[doc(hidden)]
impl crate::model::execution::readiness::PlanReadiness {
    #[deprecated = "use `deferred_count`"]
    pub fn later(&self) -> usize {
        self.deferred_count()
    }
}

#[doc(hidden)]
impl crate::model::execution::reference::Reference {
    #[deprecated = "use `find_all`"]
    pub fn all_in(value: &serde_json::Value) -> Vec<(String, Self)> {
        Self::find_all(value)
    }
    #[deprecated = "use `from_value`"]
    pub fn of(value: &serde_json::Value) -> Option<Self> {
        Self::from_value(value)
    }
}

#[doc(hidden)]
impl crate::model::execution::schedule::BlackoutWindow {
    #[deprecated = "use `contains`"]
    pub fn holds(&self, at: &jiff::Zoned) -> bool {
        self.contains(at)
    }
}

#[doc(hidden)]
impl crate::model::execution::terms::Terms {
    #[deprecated = "use `is_default`"]
    pub fn are_none(&self) -> bool {
        self.is_default()
    }
    #[deprecated = "use `is_conditional`"]
    pub fn may_leave_out(&self) -> bool {
        self.is_conditional()
    }
}

#[doc(hidden)]
impl crate::model::record::Entry {
    #[deprecated = "use `kind_and_details`"]
    pub fn told(&self) -> (String, String) {
        self.kind_and_details()
    }
}

#[doc(hidden)]
impl crate::model::response::notice::Audience {
    #[deprecated = "use `receives`"]
    pub fn hears_of(self, kind: crate::model::response::notice::NoticeKind) -> bool {
        self.receives(kind)
    }
}

#[doc(hidden)]
impl crate::model::response::notice::Notice {
    #[deprecated = "use `for_daemon`"]
    pub fn of_daemon(
        at: crate::model::time::WallTime,
        kind: crate::model::response::notice::NoticeKind,
        importance: crate::model::response::notice::Importance,
        subject: String,
    ) -> Self {
        Self::for_daemon(at, kind, importance, subject)
    }
}

#[doc(hidden)]
impl crate::model::Trigger {
    #[deprecated = "use `is_manual`"]
    pub fn is_by_hand(&self) -> bool {
        self.is_manual()
    }
}

#[doc(hidden)]
impl crate::model::settings::Settings {
    #[deprecated = "use `scenario_index`"]
    pub fn place_of(&self, name: &crate::model::ids::ScenarioName) -> Option<usize> {
        self.scenario_index(name)
    }
}

#[doc(hidden)]
impl crate::model::syntax::Syntax {
    #[deprecated = "use `escape`"]
    pub fn write(self, text: &str, value: &str) -> Result<crate::model::syntax::Escaped, String> {
        Ok(self.escape(text, value)?)
    }
}

#[doc(hidden)]
impl crate::model::token::Token {
    #[deprecated = "use `identity`"]
    pub fn by(&self) -> String {
        self.identity()
    }
}

#[doc(hidden)]
impl crate::report::incident::Report {
    #[deprecated = "use `from_journal`"]
    pub fn of(
        journal: &[crate::report::incident::ChainedRecord],
        id: &crate::model::ids::IncidentId,
    ) -> Result<Option<Self>, crate::journal::state::ledger::IllegalRecord> {
        Self::from_journal(journal, id)
    }
}

#[doc(hidden)]
impl crate::report::incident_context::IncidentContext {
    #[deprecated = "use `from_ledger`"]
    pub fn of(ledger: &crate::journal::state::ledger::Ledger, id: &crate::model::ids::IncidentId) -> Option<Self> {
        Self::from_ledger(ledger, id)
    }
    #[deprecated = "use `is_relevant`"]
    pub fn wants(&self, entry: &crate::model::record::Entry) -> bool {
        self.is_relevant(entry)
    }
}

#[doc(hidden)]
impl crate::report::readiness::LagHistory {
    #[deprecated = "use `evaluate`"]
    pub fn judge(
        &self,
        standby: &str,
        rpo: crate::model::time::HumanDuration,
    ) -> crate::model::execution::readiness::Finding {
        self.evaluate(standby, rpo)
    }
}

#[doc(hidden)]
impl crate::report::slo::ServiceLevel {
    #[deprecated = "use `remaining`"]
    pub fn left(&self) -> f64 {
        self.remaining()
    }
    #[deprecated = "use `cost_per_minute`"]
    pub fn minute(&self) -> f64 {
        self.cost_per_minute()
    }
}

#[doc(hidden)]
impl crate::report::view::StatusView {
    #[deprecated = "use `connectivity_sources`"]
    pub fn tellers(&self) -> &'static str {
        self.connectivity_sources()
    }
}

#[doc(hidden)]
impl crate::report::view::StepStateView {
    #[deprecated = "use `is_terminal`"]
    pub fn is_over(self) -> bool {
        self.is_terminal()
    }
}

#[doc(hidden)]
impl crate::engine::recording::history::Recorder {
    #[deprecated = "use `record`"]
    pub fn look(
        &mut self,
        probe: &crate::model::ProbeName,
        at: crate::model::WallTime,
        interval: std::time::Duration,
        observation: &crate::model::Observation,
        took: std::time::Duration,
    ) -> Option<crate::model::SampleRun> {
        self.record(probe, at, interval, observation, took)
    }
    #[deprecated = "use `open_runs`"]
    pub fn open(&self) -> impl Iterator<Item = &crate::model::detection::sample_run::SampleRun> {
        self.open_runs()
    }
    #[deprecated = "use `finish`"]
    pub fn end(&mut self) -> Vec<crate::model::detection::sample_run::SampleRun> {
        self.finish()
    }
}

#[doc(hidden)]
impl crate::engine::recording::checkpoint::Checkpoint {
    #[deprecated = "use `is_initial`"]
    pub fn is_beginning(&self) -> bool {
        self.is_initial()
    }
}

#[doc(hidden)]
impl crate::journal::cluster::restore::Copies<'_> {
    #[deprecated = "use `should_write_back`"]
    pub fn puts_back(&self, local_id: &crate::model::ids::VantageId, local_records: u64, end: u64) -> bool {
        self.should_write_back(local_id, local_records, end)
    }
    #[deprecated = "use `check_all_reported`"]
    pub fn are_all_known(&self) -> Result<(), crate::journal::cluster::campaign::UnverifiedJournal> {
        self.check_all_reported()
    }
}

#[doc(hidden)]
impl crate::model::execution::drill::Drills {
    #[deprecated = "use `for_plan`"]
    pub fn of<'a, 'b>(
        &'a self,
        plan: &'b crate::model::ids::PlanName,
    ) -> impl Iterator<Item = &'a crate::model::execution::drill::DrillSettings> + use<'a, 'b> {
        self.for_plan(plan)
    }
}

#[doc(hidden)]
impl crate::report::scope::IncidentScope {
    #[deprecated = "use `from_journal`"]
    pub fn of(journal: &[crate::report::incident::ChainedRecord], id: &crate::model::ids::IncidentId) -> Option<Self> {
        Self::from_journal(journal, id)
    }
}

#[doc(hidden)]
impl crate::report::view::EscalationView {
    #[deprecated = "use `time_to_respond`"]
    pub fn left(&self, now: crate::model::time::WallTime) -> Option<crate::model::time::HumanDuration> {
        self.time_to_respond(now)
    }
}
