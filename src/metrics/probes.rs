//! Gauges for the health of probes and the replication lag that they measure.

use std::time::Duration;

use super::declarations::StatusGauges;
use kernel::model::{Health, Lag, OffsetUnit, Role};
use kernel::report::view::StatusView;

pub(super) fn update(gauges: &StatusGauges, view: &StatusView) {
    for probe in &view.probes {
        let name = probe.name.as_str();
        let region = probe.region.as_ref().map_or("", |region| region.as_str());
        for health in [Health::Up, Health::Down, Health::Unknown] {
            let labels = [name, region, health_label(health)];
            gauges.probe_health.with_label_values(&labels).set(i64::from(probe.health == health));
        }
        gauges.probe_degraded.with_label_values(&[name, region]).set(i64::from(probe.degraded));
        gauges.probe_flapping.with_label_values(&[name, region]).set(i64::from(probe.flapping_until.is_some()));
        if let Some(latency) = probe.latency_ms {
            gauges.probe_latency_seconds.with_label_values(&[name]).set(latency / 1000.0);
        }
        let lag = probe.facts.as_ref().and_then(|facts| {
            // MySQL knows only how far it is behind what it has received.
            let is_mysql_replica = facts.offset_unit == OffsetUnit::Transactions && facts.role == Some(Role::Replica);
            let behind = facts.to_replay.unwrap_or(Lag { time: Duration::ZERO, bytes: None });
            facts.lag.or((is_mysql_replica && facts.streaming == Some(true)).then_some(behind))
        });
        if let Some(lag) = lag {
            gauges.replication_lag_seconds.with_label_values(&[name]).set(lag.time.as_secs_f64());
        }
        if let Some(bytes) = lag.and_then(|lag| lag.bytes) {
            #[allow(clippy::cast_precision_loss, reason = "a gauge is a float; 2^53 bytes of lag are enough")]
            gauges.replication_lag_bytes.with_label_values(&[name]).set(bytes as f64);
        }
    }
}

fn health_label(health: Health) -> &'static str {
    match health {
        Health::Up => "up",
        Health::Down => "down",
        Health::Unknown => "unknown",
    }
}
