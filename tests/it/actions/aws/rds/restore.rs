//! `rds.snapshot`, `rds.restore_snapshot` and `rds.restore_point_in_time`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use kernel::model::Observed;
use providers::sdk::clients::Clients;
use serde_json::{Value, json};

use crate::actions::{
    ActionUnderTest, aws_clients, expect_accepted, expect_done, expect_impossible, expect_in_progress, expect_not_done,
    expect_refused, expect_unknown, expect_unobservable,
};
use fleet::aws::moto::{Fault, FaultKind, HOLD, Moto};
use fleet::merged;

const EAST: &str = "us-east-1";
const RESTORE_SNAPSHOT: &str = "RestoreDBInstanceFromDBSnapshot";
const RESTORE_POINT_IN_TIME: &str = "RestoreDBInstanceToPointInTime";

fn snapshot_action(clients: &Arc<Clients>, overrides: Value) -> ActionUnderTest {
    let params = merged(
        json!({
            "region": EAST, "instance": "shop-restored", "snapshot": "newest", "source": "shop",
            "settings": { "class": "db.t3.large", "security_groups": ["sg-1"], "multi_az": true, "tags": { "team": "shop" } },
        }),
        overrides,
    );
    ActionUnderTest::new("rds.restore_snapshot", params, clients)
}

fn point_in_time_action(clients: &Arc<Clients>, time: &str) -> ActionUnderTest {
    let params = json!({ "region": EAST, "instance": "shop-pitr", "source": "shop", "restore_time": time });
    ActionUnderTest::new("rds.restore_point_in_time", params, clients)
}

async fn create_snapshot(moto: &Moto, name: &str, age: Duration) -> Result<()> {
    let params = [("DBInstanceIdentifier", "shop"), ("DBSnapshotIdentifier", name)];
    moto.query("rds", EAST, "CreateDBSnapshot", &params).await?;
    moto.age_snapshot(EAST, name, age).await
}

/// Creates an instance with manual snapshots from today and yesterday, and no automated one.
async fn setup_backups() -> Result<(Moto, Arc<Clients>)> {
    let moto = Moto::start().await?;
    moto.create_db(EAST, "shop").await?;
    let described = moto.cli(EAST, &["rds", "describe-db-snapshots", "--snapshot-type", "automated"]).await?;
    for entry in described["DBSnapshots"].as_array().into_iter().flatten() {
        let name = entry["DBSnapshotIdentifier"].as_str().unwrap_or_default();
        moto.query("rds", EAST, "DeleteDBSnapshot", &[("DBSnapshotIdentifier", name)]).await?;
    }
    create_snapshot(&moto, "today", Duration::from_secs(3600)).await?;
    create_snapshot(&moto, "yesterday", Duration::from_secs(90_000)).await?;
    moto.set_delay("rds_restore", Duration::ZERO).await?;
    moto.clear_calls().await?;
    let clients = aws_clients(moto.port());
    Ok((moto, clients))
}

#[tokio::test]
async fn newest_snapshot_is_restored_with_requested_settings() -> Result<()> {
    let (moto, clients) = setup_backups().await?;
    moto.set_delay("rds_restore", HOLD).await?;
    let action = snapshot_action(&clients, json!({ "max_age": "2h" }));
    expect_not_done(action.observe().await)?;
    expect_accepted(action.apply().await)?;
    expect_in_progress(action.observe().await)?;
    moto.set_delay("rds_restore", Duration::ZERO).await?;
    let (_, outputs) = action.verify_with_outputs().await?;
    assert_eq!(outputs["snapshot"], "today");
    assert_eq!(outputs["instance"], "shop-restored");
    assert_eq!(outputs["port"], "5432");
    expect_done(action.observe().await)?;
    let describe_args = ["rds", "describe-db-instances", "--db-instance-identifier", "shop-restored"];
    let described = &moto.cli(EAST, &describe_args).await?["DBInstances"][0];
    assert_eq!(described["Endpoint"]["Address"], outputs["endpoint"].as_str());
    assert_eq!(described["DBInstanceClass"], "db.t3.large");
    assert_eq!(described["MultiAZ"], true);
    assert_eq!(described["VpcSecurityGroups"][0]["VpcSecurityGroupId"], "sg-1");
    for tag in ["RUN-20261101-001", "\"step\"", "\"5\"", "\"today\"", "\"team\""] {
        ensure!(described["TagList"].to_string().contains(tag), "{tag}: {}", described["TagList"]);
    }
    assert_eq!(moto.calls_of(RESTORE_SNAPSHOT).await?.len(), 1);
    Ok(())
}

