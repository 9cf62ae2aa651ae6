//! Generates the Grafana dashboard from the daemon's metrics, so that no panel queries a metric that was removed.
//! `UPDATE_DEPLOY=1` regenerates the file.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use failoverd::metrics::Metrics;
use serde_json::{Value, json};

const DASHBOARD_PATH: &str = "deploy/prometheus/dashboard.json";
/// Number of columns in a Grafana dashboard.
const GRID_WIDTH: u32 = 24;

/// The visualization of a panel.
#[derive(Clone, Copy)]
enum Visualization {
    /// The latest value, green while it is zero.
    Alarm,
    /// The latest value.
    Latest,
    /// The names of the current series.
    Names,
    /// A time series graph.
    TimeSeries,
    /// A timeline of 0 and 1. `true` means that 1 is the bad state.
    StateTimeline(bool),
}

struct Panel(&'static str, Visualization, &'static str, &'static [(&'static str, &'static str)]);

/// The rows and their panels: title, visualization, unit, and queries with legends. In a query, `OF` expands to the
/// selected instances, and `IT` to the selected instances and services.
const ROWS: &[(&str, &[Panel])] = &[
    (
        "Services",
        &[
            Panel(
                "Down",
                Visualization::Alarm,
                "none",
                &[("sum(max by (job, service) (failoverd_service_down{IT}))", "")],
            ),
            Panel(
                "Unprotected",
                Visualization::Alarm,
                "none",
                &[("sum(1 - min by (job, service) (failoverd_service_protected{IT}))", "")],
            ),
            Panel(
                "Runs that wait for an operator",
                Visualization::Alarm,
                "none",
                &[("sum(max by (job) (failoverd_runs_waiting{OF}))", "")],
            ),
            Panel(
                "Time left to decide",
                Visualization::Latest,
                "s",
                &[("min by (region) (failoverd_service_decide_by_timestamp_seconds{IT} - time())", "{{region}}")],
            ),
            Panel(
                "Services in each region",
                Visualization::Latest,
                "none",
                &[("count by (region) (max by (job, region, service) (failoverd_service_down{IT}))", "{{region}}")],
            ),
            Panel("Mode", Visualization::Names, "none", &[("max by (mode) (failoverd_mode{OF}) == 1", "{{mode}}")]),
            Panel(
                "Outages",
                Visualization::StateTimeline(true),
                "none",
                &[("max by (service) (failoverd_service_down{IT})", "{{service}}")],
            ),
            Panel(
                "Protected",
                Visualization::StateTimeline(false),
                "none",
                &[("min by (service) (failoverd_service_protected{IT})", "{{service}}")],
            ),
            Panel(
                "Why a service is not protected",
                Visualization::StateTimeline(true),
                "none",
                &[("max by (service, reason) (failoverd_service_unprotected{IT})", "{{service}}: {{reason}}")],
            ),
            Panel(
                "Where each service runs",
                Visualization::StateTimeline(false),
                "none",
                &[("group by (service, region) (failoverd_service_down{IT})", "{{service}} in {{region}}")],
            ),
            Panel(
                "Runs",
                Visualization::StateTimeline(false),
                "none",
                &[(
                    "max by (service, procedure, state) (failoverd_service_run{IT})",
                    "{{service}}: {{procedure}}, {{state}}",
                )],
            ),
        ],
    ),
    (
        "Objectives",
        &[
            Panel(
                "Expected recovery time, and the RTO",
                Visualization::TimeSeries,
                "s",
                &[
                    ("max by (service) (failoverd_service_recovery_seconds{IT})", "{{service}}"),
                    ("max by (service) (failoverd_service_rto_seconds{IT})", "{{service}} RTO"),
                ],
            ),
            Panel(
                "Predicted data loss, and the RPO",
                Visualization::TimeSeries,
                "s",
                &[
                    ("max by (service) (failoverd_service_predicted_loss_seconds{IT})", "{{service}}"),
                    ("max by (service) (failoverd_service_rpo_seconds{IT})", "{{service}} RPO"),
                ],
            ),
            Panel(
                "Recovery of all services after the loss of a region",
                Visualization::TimeSeries,
                "s",
                &[("max by (region) (failoverd_region_recovery_seconds{OF})", "{{region}}")],
            ),
            Panel(
                "Error budget that is left",
                Visualization::TimeSeries,
                "percentunit",
                &[("min by (service) (failoverd_slo_budget_left_ratio{IT})", "{{service}}")],
            ),
        ],
    ),
    (
        "Probes",
        &[
            Panel(
                "Targets that are down",
                Visualization::StateTimeline(true),
                "none",
                &[("max by (probe) (failoverd_probe_health{OF, health=\"down\"})", "{{probe}}")],
            ),
            Panel(
                "Latency of the probes",
                Visualization::TimeSeries,
                "s",
                &[("max by (probe) (failoverd_probe_latency_seconds{OF})", "{{probe}}")],
            ),
            Panel(
                "Replication lag",
                Visualization::TimeSeries,
                "s",
                &[("max by (probe) (failoverd_replication_lag_seconds{OF})", "{{probe}}")],
            ),
        ],
    ),
    (
        "failoverd itself",
        &[
            Panel(
                "Who leads",
                Visualization::StateTimeline(false),
                "none",
                &[("failoverd_leading{OF}", "{{instance}}")],
            ),
            Panel(
                "Witnesses that answer",
                Visualization::StateTimeline(false),
                "none",
                &[("failoverd_witness_up{OF}", "{{instance}} {{witness}}")],
            ),
            Panel(
                "Notices that wait for delivery",
                Visualization::TimeSeries,
                "none",
                &[("failoverd_notifications_undelivered{OF}", "{{instance}} {{route}}")],
            ),
            Panel(
                "Time to write to the journal, p99",
                Visualization::TimeSeries,
                "s",
                &[(
                    "histogram_quantile(0.99, sum by (instance, le) (rate(failoverd_journal_append_seconds_bucket{OF}[5m])))",
                    "{{instance}}",
                )],
            ),
            Panel(
                "CPU",
                Visualization::TimeSeries,
                "percentunit",
                &[(
                    "rate(process_cpu_seconds_total{OF}[5m]) and on (job, instance) failoverd_build_info",
                    "{{instance}}",
                )],
            ),
            Panel(
                "Memory",
                Visualization::TimeSeries,
                "bytes",
                &[("process_resident_memory_bytes{OF} and on (job, instance) failoverd_build_info", "{{instance}}")],
            ),
        ],
    ),
];

fn datasource() -> Value {
    json!({ "type": "prometheus", "uid": "${datasource}" })
}

fn expand_query(text: &str) -> String {
    text.replace("IT", "instance=~\"$instance\", service=~\"$service\"").replace("OF", "instance=~\"$instance\"")
}

/// Returns the failoverd metrics that a query refers to.
fn metric_names(text: &str) -> impl Iterator<Item = &str> {
    let tokens = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    tokens.filter(|word| word.starts_with("failoverd_")).map(|word| word.trim_end_matches("_bucket"))
}

fn render_panel(
    Panel(title, visualization, unit, queries): &Panel,
    help_by_metric: &BTreeMap<String, String>,
) -> Value {
    let help = |text: &'static str| {
        let help = metric_names(text).map(|metric| {
            help_by_metric.get(metric).unwrap_or_else(|| panic!("{title}: there is no metric {metric}")).as_str()
        });
        // Further metrics only select series, and those of the process are not ours.
        help.collect::<Vec<_>>().first().copied().filter(|_| !text.contains("process_"))
    };
    let help = queries.iter().filter_map(|&(text, _)| help(text));
    // A range query would show the last value of every series that existed in the time range.
    let is_tile = matches!(visualization, Visualization::Alarm | Visualization::Latest | Visualization::Names);
    let targets: Vec<Value> = queries
        .iter()
        .zip('A'..)
        .map(|((text, legend), letter)| {
            json!({
                "refId": letter.to_string(), "datasource": datasource(), "expr": expand_query(text), "legendFormat": legend,
                "instant": is_tile, "range": !is_tile,
            })
        })
        .collect();
    let steps = |good: &str, bad: &str| json!({ "mode": "absolute", "steps": [{ "color": good, "value": null }, { "color": bad, "value": 1 }] });
    let (kind, thresholds, options) = match visualization {
        Visualization::Alarm => {
            // "No data" has the base color, and must not look healthy.
            let steps = json!([{ "color": "gray", "value": null }, { "color": "green", "value": 0 }, { "color": "red", "value": 1 }]);
            ("stat", json!({ "mode": "absolute", "steps": steps }), json!({ "colorMode": "background" }))
        }
        Visualization::Latest => ("stat", steps("text", "text"), json!({})),
        Visualization::Names => ("stat", steps("text", "text"), json!({ "textMode": "name" })),
        Visualization::TimeSeries => ("timeseries", steps("green", "green"), json!({})),
        Visualization::StateTimeline(true) => {
            ("state-timeline", steps("green", "red"), json!({ "showValue": "never" }))
        }
        Visualization::StateTimeline(false) => {
            ("state-timeline", steps("red", "green"), json!({ "showValue": "never" }))
        }
    };
    json!({
        "type": kind, "title": title, "description": help.collect::<Vec<_>>().join("\n\n"), "datasource": datasource(),
        "targets": targets, "options": options,
        "fieldConfig": { "defaults": { "unit": unit, "thresholds": thresholds, "color": { "mode": match visualization {
            Visualization::TimeSeries => "palette-classic",
            _ => "thresholds",
        } } }, "overrides": [] },
    })
}

