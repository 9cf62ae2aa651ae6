//! Former names of methods.

#[doc(hidden)]
impl crate::api::auth::accounts::Accounts {
    #[deprecated = "use `user_by_uid`"]
    pub fn uid(&self, uid: u32) -> Option<&crate::api::auth::accounts::User> {
        self.user_by_uid(uid)
    }
}

#[doc(hidden)]
impl crate::api::auth::peer::Gate {
    #[deprecated = "use `should_audit`"]
    pub fn audits(&self, peer: crate::api::auth::peer::Peer) -> bool {
        self.should_audit(peer)
    }
    #[deprecated = "use `link_approver`"]
    pub fn linked(&self, name: &str) -> Option<String> {
        self.link_approver(name)
    }
    #[deprecated = "use `denial_message`"]
    pub fn refusal(&self, peer: crate::api::auth::peer::Peer, required: kernel::model::access::Role) -> String {
        self.denial_message(peer, required)
    }
}

#[doc(hidden)]
impl crate::api::client::Client {
    #[deprecated = "use `check_readiness`"]
    pub async fn look_at_readiness(
        &self,
    ) -> Result<kernel::report::view::ReadinessRequested, crate::api::client::ClientError> {
        self.check_readiness().await
    }
}

#[doc(hidden)]
impl crate::metrics::Metrics {
    #[deprecated = "use `record_ballot`"]
    pub fn ballot(&self, witness: &str, result: &str) {
        self.record_ballot(witness, result);
    }
    #[deprecated = "use `descriptions`"]
    pub fn described(&self) -> &[crate::metrics::MetricDescription] {
        self.descriptions()
    }
    #[deprecated = "use `record_drill`"]
    pub fn drill_judged(
        &self,
        plan: &kernel::model::ids::PlanName,
        target: &kernel::model::ids::DrillTarget,
        verdict: &kernel::model::execution::drill::DrillVerdict,
        at: kernel::model::time::WallTime,
    ) {
        self.record_drill(plan, target, verdict, at);
    }
    #[deprecated = "use `set_health_switches`"]
    pub fn health_switches(&self, switches: &[(String, Option<bool>)]) {
        self.set_health_switches(switches);
    }
    #[deprecated = "use `set_history_recording`"]
    pub fn history_recording(&self, recording: bool) {
        self.set_history_recording(recording);
    }
    #[deprecated = "use `set_recording`"]
    pub fn recording(&self, recording: bool) {
        self.set_recording(recording);
    }
    #[deprecated = "use `set_regions`"]
    pub fn regions(&self, regions: &[kernel::plan::RegionOutlook]) {
        self.set_regions(regions);
    }
    #[deprecated = "use `record_entry`"]
    pub fn told(&self, entry: &kernel::model::record::Entry, ledger: &kernel::journal::state::ledger::Ledger) {
        self.record_entry(entry, ledger);
    }
}

#[doc(hidden)]
impl crate::backtest::history::Series {
    #[deprecated = "use `seek`"]
    pub fn at(&self, at: i64, cursor: &mut usize) -> Option<&crate::backtest::history::Point> {
        self.seek(at, cursor)
    }
    #[deprecated = "use `max_age_ms`"]
    pub fn holds(&self) -> i64 {
        self.max_age_ms()
    }
    #[deprecated = "use `sample_at`"]
    pub fn look(&self, at: i64) -> Option<&crate::backtest::history::Point> {
        self.sample_at(at)
    }
    #[deprecated = "use `health_spans`"]
    pub fn stretches(&self, from: i64, to: i64) -> Vec<(i64, i64, kernel::model::detection::health::Health)> {
        self.health_spans(from, to)
    }
}

#[doc(hidden)]
impl crate::backtest::labels::Outage {
    #[deprecated = "use `contains`"]
    pub fn holds_at(&self, at: kernel::model::time::WallTime) -> bool {
        self.contains(at)
    }
}

#[doc(hidden)]
impl crate::backtest::sweep::Variant {
    #[deprecated = "use `override_strings`"]
    pub fn texts(&self) -> Vec<(providers::sdk::config::path::Path, String)> {
        self.override_strings()
    }
}

#[doc(hidden)]
impl crate::cli::exit::Failure {
    #[deprecated = "use `silent`"]
    pub fn said(exit: crate::cli::exit::Exit) -> Self {
        Self::silent(exit)
    }
}

#[doc(hidden)]
impl crate::cli::render::setup::plan::StepObservation {
    #[deprecated = "use `is_blocking`"]
    pub fn is_in_the_way(&self) -> bool {
        self.is_blocking()
    }
}

