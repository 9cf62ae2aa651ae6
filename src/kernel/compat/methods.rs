//! Former names of methods.

crate::renamed_methods! {
impl crate::journal::anchor::Anchor {
    pub fn read(text: &str) -> Result<Vec<Self>, usize> { parse_all }
}
impl crate::detect::voting::ballot::BallotValidator {
    pub fn adjust(&mut self, domain: crate::model::ids::FailureDomain, timeout: std::time::Duration) { reconfigure }
    pub fn ask(&mut self, now: crate::model::time::MonoTime, nonce: crate::model::ids::Nonce) { record_request }
    pub fn judge(
        &mut self,
        now: crate::model::time::MonoTime,
        ballot: &crate::model::detection::ballot::Ballot,
        settings: &crate::model::settings::Settings
    ) -> Result<crate::detect::voting::ballot::AcceptedBallot, crate::detect::voting::ballot::BallotRejection> { validate }
}
impl crate::engine::Engine {
    pub fn beginning(&self, now: crate::model::time::Now, version: &str)
        -> crate::engine::recording::checkpoint::Checkpoint { initial_checkpoint }
    pub fn place(&self, probe: &crate::model::ids::ProbeName) -> Option<usize> { probe_index }
    pub fn is_occupied(&self) -> bool { is_busy }
    pub fn waits_for_second(&self, now: crate::model::time::Now) -> bool { awaits_second_approver }
    pub fn known(&self, id: &crate::model::ids::IncidentId)
        -> Option<crate::report::incident_context::IncidentContext> { report_data }
    pub fn of(
        settings: crate::model::settings::Settings,
        ledger: crate::journal::state::ledger::Ledger,
        last: Option<crate::model::time::WallTime>,
        now: crate::model::time::Now
    ) -> Self { from_ledger }
    pub fn take_in(&mut self, now: crate::model::time::Now, event: crate::event::Event) { ingest }
}
impl crate::engine::recording::codec::Writer {
    pub fn taken_in(
        &mut self,
        now: crate::model::time::Now,
        event: &crate::event::Event,
        probe_index: impl Fn(&crate::model::ids::ProbeName) -> Option<usize>
    ) { ingested_input }
    pub fn waiting(&self) -> usize { buffered_len }
}
impl crate::journal::cluster::lease::Lease {
    pub fn lost(&mut self) { on_lost }
    pub fn renewed(&mut self, term: crate::model::ids::Term, sent: crate::model::time::MonoTime) { on_renewed }
    pub fn taken(&mut self, term: crate::model::ids::Term, sent: crate::model::time::MonoTime) { on_acquired }
}
impl crate::journal::cluster::peers::Peers {
    pub fn only(&mut self, keep: impl Fn(&crate::model::ids::VantageId) -> bool) { retain }
    pub fn all_know(&self) -> bool { all_aware }
    pub fn answering(
        &self
    ) -> impl Iterator<Item = (&crate::model::ids::VantageId, &crate::journal::cluster::peers::PeerStatus)> { responding }
    pub fn apart(&self) -> Option<&crate::model::ids::VantageId> { standalone_peer }
    pub fn are_asked_since(&self, since: crate::model::time::MonoTime) -> bool { all_polled_since }
    pub fn copied(&mut self, records: u64, new: &[crate::model::record::Record]) { on_copied }
    pub fn heard(
        &mut self,
        name: &crate::model::ids::VantageId,
        argument2: (crate::model::time::MonoTime, crate::model::time::MonoTime),
        status: Option<crate::journal::cluster::peers::PeerStatus>
    ) { record_response }
    pub fn wrong_clock(&self, name: &crate::model::ids::VantageId, now: crate::model::time::Now)
        -> Option<String> { clock_skew }
    pub fn yields(&self, now: crate::model::time::Now) -> Option<String> { yield_reason }
}
impl crate::journal::evidence::Quantiles {
    pub fn of(times: &[std::time::Duration]) -> Option<Self> { from_samples }
}
impl crate::journal::state::grants::Grants {
    pub fn is_of_second_format(&self, entry: &crate::model::record::Entry) -> bool { needs_second_format }
}
impl crate::journal::state::ledger::Ledger {
    pub fn is_next_of(&self, service: &crate::model::ids::ServiceName, epoch: crate::model::ids::Epoch)
        -> bool { is_epoch_current }
    pub fn measured(
        &self,
        plan: &crate::model::ids::PlanName,
        step: &crate::model::ids::StepName,
        kind: &crate::model::ids::ActionKind
    ) -> Option<std::time::Duration> { measured_p95 }
}
impl crate::journal::state::outcome::Outcomes {
    pub fn of_plan(
        &self,
        plan: &crate::model::ids::PlanName
    ) -> impl DoubleEndedIterator<Item = (&crate::model::ids::RunId, &crate::journal::state::outcome::Outcome)> { for_plan }
}
impl crate::journal::state::run::RunLedger {
    pub fn brought_back(&self) -> Option<crate::model::time::WallTime> { service_restored_at }
    pub fn changed(&self) -> bool { has_changes }
}
impl crate::journal::state::run::StepLedger {
    pub fn is_over(&self) -> bool { is_finished }
}
impl crate::report::incident::Report {
    pub fn of(journal: &[crate::report::incident::ChainedRecord], id: &crate::model::ids::IncidentId)
        -> Result<Option<Self>, crate::journal::state::ledger::IllegalRecord> { from_journal }
}
impl crate::report::incident_context::IncidentContext {
    pub fn of(ledger: &crate::journal::state::ledger::Ledger, id: &crate::model::ids::IncidentId)
        -> Option<Self> { from_ledger }
    pub fn wants(&self, entry: &crate::model::record::Entry) -> bool { is_relevant }
}
impl crate::report::readiness::LagHistory {
    pub fn judge(&self, standby: &str, rpo: crate::model::time::HumanDuration)
        -> crate::model::execution::readiness::Finding { evaluate }
}
impl crate::report::slo::ServiceLevel {
    pub fn left(&self) -> f64 { remaining }
    pub fn minute(&self) -> f64 { cost_per_minute }
}
impl crate::report::view::StatusView {
    pub fn tellers(&self) -> &'static str { connectivity_sources }
}
impl crate::report::view::StepStateView {
    pub fn is_over(self) -> bool { is_terminal }
}
impl crate::engine::recording::history::Recorder {
    pub fn look(
        &mut self,
        probe: &crate::model::ProbeName,
        at: crate::model::WallTime,
        interval: std::time::Duration,
        observation: &crate::model::Observation,
        took: std::time::Duration
    ) -> Option<crate::model::SampleRun> { record }
    pub fn open(&self) -> impl Iterator<Item = &crate::model::detection::sample_run::SampleRun> { open_runs }
    pub fn end(&mut self) -> Vec<crate::model::detection::sample_run::SampleRun> { finish }
}
impl crate::engine::recording::checkpoint::Checkpoint {
    pub fn is_beginning(&self) -> bool { is_initial }
}
impl crate::journal::cluster::restore::Copies<'_> {
    pub fn puts_back(&self, local_id: &crate::model::ids::VantageId, local_records: u64, end: u64)
        -> bool { should_write_back }
    pub fn are_all_known(&self)
        -> Result<(), crate::journal::cluster::campaign::UnverifiedJournal> { check_all_reported }
}
impl crate::report::scope::IncidentScope {
    pub fn of(journal: &[crate::report::incident::ChainedRecord], id: &crate::model::ids::IncidentId)
        -> Option<Self> { from_journal }
}
impl crate::report::view::EscalationView {
    pub fn left(&self, now: crate::model::time::WallTime)
        -> Option<crate::model::time::HumanDuration> { time_to_respond }
}
}
