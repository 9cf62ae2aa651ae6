//! The daemon's metrics, following Prometheus conventions: prefix `failoverd_`, base units, `_total` on counters.
//!
//! All gauges are computed together from one [`StatusView`], so a scrape never mixes two states, and a series that
//! leaves the view leaves the metrics. The daemon updates counters and histograms as events occur.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use prometheus::{
    Encoder, Gauge, GaugeVec, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec,
    Registry, TextEncoder,
};

use super::cluster::ClusterGauges;
use super::escalation::EscalationMetrics;
pub use super::factory::MetricDescription;
use super::factory::MetricFactory;
use super::plans::{DrillCounters, PlanGauges};
use super::probe_attempts::AttemptCollector;
use super::services::ServiceGauges;
use kernel::journal::state::ledger::Ledger;
use kernel::model::{
    Decision, DrillTarget, DrillVerdict, Entry, Health, Mode, Observation, PlanName, ProbeName, RunResult,
    ScenarioName, Truth, WallTime,
};
use kernel::plan::RegionOutlook;
use kernel::report::view::{PlanReadinessView, ProbeView, ScenarioView, StatusView, StepStateView};

/// All metrics of one daemon. Cheap to clone.
#[derive(Clone)]
pub struct Metrics(Arc<Inner>);

struct Inner {
    registry: Registry,
    gauges: Mutex<Gauges>,
    counters: Counters,
    escalation: EscalationMetrics,
    descriptions: Vec<MetricDescription>,
}

/// Gauges computed from a [`StatusView`].
struct Gauges {
    probe_health: IntGaugeVec,
    probe_degraded: IntGaugeVec,
    probe_flapping: IntGaugeVec,
    probe_latency: GaugeVec,
    lag_seconds: GaugeVec,
    lag_bytes: GaugeVec,
    condition: IntGaugeVec,
    incident_open: IntGaugeVec,
    decision: IntGaugeVec,
    rto: GaugeVec,
    rpo: GaugeVec,
    budget: GaugeVec,
    predicted_loss: GaugeVec,
    two_primaries: IntGaugeVec,
    predicted_bytes: GaugeVec,
    predicted_transactions: GaugeVec,
    deadline: GaugeVec,
    decide_by: GaugeVec,
    run_active: IntGauge,
    runs_active: IntGauge,
    run_stopped: IntGauge,
    epoch: IntGauge,
    mode: IntGaugeVec,
    paused: IntGauge,
    tilt: IntGauge,
    in_doubt: IntGauge,
    isolated: IntGauge,
    health_switch: IntGaugeVec,
    plans: PlanGauges,
    services: ServiceGauges,
    cluster: ClusterGauges,
    readiness: IntGaugeVec,
    readiness_findings: IntGaugeVec,
    readiness_drift: IntGaugeVec,
    readiness_at: GaugeVec,
    status_at: Gauge,
}

/// Metrics updated as events occur.
struct Counters {
    journal_records: IntGauge,
    attempts: AttemptCollector,
    runs: IntCounterVec,
    step_seconds: HistogramVec,
    journal_seconds: Histogram,
    stalls: IntCounter,
    loss_underpredicted: IntCounter,
    notifications: IntCounterVec,
    undelivered: IntGaugeVec,
    commands: IntCounterVec,
    reloads: IntCounterVec,
    ballots: IntCounterVec,
    votes_refused: IntCounterVec,
    witness_up: IntGaugeVec,
    history_recording: IntGauge,
    history_lost: IntCounter,
    drills: DrillCounters,
    recording: IntGauge,
    recording_lost: IntCounter,
}

/// Bucket bounds in seconds, from an immediate change to the promotion of a large database.
const STEP_BUCKETS: [f64; 12] = [0.1, 0.5, 1.0, 2.5, 5.0, 15.0, 30.0, 60.0, 120.0, 300.0, 600.0, 1800.0];
/// Bucket bounds in seconds, from an SSD's fsync to a disk that is about to fail.
const JOURNAL_BUCKETS: [f64; 10] = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.5, 2.0, 10.0];

