//! Compares the target of a record with the state that it should be in. Behind a process that the plan starts, it must
//! serve only if that process should run in a standby, and does.

use kernel::model::{ActionSpec, Aspect, EffectKind, Finding, Plan, ProbeName, StepCheck, StepName, StepReadiness};
use kernel::plan::ancestors;
use kernel::report::view::{ProbeView, StatusView};
use providers::sdk::readiness::reachability::NOT_SERVING;

use super::inputs::ReadinessConfig;

/// Keeps the finding that a target does not serve only where it should.
pub(super) fn compare_targets(
    config: &ReadinessConfig,
    plan: &Plan,
    status: Option<&StatusView>,
    steps: &mut [StepReadiness],
) {
    if status.is_some_and(|status| is_seen_running(config, plan, status)) {
        return;
    }
    let is_closed =
        |finding: &Finding| finding.aspect == Aspect::Serves && finding.verdict.reason().starts_with(NOT_SERVING);
    for step in steps.iter_mut().filter(|step| routes_after_start(plan, &step.step)) {
        if let StepCheck::Found(findings) = &mut step.looked {
            findings.retain(|finding| !is_closed(finding));
        }
    }
}

fn is_seen_running(config: &ReadinessConfig, plan: &Plan, status: &StatusView) -> bool {
    let runs = |name: &&ProbeName| {
        let facts = status.probe(name).and_then(|probe| probe.facts.as_ref());
        facts
            .iter()
            .flat_map(|facts| &facts.figures)
            .any(|figure| figure.name == ProbeView::RUNNING && figure.value > 0.0)
    };
    config.scenarios_naming(&plan.name).any(|scenario| {
        let probes = scenario.regions.as_ref().map(|pair| config.parts.warm_processes(&scenario.service, &pair.to));
        probes.is_some_and(|probes| !probes.is_empty() && probes.iter().all(runs))
    })
}

fn routes_after_start(plan: &Plan, step: &StepName) -> bool {
    let action = |name: &StepName| plan.step(name)?.work.action();
    let starts_process = |spec: &ActionSpec| spec.kind.as_str() == "exec.run" && spec.effect == EffectKind::Scale;
    action(step).is_some_and(|spec| spec.effect == EffectKind::Route)
        && ancestors(plan, step).iter().filter_map(action).any(starts_process)
}

#[cfg(test)]
mod tests {

    use kernel::model::{Facts, Measurement};

    use super::*;
    use crate::api::sample;
    use crate::config::{LoadOptions, load};

    const SERVICE: &str = "[services.shop]
regions = ['a', 'b']
rto = '1h'
health = 'https://{region}.shop.example'
traffic.route53 = { zone = 'Z1', name = 'shop.example', values = { a = ['192.0.2.1'], b = ['192.0.2.2'] } }
[services.shop.compute.process]
start = ['/bin/true', '{region}']
stop = ['/bin/true', '{region}']
status = ['/bin/true', '{region}']
";

    #[test]
    fn closed_port_counts_only_behind_a_process_that_should_run_and_does() {
        for (standby, value, counts) in [(1, 1.0, true), (1, 0.0, false), (0, 1.0, false)] {
            let dir = tempfile::tempdir().unwrap();
            let file = dir.path().join("failoverd.toml");
            std::fs::write(&file, format!("{SERVICE}standby = {standby}")).unwrap();
            let config = ReadinessConfig::from_config(&load(&LoadOptions::file_only(file)).unwrap());
            let scenario = config.scenarios.iter().find(|own| own.name.as_str() == "shop-a-to-b").unwrap();
            let plan = config.plans.iter().find(|plan| scenario.plan.as_ref() == Some(&plan.name)).unwrap();
            let mut status = sample::healthy();
            let figures = vec![Measurement { name: ProbeView::RUNNING.into(), value, unit: String::new() }];
            status.probes.truncate(1);
            status.probes[0].name = "shop-process-b".into();
            status.probes[0].facts = Some(Box::new(Facts { figures, ..Facts::default() }));
            let looked = StepCheck::Found(vec![Finding::not_ready("192.0.2.2", Aspect::Serves, NOT_SERVING)]);
            let mut steps = [StepReadiness { step: "route-route53".into(), kind: "route53.upsert".into(), looked }];
            compare_targets(&config, plan, Some(&status), &mut steps);
            assert_eq!(!steps[0].looked.findings().is_empty(), counts, "standby {standby}, running {value}");
        }
    }
}
