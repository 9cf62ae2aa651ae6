//! Former names of methods.

#[doc(hidden)]
impl crate::aws::client::Region {
    #[deprecated = "use `endpoint_override`"]
    pub fn given_endpoint(&self, sdk_id: &str) -> Option<String> {
        self.endpoint_override(sdk_id)
    }
}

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
impl crate::health_switch::client::Switches {
    #[deprecated = "use `states`"]
    pub fn all(&self) -> Vec<(String, Option<bool>)> {
        self.states()
    }
    #[deprecated = "use `state`"]
    pub fn look(&self, name: &str) -> Option<Option<bool>> {
        self.state(name)
    }
}

#[doc(hidden)]
impl crate::kubernetes::api::cluster::Cluster {
    #[deprecated = "use `resolve_kind`"]
    pub async fn kind(
        &self,
        api_version: &str,
        kind: &str,
        deadline: std::time::Instant,
    ) -> Result<Option<(kube::core::ApiResource, bool)>, crate::sdk::failure::Failure> {
        self.resolve_kind(api_version, kind, deadline).await
    }
    #[deprecated = "use `review_access`"]
    pub async fn may(
        &self,
        access: &crate::kubernetes::api::cluster::AccessAttributes<'_>,
        deadline: std::time::Instant,
    ) -> Result<Result<(), String>, crate::sdk::failure::Failure> {
        Ok(self.review_access(access, deadline).await?.map_or(Ok(()), Err))
    }
    #[deprecated = "use `take_conflict`"]
    pub fn met_conflict(&self) -> bool {
        self.take_conflict()
    }
    #[deprecated = "use `discover_resources`"]
    pub async fn served(
        &self,
        api_version: &str,
        deadline: std::time::Instant,
    ) -> Result<Option<Vec<k8s_openapi::apimachinery::pkg::apis::meta::v1::APIResource>>, crate::sdk::failure::Failure>
    {
        self.discover_resources(api_version, deadline).await
    }
    #[deprecated = "use `dry_run_patch`"]
    pub async fn would_patch(
        &self,
        kind: &kube::core::ApiResource,
        object_ref: &crate::kubernetes::api::object::ObjectRef,
        params: &kube::api::PatchParams,
        patch: &kube::api::Patch<serde_json::Value>,
        deadline: std::time::Instant,
    ) -> Result<kube::api::DynamicObject, crate::sdk::failure::Failure> {
        self.dry_run_patch(kind, object_ref, params, patch, deadline).await
    }
}

#[doc(hidden)]
impl crate::kubernetes::api::object::ObjectRef {
    #[deprecated = "use `from_object`"]
    pub fn of(object: &kube::api::DynamicObject) -> Self {
        Self::from_object(object)
    }
}

#[doc(hidden)]
impl crate::notify::templating::renderer::Renderer {
    #[deprecated = "use `is_passthrough`"]
    pub fn is_plain(&self) -> bool {
        self.is_passthrough()
    }
    #[deprecated = "use `render`"]
    pub fn say(
        &self,
        notice: &kernel::model::response::notice::Notice,
        daemon: &str,
    ) -> crate::notify::templating::renderer::RenderedMessage {
        self.render(notice, daemon)
    }
    #[deprecated = "use `render_json`"]
    pub fn say_json(
        &self,
        template: &serde_json::Value,
        notice: &kernel::model::response::notice::Notice,
        daemon: &str,
    ) -> Result<serde_json::Value, String> {
        self.render_json(template, notice, daemon)
    }
}

#[doc(hidden)]
impl crate::postgres::client::Session {
    #[deprecated = "use `query`"]
    pub async fn run(
        &self,
        sql: &str,
        deadline: std::time::Instant,
    ) -> Result<crate::postgres::client::QueryResult, crate::sdk::failure::Failure> {
        self.query(sql, deadline).await
    }
    #[deprecated = "use `query_row`"]
    pub async fn row(
        &self,
        sql: &str,
        deadline: std::time::Instant,
    ) -> Result<Vec<Option<String>>, crate::sdk::failure::Failure> {
        self.query_row(sql, deadline).await
    }
    #[deprecated = "use `query_value`"]
    pub async fn value(&self, sql: &str, deadline: std::time::Instant) -> Result<String, crate::sdk::failure::Failure> {
        self.query_value(sql, deadline).await
    }
}

#[doc(hidden)]
impl crate::postgres::client::programs::Program {
    #[deprecated = "use `output`"]
    pub async fn run(
        self,
        deadline: std::time::Instant,
        target: Option<&crate::postgres::client::programs::Target>,
    ) -> Result<crate::postgres::client::programs::ProcessOutput, crate::sdk::failure::Failure> {
        self.output(deadline, target).await
    }
}

#[doc(hidden)]
impl crate::postgres::client::dump::Dump {
    #[deprecated = "use `detect_file`"]
    pub fn in_file(path: &std::path::Path) -> Result<Self, crate::sdk::failure::Failure> {
        Self::detect_file(path)
    }
    #[deprecated = "use `detect`"]
    pub fn of(head: &[u8]) -> Result<Self, String> {
        Self::detect(head).map_err(|error| error.to_string())
    }
}