impl Gauges {
    fn new(factory: &MetricFactory<'_>) -> prometheus::Result<Self> {
        let by_scenario = &["scenario"];
        Ok(Self {
            probe_health: factory.int_gauge_vec(
                "probe_health",
                "Health of a probe's target: 1 for the current health, 0 for the others.",
                &["probe", "region", "health"],
            )?,
            probe_degraded: factory.int_gauge_vec(
                "probe_degraded",
                "1 if a probe's target is up but degraded.",
                &["probe", "region"],
            )?,
            probe_flapping: factory.int_gauge_vec(
                "probe_flapping",
                "1 if a probe is held back because it changes between up and down too often.",
                &["probe", "region"],
            )?,
            probe_latency: factory.gauge_vec(
                "probe_latency_seconds",
                "Latency of the last successful check.",
                &["probe"],
            )?,
            lag_seconds: factory.gauge_vec("replication_lag_seconds", "Replication lag of a replica.", &["probe"])?,
            lag_bytes: factory.gauge_vec(
                "replication_lag_bytes",
                "Bytes that a replica has not applied yet.",
                &["probe"],
            )?,
            condition: factory.int_gauge_vec(
                "scenario_condition",
                "Condition of a scenario: 1 for its current truth value, 0 for the others.",
                &["scenario", "truth"],
            )?,
            incident_open: factory.int_gauge_vec(
                "incident_open",
                "1 if a scenario has an open incident.",
                by_scenario,
            )?,
            decision: factory.int_gauge_vec(
                "decision",
                "Current decision on a scenario, always 1. If it is hold, reason says why.",
                &["scenario", "decision", "reason"],
            )?,
            rto: factory.gauge_vec("rto_seconds", "Recovery-time objective (RTO).", by_scenario)?,
            rpo: factory.gauge_vec("rpo_seconds", "Recovery-point objective (RPO).", by_scenario)?,
            budget: factory.gauge_vec(
                "rto_budget_seconds",
                "Duration of the critical path of a scenario's plan.",
                by_scenario,
            )?,
            two_primaries: factory.int_gauge_vec(
                "two_primaries",
                "1 if two servers of a scenario's replication accept writes.",
                by_scenario,
            )?,
            predicted_bytes: factory.gauge_vec(
                "predicted_loss_bytes",
                "Predicted data loss of a failover now, in bytes of log, from the last report of the primary.",
                by_scenario,
            )?,
            predicted_transactions: factory.gauge_vec(
                "predicted_loss_transactions",
                "Predicted data loss of a failover now, in transactions, from the last report of the primary.",
                by_scenario,
            )?,
            predicted_loss: factory.gauge_vec(
                "predicted_loss_seconds",
                "Predicted data loss of a failover now.",
                by_scenario,
            )?,
            deadline: factory.gauge_vec(
                "deadline_timestamp_seconds",
                "Unix time at which the RTO of an open incident ends: start of the outage plus RTO.",
                by_scenario,
            )?,
            decide_by: factory.gauge_vec(
                "decide_by_timestamp_seconds",
                "Unix time until which a decision still meets the RTO of an open incident.",
                by_scenario,
            )?,
            run_active: factory.int_gauge("run_active", "1 if a run is active.")?,
            runs_active: factory.int_gauge("runs_active", "Number of active runs.")?,
            run_stopped: factory.int_gauge("run_parked", "1 if an active run waits for a person.")?,
            epoch: factory.int_gauge("epoch", "Highest fencing epoch that was granted.")?,
            mode: factory.int_gauge_vec(
                "mode",
                "Mode of the daemon: 1 for the current mode, 0 for the others.",
                &["mode"],
            )?,
            paused: factory.int_gauge("paused", "1 if a person has paused the daemon.")?,
            tilt: factory.int_gauge("tilt", "1 if the daemon only observes, after a stall or a clock jump.")?,
            in_doubt: factory.int_gauge("in_doubt", "1 if storage, lease or clock cannot be trusted.")?,
            isolated: factory.int_gauge(
                "isolated",
                "1 if the daemon itself may be cut off: a target fails, and the anchors or witnesses do not answer.",
            )?,
            health_switch: factory.int_gauge_vec(
                "health_switch",
                "State of a health switch: 1 for on, 0 for off, -1 if its setting cannot be read.",
                &["switch"],
            )?,
            plans: PlanGauges::new(factory)?,
            services: ServiceGauges::new(factory)?,
            cluster: ClusterGauges::new(factory)?,
            readiness: factory.int_gauge_vec(
                "readiness",
                "Readiness of a plan: 1 for the current verdict, 0 for the others.",
                &["plan", "verdict"],
            )?,
            readiness_findings: factory.int_gauge_vec(
                "readiness_findings",
                "Findings of a plan's last readiness check. later: steps that can only be checked during the run.",
                &["plan", "verdict"],
            )?,
            readiness_drift: factory.int_gauge_vec(
                "readiness_drift",
                "Number of facts that have changed since the plan was last ready.",
                &["plan"],
            )?,
            readiness_at: factory.gauge_vec(
                "readiness_timestamp_seconds",
                "Unix time of the last readiness check.",
                &["plan"],
            )?,
            status_at: factory.register(Gauge::new(
                "failoverd_status_timestamp_seconds",
                "Unix time of the state that the gauges show.",
            ))?,
        })
    }

