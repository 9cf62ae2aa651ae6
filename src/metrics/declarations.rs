//! The name, type, labels and help text of every metric. Each is exported as `failoverd_` followed by its field name.
//!
//! Names follow the Prometheus conventions: base units, and `_total` on counters.

use prometheus::{Gauge, GaugeVec, Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

use super::family::declare_metrics;

/// Bucket bounds in seconds, from a round trip within a region to beyond a probe's usual timeout.
pub(super) const PROBE_BUCKETS: [f64; 12] = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0];
/// Bucket bounds in seconds, from an immediate change to the promotion of a large database.
const STEP_BUCKETS: [f64; 12] = [0.1, 0.5, 1.0, 2.5, 5.0, 15.0, 30.0, 60.0, 120.0, 300.0, 600.0, 1800.0];
/// Bucket bounds in seconds, from an SSD's fsync to a disk that is about to fail.
const JOURNAL_BUCKETS: [f64; 10] = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.5, 2.0, 10.0];

declare_metrics! {
    /// Gauges that are computed from one status view at each scrape, and cleared after it.
    struct StatusGauges {
        // Probes
        probe_health: IntGaugeVec[probe, region, health] =
            "Health of a probe's target: 1 for the current health, 0 for the others.";
        probe_degraded: IntGaugeVec[probe, region] = "1 if a probe's target is up but degraded.";
        probe_flapping: IntGaugeVec[probe, region] =
            "1 if a probe is suppressed because it changes between up and down too often.";
        probe_latency_seconds: GaugeVec[probe] = "Latency of the last successful attempt.";
        replication_lag_seconds: GaugeVec[probe] = "Replication lag of a replica.";
        replication_lag_bytes: GaugeVec[probe] = "Bytes that a replica has not applied yet.";

        // Scenarios
        scenario_condition: IntGaugeVec[scenario, truth] =
            "Condition of a scenario: 1 for its current truth value, 0 for the others.";
        incident_open: IntGaugeVec[scenario] = "1 if a scenario has an open incident.";
        incident_recovered: IntGaugeVec[scenario] =
            "1 if the service of an open incident is back, although the scenario's condition is still met.";
        decision: IntGaugeVec[scenario, decision, reason] =
            "Current decision on a scenario, always 1. If it is hold, reason says why.";
        rto_seconds: GaugeVec[scenario] = "Recovery time objective (RTO).";
        rpo_seconds: GaugeVec[scenario] = "Recovery-point objective (RPO).";
        rto_budget_seconds: GaugeVec[scenario] = "Duration of the critical path of a scenario's plan.";
        two_primaries: IntGaugeVec[scenario] = "1 if two servers of a scenario's replication accept writes.";
        predicted_loss_bytes: GaugeVec[scenario] =
            "Predicted data loss of a failover now, in bytes of log, from the last report of the primary.";
        predicted_loss_transactions: GaugeVec[scenario] =
            "Predicted data loss of a failover now, in transactions, from the last report of the primary.";
        predicted_loss_seconds: GaugeVec[scenario] = "Predicted data loss of a failover now.";
        deadline_timestamp_seconds: GaugeVec[scenario] =
            "Unix time at which the RTO of an open incident ends: start of the outage plus RTO. Absent once the service is back.";
        decide_by_timestamp_seconds: GaugeVec[scenario] =
            "Unix time until which a decision still meets the RTO of an open incident.";

        // Plans
        plan_budget_seconds: GaugeVec[plan, scenario, figure] =
            "Duration of a plan's critical path, from measured step times where there are any: p50, p95 or max.";
        plan_rto_seconds: GaugeVec[plan, scenario] = "Recovery time objective (RTO) that a plan has to meet.";
        plan_recovery_seconds: GaugeVec[plan, scenario] =
            "Expected recovery time: detection, confirmation, and the plan's p95 with its safety margin.";
        plan_rto_chance: GaugeVec[plan, scenario] = "Probability of meeting the RTO, from measured times, 0 to 1.";
        plan_decide_within_seconds: GaugeVec[plan, scenario] =
            "Time from the start of an outage to the latest decision that still meets the RTO.";
        plan_step_seconds: GaugeVec[plan, step, source, figure] =
            "Measured duration of a step in runs or in drills: p50, p95 or max.";
        readiness: IntGaugeVec[plan, verdict] = "Readiness of a plan: 1 for the current verdict, 0 for the others.";
        readiness_findings: IntGaugeVec[plan, verdict] =
            "Findings of a plan's last readiness check. later: steps that can only be checked during the run.";
        receiver_readiness: IntGaugeVec[receiver, verdict] = "Readiness of a receiver: 1 for the current verdict, 0 for the others.";
        readiness_drift: IntGaugeVec[plan] = "Number of facts that have changed since the plan was last ready.";
        readiness_timestamp_seconds: GaugeVec[plan] = "Unix time of the last readiness check.";

        // Services
        slo_target_ratio: GaugeVec[service] = "Availability objective (SLO) of a service, 0 to 1.";
        slo_availability_ratio: GaugeVec[service] = "Availability of a service in its SLO window, 0 to 1.";
        slo_budget_left_ratio: GaugeVec[service] =
            "Share of the error budget that is left, at most 1. Negative if the budget is exceeded.";
        scorecard: IntGaugeVec[scenario, grade] =
            "Alert-only incidents in which the daemon would have acted. grade: right, wrong, unsure or none.";
        service_down: IntGaugeVec[service, region] =
            "1 from the start of a service's outage until it is back. region: where it runs; empty if its probes name none.";
        service_rto_seconds: GaugeVec[service] = "Recovery time objective (RTO) of a service.";
        service_recovery_seconds: GaugeVec[service] =
            "Expected recovery time of a service's next failover, from detection to its last step.";
        service_rpo_seconds: GaugeVec[service] = "Recovery-point objective (RPO) of a service.";
        service_predicted_loss_seconds: GaugeVec[service] = "Predicted data loss if the service failed over now.";
        service_deadline_timestamp_seconds: GaugeVec[service, region] =
            "Unix time at which the RTO of a service that is down ends.";
        service_decide_by_timestamp_seconds: GaugeVec[service, region] =
            "Unix time until which an approval still meets the RTO. Only while the service waits for a person's decision.";
        service_response_overdue: IntGaugeVec[service, region] =
            "1 while a service is down, and that was not acknowledged in time.";
        service_two_primaries: IntGaugeVec[service] = "1 if two databases of a service accept writes.";
        service_run: IntGaugeVec[service, procedure, state] =
            "1 for each active run of a service. procedure: such as failover, or the name of your plan. state: running or stopped.";
        scenario_info: IntGaugeVec[scenario, service] = "The service of a scenario, always 1. Join on it to add that label.";
        plan_info: IntGaugeVec[plan, service] = "The declared service that has generated a plan, always 1.";
        service_protected: IntGaugeVec[service] = "1 if the service could be failed over now.";
        service_unprotected: IntGaugeVec[service, reason] =
            "1 while the service could not be failed over. reason: the most important one, such as backup_down.";
        service_active_region: IntGaugeVec[service, region] =
            "For a service with `regions`: 1 for the region in which it runs, 0 for the others.";
        service_standby_state: IntGaugeVec[service, region, state] =
            "1 for the state of each other region of such a service. state: ready, down, reprotecting and others.";
        service_moved: IntGaugeVec[service, region] =
            "1 while a service runs where its last failover brought it. region: empty if its probes name none.";

        // Escalation
        escalation_rungs_told: IntGaugeVec[scenario] = "Number of escalation levels that an open incident has reached.";
        response_overdue: IntGaugeVec[scenario] = "1 if an open incident was not acknowledged in time.";
        status_update_due_timestamp_seconds: GaugeVec[scenario] =
            "Unix time of the next status update on an open incident.";
        follow_ups_open: IntGaugeVec[follow_up] = "Number of open follow-ups (tasks that incidents leave).";
        follow_ups_overdue: IntGaugeVec[follow_up] = "Number of overdue follow-ups.";
        duties_open: IntGaugeVec[duty] = "Deprecated: use failoverd_follow_ups_open.";
        duties_overdue: IntGaugeVec[duty] = "Deprecated: use failoverd_follow_ups_overdue.";

        // Daemon and cluster
        run_active: IntGauge = "1 if a run is active.";
        runs_active: IntGauge = "Number of active runs.";
        run_parked: IntGauge = "1 if an active run is stopped and needs an operator.";
        runs_waiting: IntGauge = "Number of active runs that wait for an operator.";
        epoch: IntGauge = "Highest fencing epoch that was granted.";
        mode: IntGaugeVec[mode] = "Mode of the daemon: 1 for the current mode, 0 for the others.";
        paused: IntGauge = "1 if an operator has paused the daemon.";
        tilt: IntGauge = "1 if the daemon only observes, after a stall or a clock jump.";
        in_doubt: IntGauge = "1 if storage, lease or clock cannot be trusted.";
        isolated: IntGauge =
            "1 if the daemon itself may be cut off: a target fails, and [anchors] or witnesses do not respond.";
        status_timestamp_seconds: Gauge = "Unix time of the state that the gauges show.";
        leading: IntGauge = "1 if this daemon decides, alone or as the leader of several.";
        has_leader: IntGauge = "1 if any daemon is the leader, as far as this daemon knows.";
        members: IntGauge = "Number of daemons that are present, including this one.";
        state_store_reached: IntGauge = "1 if this daemon can use the state store, 0 if not.";
    }
}

