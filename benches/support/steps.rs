//! Shows where the time of a run went.

use anyhow::{Context, Result};
use fleet::two_way::Testbed;
use kernel::report::view::{RunView, StepView};

/// Prints a timing breakdown if `FAILOVERD_BENCH_STEPS` is set.
pub fn print_timing(description: impl FnOnce() -> String) {
    if std::env::var_os("FAILOVERD_BENCH_STEPS").is_some() {
        println!("{}", description());
    }
}

pub fn format_steps(run: &RunView) -> String {
    let line = |step: &StepView| {
        let ended = step.ended.map_or(f64::NAN, |ended| ended.since(run.started).as_secs_f64());
        let elapsed = step.took.unwrap_or_default().get().as_secs_f64();
        format!("failoverd: {} took {elapsed:.3} s, by {ended:.3} s", step.name)
    };
    run.steps.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Prints the steps of the newest run of a plan whose name starts with `plan`. See [`print_timing`].
pub async fn print_last_run(testbed: &Testbed, plan: &str) -> Result<()> {
    let client = &testbed.daemon.client;
    let run = client.runs().await?.into_iter().find(|run| run.plan.as_str().starts_with(plan));
    let run = client.run(&run.context("there is no such run")?.id).await?;
    print_timing(|| format_steps(&run));
    Ok(())
}
