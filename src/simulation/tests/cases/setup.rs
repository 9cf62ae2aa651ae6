//! The configuration of a case: declared services with short times.

use std::collections::BTreeMap;
use std::sync::Mutex;

use crate::config::LoadOptions;
use crate::config::load::load_texts;
use crate::simulation::model::Model;
use kernel::model::{HumanDuration, JournalFormat, Mode, Settings};

pub(super) const REGIONS: [&str; 3] = ["a", "b", "c"];
pub(super) const A: usize = 0;
pub(super) const B: usize = 1;
pub(super) const C: usize = 2;
/// The first depends on the second, so the order of evaluation is not the order of recovery.
pub(super) const SERVICES: [&str; 2] = ["shop", "store"];
pub(super) const SHOP: usize = 0;
pub(super) const STORE: usize = 1;
/// A plan of no service, with an approval and a task.
pub(super) const CHORES: &str = "chores";

const COMMON: &str = r#"
[policy]
startup_grace = "2s"
cool_down = "1s"
failover_limit = 1000
flap_damping.enabled = false

[defaults.probe]
interval = "1s"
fast_interval = "1s"
timeout = "100ms"

[vantage_tls]
ca_file = "/nonexistent/ca.pem"
certificate_file = "/nonexistent/daemon.pem"
key_file = "/nonexistent/daemon.key"

[notify.pager]
webhook.url = "https://pager.example"

[plans.chores.steps]
ask.approval.message = "Go on?"
call.task.message = "Call the provider."
"#;

/// The application in a standby region.
#[derive(Clone, Copy, Debug)]
pub(super) enum Standby {
    Running,
    /// It runs only once the region has grown.
    PilotLight,
    /// It starts only once the other has stopped.
    Cold,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) regions: usize,
    pub(super) services: usize,
    pub(super) mode: Mode,
    pub(super) approvals: u32,
    /// True for two daemons that share a journal.
    pub(super) is_cluster: bool,
    /// The newest format that both can read.
    pub(super) format: JournalFormat,
    /// The kind of the database part; empty for none.
    pub(super) database: &'static str,
    pub(super) has_agents: bool,
    pub(super) has_backup: bool,
    /// False if the health check passes behind a fence, so that a fence opens no incident.
    pub(super) checks_by_writing: bool,
    pub(super) has_traffic_probes: bool,
    pub(super) schedule: Option<&'static str>,
    pub(super) standby: Standby,
    pub(super) shares_database: bool,
    pub(super) shares_traffic: bool,
    /// The interval of the traffic probes. The others run every second.
    pub(super) traffic_interval_secs: u64,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            regions: 2,
            services: 1,
            mode: Mode::Auto,
            approvals: 1,
            is_cluster: false,
            format: JournalFormat::Typed,
            database: "postgres",
            has_agents: false,
            has_backup: false,
            checks_by_writing: true,
            has_traffic_probes: true,
            schedule: None,
            standby: Standby::Running,
            shares_database: false,
            shares_traffic: false,
            traffic_interval_secs: 1,
        }
    }
}

impl Setup {
    fn database_keys(self, name: &str) -> String {
        let host = format!("{name}-db.{{region}}.example");
        let part = match self.database {
            "" => return "confirm_for = '4s'".to_owned(),
            "rds" => return format!("rpo = '10m'\ndatabase.rds = {{ instance = '{name}', interval = '1s' }}"),
            "sentinel" => format!(
                "sentinel = {{ master = 'main', servers = ['redis://{host}'], sentinels = ['redis://{host}:26379'] }}\n\
                 local_failover_first = {{ layer = 'Sentinel', grace = '4s' }}"
            ),
            "postgres" if self.has_agents => {
                format!("postgres = {{ url = 'postgres://dr@{host}', agent = 'https://{host}:7947' }}")
            }
            kind => format!("{kind}.url = '{kind}://dr@{host}'"),
        };
        format!("confirm_for = '4s'\nrpo = '4s'\ndatabase.{part}")
    }

    fn service(self, name: &str) -> String {
        let (regions, record) = (&REGIONS[..self.regions], if self.shares_traffic { "www" } else { name });
        let size = match self.standby {
            Standby::Running => "standby = 1",
            Standby::PilotLight => "standby = 0",
            Standby::Cold => "active_only = true",
        };
        let mut lines = vec![
            format!("[services.{name}]\nregions = {regions:?}\nrto = '15m'\napprovals = {}", self.approvals),
            format!("health = 'https://{name}.{{region}}.example/health'"),
            self.database_keys(if self.shares_database { "shared" } else { name }),
            format!("compute.autoscaling = {{ group = '{name}', {size} }}"),
        ];
        if self.services > 1 && name == SERVICES[SHOP] {
            lines.push("after = ['store']".to_owned());
        }
        if self.has_backup {
            let keys = "base_backup = '/base', wal_archive = '/wal', directory = '/copies'";
            lines.push(format!("backup = {{ {keys} }}"));
        }
        if !self.has_traffic_probes {
            lines.push("traffic_probes = {}".to_owned());
        }
        lines.extend(
            self.schedule.map(|schedule| format!("switchover = {{ schedule = '{schedule}', announce = '30s' }}")),
        );
        lines.push(format!("[services.{name}.traffic.route53]\nzone = 'Z1'\nname = '{record}.example'\nttl = '1s'"));
        lines.push(format!("record = 'CNAME'\nvalues = ['{record}.{{region}}.example']"));
        if self.has_traffic_probes {
            let times =
                format!("interval = '{0}s'\nfast_interval = '{0}s'\ntimeout = '100ms'", self.traffic_interval_secs);
            lines.extend(regions.iter().map(|region| format!("[probes.{name}-route53-{region}]\n{times}")));
        }
        lines.join("\n") + "\n"
    }

    /// Loads each configuration once.
    pub(super) fn model(self) -> &'static Model {
        static MODELS: Mutex<BTreeMap<String, &'static Model>> = Mutex::new(BTreeMap::new());
        crate::simulation::tests::choose_packing();
        let services: String = SERVICES[..self.services].iter().map(|name| self.service(name)).collect();
        let text = format!("[daemon]\nmode = '{}'\nfailure_domain = 'hub'\n{COMMON}{services}", self.mode);
        if let Some(model) = MODELS.lock().unwrap().get(&text) {
            return model;
        }
        let loaded = load_texts(&LoadOptions::file_only("case.toml"), &vec![("case.toml".into(), text.clone())]);
        let model = Box::leak(Box::new(Model::new(&loaded.unwrap_or_else(|diagnostics| panic!("{diagnostics}")))));
        MODELS.lock().unwrap().insert(text, model);
        model
    }

    /// Returns the settings, in which no step waits for long. RDS keeps its times.
    pub(super) fn settings(self) -> Settings {
        let mut settings = self.model().settings.clone();
        if self.database != "rds" {
            for step in settings.plans.iter_mut().flat_map(|plan| &mut plan.steps) {
                step.timeout = step.timeout.min(HumanDuration::secs(15));
                step.estimate = step.estimate.min(HumanDuration::secs(2));
            }
        }
        settings
    }
}