    fn clear(&self) {
        self.probe_health.reset();
        self.probe_degraded.reset();
        self.probe_flapping.reset();
        self.condition.reset();
        self.incident_open.reset();
        self.two_primaries.reset();
        self.decision.reset();
        self.readiness.reset();
        self.readiness_findings.reset();
        self.readiness_drift.reset();
        self.readiness_at.reset();
        for family in [
            &self.probe_latency,
            &self.lag_seconds,
            &self.lag_bytes,
            &self.rto,
            &self.rpo,
            &self.budget,
            &self.predicted_loss,
            &self.predicted_bytes,
            &self.predicted_transactions,
            &self.deadline,
            &self.decide_by,
        ] {
            family.reset();
        }
    }

    fn set_probe(&self, probe: &ProbeView) {
        let name = probe.name.as_str();
        let region = probe.region.as_ref().map_or("", |region| region.as_str());
        for health in [Health::Up, Health::Down, Health::Unknown] {
            let labels = [name, region, health_label(health)];
            self.probe_health.with_label_values(&labels).set(i64::from(probe.health == health));
        }
        self.probe_degraded.with_label_values(&[name, region]).set(i64::from(probe.degraded));
        self.probe_flapping.with_label_values(&[name, region]).set(i64::from(probe.flapping_until.is_some()));
        if let Some(latency) = probe.latency_ms {
            self.probe_latency.with_label_values(&[name]).set(latency / 1000.0);
        }
        let lag = probe.facts.as_ref().and_then(|facts| facts.lag);
        if let Some(lag) = lag {
            self.lag_seconds.with_label_values(&[name]).set(lag.time.as_secs_f64());
        }
        if let Some(bytes) = lag.and_then(|lag| lag.bytes) {
            #[allow(clippy::cast_precision_loss, reason = "a gauge is a float; 2^53 bytes of lag are enough")]
            self.lag_bytes.with_label_values(&[name]).set(bytes as f64);
        }
    }

    fn set_scenario(&self, scenario: &ScenarioView) {
        let name = scenario.name.as_str();
        for (truth, label) in [(Truth::True, "true"), (Truth::False, "false"), (Truth::Unknown, "unknown")] {
            self.condition.with_label_values(&[name, label]).set(i64::from(scenario.truth == truth));
        }
        self.incident_open.with_label_values(&[name]).set(i64::from(scenario.incident.is_some()));
        self.two_primaries.with_label_values(&[name]).set(i64::from(scenario.two_primaries.is_some()));
        let (decision, reason) = decision_labels(scenario.decision.as_ref());
        self.decision.with_label_values(&[name, decision, reason]).set(1);
        self.rto.with_label_values(&[name]).set(scenario.rto.get().as_secs_f64());
        self.budget.with_label_values(&[name]).set(scenario.budget.get().as_secs_f64());
        if let Some(rpo) = scenario.rpo {
            self.rpo.with_label_values(&[name]).set(rpo.get().as_secs_f64());
        }
        if let Some(loss) = scenario.predicted_loss {
            self.predicted_loss.with_label_values(&[name]).set(loss.get().as_secs_f64());
        }
        #[expect(clippy::cast_precision_loss, reason = "a metric")]
        for (gauge, count) in [
            (&self.predicted_bytes, scenario.predicted_writes.bytes),
            (&self.predicted_transactions, scenario.predicted_writes.transactions),
        ] {
            if let Some(count) = count {
                gauge.with_label_values(&[name]).set(count as f64);
            }
        }
        if let Some(deadline) = scenario.deadline {
            self.deadline.with_label_values(&[name]).set(unix_seconds(deadline));
        }
        if let Some(decide_by) = scenario.decide_by {
            self.decide_by.with_label_values(&[name]).set(unix_seconds(decide_by));
        }
    }