#[doc(hidden)]
impl crate::daemon::telemetry::logging::LogGuard {
    #[deprecated = "use `is_human_readable`"]
    pub fn is_for_people(&self) -> bool {
        self.is_human_readable()
    }
}

#[doc(hidden)]
impl crate::permissions::Permissions {
    #[deprecated = "use `from_config`"]
    pub fn of(loaded: &crate::config::load::Loaded, options: &crate::permissions::Options<'_>) -> Self {
        Self::from_config(loaded, options)
    }
}

#[doc(hidden)]
impl crate::readiness::Evaluator {
    #[deprecated = "use `precheck`"]
    pub async fn in_the_way(
        &self,
        subject: &crate::readiness::ReadinessConfig,
        argument2: (&kernel::model::ids::PlanName, &kernel::model::execution::parameter::Arguments),
        kind: kernel::model::execution::terms::RunKind,
        deadline: std::time::Instant,
    ) -> Vec<String> {
        self.precheck(subject, argument2, kind, deadline).await
    }
}

#[doc(hidden)]
impl crate::vantage::identity::Identity {
    #[deprecated = "use `check_subject`"]
    pub fn is_of(
        &self,
        vantage: &kernel::model::ids::VantageId,
        domain: &kernel::model::ids::FailureDomain,
    ) -> Result<(), crate::vantage::identity::IdentityError> {
        self.check_subject(vantage, domain)
    }
    #[deprecated = "use `server_config`"]
    pub fn server(&self) -> Result<std::sync::Arc<rustls::ServerConfig>, crate::vantage::identity::IdentityError> {
        self.server_config()
    }
}

#[doc(hidden)]
impl crate::vantage::poll::Witness {
    #[deprecated = "use `timeout`"]
    pub fn within(&self) -> std::time::Duration {
        self.timeout()
    }
}

#[doc(hidden)]
impl crate::cli::context::Context {
    #[deprecated = "use `cli::dispatch`"]
    pub async fn ack(&self, incident: Option<&str>) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::incidents::ack(self, incident).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn approve(
        &self,
        args: &crate::cli::commands::operate::approve::ApproveArgs,
    ) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::approve::approve(self, args).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn close(
        &self,
        incident_id: Option<&str>,
        note: Option<String>,
    ) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::declare::close(self, incident_id, note).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn declare(
        &self,
        args: &crate::cli::commands::operate::declare::DeclareArgs,
    ) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::declare::declare(self, args).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn deny(&self, incident: Option<&str>) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::approve::deny(self, incident, &[]).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn drill(
        &self,
        args: &crate::cli::commands::operate::drill::DrillArgs,
    ) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::drill::drill(self, args).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn execute(
        &self,
        args: &crate::cli::commands::operate::execute::ExecuteArgs,
    ) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::execute::execute(self, args).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn explain(&self, scenario: Option<&str>) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::status::explain(self, scenario, false).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn failback(
        &self,
        args: &crate::cli::commands::operate::failover::FailbackArgs,
    ) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::services::failback::failback(self, args).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn failover(
        &self,
        args: &crate::cli::commands::operate::failover::FailoverArgs,
    ) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::failover::failover(self, args).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn follow_up(
        &self,
        subcommand: &crate::cli::commands::operate::follow_up::FollowUpCommand,
    ) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::follow_up::follow_up(self, subcommand).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn grade(
        &self,
        args: &crate::cli::commands::history::grade::GradeArgs,
    ) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::history::grade::grade(self, args).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn hand_over(&self, to: Option<&str>) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::cluster::members::hand_over(self, to).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn incidents(&self, id: Option<&str>, limit: Option<usize>) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::incidents::incidents(self, id, limit).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn members(&self) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::cluster::members::members(self).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn notices(&self) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::follow_up::notices(self).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn runs(&self, id: Option<&str>, limit: Option<usize>) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::runs::runs(self, id, limit).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn slo(&self) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::history::slo::slo(self).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn status(&self, all: bool) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::status::status(self, all).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn step(
        &self,
        subcommand: &crate::cli::commands::operate::step::StepCommand,
    ) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::step::step(self, subcommand).await
    }
    #[deprecated = "use `cli::dispatch`"]
    pub async fn watch(
        &self,
        until: crate::cli::commands::operate::watch::Until,
    ) -> Result<(), crate::cli::exit::Failure> {
        crate::cli::commands::operate::watch::watch(self, until).await
    }
    #[deprecated = "use `send_command`"]
    pub async fn give(&self, command: kernel::Command) -> Result<kernel::Answer, crate::cli::exit::Failure> {
        self.send_command(command).await
    }
}