declare_metrics! {
    /// Metrics that the daemon updates as events occur.
    struct EventMetrics {
        // Daemon
        build_info: IntGaugeVec[version] = "Version of the daemon, always 1.";
        witnessing: IntGauge = "1 if this process is a witness, which only votes.";
        loop_stalls_total: IntCounter = "Number of times that the daemon's main loop stalled or the clock jumped.";
        heartbeats_total: IntCounterVec[result] = "Heartbeats to the outside service: sent, failed or withheld.";
        config_reloads_total: IntCounterVec[result] =
            "Number of configuration reloads: taken, or refused, also if only the certificates were refused.";
        commands_total: IntCounterVec[command, result] = "Number of operator commands.";
        region_recovery_seconds: GaugeVec[region] =
            "Longest time until all services of a region are back after it was lost, by the configuration.";
        health_switch: IntGaugeVec[switch] =
            "State of a health switch: 1 for on, 0 for off, -1 if its setting cannot be read.";

        // Runs and drills
        runs_total: IntCounterVec[scenario, result] = "Number of runs that ended.";
        step_duration_seconds: HistogramVec[kind, result] in STEP_BUCKETS = "Duration of steps that ended.";
        loss_underpredicted_total: IntCounter =
            "Number of failovers that lost more data than predicted, as measured on the old primary.";
        backup_verified_timestamp_seconds: GaugeVec[plan] = "Unix time of the newest backup that a passed drill has restored.";
        service_backup_declared: IntGaugeVec[service] = "1 if a service that has a database declares a backup, and else 0.";
        service_backup_test_failed: IntGaugeVec[service] = "1 from a failed test of the service's backup until one passes.";
        service_backup_overdue_timestamp_seconds: GaugeVec[service] =
            "Unix time from which the test of the service's backup is overdue, by its schedule.";
        drills_total: IntCounterVec[plan, target, verdict] = "Number of drills that ended.";
        drill_last_timestamp_seconds: GaugeVec[plan, target, verdict] =
            "Unix time of the last drill with this verdict since the daemon started.";

        // Notifications
        notifications_total: IntCounterVec[route, result] =
            "Number of delivery attempts, and of notifications handed over to the fallback receiver or given up.";
        notifications_undelivered: IntGaugeVec[route] = "Notifications waiting for delivery.";
        notifications_given_up: IntGaugeVec[route] =
            "Number of notifications that are kept after their delivery was given up.";
        escalations_total: IntCounterVec[severity] = "Number of escalation levels that were notified.";
        responses_missed_total: IntCounterVec[severity] =
            "Number of incidents that were not acknowledged within the response time of their severity.";
        status_updates_total: IntCounterVec[severity, result] =
            "Number of status updates on incidents, by result: on_time, late or missed.";

        // Witnesses
        ballots_total: IntCounterVec[witness, result] =
            "Number of requests to a witness, by result: counted, silent, or the reason for a refusal.";
        votes_refused_total: IntCounterVec[witness, reason] =
            "Number of votes that were refused although the answer of the witness was counted.";
        witness_up: IntGaugeVec[witness] = "1 if a witness answers and its answers count.";

        // Storage
        journal_records: IntGauge = "Number of records in the journal.";
        journal_append_seconds: Histogram in JOURNAL_BUCKETS = "Time to write journal records durably.";
        recording: IntGauge = "1 if the inputs of the decision logic are recorded.";
        recording_lost_inputs_total: IntCounter =
            "Number of inputs of the decision logic that could not be recorded in time.";
        history_recording: IntGauge = "1 if probe results are recorded.";
        history_lost_looks_total: IntCounter = "Number of probe results that could not be recorded in time.";
    }
}

declare_metrics! {
    /// Metrics of probe attempts. These stay empty: `AttemptCollector` stores the values and supplies the series.
    struct AttemptMetrics {
        probe_attempts_total: IntCounterVec[probe, result] = "Number of attempts of a probe.";
        probe_failures_total: IntCounterVec[probe, cause] =
            "Number of attempts with the result down, unknown or degraded.";
        probe_duration_seconds: HistogramVec[probe] in PROBE_BUCKETS =
            "Duration of a probe's attempts, successful or not.";
    }
}