#[tokio::test]
async fn unknown_restore_is_identified_by_tags() -> Result<()> {
    for kind in [FaultKind::SuccessThenTimeout, FaultKind::SuccessThenReset, FaultKind::SuccessThen500] {
        let (moto, clients) = setup_backups().await?;
        moto.inject_fault(Fault::new(kind).action(RESTORE_SNAPSHOT)).await?;
        let action = snapshot_action(&clients, json!({})).with_timeout(Duration::from_secs(5));
        expect_unknown(action.apply().await)?;
        action.verify().await?;
        expect_done(action.observe().await)?;
        // Another run or step does not treat the restored instance as its own.
        let mut other = snapshot_action(&clients, json!({}));
        other.context.run = Some("RUN-20261101-002".into());
        let reason = expect_impossible(other.observe().await)?;
        ensure!(reason.contains("made by RUN-20261101-001"), "{reason}");
        let mut other = snapshot_action(&clients, json!({}));
        other.context.step = "another".into();
        expect_impossible(other.observe().await)?;
        other.verify().await.expect_err("it is not ours");
        assert_eq!(moto.calls_of(RESTORE_SNAPSHOT).await?.len(), 1);
    }
    Ok(())
}

#[tokio::test]
async fn foreign_instance_is_not_changed() -> Result<()> {
    let (moto, clients) = setup_backups().await?;
    moto.create_db(EAST, "shop-restored").await?;
    let action = snapshot_action(&clients, json!({}));
    let reason = expect_impossible(action.observe().await)?;
    ensure!(reason.contains("not made by failoverd") && reason.contains("another identifier"), "{reason}");
    // The instance may come from an attempt whose response was lost, so the next observation decides.
    let reason = expect_refused(action.apply().await, true)?;
    ensure!(reason.contains("AlreadyExists"), "{reason}");
    Ok(())
}

#[tokio::test]
async fn restore_requires_usable_snapshot() -> Result<()> {
    let (moto, clients) = setup_backups().await?;
    let cases = [
        (json!({ "source": "billing" }), "no snapshot of billing"),
        (json!({ "max_age": "30m" }), "may be 30 min at most"),
        (json!({ "snapshot": "missing", "source": null }), "NotFound"),
    ];
    for (overrides, expected) in cases {
        let action = snapshot_action(&clients, overrides);
        let reason = expect_impossible(action.observe().await)?;
        ensure!(reason.contains(expected), "{reason}");
        expect_refused(action.apply().await, false)?;
    }
    // The newer snapshot is not usable yet, so "newest" selects the older one.
    moto.set_snapshot_status(EAST, "today", "creating").await?;
    let by_name = snapshot_action(&clients, json!({ "snapshot": "today", "source": null }));
    expect_unobservable(by_name.observe().await)?;
    expect_refused(by_name.apply().await, true)?;
    moto.set_snapshot_status(EAST, "today", "failed").await?;
    expect_impossible(by_name.observe().await)?;
    snapshot_action(&clients, json!({})).overtaken().apply().await.expect_err("the epoch was overtaken");
    ensure!(moto.calls_of(RESTORE_SNAPSHOT).await?.is_empty(), "a restore was asked for");
    let action = snapshot_action(&clients, json!({}));
    action.run().await?;
    assert_eq!(action.verify_with_outputs().await?.1["snapshot"], "yesterday");
    Ok(())
}