#[doc(hidden)]
impl<'a> crate::config::validate::detection::conditions::Resolver<'a> {
    #[deprecated = "use `validate_groups`"]
    pub fn all_groups(&mut self, report: &mut providers::sdk::config::diagnostics::report::Report<'_>) {
        self.validate_groups(report);
    }
    #[deprecated = "use `resolve`"]
    pub fn condition(
        &mut self,
        report: &mut providers::sdk::config::diagnostics::report::Report<'_>,
        path: &providers::sdk::config::path::Path,
        config: &crate::config::raw::ConditionConfig,
        bare: kernel::model::detection::health::Health,
    ) -> Option<kernel::model::detection::condition::Condition> {
        self.resolve(report, path, config, bare)
    }
}

#[doc(hidden)]
impl crate::config::validate::recovery::steps::StepBuilder<'_, '_> {
    #[deprecated = "use `build`"]
    pub fn step(
        &mut self,
        report: &mut providers::sdk::config::diagnostics::report::Report<'_>,
        at: &providers::sdk::config::path::Path,
        name: &str,
        table: &crate::config::raw::Step,
    ) -> kernel::model::execution::plan::Step {
        self.build(report, at, name, table)
    }
}

#[doc(hidden)]
impl crate::config::raw::Vantages {
    #[deprecated = "use `from_file`"]
    pub fn of(file: &crate::config::raw::File) -> Self {
        Self::from_file(file)
    }
}

#[doc(hidden)]
impl crate::console::Access {
    #[deprecated = "use `link_line`"]
    pub fn invitation(
        &self,
        notice: &kernel::model::response::notice::Notice,
        approver: Option<&str>,
    ) -> Option<String> {
        self.link_line(notice, approver)
    }
}

#[doc(hidden)]
impl crate::metrics::Metrics {
    #[deprecated = "use `set_witnesses`"]
    pub fn witnesses(&self, names: impl Iterator<Item = (String, bool)>) {
        self.set_witnesses(names);
    }
}

#[doc(hidden)]
impl crate::readiness::PeerCertificates {
    #[deprecated = "use `record`"]
    pub fn note(&self, vantage: &kernel::model::ids::VantageId, certificate: Vec<u8>) {
        self.record(vantage, certificate);
    }
}

#[doc(hidden)]
impl crate::readiness::ReadinessConfig {
    #[deprecated = "use `from_config`"]
    pub fn of(loaded: &crate::config::load::Loaded) -> Self {
        Self::from_config(loaded)
    }
    #[deprecated = "use `with_location`"]
    pub fn placed(
        &self,
        dependency: kernel::model::execution::readiness::Dependency,
    ) -> kernel::model::execution::readiness::Dependency {
        self.with_location(dependency)
    }
}

#[doc(hidden)]
impl crate::store::SealedArchive {
    #[deprecated = "use `relocate`"]
    pub fn moved(self, prefix: &str) -> Self {
        self.relocate(prefix)
    }
    #[deprecated = "use `last_seq`"]
    pub fn last(&self) -> u64 {
        self.last_seq()
    }
}

#[doc(hidden)]
impl crate::store::Archiver {
    #[deprecated = "use `register`"]
    pub fn take_in(&self, sealed: &crate::store::SealedArchive) -> Result<(), providers::sdk::traits::JournalError> {
        self.register(sealed)
    }
    #[deprecated = "use `delete_archived_rows`"]
    pub fn clear(&self) -> Result<(), providers::sdk::traits::JournalError> {
        self.delete_archived_rows()
    }
}