fn render_dashboard() -> Value {
    let metrics = Metrics::new().unwrap();
    let help_by_metric =
        metrics.descriptions().iter().map(|metric| (metric.name.clone(), metric.help.clone())).collect();
    let (mut panels, mut x, mut y, mut row_height) = (Vec::new(), 0, 0, 0);
    for (title, row) in ROWS {
        y += row_height;
        panels.push(json!({ "type": "row", "title": title, "collapsed": false, "panels": [],
            "gridPos": { "x": 0, "y": y, "w": GRID_WIDTH, "h": 1 } }));
        (x, y, row_height) = (0, y + 1, 0);
        for spec in *row {
            let (w, h) = if matches!(spec.1, Visualization::Alarm | Visualization::Latest | Visualization::Names) {
                (4, 4)
            } else {
                (8, 7)
            };
            if x + w > GRID_WIDTH || (row_height > 0 && h != row_height) {
                (x, y) = (0, y + row_height);
            }
            let mut rendered = render_panel(spec, &help_by_metric);
            rendered["gridPos"] = json!({ "x": x, "y": y, "w": w, "h": h });
            panels.push(rendered);
            (x, row_height) = (x + w, h);
        }
    }
    let _end = x;
    for (panel, id) in panels.iter_mut().zip(1..) {
        panel["id"] = json!(id);
    }
    let variable = |name: &str, metric: &str| {
        json!({
            "name": name, "type": "query", "datasource": datasource(), "refresh": 2, "sort": 1, "multi": true,
            "includeAll": true, "allValue": ".*", "current": { "text": "All", "value": "$__all" },
            "query": { "query": format!("label_values({metric}, {name})"), "refId": name },
        })
    };
    json!({
        "title": "failoverd", "uid": "failoverd", "tags": ["failoverd"], "schemaVersion": 39, "refresh": "30s",
        "time": { "from": "now-6h", "to": "now" }, "panels": panels,
        "templating": { "list": [
            { "name": "datasource", "type": "datasource", "query": "prometheus" },
            variable("instance", "failoverd_build_info"),
            variable("service", "failoverd_service_protected"),
        ] },
    })
}

#[test]
fn dashboard_is_up_to_date_and_valid() {
    let (path, rendered) = (Path::new(env!("CARGO_MANIFEST_DIR")).join(DASHBOARD_PATH), render_dashboard());
    let text = serde_json::to_string_pretty(&rendered).unwrap() + "\n";
    if std::env::var_os("UPDATE_DEPLOY").is_some() {
        std::fs::write(&path, &text).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(committed == text, "{DASHBOARD_PATH} is another one; make it anew with UPDATE_DEPLOY=1");

    // Check that Prometheus accepts every query.
    let queries = rendered["panels"].as_array().unwrap().iter().flat_map(|panel| panel["targets"].as_array()).flatten();
    let rules: Vec<Value> = queries.map(|query| json!({ "record": "query", "expr": query["expr"] })).collect();
    assert!(rules.len() > 20, "{}", rules.len());
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("rules.yml");
    std::fs::write(&file, json!({ "groups": [{ "name": "dashboard", "rules": rules }] }).to_string()).unwrap();
    let output = Command::new("promtool").args(["check", "rules", "--lint=none"]).arg(&file).output();
    let output = output.expect("promtool (tests/fleet/install.sh installs the package `prometheus`)");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