/// RDS lists these snapshot types only on explicit request.
#[tokio::test]
async fn aws_backup_and_automated_snapshots_are_found() -> Result<()> {
    let (moto, clients) = setup_backups().await?;
    moto.set_snapshot_type(EAST, "today", "awsbackup").await?;
    let Observed::NotDone { evidence, .. } = snapshot_action(&clients, json!({})).observe().await else {
        bail!("not begun")
    };
    ensure!(evidence.contains("the snapshot today"), "not the older manual one: {evidence}");
    for (name, kind) in [("rds:shop-2026-12-01", "automated"), ("awsbackup:job-1", "awsbackup")] {
        // moto cannot create a snapshot with such a name.
        expect_impossible(
            snapshot_action(&clients, json!({ "instance": "other", "snapshot": name, "source": null })).observe().await,
        )?;
        let calls = moto.calls_of("DescribeDBSnapshots").await?;
        assert_eq!(calls.last().expect("it was looked for").params["SnapshotType"], kind);
    }
    Ok(())
}

#[tokio::test]
async fn named_snapshot_is_restored() -> Result<()> {
    let (_moto, clients) = setup_backups().await?;
    let action = snapshot_action(&clients, json!({ "snapshot": "yesterday", "source": null }));
    action.run().await?;
    assert_eq!(action.verify_with_outputs().await?.1["snapshot"], "yesterday");
    Ok(())
}

#[tokio::test]
async fn point_in_time_is_restored_once() -> Result<()> {
    let (moto, clients) = setup_backups().await?;
    let action = point_in_time_action(&clients, "latest");
    expect_not_done(action.observe().await)?;
    moto.inject_fault(Fault::new(FaultKind::SuccessThenReset).action(RESTORE_POINT_IN_TIME)).await?;
    expect_unknown(action.apply().await)?;
    let (_, outputs) = action.verify_with_outputs().await?;
    ensure!(outputs["restored_to"].ends_with('Z') && outputs["instance"] == "shop-pitr", "{outputs:?}");
    expect_done(action.observe().await)?;
    let calls = moto.calls_of(RESTORE_POINT_IN_TIME).await?;
    assert_eq!(calls.len(), 1);
    assert_eq!(calls[0].params["UseLatestRestorableTime"], "true");
    let describe_args = ["rds", "describe-db-instances", "--db-instance-identifier", "shop-pitr"];
    let described = &moto.cli(EAST, &describe_args).await?["DBInstances"][0];
    ensure!(described["TagList"].to_string().contains("RUN-20261101-001"), "{described}");
    Ok(())
}

#[tokio::test]
async fn explicit_restore_time_is_sent() -> Result<()> {
    let (moto, clients) = setup_backups().await?;
    let time =
        (jiff::Timestamp::now() - jiff::SignedDuration::from_hours(5)).strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
    let action = point_in_time_action(&clients, &time);
    action.run().await?;
    let calls = moto.calls_of(RESTORE_POINT_IN_TIME).await?;
    assert_eq!(calls[0].params["RestoreTime"], time.as_str());
    assert_eq!(action.verify_with_outputs().await?.1["restored_to"], time);
    Ok(())
}

#[tokio::test]
async fn time_outside_backup_window_is_refused() -> Result<()> {
    let (moto, clients) = setup_backups().await?;
    let reason = expect_impossible(point_in_time_action(&clients, "2999-01-01T00:00:00Z").observe().await)?;
    ensure!(reason.contains("at the latest"), "{reason}");
    let disable_backups = [("DBInstanceIdentifier", "shop"), ("BackupRetentionPeriod", "0")];
    moto.query("rds", EAST, "ModifyDBInstance", &disable_backups).await?;
    let action = point_in_time_action(&clients, "latest");
    let reason = expect_impossible(action.observe().await)?;
    ensure!(reason.contains("automated backups are off"), "{reason}");
    expect_refused(action.apply().await, false)?;
    let params = json!({ "region": EAST, "instance": "x", "source": "missing", "restore_time": "latest" });
    let missing = ActionUnderTest::new("rds.restore_point_in_time", params, &clients);
    let reason = expect_impossible(missing.observe().await)?;
    ensure!(reason.contains("DBInstanceNotFound"), "{reason}");
    ensure!(moto.calls_of(RESTORE_POINT_IN_TIME).await?.is_empty(), "a restore was asked for");
    Ok(())
}