    fn set_readiness(&self, view: &PlanReadinessView) {
        let plan = view.plan.as_str();
        let to_gauge = |to_gauge: usize| i64::try_from(to_gauge).unwrap_or(i64::MAX);
        for (verdict, findings) in ["ready", "not_ready", "unknown"].into_iter().zip(view.findings) {
            self.readiness.with_label_values(&[plan, verdict]).set(i64::from(view.verdict.name() == verdict));
            self.readiness_findings.with_label_values(&[plan, verdict]).set(to_gauge(findings));
        }
        self.readiness_findings.with_label_values(&[plan, "later"]).set(to_gauge(view.later));
        self.readiness_drift.with_label_values(&[plan]).set(to_gauge(view.drift));
        self.readiness_at.with_label_values(&[plan]).set(unix_seconds(view.at));
    }

    fn set_daemon(&self, view: &StatusView) {
        for mode in [Mode::Auto, Mode::Approve, Mode::AlertOnly] {
            self.mode.with_label_values(&[mode_label(mode)]).set(i64::from(view.mode == mode));
        }
        // An approval step waits for an operator just as a stopped step does.
        let is_stopped = view.active_runs().iter().flat_map(|run| &run.steps).any(|step| {
            step.state == StepStateView::Parked || step.kind == "approval" && step.state == StepStateView::Waiting
        });
        self.run_active.set(i64::from(view.run.is_some()));
        self.runs_active.set(i64::try_from(view.active_runs().len()).unwrap_or(i64::MAX));
        self.run_stopped.set(i64::from(is_stopped));
        self.epoch.set(i64::try_from(view.epoch.0).unwrap_or(i64::MAX));
        self.paused.set(i64::from(view.paused_by.is_some()));
        self.tilt.set(i64::from(view.tilt_until.is_some()));
        self.in_doubt.set(i64::from(view.in_doubt.is_some()));
        self.isolated.set(i64::from(view.isolated));
        self.status_at.set(unix_seconds(view.at));
    }
}

impl Counters {
    fn new(factory: &MetricFactory<'_>) -> prometheus::Result<Self> {
        let journal = HistogramOpts::new("failoverd_journal_append_seconds", "Time to write journal records durably.")
            .buckets(JOURNAL_BUCKETS.to_vec());
        Ok(Self {
            journal_records: factory.int_gauge("journal_records", "Number of records in the journal.")?,
            attempts: factory.register(AttemptCollector::new())?,
            runs: factory.counter_vec("runs_total", "Number of runs that ended.", &["scenario", "result"])?,
            step_seconds: factory.histogram_vec(
                "step_duration_seconds",
                "Duration of steps that ended.",
                &["kind", "result"],
                &STEP_BUCKETS,
            )?,
            journal_seconds: factory.register(Histogram::with_opts(journal))?,
            loss_underpredicted: factory.register(IntCounter::new(
                "failoverd_loss_underpredicted_total",
                "Number of failovers that lost more data than predicted, as measured on the old primary.",
            ))?,
            stalls: factory.register(IntCounter::new(
                "failoverd_loop_stalls_total",
                "Number of times that the daemon's main loop stalled or the clock jumped.",
            ))?,
            notifications: factory.counter_vec(
                "notifications_total",
                "Number of delivery attempts, and of notices handed over to the fallback route or given up.",
                &["route", "result"],
            )?,
            undelivered: factory.int_gauge_vec(
                "notifications_undelivered",
                "Notices waiting for delivery.",
                &["route"],
            )?,
            commands: factory.counter_vec("commands_total", "Number of operator commands.", &["command", "result"])?,
            reloads: factory.counter_vec(
                "config_reloads_total",
                "Number of configuration reloads: taken, or refused, also if only the certificates were refused.",
                &["result"],
            )?,
            ballots: factory.counter_vec(
                "ballots_total",
                "Number of requests to a witness, by result: counted, silent, or the reason for a refusal.",
                &["witness", "result"],
            )?,
            votes_refused: factory.counter_vec(
                "votes_refused_total",
                "Number of votes that were refused although the answer of the witness was counted.",
                &["witness", "reason"],
            )?,
            witness_up: factory.int_gauge_vec(
                "witness_up",
                "1 if a witness answers and its answers count.",
                &["witness"],
            )?,
            recording: factory.int_gauge("recording", "1 if the inputs of the decision logic are recorded.")?,
            recording_lost: factory.register(IntCounter::new(
                "failoverd_recording_lost_inputs_total",
                "Number of inputs of the decision logic that could not be recorded in time.",
            ))?,
            history_recording: factory.int_gauge("history_recording", "1 if the checks of the probes are recorded.")?,
            history_lost: factory.register(IntCounter::new(
                "failoverd_history_lost_looks_total",
                "Number of probe checks that could not be recorded in time.",
            ))?,
            drills: DrillCounters::new(factory)?,
        })
    }
}

