//! `aws.call`, by the examples that users copy.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use failoverd::config::{LoadOptions, load};
use serde_json::json;

use super::{Subject, accepted, aws, before, done, impossible, refused, unknown, unseen};
use crate::fleet::child::{command, run};
use crate::fleet::moto::{Fault, Kind, Moto};

#[tokio::test]
async fn each_example_is_done_and_undone() -> Result<()> {
    let moto = Moto::start().await?;
    moto.set_delay("rds_global", Duration::ZERO).await?;
    let mut python = command(crate::fleet::venv_bin("python")?);
    python.args(["-c", include_str!("aws_calls.py")]).envs(moto.env());
    let names: BTreeMap<String, String> = serde_json::from_str(&run(python, Duration::from_secs(120)).await?)?;
    let example = include_str!("../../../config/examples/aws-calls.toml").to_owned();
    let file = tempfile::Builder::new().suffix(".toml").tempfile()?;
    std::fs::write(file.path(), names.iter().fold(example, |text, (name, real)| text.replace(name, real)))?;
    let loaded = load(&LoadOptions::file_only(file.path())).map_err(|faults| anyhow::anyhow!("{faults}"))?;
    moto.forget_calls().await?;
    let (clients, steps, mut broken) = (aws(moto.port()), &loaded.settings.plans[0].steps, Vec::new());
    for step in steps {
        let params = &step.work.action().context("an action")?.params["aws"]["call"];
        let subject = Subject::new("aws.call", params.clone(), &clients);
        let tried = async {
            let stood = subject.run().await?;
            done(subject.observe().await)?;
            if params["undo"].is_null() {
                return refused(subject.compensate(&stood).await, false).map(drop);
            }
            accepted(subject.compensate(&stood).await)?;
            ensure!(before(subject.observe().await)? == stood, "it is not as before");
            Ok(())
        };
        broken.extend(tried.await.err().map(|error| format!("{}: {error:#}", step.name)));
    }
    ensure!(steps.len() == 9 && broken.is_empty(), "{broken:?}");
    let unsigned = moto.calls().await?.into_iter().find(|call| call.signed != Some(true));
    ensure!(unsigned.is_none(), "{unsigned:?}");
    Ok(())
}

#[tokio::test]
async fn errors_mean_what_they_mean_for_the_sdk() -> Result<()> {
    let moto = Moto::start().await?;
    let call = |operation: &str| json!({ "target": format!("AWSEvents.{operation}"), "input": { "Name": "r" } });
    let params = json!({
        "region": "us-west-2", "api": "events", "needs": ["events:EnableRule"], "touches": ["arn:aws:events:::rule/r"],
        "request": call("EnableRule"), "look": call("DescribeRule"), "done_when": { "State": "ENABLED" },
    });
    let subject = Subject::new("aws.call", params, &aws(moto.port()));
    ensure!(impossible(subject.observe().await)?.contains("ResourceNotFound"));
    let rule = json!({ "Name": "r", "ScheduleExpression": "rate(1 hour)", "State": "DISABLED" });
    moto.json("events", "us-west-2", "AWSEvents.PutRule", rule).await?;
    for (fault, again) in [(Kind::Throttle, true), (Kind::AccessDenied, false)] {
        moto.fault(Fault::new(fault).times(1)).await?;
        refused(subject.apply().await, again)?;
    }
    moto.fault(Fault::new(Kind::Html502).times(1)).await?;
    unseen(subject.observe().await)?;
    moto.fault(Fault::new(Kind::SuccessThenReset).times(1)).await?;
    unknown(subject.apply().await)?;
    done(subject.observe().await)?;
    subject.overtaken().apply().await.expect_err("the epoch was overtaken");
    assert_eq!(moto.calls_of("EnableRule").await?.len(), 3);
    Ok(())
}
