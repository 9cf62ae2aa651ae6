//! `aws.call`, tested with the shipped examples.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use failoverd::config::{LoadOptions, load};
use serde_json::json;

use crate::actions::{
    ActionUnderTest, aws_clients, expect_accepted, expect_done, expect_impossible, expect_not_done, expect_refused,
    expect_unknown, expect_unobservable,
};
use fleet::aws::moto::{Fault, FaultKind, Moto};
use fleet::child::{command, run};

#[tokio::test]
async fn every_example_applies_and_compensates() -> Result<()> {
    let moto = Moto::start().await?;
    moto.set_delay("rds_global", Duration::ZERO).await?;
    let mut python = command(fleet::venv_bin("python")?);
    python.args(["-c", include_str!("aws_calls.py")]).envs(moto.env());
    let names: BTreeMap<String, String> = serde_json::from_str(&run(python, Duration::from_secs(120)).await?)?;
    let example = include_str!("../../../../config/examples/aws-calls.toml").to_owned();
    let file = tempfile::Builder::new().suffix(".toml").tempfile()?;
    std::fs::write(file.path(), names.iter().fold(example, |text, (name, real)| text.replace(name, real)))?;
    let loaded = load(&LoadOptions::file_only(file.path())).map_err(|diagnostics| anyhow::anyhow!("{diagnostics}"))?;
    moto.clear_calls().await?;
    let (clients, steps, mut failures) = (aws_clients(moto.port()), &loaded.settings.plans[0].steps, Vec::new());
    for step in steps {
        let params = &step.work.action().context("an action")?.params["aws"]["call"];
        let action = ActionUnderTest::new("aws.call", params.clone(), &clients);
        let attempt = async {
            let prior_state = action.run().await?;
            expect_done(action.observe().await)?;
            if params["undo"].is_null() {
                return expect_refused(action.compensate(&prior_state).await, false).map(drop);
            }
            expect_accepted(action.compensate(&prior_state).await)?;
            ensure!(expect_not_done(action.observe().await)? == prior_state, "it is not as before");
            Ok(())
        };
        failures.extend(attempt.await.err().map(|error| format!("{}: {error:#}", step.name)));
    }
    ensure!(steps.len() == 9 && failures.is_empty(), "{failures:?}");
    let unsigned = moto.calls().await?.into_iter().find(|call| call.signed != Some(true));
    ensure!(unsigned.is_none(), "{unsigned:?}");
    Ok(())
}

#[tokio::test]
async fn errors_are_classified_like_sdk_errors() -> Result<()> {
    let moto = Moto::start().await?;
    let call = |operation: &str| json!({ "target": format!("AWSEvents.{operation}"), "input": { "Name": "r" } });
    let params = json!({
        "region": "us-west-2", "api": "events", "needs": ["events:EnableRule"], "touches": ["arn:aws:events:::rule/r"],
        "request": call("EnableRule"), "look": call("DescribeRule"), "done_when": { "State": "ENABLED" },
    });
    let action = ActionUnderTest::new("aws.call", params, &aws_clients(moto.port()));
    ensure!(expect_impossible(action.observe().await)?.contains("ResourceNotFound"));
    let rule = json!({ "Name": "r", "ScheduleExpression": "rate(1 hour)", "State": "DISABLED" });
    moto.json("events", "us-west-2", "AWSEvents.PutRule", rule).await?;
    for (fault, retryable) in [(FaultKind::Throttle, true), (FaultKind::AccessDenied, false)] {
        moto.inject_fault(Fault::new(fault).times(1)).await?;
        expect_refused(action.apply().await, retryable)?;
    }
    moto.inject_fault(Fault::new(FaultKind::Html502).times(1)).await?;
    expect_unobservable(action.observe().await)?;
    moto.inject_fault(Fault::new(FaultKind::SuccessThenReset).times(1)).await?;
    expect_unknown(action.apply().await)?;
    expect_done(action.observe().await)?;
    action.overtaken().apply().await.expect_err("the epoch was overtaken");
    assert_eq!(moto.calls_of("EnableRule").await?.len(), 3);
    Ok(())
}