#[doc(hidden)]
impl crate::sdk::action::count::Count {
    #[deprecated = "use `validate`"]
    pub fn check(
        &self,
        path: &crate::sdk::config::path::Path,
        report: &mut crate::sdk::config::diagnostics::report::Report<'_>,
    ) {
        self.validate(path, report);
    }
}

#[doc(hidden)]
impl crate::sdk::clients::Clients {
    #[deprecated = "use `with_home`"]
    pub fn at(self, home: crate::sdk::clients::Home) -> Self {
        self.with_home(home)
    }
    #[deprecated = "use `paced_aws`"]
    pub async fn aws_turn(
        &self,
        region: &str,
        deadline: std::time::Instant,
    ) -> Result<std::sync::Arc<crate::aws::client::Region>, crate::sdk::failure::Failure> {
        self.paced_aws(region, deadline).await
    }
}

#[doc(hidden)]
impl crate::sdk::config::diagnostics::diagnostic::ConfigDiagnostic {
    #[deprecated = "use `location`"]
    pub fn place(&self) -> String {
        self.location()
    }
}

#[doc(hidden)]
impl crate::loader::layers::Layers {
    #[deprecated = "use `add_environment`"]
    pub fn take_environment(&mut self, environment: &std::collections::BTreeMap<String, String>) {
        self.add_environment(environment);
    }
    #[deprecated = "use `spans_under`"]
    pub fn written(&self, layer: usize, path: &crate::sdk::config::path::Path) -> Vec<std::ops::Range<usize>> {
        self.spans_under(layer, path)
    }
    #[deprecated = "use `source_order`"]
    pub fn written_order(&self, path: &crate::sdk::config::path::Path) -> (usize, usize) {
        self.source_order(path)
    }
}

#[doc(hidden)]
impl crate::sdk::config::path::Path {
    #[deprecated = "use `from_keys`"]
    pub fn of(keys: &[&str]) -> Self {
        Self::from_keys(keys)
    }
}

#[doc(hidden)]
impl crate::sdk::config::values::arn::Arn {
    #[deprecated = "use `with_resource`"]
    pub fn beside(&self, resource: String) -> Self {
        self.with_resource(resource)
    }
    #[deprecated = "use `to_policy_string`"]
    pub fn text(&self, default_account: &str) -> String {
        self.to_policy_string(default_account)
    }
}

#[doc(hidden)]
impl crate::sdk::config::values::arn::Partition {
    #[deprecated = "use `for_region`"]
    pub fn of(region: &str) -> Self {
        Self::for_region(region)
    }
}

#[doc(hidden)]
impl crate::sdk::config::values::server_name::HostPort {
    #[deprecated = "use `from_url`"]
    pub fn of(url: &str) -> Result<Self, String> {
        Self::from_url(url)
    }
}

#[doc(hidden)]
impl crate::sdk::config::values::server_name::ServerName {
    #[deprecated = "use `validate`"]
    pub fn check(
        &self,
        path: &crate::sdk::config::path::Path,
        report: &mut crate::sdk::config::diagnostics::report::Report<'_>,
    ) {
        self.validate(path, report);
    }
    #[deprecated = "use `as_literal`"]
    pub fn written(&self) -> Option<&str> {
        self.as_literal()
    }
}

#[doc(hidden)]
impl crate::sdk::failure::Failure {
    #[deprecated = "use `retryable`"]
    pub fn again(reason: impl AsRef<str>) -> Self {
        Self::retryable(reason)
    }
    #[deprecated = "use `into_applied`"]
    pub fn applied(self) -> kernel::model::execution::step::Applied {
        self.into_applied()
    }
    #[deprecated = "use `into_not_sent`"]
    pub fn not_sent(self) -> kernel::model::execution::step::Applied {
        self.into_not_sent()
    }
    #[deprecated = "use `into_observed`"]
    pub fn observed(self) -> kernel::model::execution::step::Observed {
        self.into_observed()
    }
    #[deprecated = "use `into_verified`"]
    pub fn verified(self) -> kernel::model::execution::step::Verified {
        self.into_verified()
    }
}

#[doc(hidden)]
impl crate::sdk::net::proxy::Proxies {
    #[deprecated = "use `configure`"]
    pub fn give(&self, builder: reqwest::ClientBuilder) -> reqwest::ClientBuilder {
        self.configure(builder)
    }
    #[deprecated = "use `proxy_for`"]
    pub fn of(&self, url: &str) -> Option<String> {
        self.proxy_for(url)
    }
}

#[doc(hidden)]
impl crate::sdk::prober::ProbeClients {
    #[deprecated = "use `with_apis`"]
    pub fn through(self, apis: std::sync::Arc<crate::sdk::clients::Clients>) -> Self {
        self.with_apis(apis)
    }
}