impl Metrics {
    /// Creates the registry with all metrics.
    ///
    /// # Errors
    /// Returns an error if two metrics share a name, which is a bug that a test catches.
    pub fn new() -> prometheus::Result<Self> {
        let registry = Registry::new();
        let factory = MetricFactory::new(&registry);
        let build = factory.int_gauge_vec("build_info", "Version of the daemon, always 1.", &["version"])?;
        build.with_label_values(&[env!("CARGO_PKG_VERSION")]).set(1);
        let gauges = Mutex::new(Gauges::new(&factory)?);
        let counters = Counters::new(&factory)?;
        let escalation = EscalationMetrics::new(&factory)?;
        registry.register(Box::new(prometheus::process_collector::ProcessCollector::for_self()))?;
        let descriptions = factory.into_descriptions();
        Ok(Self(Arc::new(Inner { registry, gauges, counters, escalation, descriptions })))
    }

    /// Returns the description of each `failoverd_` metric, for the manual.
    pub fn descriptions(&self) -> &[MetricDescription] {
        &self.0.descriptions
    }

    /// Sets the state of all health switches. `None` means unknown.
    pub fn set_health_switches(&self, switches: &[(String, Option<bool>)]) {
        let gauges = self.0.gauges.lock().unwrap_or_else(PoisonError::into_inner);
        gauges.health_switch.reset();
        for (name, on) in switches {
            gauges.health_switch.with_label_values(&[name]).set(on.map_or(-1, i64::from));
        }
    }

    /// Replaces the availability of all witnesses, so that a witness removed from the configuration disappears.
    pub fn set_witnesses(&self, names: impl Iterator<Item = (String, bool)>) {
        self.0.counters.witness_up.reset();
        for (name, up) in names {
            self.0.counters.witness_up.with_label_values(&[&name]).set(i64::from(up));
        }
    }

    /// Counts a request to a witness. `result` is `counted`, `silent` or the reason for a rejection.
    pub fn record_ballot(&self, witness: &str, result: &str) {
        self.0.counters.ballots.with_label_values(&[witness, result]).inc();
    }

    /// Counts votes rejected from an otherwise valid ballot.
    pub fn votes_refused(&self, witness: &str, reason: &str) {
        self.0.counters.votes_refused.with_label_values(&[witness, reason]).inc();
    }

    /// Renders all metrics in the Prometheus text format, with the gauges computed from `view`.
    ///
    /// # Errors
    /// Returns an error if encoding fails.
    pub fn render(&self, view: &StatusView) -> prometheus::Result<Vec<u8>> {
        let gauges = self.0.gauges.lock().unwrap_or_else(PoisonError::into_inner);
        gauges.set_daemon(view);
        self.0.escalation.update(view);
        view.probes.iter().for_each(|probe| gauges.set_probe(probe));
        view.scenarios.iter().for_each(|scenario| gauges.set_scenario(scenario));
        gauges.plans.set(&view.budgets);
        gauges.services.set(view);
        gauges.cluster.set(view);
        view.readiness.iter().for_each(|plan| gauges.set_readiness(plan));
        let families = self.0.registry.gather();
        // The series are rebuilt for each scrape and not retained, because many services mean many series.
        gauges.clear();
        gauges.plans.set(&[]);
        let mut text = Vec::new();
        TextEncoder::new().encode(&families, &mut text)?;
        Ok(text)
    }

    /// Records a finished probe attempt.
    pub fn probe_attempt(&self, probe: &ProbeName, observation: &Observation, elapsed: Duration) {
        self.0.counters.attempts.record(probe, observation, elapsed);
    }

    /// Sets the expected recovery time of each region, after a configuration is loaded.
    pub fn set_regions(&self, regions: &[RegionOutlook]) {
        self.0.gauges.lock().unwrap_or_else(PoisonError::into_inner).services.set_regions(regions);
    }

