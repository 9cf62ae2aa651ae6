//! Former names of methods.

#[doc(hidden)]
#[cfg(feature = "s3")]
impl crate::aws::s3::client::NewestObject {
    #[deprecated = "use `into_object`"]
    pub fn found(self) -> Option<crate::aws::s3::client::Object> {
        self.into_object()
    }
    #[deprecated = "use `with_min_size`"]
    pub fn of_at_least(bytes: u64) -> Self {
        Self::with_min_size(bytes)
    }
    #[deprecated = "use `too_small_count`"]
    pub fn smaller(&self) -> usize {
        self.too_small_count()
    }
    #[deprecated = "use `add`"]
    pub fn take(&mut self, object: crate::aws::s3::client::Object) {
        self.add(object);
    }
}

#[doc(hidden)]
#[cfg(feature = "s3")]
impl crate::aws::s3::client::Object {
    #[deprecated = "use `recency_key`"]
    pub fn age(&self) -> (jiff::Timestamp, &str) {
        self.recency_key()
    }
}

#[doc(hidden)]
impl crate::kubernetes::api::cluster::Cluster {
    #[deprecated = "use `review_access`"]
    pub async fn may(
        &self,
        access: &crate::kubernetes::api::cluster::AccessAttributes<'_>,
        deadline: std::time::Instant,
    ) -> Result<Result<(), String>, crate::sdk::failure::Failure> {
        Ok(self.review_access(access, deadline).await?.map_or(Ok(()), Err))
    }
}

#[doc(hidden)]
impl crate::postgres::client::dump::Dump {
    #[deprecated = "use `detect`"]
    pub fn of(head: &[u8]) -> Result<Self, String> {
        Self::detect(head).map_err(|error| error.to_string())
    }
}

#[doc(hidden)]
impl crate::sdk::traits::ActionContext {
    #[deprecated = "use `acquire_permit`"]
    pub fn permit(&self) -> Result<(), crate::sdk::traits::Denied> {
        self.acquire_permit().map(drop)
    }
}

#[doc(hidden)]
impl crate::redis::client::Address {
    #[deprecated = "use `wrap_stream`"]
    pub async fn over<S>(
        &self,
        stream: S,
    ) -> Result<(redis::aio::MultiplexedConnection, impl Future<Output = ()> + use<S>), redis::RedisError>
    where
        S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send + 'static,
    {
        self.wrap_stream(stream).await
    }
}

#[doc(hidden)]
impl<C> crate::sdk::prober::connection_cache::ConnectionCache<C> {
    #[deprecated = "use `put_back`"]
    pub fn give_back(&self, connection: crate::sdk::prober::connection_cache::CachedConnection<C>) {
        self.put_back(connection);
    }
}

#[doc(hidden)]
impl<P: 'static> crate::sdk::action::requirements::Requirement<P> {
    #[deprecated = "use `kms_key`"]
    pub const fn key(
        actions: &'static [&'static str],
        subject: &'static str,
        via: &'static str,
        region: fn(&P) -> Option<String>,
    ) -> Self {
        Self::kms_key(actions, subject, via, region)
    }
    #[deprecated = "use `manual`"]
    pub const fn words(text: &'static str) -> Self {
        Self::manual(text)
    }
    #[deprecated = "use `conditional`"]
    pub const fn only(self, condition: &'static str) -> Self {
        self.conditional(condition)
    }
    #[deprecated = "use `optional`"]
    pub const fn dispensable(self, purpose: &'static str) -> Self {
        self.optional(purpose)
    }
}

#[doc(hidden)]
impl crate::sdk::action::requirements::Requirements {
    #[deprecated = "use `for_parameters`"]
    pub fn of<P: crate::sdk::action::requirements::RequiredPermissions>(parameters: &P, region: Option<&str>) -> Self {
        Self::for_parameters(parameters, region)
    }
}

#[doc(hidden)]
impl<'a> crate::sdk::config::diagnostics::report::Report<'a> {
    #[deprecated = "use `source_order`"]
    pub fn written_order(&self, path: &crate::sdk::config::path::Path) -> (usize, usize) {
        self.source_order(path)
    }
    #[deprecated = "use `set_deferred`"]
    pub fn set_open(&mut self, path: &crate::sdk::config::path::Path) {
        self.set_deferred(path);
    }
    #[deprecated = "use `overlaps_broken`"]
    pub fn touches_broken(&self, path: &crate::sdk::config::path::Path) -> bool {
        self.overlaps_broken(path)
    }
    #[deprecated = "use `overlaps_unparsed`"]
    pub fn touches_unread(&self, path: &crate::sdk::config::path::Path) -> bool {
        self.overlaps_unparsed(path)
    }
}