#[doc(hidden)]
impl crate::store::etcd::Cluster {
    #[deprecated = "use `peers`"]
    pub fn others(&self) -> crate::store::etcd::PeerState {
        self.peers()
    }
    #[deprecated = "use `standalone_journal`"]
    pub fn side(&self) -> std::sync::MutexGuard<'_, crate::store::etcd::StandaloneJournal> {
        self.standalone_journal()
    }
    #[deprecated = "use `act_denial`"]
    pub fn may_not_act(&self) -> Option<String> {
        self.act_denial()
    }
    #[deprecated = "use `acting_term`"]
    pub fn acts_under(&self) -> Option<kernel::model::ids::Term> {
        self.acting_term()
    }
    #[deprecated = "use `resign`"]
    pub fn give_up(&self, term: kernel::model::ids::Term) {
        self.resign(term);
    }
    #[deprecated = "use `transfer_leadership`"]
    pub fn hand_over(&self, term: kernel::model::ids::Term, successor: Option<kernel::model::ids::VantageId>) {
        self.transfer_leadership(term, successor);
    }
    #[deprecated = "use `set_config_hashes`"]
    pub fn set_decides(&self, hashes: std::collections::BTreeMap<String, String>) {
        self.set_config_hashes(hashes);
    }
    #[deprecated = "use `forward_detached`"]
    pub fn note(&self, request: crate::store::etcd::ForwardedRequest) {
        self.forward_detached(request);
    }
    #[deprecated = "use `send_reply`"]
    pub fn answer(&self, id: String, reply: crate::store::etcd::Reply) {
        self.send_reply(id, reply);
    }
    #[deprecated = "use `shutdown`"]
    pub fn finish(&mut self) {
        self.shutdown();
    }
}

#[doc(hidden)]
impl crate::store::etcd::PeerState {
    #[deprecated = "use `query`"]
    pub fn ask<T>(
        &self,
        query: impl FnOnce(&kernel::journal::cluster::peers::Peers, kernel::model::time::Now) -> T,
    ) -> T {
        self.query(query)
    }
    #[deprecated = "use `record_response`"]
    pub fn heard(
        &self,
        name: &kernel::model::ids::VantageId,
        latency: std::time::Duration,
        status: Option<kernel::journal::cluster::peers::PeerStatus>,
    ) {
        self.record_response(name, latency, status);
    }
    #[deprecated = "use `retain`"]
    pub fn only(&self, is_polled: impl Fn(&kernel::model::ids::VantageId) -> bool) {
        self.retain(is_polled);
    }
    #[deprecated = "use `record_replicated`"]
    pub fn copied(&self, records: u64, new_records: &[kernel::model::record::Record]) {
        self.record_replicated(records, new_records);
    }
}

#[doc(hidden)]
impl crate::store::etcd::StandaloneJournal {
    #[deprecated = "use `is_standalone`"]
    pub fn is_apart(&self) -> bool {
        self.is_standalone()
    }
    #[deprecated = "use `save_copy`"]
    pub fn keep(
        &self,
        at: kernel::model::time::WallTime,
    ) -> Result<std::path::PathBuf, providers::sdk::traits::JournalError> {
        self.save_copy(at)
    }
}

#[doc(hidden)]
impl crate::store::HistoryFile {
    #[deprecated = "use `store`"]
    pub fn keep(
        &mut self,
        runs: &[kernel::model::detection::sample_run::SampleRun],
        now: kernel::model::time::WallTime,
    ) -> Result<(), crate::store::HistoryError> {
        self.store(runs, now)
    }
}

#[doc(hidden)]
impl crate::store::InputsWriter {
    #[deprecated = "use `start_segment`"]
    pub fn begin(&mut self, checkpoint: &[u8]) -> Result<(), crate::store::InputsError> {
        self.start_segment(checkpoint)
    }
    #[deprecated = "use `mark_incident`"]
    pub fn keep(&self) -> Result<(), crate::store::InputsError> {
        self.mark_incident()
    }
}

#[doc(hidden)]
impl crate::store::Replay {
    #[deprecated = "use `push`"]
    pub fn take(&mut self, record: kernel::model::Record) {
        self.push(record);
    }
    #[deprecated = "use `start`"]
    pub fn begin(
        argument0: (kernel::journal::state::ledger::Ledger, Option<kernel::model::time::WallTime>),
    ) -> std::io::Result<Self> {
        Self::start(argument0)
    }
}

#[doc(hidden)]
impl crate::store::LockedStore {
    #[deprecated = "use `archived_ledger`"]
    pub fn base(
        &self,
    ) -> Result<
        (kernel::journal::state::ledger::Ledger, Option<kernel::model::time::WallTime>),
        providers::sdk::traits::JournalError,
    > {
        self.archived_ledger()
    }
}

#[doc(hidden)]
impl crate::store::SqliteState {
    #[deprecated = "use `unclean_holder`"]
    pub fn left_behind(&self) -> Option<&str> {
        self.unclean_holder()
    }
    #[deprecated = "use `archiver`"]
    pub fn archivist(&self) -> crate::store::Archiver {
        self.archiver()
    }
}

#[doc(hidden)]
impl crate::store::SqliteAuthority {
    #[deprecated = "use `highest_epoch`"]
    pub fn highest(&self) -> kernel::model::ids::Epoch {
        self.highest_epoch()
    }
}