#[tokio::test]
async fn copied_snapshot_keeps_age_of_its_data() -> Result<()> {
    let (moto, clients) = setup_backups().await?;
    let copy = [("SourceDBSnapshotIdentifier", "yesterday"), ("TargetDBSnapshotIdentifier", "copy")];
    moto.query("rds", EAST, "CopyDBSnapshot", &copy).await?;
    let by_name = snapshot_action(&clients, json!({ "snapshot": "copy", "source": null, "max_age": "2h" }));
    ensure!(expect_impossible(by_name.observe().await)?.contains("may be 2 h at most"));
    let action = snapshot_action(&clients, json!({}));
    action.run().await?;
    assert_eq!(action.verify_with_outputs().await?.1["snapshot"], "today");
    moto.set_db_status(EAST, "shop-restored", "backing-up").await?;
    expect_done(action.observe().await)?;
    action.verify().await.map(drop)
}

#[tokio::test]
async fn restored_instance_inherits_source_network() -> Result<()> {
    let (moto, clients) = setup_backups().await?;
    moto.create_subnet_group(EAST, "private").await?;
    let network = [
        ("DBInstanceIdentifier", "shop"),
        ("DBSubnetGroupName", "private"),
        ("VpcSecurityGroupIds.VpcSecurityGroupId.1", "sg-app"),
    ];
    moto.query("rds", EAST, "ModifyDBInstance", &network).await?;
    for (action, call) in [
        (snapshot_action(&clients, json!({ "settings": {} })), RESTORE_SNAPSHOT),
        (point_in_time_action(&clients, "latest"), RESTORE_POINT_IN_TIME),
    ] {
        ensure!(expect_accepted(action.apply().await)?.contains("the subnet group private"));
        let sent = &moto.calls_of(call).await?[0].params;
        assert_eq!(sent["DBSubnetGroupName"], "private");
        assert_eq!(sent["VpcSecurityGroupIds.VpcSecurityGroupId.1"], "sg-app");
    }
    // A source that cannot be read is retried, not treated as deleted.
    moto.inject_fault(Fault::new(FaultKind::Error503).action("DescribeDBInstances")).await?;
    expect_refused(snapshot_action(&clients, json!({ "instance": "other" })).apply().await, true).map(drop)
}

#[tokio::test]
async fn snapshots_are_taken_and_only_own_ones_expire() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db(EAST, "shop").await?;
    create_snapshot(&moto, "shop-backup-by-hand", Duration::from_hours(9000)).await?;
    let (clients, mut name) = (aws_clients(moto.port()), String::new());
    for days in (0..5).rev() {
        let mut step =
            ActionUnderTest::new("rds.snapshot", json!({ "region": EAST, "instance": "shop", "keep": "1h" }), &clients);
        step.context.run = Some(format!("RUN-{days}").as_str().into());
        step.run().await?;
        name = step.verify_with_outputs().await?.1["snapshot"].clone();
        moto.age_snapshot(EAST, &name, Duration::from_hours(24 * days)).await?;
    }
    let deleted = moto.calls_of("DeleteDBSnapshot").await?;
    let deleted: Vec<_> = deleted.iter().map(|call| &call.params["DBSnapshotIdentifier"]).collect();
    assert_eq!(deleted, ["shop-backup-run-4-step"]);
    let restore = snapshot_action(&clients, json!({ "snapshot": name, "source": null }));
    restore.run().await?;
    let taken: jiff::Timestamp = restore.verify_with_outputs().await?.1["taken"].parse()?;
    assert_eq!(jiff::Timestamp::now().duration_since(taken).as_hours(), 0);
    Ok(())
}

#[tokio::test]
async fn failed_snapshot_is_retried_under_another_name() -> Result<()> {
    let moto = Moto::start().await?;
    moto.create_db(EAST, "shop").await?;
    let step =
        ActionUnderTest::new("rds.snapshot", json!({ "region": EAST, "instance": "shop" }), &aws_clients(moto.port()));
    step.run().await?;
    let first = step.verify_with_outputs().await?.1["snapshot"].clone();
    moto.set_snapshot_status(EAST, &first, "failed").await?;
    ensure!(matches!(step.observe().await, Observed::Unsuccessful { in_doubt: false, .. }));
    expect_accepted(step.apply().await)?;
    assert_eq!(step.verify_with_outputs().await?.1["snapshot"], format!("{first}-retry-1"));
    Ok(())
}
