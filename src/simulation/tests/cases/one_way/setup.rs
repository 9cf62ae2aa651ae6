//! The hand-written configuration of a service in two regions, in the variants that users write.

use crate::config::LoadOptions;
use crate::config::load::load_texts;
use crate::simulation::model::Model;

pub(super) const SCENARIO: &str = "outage";
pub(super) const RPO_SECS: u64 = 4;
pub(super) const COOL_DOWN_SECS: u64 = 40;
pub(super) const FAILOVER_LIMIT: usize = 2;

#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    /// True if the scenario sets `replication` and `rpo`.
    pub(super) is_measured: bool,
    /// True if the standby's probe expects a replica.
    pub(super) expects_replica: bool,
    pub(super) fences_returned: bool,
    /// True if the promotion waits for the scaling.
    pub(super) scales_first: bool,
    /// The duration of the scaling, in seconds.
    pub(super) scaling_secs: u64,
    /// True if a second scenario promotes the standby when only the database is down.
    pub(super) has_narrow_scenario: bool,
    /// True if the loss of the API alone starts the failover, and a best-effort fence precedes the promotion.
    pub(super) fences_first: bool,
    pub(super) approvals: u32,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            is_measured: true,
            expects_replica: true,
            fences_returned: false,
            scales_first: false,
            scaling_secs: 20,
            has_narrow_scenario: false,
            fences_first: false,
            approvals: 1,
        }
    }
}

// The world knows what an action does if it has the parameters that the declaration of `shop` generates.

fn url(region: &str) -> String {
    format!("'postgres://dr@shop-db.{region}.example'")
}

fn fence(region: &str) -> String {
    format!("postgres.fence = {{ url = {}, allow_standby = true }}", url(region))
}

fn promote(region: &str) -> String {
    let keys = "service = 'shop-postgres', synchronous_standby_names = '', lift_fence = true";
    format!("postgres.promote = {{ url = {}, {keys} }}", url(region))
}

fn follow(region: &str, source: &str) -> String {
    format!("postgres.rejoin = {{ url = {}, source = {}, peer = '{source}' }}", url(region), url(source))
}

fn route(region: &str) -> String {
    let record = "zone = 'Z1', name = 'shop.example', record = 'CNAME', ttl = '1s'";
    format!("route53.upsert_alias = {{ {record}, values = ['shop.{region}.example'] }}")
}

fn step(plan: &str, name: &str, after: &[&str], action: &str) -> String {
    format!("[plans.{plan}.steps.{name}]\nafter = {after:?}\ntimeout = '25s'\nestimate = '2s'\n{action}\n")
}

/// Returns a fence that gives up soon, and lets its plan go on.
fn best_effort_fence(plan: &str, region: &str) -> String {
    format!("[plans.{plan}.steps.fence]\ntimeout = '3s'\nestimate = '2s'\nfence = 'best-effort'\n{}\n", fence(region))
}

impl Setup {
    fn plans(self) -> String {
        let mut steps = vec![
            step("failover", "scale", &[], "kubernetes.scale = { deployment = 'shop/web', replicas = 3 }"),
            format!(
                "[plans.failover.steps.warm]\nafter = ['scale']\nwait = '{}ms'\n",
                1.max(self.scaling_secs * 1_000)
            ),
            step("failover", "route", &["promote", "warm"], &route("b")),
            step("a-follows", "follow", &[], &follow("a", "b")),
            step("b-follows", "follow", &[], &follow("b", "a")),
            step("fence-old", "fence", &[], &fence("a")),
            step("promote", "promote", &[], &promote("b")),
            step("promote-a", "promote", &[], &promote("a")),
        ];
        let mut before_promotion = Vec::new();
        if self.scales_first {
            before_promotion.push("warm");
        }
        if self.fences_first {
            before_promotion.push("fence");
            steps.push(best_effort_fence("failover", "a"));
        }
        steps.push(step("failover", "promote", &before_promotion, &promote("b")));
        if self.is_measured {
            steps.push(best_effort_fence("back", "b"));
            steps.push(step("back", "promote", &["fence"], &promote("a")));
            steps.push(step("back", "route", &["promote"], &route("a")));
        } else {
            steps.push(step("back", "route", &[], &route("a")));
        }
        steps.concat()
    }

    fn scenario(self, name: &str, when: &[&str], requires: &[&str], plan: &str) -> String {
        let mut text = format!(
            "[scenarios.{name}]
            service = 'shop'
            severity = 'P0'
            when.all = {when:?}
            requires = {requires:?}
            confirm_for = '4s'
            rto = '5m'
            approvals = {}
            plan = '{plan}'\n",
            self.approvals
        );
        if self.is_measured {
            text += &format!("rpo = '{RPO_SECS}s'\nreplication = [{{ standby = 'standby', primary = 'db' }}]\n");
        }
        text
    }

    fn scenarios(self) -> String {
        let when: &[&str] = if self.fences_first { &["api is down"] } else { &["api is down", "db is down"] };
        let mut text = self.scenario(SCENARIO, when, &["backup-api is up", "standby is up"], "failover");
        text += "failback = 'back'\n";
        if self.fences_returned {
            text += "fence_returned = 'fence-old'\n";
        }
        if self.has_narrow_scenario {
            text += &self.scenario("database", &["db is down"], &["standby is up"], "promote");
        }
        text
    }

    pub(super) fn model(self) -> Model {
        let (a, b, expectation) = (url("a"), url("b"), if self.expects_replica { ", expect = 'replica'" } else { "" });
        let (scenarios, plans) = (self.scenarios(), self.plans());
        let text = format!(
            "daemon = {{ mode = 'auto', failure_domain = 'hub' }}
            defaults.probe = {{ interval = '1s', fast_interval = '1s', timeout = '100ms', fall = 3, rise = 2 }}
            notify.pager.webhook.url = 'https://pager.example'
            regions = {{ a.role = 'primary', b.role = 'backup' }}
            services.shop.slo = '99.9%'

            [policy]
            startup_grace = '2s'
            cool_down = '{COOL_DOWN_SECS}s'
            failover_limit = {FAILOVER_LIMIT}
            flap_damping.enabled = false

            [probes]
            api = {{ region = 'a', http.url = 'https://shop.a.example/health' }}
            backup-api = {{ region = 'b', http.url = 'https://shop.b.example/health' }}
            db = {{ region = 'a', postgres = {{ url = {a}, expect = 'primary' }} }}
            standby = {{ region = 'b', postgres = {{ url = {b}{expectation} }} }}
            {scenarios}{plans}"
        );
        let loaded = load_texts(&LoadOptions::file_only("case.toml"), &vec![("case.toml".into(), text)]);
        let mut model = Model::new(&loaded.unwrap_or_else(|diagnostics| panic!("{diagnostics}")));
        model.settings.startup_grace = model.startup_grace;
        model.settings.public_routes = vec!["customers".into()];
        model
    }
}
