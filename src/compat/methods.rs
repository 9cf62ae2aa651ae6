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
