//! At each stage of random histories, the views of a service agree with each other.

use std::collections::BTreeSet;
use std::time::Duration;

use super::sample_step;
use super::shapes::Shape;
use crate::cli::advice::read_command;
use crate::cli::render::Style;
use crate::cli::render::operate::services::{render_services, summarize_services};
use crate::cli::render::operate::status::render_full_status;
use crate::metrics::Metrics;
use crate::simulation::history::History;
use crate::simulation::random::Search;
use crate::simulation::script::lost_places;
use kernel::report::service_status::ServiceStatuses;
use kernel::report::view::{MemberState, RunView};

const STAGE: Duration = Duration::from_secs(7);

/// Returns the number of services that are down.
fn check_stage(history: &History<'_>, metrics: &Metrics, label: &str) -> usize {
    let (engine, style) = (history.player.engine(), Style::default());
    let status = engine.status(history.player.now());
    let statuses = ServiceStatuses::of(&status);
    let down: BTreeSet<&str> = statuses.down().map(|service| service.name).collect();

    let table = render_services(&summarize_services(&status, &[], &[]), status.at, &style);
    let overview = render_full_status(&status, status.at, &style);
    let headline = overview.lines().next().and_then(|line| line.strip_prefix("DOWN: ")?.split('.').next());
    let gauges = String::from_utf8(metrics.render(&status).unwrap()).unwrap();
    for service in statuses.all.iter().filter(|service| service.placement.is_some()) {
        let name = service.name;
        let row = table.lines().find(|line| line.split_whitespace().next() == Some(name)).unwrap();
        let is_gauge = |line: &&str| line.contains("_service_down{") && line.contains(&format!("service=\"{name}\""));
        let views = [
            row.contains(" DOWN "),
            table.contains(&format!("\n{name} is DOWN")),
            headline.is_some_and(|names| names.split(", ").any(|own| own == name)),
            gauges.lines().find(is_gauge).unwrap().ends_with(" 1"),
        ];
        assert_eq!(views, [down.contains(name); 4], "{label}: {name}\n{table}{overview}");
    }

    // A service is down until its failover has brought it back, also once its regions have changed their roles.
    let is_recovering = |run: &&RunView| !run.planned && run.past_no_return && run.recovered.is_none();
    for run in status.active_runs().iter().filter(is_recovering).filter(|run| run.aborting_by.is_none()) {
        let service = &statuses.all[statuses.by_scenario[&run.scenario]];
        let has_left = service.placement.is_some_and(|placement| placement.dormant.contains(&run.scenario));
        let is_back = service.member.is_some_and(|member| member.state == MemberState::Back);
        assert!(!has_left || is_back || service.is_down(), "{label}: {}\n{table}{overview}", run.id);
    }
    down.len()
}

#[test]
fn views_agree_on_which_services_are_down() {
    let (metrics, mut outages) = (Metrics::new().unwrap(), 0);
    for (seed, shape) in (0..).zip(Shape::all()).step_by(sample_step() as usize) {
        let model = shape.model();
        let (script, played) = Search::new(&model, read_command).unwrap().draw(seed).unwrap();
        let mut history = script.begin(&model, &lost_places(&script.events), read_command);
        while history.player.elapsed() < played.player.elapsed() && !history.is_over() {
            history.run_until(history.player.elapsed() + STAGE);
            if !history.player.daemons.is_absent() {
                outages += check_stage(&history, &metrics, &format!("{shape}, seed {seed}"));
            }
        }
    }
    assert!(outages > 0, "no history had an outage");
}