#[doc(hidden)]
impl crate::aws::probe_client::AwsProbeClient {
    #[deprecated = "use `deadline`"]
    pub fn until(&self) -> std::time::Instant {
        self.deadline()
    }
}

#[doc(hidden)]
impl crate::sdk::prober::classify::ProbeError {
    #[deprecated = "use `target`"]
    pub fn theirs(kind: kernel::model::CauseKind, detail: impl Into<String>) -> Self {
        Self::target(kind, detail)
    }
    #[deprecated = "use `local`"]
    pub fn ours(kind: kernel::model::CauseKind, detail: impl Into<String>) -> Self {
        Self::local(kind, detail)
    }
    #[deprecated = "use `is_connection_reset`"]
    pub fn is_cut(&self) -> bool {
        self.is_connection_reset()
    }
    #[deprecated = "use `is_network_unreachable`"]
    pub fn is_no_network(&self) -> bool {
        self.is_network_unreachable()
    }
}

#[doc(hidden)]
impl crate::sdk::prober::resolver::NameResolver {
    #[deprecated = "use `lookup_cname`"]
    pub async fn alias_of(&self, name: &str) -> Option<String> {
        self.lookup_cname(name).await
    }
    #[deprecated = "use `with_config`"]
    pub fn through(config: hickory_resolver::config::ResolverConfig) -> Self {
        Self::with_config(config)
    }
}

#[doc(hidden)]
impl crate::scheduler::ProbeRunner {
    #[deprecated = "use `spawn_on_thread`"]
    pub fn on_own_thread(self) -> std::io::Result<()> {
        self.spawn_on_thread()
    }
}

#[doc(hidden)]
impl crate::scheduler::RecheckTrigger {
    #[deprecated = "use `fire`"]
    pub fn now(&self) {
        self.fire();
    }
}

#[doc(hidden)]
impl crate::scheduler::RunnerHandle {
    #[deprecated = "use `recheck_trigger`"]
    pub fn nudge(&self, probe: &kernel::model::ids::ProbeName) -> crate::scheduler::RecheckTrigger {
        self.recheck_trigger(probe)
    }
}

#[doc(hidden)]
impl crate::sdk::traits::ActionContext {
    #[deprecated = "use `acquire_permit`"]
    pub fn permit(&self) -> Result<(), crate::sdk::traits::Denied> {
        self.acquire_permit().map(drop)
    }
    #[deprecated = "use `remaining`"]
    pub fn left(&self) -> std::time::Duration {
        self.remaining()
    }
}

#[doc(hidden)]
impl crate::velero::client::NewestBackup {
    #[deprecated = "use `add`"]
    pub fn take(&mut self, name: &str, backup: &serde_json::Value) {
        self.add(name, backup);
    }
}

#[doc(hidden)]
impl crate::notify::NotifyRoute {
    #[deprecated = "use `validate`"]
    pub fn check(
        &self,
        path: &crate::sdk::config::path::Path,
        report: &mut crate::sdk::config::diagnostics::report::Report<'_>,
    ) -> Option<String> {
        self.validate(path, report)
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
impl crate::notify::WaitReason {
    #[deprecated = "use `alert_name`"]
    pub fn of(self, id: &str) -> String {
        self.alert_name(id)
    }
}

#[doc(hidden)]
impl crate::notify::receivers::registry::NotifyRoute {
    #[deprecated = "use `supports_acknowledgement`"]
    pub fn is_acknowledged(&self) -> bool {
        self.supports_acknowledgement()
    }
}

#[doc(hidden)]
impl crate::notify::Templates {
    #[deprecated = "use `for_audience`"]
    pub fn of(&self, audience: kernel::model::response::notice::Audience) -> Option<&crate::notify::AudienceTemplates> {
        self.for_audience(audience)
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
impl crate::http::StepText {
    #[deprecated = "use `has_secret`"]
    pub fn is_ours(&self) -> bool {
        self.has_secret()
    }
}

#[doc(hidden)]
impl crate::postgres::PostgresCompareCounts {
    #[deprecated = "use `validate_counts`"]
    pub fn sound(counts: &std::collections::BTreeMap<String, u64>) -> Result<(), (String, &'static str)> {
        Self::validate_counts(counts)
    }
}

#[doc(hidden)]
impl crate::postgres::PostgresSql {
    #[deprecated = "use `validate`"]
    pub fn sound(&self) -> Result<(), (String, &'static str)> {
        self.validate()
    }
}

#[doc(hidden)]
impl crate::redis::RedisCommand {
    #[deprecated = "use `classify`"]
    pub fn treated(&self) -> Result<crate::redis::command_settings::CommandKind, (String, &'static str)> {
        self.classify()
    }
    #[deprecated = "use `describe`"]
    pub fn shown(&self) -> String {
        self.describe()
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
impl crate::sdk::config::KubernetesCluster {
    #[deprecated = "use `context_suffix`"]
    pub fn shown(&self) -> String {
        self.context_suffix()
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
impl crate::ProbeKind {
    #[deprecated = "use `is_active`"]
    pub fn asks(&self) -> bool {
        self.is_active()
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