    /// Counts a finished run.
    pub fn run_ended(&self, scenario: &ScenarioName, result: RunResult) {
        let result = match result {
            RunResult::Done => "done",
            RunResult::Aborted => "aborted",
        };
        self.0.counters.runs.with_label_values(&[scenario.as_str(), result]).inc();
    }

    /// Records the verdict of a drill.
    pub fn record_drill(&self, plan: &PlanName, target: &DrillTarget, verdict: &DrillVerdict, at: WallTime) {
        self.0.counters.drills.record(plan, target, verdict, at);
    }

    /// Records a finished step. `kind` is `family.verb`, and `result` is one of done, already_done, failed, skipped.
    pub fn step_ended(&self, kind: &str, result: &str, elapsed: Duration) {
        self.0.counters.step_seconds.with_label_values(&[kind, result]).observe(elapsed.as_secs_f64());
    }

    /// Records the duration of a durable journal append.
    pub fn journal_append(&self, elapsed: Duration) {
        self.0.counters.journal_seconds.observe(elapsed.as_secs_f64());
    }

    /// Counts an event loop stall or a clock jump.
    pub fn loop_stalled(&self) {
        self.0.counters.stalls.inc();
    }

    /// Counts a delivery attempt (delivered, failed), or a notice that was handed_over or given_up.
    pub fn notification(&self, route: &str, result: &str) {
        self.0.counters.notifications.with_label_values(&[route, result]).inc();
    }

    /// Sets the number of retained notices that were abandoned for a receiver.
    pub fn notifications_given_up(&self, route: &str, count: u64) {
        self.0.escalation.set_abandoned(route, count);
    }

    /// Updates the escalation, journal and data loss metrics from a journal entry.
    pub fn record_entry(&self, entry: &Entry, ledger: &Ledger) {
        self.0.escalation.record_entry(entry, ledger);
        self.0.counters.journal_records.set(i64::try_from(ledger.seq).unwrap_or(i64::MAX));
        if let Entry::LossMeasured { underpredicted: true, .. } = entry {
            self.0.counters.loss_underpredicted.inc();
        }
    }

    /// Sets the number of notices pending for a receiver.
    pub fn notifications_undelivered(&self, route: &str, pending: usize) {
        self.0.counters.undelivered.with_label_values(&[route]).set(i64::try_from(pending).unwrap_or(i64::MAX));
    }

    /// Counts a command that was done, refused by the engine, or forbidden for the caller's role.
    pub fn command(&self, command: &str, result: &str) {
        self.0.counters.commands.with_label_values(&[command, result]).inc();
    }

    /// Sets whether the engine's inputs are being recorded.
    pub fn set_recording(&self, recording: bool) {
        self.0.counters.recording.set(i64::from(recording));
    }

    /// Counts inputs that could not be recorded in time.
    pub fn recording_lost(&self, inputs: u64) {
        self.0.counters.recording_lost.inc_by(inputs);
    }

    /// Sets whether probe results are being recorded.
    pub fn set_history_recording(&self, recording: bool) {
        self.0.counters.history_recording.set(i64::from(recording));
    }

    /// Counts probe checks that could not be recorded.
    pub fn history_lost(&self, checks: u64) {
        self.0.counters.history_lost.inc_by(checks);
    }

    /// Counts a configuration reload that was applied, or rejected with the old configuration left in place.
    pub fn config_reload(&self, applied: bool) {
        self.0.counters.reloads.with_label_values(&[if applied { "taken" } else { "refused" }]).inc();
    }
}

fn health_label(health: Health) -> &'static str {
    match health {
        Health::Up => "up",
        Health::Down => "down",
        Health::Unknown => "unknown",
    }
}

fn mode_label(mode: Mode) -> &'static str {
    match mode {
        Mode::Auto => "auto",
        Mode::Approve => "approve",
        Mode::AlertOnly => "alert-only",
    }
}

/// Returns the labels of a decision; `none` while the condition is not met.
fn decision_labels(decision: Option<&Decision>) -> (&'static str, &'static str) {
    match decision {
        None => ("none", ""),
        Some(Decision::Hold(reason)) => ("hold", reason.name()),
        Some(Decision::Alert) => ("alert", ""),
        Some(Decision::AskApproval { .. }) => ("ask_approval", ""),
        Some(Decision::Act) => ("act", ""),
    }
}

#[allow(clippy::cast_precision_loss, reason = "milliseconds since 1970 fit into a float's 53 bits for ages")]
fn unix_seconds(at: WallTime) -> f64 {
    at.0 as f64 / 1000.0
}
