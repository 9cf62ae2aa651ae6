//! `failoverd readiness`: reports whether each plan could be executed now.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;

use crate::cli::context::{Context, load_with_roles, now};
use crate::cli::exit::{Exit, Failure, not_found, print, print_json};
use crate::cli::options::Global;
use crate::cli::render::Style;
use crate::cli::render::operate::readiness::{render_readiness, render_summary};
use crate::cli::service_names::{failover_plan, plan_named};
use crate::readiness::{Baseline, Evaluator, PeerCertificates, ReadinessConfig, baseline_path};
use kernel::model::{HumanDuration, PlanReadiness};
use kernel::report::view::ReadinessView;
use kernel::wording::names::PlanNames;

/// The interval at which the daemon is polled for the result of a check.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// `failoverd readiness`.
#[derive(Clone, Debug, Args)]
pub struct ReadinessArgs {
    /// Show only this plan, or the failover of this service
    pub plan: Option<String>,
    /// Make the daemon check now, and wait for the result (role: operator)
    #[arg(long, conflicts_with = "local")]
    pub now: bool,
    /// Check from this machine, with your own permissions and without a daemon
    #[arg(long)]
    pub local: bool,
    /// Maximum time to wait for the result
    #[arg(long, value_name = "TIME", default_value = "5m", requires = "now")]
    pub within: HumanDuration,
}

/// Runs `failoverd readiness [PLAN]`.
///
/// # Errors
/// Returns a [`Failure`], with exit code 5 if a plan is not ready, or 6 if one could not be checked completely.
pub async fn readiness(global: &Global, args: &ReadinessArgs) -> Result<(), Failure> {
    show(global, args, true).await
}

/// Like [`readiness`]. Without `verbose` or the name of a plan, what is ready gets one line.
#[doc(hidden)]
pub async fn show(global: &Global, args: &ReadinessArgs, verbose: bool) -> Result<(), Failure> {
    let view = if args.local {
        check_locally(global, args).await?
    } else {
        let context = Context::new(global)?;
        if args.now { check_now(&context, args.within.get()).await? } else { context.client.readiness().await? }
    };
    let names: PlanNames<'_> = view.plans.iter().map(|plan| &plan.plan).collect();
    let plans: Vec<&PlanReadiness> = match &args.plan {
        None => view.plans.iter().collect(),
        Some(_) if args.local => view.plans.iter().collect(),
        Some(_) if view.rounds == 0 => Vec::new(),
        Some(name) => {
            let find = |name: &str| view.plans.iter().find(|plan| plan.plan.as_str() == name);
            let matching = match find(name) {
                None => failover_plan(global, name).await.and_then(|plan| find(plan.as_str())),
                found => found,
            };
            vec![matching.ok_or_else(|| not_found("plan", name, names.arguments()))?]
        }
    };
    if global.json {
        print_json(&plans)?;
    } else if view.rounds == 0 {
        print("readiness has not been checked yet; run `failoverd readiness --now`\n")?;
    } else {
        let render = if verbose || args.plan.is_some() { render_readiness } else { render_summary };
        print(&render(&plans, now(), &Style::detect()))?;
    }
    let has_verdict = |verdict: &str| plans.iter().any(|plan| plan.verdict.name() == verdict);
    if has_verdict("not_ready") {
        Err(Failure::silent(Exit::NotReady))
    } else if has_verdict("unknown") || view.rounds == 0 {
        Err(Failure::silent(Exit::Unknown))
    } else {
        Ok(())
    }
}

/// Makes the daemon run a readiness check and waits for the result.
async fn check_now(context: &Context, timeout: Duration) -> Result<ReadinessView, Failure> {
    let deadline = Instant::now() + timeout;
    let round = context.client.check_readiness().await?.round;
    loop {
        let view = context.client.readiness().await?;
        if view.rounds >= round {
            return Ok(view);
        }
        if Instant::now() >= deadline {
            let reason = "the daemon did not finish the checks in time; it runs none while a run is active \
                       (`failoverd status`). Allow more time with --within";
            return Err(Failure::new(Exit::Unknown, "timeout", reason));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Checks readiness locally with the caller's permissions. Checks that depend on the daemon's probes are skipped.
async fn check_locally(global: &Global, args: &ReadinessArgs) -> Result<ReadinessView, Failure> {
    let loaded = load_with_roles(global).await?;
    let subject = ReadinessConfig::from_config(&loaded);
    let evaluator = Evaluator::new(Arc::new(loaded.file.clients()), PeerCertificates::default());
    let state = loaded.file.local_state().map(|path| baseline_path(&path));
    // A caller who cannot read the stored state sees no diff.
    let stored = state.and_then(|path| Baseline::read(&path).ok()).unwrap_or_default();
    let mut view = ReadinessView { rounds: 1, ..ReadinessView::default() };
    let only = plan_named(global, &loaded.settings, args.plan.as_deref()).await;
    for plan in &subject.plans {
        if only.as_ref().is_none_or(|name| plan.name == *name) {
            let last_good = stored.good.get(&plan.name);
            view.plans.push(evaluator.evaluate(&subject, plan, now(), None, &BTreeMap::new(), last_good).await);
        }
    }
    if let (Some(name), true) = (&args.plan, view.plans.is_empty()) {
        return Err(not_found(
            "plan",
            name,
            subject.plans.iter().map(|plan| &plan.name).collect::<PlanNames<'_>>().arguments(),
        ));
    }
    Ok(view)
}