#[doc(hidden)]
impl crate::http::HttpSend {
    #[deprecated = "is internal"]
    pub fn texts(&self) -> Result<Vec<crate::http::BodyField>, String> {
        self.body_fields().map_err(|error| error.to_string())
    }
}

#[doc(hidden)]
impl crate::http::request::Request {
    #[deprecated = "use `ActionConfig::build`"]
    pub fn new(
        params: crate::http::HttpRequest,
        clients: std::sync::Arc<crate::sdk::clients::Clients>,
    ) -> Result<Self, String> {
        Self::try_new(params, clients).map_err(|error| error.to_string())
    }
}

model::renamed_methods! {
impl crate::aws::client::Region {
    pub fn given_endpoint(&self, sdk_id: &str) -> Option<String> { endpoint_override }
}
impl crate::health_switch::client::Switches {
    pub fn all(&self) -> Vec<(String, Option<bool>)> { states }
    pub fn look(&self, name: &str) -> Option<Option<bool>> { state }
}
impl crate::kubernetes::api::cluster::Cluster {
    pub async fn kind(&self, api_version: &str, kind: &str, deadline: std::time::Instant)
        -> Result<Option<(kube::core::ApiResource, bool)>, crate::sdk::failure::Failure> { resolve_kind }
    pub fn met_conflict(&self) -> bool { take_conflict }
    pub async fn served(
        &self,
        api_version: &str,
        deadline: std::time::Instant
    ) -> Result<Option<Vec<k8s_openapi::apimachinery::pkg::apis::meta::v1::APIResource>>, crate::sdk::failure::Failure> { discover_resources }
    pub async fn would_patch(
        &self,
        kind: &kube::core::ApiResource,
        object_ref: &crate::kubernetes::api::object::ObjectRef,
        params: &kube::api::PatchParams,
        patch: &kube::api::Patch<serde_json::Value>,
        deadline: std::time::Instant
    ) -> Result<kube::api::DynamicObject, crate::sdk::failure::Failure> { dry_run_patch }
}
impl crate::kubernetes::api::object::ObjectRef {
    pub fn of(object: &kube::api::DynamicObject) -> Self { from_object }
}
impl crate::notify::templating::renderer::Renderer {
    pub fn is_plain(&self) -> bool { is_passthrough }
    pub fn say(&self, notice: &model::response::notice::Notice, daemon: &str)
        -> crate::notify::templating::renderer::RenderedMessage { render }
    pub fn say_json(&self, template: &serde_json::Value, notice: &model::response::notice::Notice, daemon: &str)
        -> Result<serde_json::Value, String> { render_json }
}
impl crate::postgres::client::Session {
    pub async fn run(&self, sql: &str, deadline: std::time::Instant)
        -> Result<crate::postgres::client::QueryResult, crate::sdk::failure::Failure> { query }
    pub async fn row(&self, sql: &str, deadline: std::time::Instant)
        -> Result<Vec<Option<String>>, crate::sdk::failure::Failure> { query_row }
    pub async fn value(&self, sql: &str, deadline: std::time::Instant)
        -> Result<String, crate::sdk::failure::Failure> { query_value }
}
impl crate::postgres::client::programs::Program {
    pub async fn run(self, deadline: std::time::Instant, target: Option<&crate::postgres::client::programs::Target>)
        -> Result<crate::postgres::client::programs::ProcessOutput, crate::sdk::failure::Failure> { output }
}
impl crate::postgres::client::dump::Dump {
    pub fn in_file(path: &std::path::Path) -> Result<Self, crate::sdk::failure::Failure> { detect_file }
}
impl crate::sdk::action::count::Count {
    pub fn check(
        &self,
        path: &crate::sdk::config::path::Path,
        report: &mut crate::sdk::config::diagnostics::report::Report<'_>
    ) { validate }
}
impl crate::sdk::clients::Clients {
    pub fn at(self, home: crate::sdk::clients::Home) -> Self { with_home }
    pub async fn aws_turn(&self, region: &str, deadline: std::time::Instant)
        -> Result<std::sync::Arc<crate::aws::client::Region>, crate::sdk::failure::Failure> { paced_aws }
}
impl crate::sdk::config::diagnostics::diagnostic::ConfigDiagnostic {
    pub fn place(&self) -> String { location }
}
impl crate::sdk::config::sources::Layers {
    pub fn written(&self, layer: usize, path: &crate::sdk::config::path::Path)
        -> Vec<std::ops::Range<usize>> { spans_under }
    pub fn written_order(&self, path: &crate::sdk::config::path::Path) -> (usize, usize) { source_order }
}
impl crate::sdk::config::path::Path {
    pub fn of(keys: &[&str]) -> Self { from_keys }
}
impl crate::sdk::config::values::arn::Arn {
    pub fn beside(&self, resource: String) -> Self { with_resource }
    pub fn text(&self, default_account: &str) -> String { to_policy_string }
}
impl crate::sdk::config::values::arn::Partition {
    pub fn of(region: &str) -> Self { for_region }
}
impl crate::sdk::config::values::server_name::HostPort {
    pub fn of(url: &str) -> Result<Self, String> { from_url }
}
impl crate::sdk::config::values::server_name::ServerName {
    pub fn check(
        &self,
        path: &crate::sdk::config::path::Path,
        report: &mut crate::sdk::config::diagnostics::report::Report<'_>
    ) { validate }
    pub fn written(&self) -> Option<&str> { as_literal }
}
impl crate::sdk::failure::Failure {
    pub fn again(reason: impl AsRef<str>) -> Self { retryable }
    pub fn applied(self) -> model::execution::step::Applied { into_applied }
    pub fn not_sent(self) -> model::execution::step::Applied { into_not_sent }
    pub fn observed(self) -> model::execution::step::Observed { into_observed }
    pub fn verified(self) -> model::execution::step::Verified { into_verified }
}
impl crate::sdk::net::proxy::Proxies {
    pub fn give(&self, builder: reqwest::ClientBuilder) -> reqwest::ClientBuilder { configure }
    pub fn of(&self, url: &str) -> Option<String> { proxy_for }
}
impl crate::sdk::prober::ProbeClients {
    pub fn through(self, apis: std::sync::Arc<crate::sdk::clients::Clients>) -> Self { with_apis }
}
impl crate::aws::probe_client::AwsProbeClient {
    pub fn until(&self) -> std::time::Instant { deadline }
}
impl crate::sdk::prober::classify::ProbeError {
    pub fn theirs(kind: model::CauseKind, detail: impl Into<String>) -> Self { target }
    pub fn ours(kind: model::CauseKind, detail: impl Into<String>) -> Self { local }
    pub fn is_cut(&self) -> bool { is_connection_reset }
    pub fn is_no_network(&self) -> bool { is_network_unreachable }
}
impl crate::sdk::prober::resolver::NameResolver {
    pub async fn alias_of(&self, name: &str) -> Option<String> { lookup_cname }
    pub fn through(config: hickory_resolver::config::ResolverConfig) -> Self { with_config }
}
impl crate::scheduler::ProbeRunner {
    pub fn on_own_thread(self) -> std::io::Result<()> { spawn_on_thread }
}
impl crate::scheduler::RecheckTrigger {
    pub fn now(&self) { fire }
}
impl crate::scheduler::RunnerHandle {
    pub fn nudge(&self, probe: &model::ids::ProbeName) -> crate::scheduler::RecheckTrigger { recheck_trigger }
}
impl crate::sdk::traits::ActionContext {
    pub fn left(&self) -> std::time::Duration { remaining }
}
impl crate::velero::client::NewestBackup {
    pub fn take(&mut self, name: &str, backup: &serde_json::Value) { add }
}
impl crate::notify::NotifyRoute {
    pub fn check(
        &self,
        path: &crate::sdk::config::path::Path,
        report: &mut crate::sdk::config::diagnostics::report::Report<'_>
    ) -> Option<String> { validate }
}
impl crate::notify::WaitReason {
    pub fn of(self, id: &str) -> String { alert_name }
}
impl crate::notify::receivers::registry::NotifyRoute {
    pub fn is_acknowledged(&self) -> bool { supports_acknowledgement }
}
impl crate::notify::Templates {
    pub fn of(&self, audience: model::response::notice::Audience)
        -> Option<&crate::notify::AudienceTemplates> { for_audience }
}
impl crate::http::StepText {
    pub fn is_ours(&self) -> bool { has_secret }
}
impl crate::postgres::PostgresCompareCounts {
    pub fn sound(counts: &std::collections::BTreeMap<String, u64>)
        -> Result<(), (String, &'static str)> { validate_counts }
}
impl crate::postgres::PostgresSql {
    pub fn sound(&self) -> Result<(), (String, &'static str)> { validate }
}
impl crate::redis::RedisCommand {
    pub fn treated(&self) -> Result<crate::redis::command_settings::CommandKind, (String, &'static str)> { classify }
    pub fn shown(&self) -> String { describe }
}
impl crate::sdk::config::KubernetesCluster {
    pub fn shown(&self) -> String { context_suffix }
}
impl crate::ProbeKind {
    pub fn asks(&self) -> bool { is_active }
}
}
