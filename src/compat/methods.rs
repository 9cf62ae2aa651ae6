//! Former names of methods.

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
impl crate::store::etcd::PeerState {
    #[deprecated = "use `query`"]
    pub fn ask<T>(
        &self,
        query: impl FnOnce(&kernel::journal::cluster::peers::Peers, kernel::model::time::Now) -> T,
    ) -> T {
        self.query(query)
    }
}

kernel::renamed_methods! {
impl crate::api::auth::accounts::Accounts {
    pub fn uid(&self, uid: u32) -> Option<&crate::api::auth::accounts::User> { user_by_uid }
}
impl crate::api::auth::peer::Gate {
    pub fn audits(&self, peer: crate::api::auth::peer::Peer) -> bool { should_audit }
    pub fn linked(&self, name: &str) -> Option<String> { link_approver }
    pub fn refusal(&self, peer: crate::api::auth::peer::Peer, required: kernel::model::access::Role)
        -> String { denial_message }
}
impl crate::api::client::Client {
    pub async fn look_at_readiness(&self)
        -> Result<kernel::report::view::ReadinessRequested, crate::api::client::ClientError> { check_readiness }
}
impl crate::metrics::Metrics {
    pub fn ballot(&self, witness: &str, result: &str) { record_ballot }
    pub fn described(&self) -> &[crate::metrics::MetricDescription] { descriptions }
    pub fn drill_judged(
        &self,
        plan: &kernel::model::ids::PlanName,
        target: &kernel::model::ids::DrillTarget,
        verdict: &kernel::model::execution::drill::DrillVerdict,
        at: kernel::model::time::WallTime
    ) { record_drill }
    pub fn health_switches(&self, switches: &[(String, Option<bool>)]) { set_health_switches }
    pub fn history_recording(&self, recording: bool) { set_history_recording }
    pub fn recording(&self, recording: bool) { set_recording }
    pub fn regions(&self, regions: &[kernel::plan::RegionOutlook]) { set_regions }
    pub fn told(&self, entry: &kernel::model::record::Entry, ledger: &kernel::journal::state::ledger::Ledger)
        { record_entry }
}
impl crate::backtest::history::Series {
    pub fn at(&self, at: i64, cursor: &mut usize) -> Option<&crate::backtest::history::Point> { seek }
    pub fn holds(&self) -> i64 { max_age_ms }
    pub fn look(&self, at: i64) -> Option<&crate::backtest::history::Point> { sample_at }
    pub fn stretches(&self, from: i64, to: i64)
        -> Vec<(i64, i64, kernel::model::detection::health::Health)> { health_spans }
}
impl crate::backtest::labels::Outage {
    pub fn holds_at(&self, at: kernel::model::time::WallTime) -> bool { contains }
}
impl crate::backtest::sweep::Variant {
    pub fn texts(&self) -> Vec<(providers::sdk::config::path::Path, String)> { override_strings }
}
impl crate::cli::exit::Failure {
    pub fn said(exit: crate::cli::exit::Exit) -> Self { silent }
}
impl crate::cli::render::setup::plan::StepObservation {
    pub fn is_in_the_way(&self) -> bool { is_blocking }
}
impl crate::daemon::telemetry::logging::LogGuard {
    pub fn is_for_people(&self) -> bool { is_human_readable }
}
impl crate::permissions::Permissions {
    pub fn of(loaded: &crate::config::load::Loaded, options: &crate::permissions::Options<'_>) -> Self { from_config }
}
impl crate::readiness::Evaluator {
    pub async fn in_the_way(
        &self,
        subject: &crate::readiness::ReadinessConfig,
        argument2: (&kernel::model::ids::PlanName, &kernel::model::execution::parameter::Arguments),
        kind: kernel::model::execution::terms::RunKind,
        deadline: std::time::Instant
    ) -> Vec<String> { precheck }
}
impl crate::vantage::identity::Identity {
    pub fn is_of(&self, vantage: &kernel::model::ids::VantageId, domain: &kernel::model::ids::FailureDomain)
        -> Result<(), crate::vantage::identity::IdentityError> { check_subject }
    pub fn server(&self)
        -> Result<std::sync::Arc<rustls::ServerConfig>, crate::vantage::identity::IdentityError> { server_config }
}
impl crate::vantage::poll::Witness {
    pub fn within(&self) -> std::time::Duration { timeout }
}
impl crate::cli::context::Context {
    pub async fn give(&self, command: kernel::Command)
        -> Result<kernel::Answer, crate::cli::exit::Failure> { send_command }
}
impl crate::config::validate::recovery::steps::StepBuilder<'_, '_> {
    pub fn step(
        &mut self,
        report: &mut providers::sdk::config::diagnostics::report::Report<'_>,
        at: &providers::sdk::config::path::Path,
        name: &str,
        table: &crate::config::raw::Step
    ) -> kernel::model::execution::plan::Step { build }
}
impl crate::config::raw::Vantages {
    pub fn of(file: &crate::config::raw::File) -> Self { from_file }
}
impl crate::console::Access {
    pub fn invitation(&self, notice: &kernel::model::response::notice::Notice, approver: Option<&str>)
        -> Option<String> { link_line }
}
impl crate::metrics::Metrics {
    pub fn witnesses(&self, names: impl Iterator<Item = (String, bool)>) { set_witnesses }
}
impl crate::readiness::PeerCertificates {
    pub fn note(&self, vantage: &kernel::model::ids::VantageId, certificate: Vec<u8>) { record }
}
impl crate::readiness::ReadinessConfig {
    pub fn of(loaded: &crate::config::load::Loaded) -> Self { from_config }
    pub fn placed(&self, dependency: kernel::model::execution::readiness::Dependency)
        -> kernel::model::execution::readiness::Dependency { with_location }
}
impl crate::store::SealedArchive {
    pub fn moved(self, prefix: &str) -> Self { relocate }
    pub fn last(&self) -> u64 { last_seq }
}
impl crate::store::Archiver {
    pub fn take_in(&self, sealed: &crate::store::SealedArchive)
        -> Result<(), providers::sdk::traits::JournalError> { register }
    pub fn clear(&self) -> Result<(), providers::sdk::traits::JournalError> { delete_archived_rows }
}
impl crate::store::etcd::Cluster {
    pub fn others(&self) -> crate::store::etcd::PeerState { peers }
    pub fn side(&self) -> std::sync::MutexGuard<'_, crate::store::etcd::StandaloneJournal> { standalone_journal }
    pub fn may_not_act(&self) -> Option<String> { act_denial }
    pub fn acts_under(&self) -> Option<kernel::model::ids::Term> { acting_term }
    pub fn give_up(&self, term: kernel::model::ids::Term) { resign }
    pub fn hand_over(&self, term: kernel::model::ids::Term, successor: Option<kernel::model::ids::VantageId>)
        { transfer_leadership }
    pub fn set_decides(&self, hashes: std::collections::BTreeMap<String, String>) { set_config_hashes }
    pub fn note(&self, request: crate::store::etcd::ForwardedRequest) { forward_detached }
    pub fn answer(&self, id: String, reply: crate::store::etcd::Reply) { send_reply }
    pub fn finish(&mut self) { shutdown }
}
impl crate::store::etcd::PeerState {
    pub fn heard(
        &self,
        name: &kernel::model::ids::VantageId,
        latency: std::time::Duration,
        status: Option<kernel::journal::cluster::peers::PeerStatus>
    ) { record_response }
    pub fn only(&self, is_polled: impl Fn(&kernel::model::ids::VantageId) -> bool) { retain }
    pub fn copied(&self, records: u64, new_records: &[kernel::model::record::Record]) { record_replicated }
}
impl crate::store::etcd::StandaloneJournal {
    pub fn is_apart(&self) -> bool { is_standalone }
    pub fn keep(&self, at: kernel::model::time::WallTime)
        -> Result<std::path::PathBuf, providers::sdk::traits::JournalError> { save_copy }
}
impl crate::store::HistoryFile {
    pub fn keep(&mut self, runs: &[kernel::model::detection::sample_run::SampleRun], now: kernel::model::time::WallTime)
        -> Result<(), crate::store::HistoryError> { store }
}
impl crate::store::InputsWriter {
    pub fn begin(&mut self, checkpoint: &[u8]) -> Result<(), crate::store::InputsError> { start_segment }
    pub fn keep(&self) -> Result<(), crate::store::InputsError> { mark_incident }
}
impl crate::store::Replay {
    pub fn take(&mut self, record: kernel::model::Record) { push }
    pub fn begin(argument0: (kernel::journal::state::ledger::Ledger, Option<kernel::model::time::WallTime>))
        -> std::io::Result<Self> { start }
}
impl crate::store::LockedStore {
    pub fn base(
        &self
    ) -> Result< (kernel::journal::state::ledger::Ledger, Option<kernel::model::time::WallTime>), providers::sdk::traits::JournalError, > { archived_ledger }
}
impl crate::store::SqliteState {
    pub fn left_behind(&self) -> Option<&str> { unclean_holder }
    pub fn archivist(&self) -> crate::store::Archiver { archiver }
}
impl crate::store::SqliteAuthority {
    pub fn highest(&self) -> kernel::model::ids::Epoch { highest_epoch }
}
}
