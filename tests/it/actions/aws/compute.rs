//! `autoscaling.set_desired`, `ecs.update_service` and `eks.wait_cluster`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kernel::model::Verified;
use serde_json::{Value, json};

use crate::actions::aws::rds::fence::xml_value;
use crate::actions::{
    ActionUnderTest, aws_clients, expect_accepted, expect_done, expect_impossible, expect_in_progress, expect_not_done,
    expect_refused, expect_unknown,
};
use fleet::aws::moto::{Fault, FaultKind, HOLD, Moto};
use fleet::merged;

const WEST: &str = "us-west-2";

pub async fn create_scaling_group(moto: &Moto) -> Result<()> {
    create_scaling_group_in(moto, WEST).await
}

pub async fn create_scaling_group_in(moto: &Moto, region: &str) -> Result<()> {
    let zone = format!("{region}a");
    let launch = [("LaunchConfigurationName", "web"), ("ImageId", "ami-12c6146b"), ("InstanceType", "t3.micro")];
    moto.query("autoscaling", region, "CreateLaunchConfiguration", &launch).await?;
    let group = [
        ("AutoScalingGroupName", "web"),
        ("LaunchConfigurationName", "web"),
        ("MinSize", "0"),
        ("MaxSize", "4"),
        ("DesiredCapacity", "1"),
        ("AvailabilityZones.member.1", &zone),
    ];
    moto.query("autoscaling", region, "CreateAutoScalingGroup", &group).await.map(drop)
}

#[tokio::test]
async fn group_scales_up_once_and_waits_for_instances() -> Result<()> {
    let moto = Moto::start().await?;
    create_scaling_group(&moto).await?;
    moto.set_delay("autoscaling_launch", HOLD).await?;
    let clients = aws_clients(moto.port());
    let scale_to = |group: &str, desired: u32| {
        let params = json!({ "region": WEST, "group": group, "desired": desired, "keep_limits": true });
        ActionUnderTest::new("autoscaling.set_desired", params, &clients)
    };
    let action = scale_to("web", 3);
    let prior_state = expect_not_done(action.observe().await)?;
    assert_eq!(prior_state["desired"], 1);
    moto.inject_fault(Fault::new(FaultKind::SuccessThenReset).action("SetDesiredCapacity")).await?;
    expect_unknown(action.apply().await)?;
    expect_done(action.observe().await)?;
    // The desired capacity is set, but not reached yet.
    ensure!(matches!(action.verify_once().await, Verified::NotYet { .. }), "instances that are pending do not serve");
    moto.set_delay("autoscaling_launch", Duration::ZERO).await?;
    action.verify().await?;
    assert_eq!(moto.calls_of("SetDesiredCapacity").await?.len(), 1);
    moto.clear_faults().await?;
    let describe_args = ["autoscaling", "describe-auto-scaling-groups", "--auto-scaling-group-names", "web"];
    let described = &moto.cli(WEST, &describe_args).await?["AutoScalingGroups"][0];
    assert_eq!(described["DesiredCapacity"], 3);
    assert_eq!(described["Instances"].as_array().map(Vec::len), Some(3));
    expect_accepted(action.compensate(&prior_state).await)?;
    assert_eq!(moto.cli(WEST, &describe_args).await?["AutoScalingGroups"][0]["DesiredCapacity"], 1);
    expect_refused(action.compensate(&Value::Null).await, false)?;
    expect_unknown(scale_to("web", 5).apply().await)?;
    assert_eq!(moto.cli(WEST, &describe_args).await?["AutoScalingGroups"][0]["DesiredCapacity"], 4, "its maximum");
    for (group, desired, expected) in [("web", 5, "may have 0 to 4"), ("none", 1, "no Auto Scaling group")] {
        let reason = expect_impossible(scale_to(group, desired).observe().await)?;
        ensure!(reason.contains(expected), "{reason}");
        expect_refused(scale_to(group, desired).apply().await, false)?;
    }
    expect_accepted(scale_to("web", 4).compensate(&prior_state).await)?;
    moto.inject_fault(Fault::error(400, "ScalingActivityInProgress").action("SetDesiredCapacity").times(1)).await?;
    expect_refused(action.apply().await, true)?;
    scale_to("web", 2).overtaken().apply().await.expect_err("the epoch was overtaken");
    Ok(())
}

/// A scaling policy may have grown the group beyond the plan's size.
#[tokio::test]
async fn larger_group_is_not_scaled_down() -> Result<()> {
    let moto = Moto::start().await?;
    create_scaling_group(&moto).await?;
    let clients = aws_clients(moto.port());
    let scale_to = |desired: u32, exact: bool| {
        let params = json!({ "region": WEST, "group": "web", "desired": desired, "exact": exact });
        ActionUnderTest::new("autoscaling.set_desired", params, &clients)
    };
    expect_accepted(scale_to(4, false).apply().await)?;
    scale_to(4, false).verify().await?;
    expect_done(scale_to(2, false).observe().await)?;
    scale_to(2, false).verify().await?;
    assert_eq!(expect_not_done(scale_to(2, true).observe().await)?["desired"], 4);
    assert_eq!(expect_not_done(scale_to(0, false).observe().await)?["desired"], 4, "none is none");
    ensure!(matches!(scale_to(2, true).verify_once().await, Verified::NotYet { .. }), "exactly two were asked for");
    Ok(())
}

async fn call_ecs(moto: &Moto, target: &str, body: Value) -> Result<()> {
    let target = format!("AmazonEC2ContainerServiceV20141113.{target}");
    moto.json("ecs", WEST, &target, body).await.map(drop)
}

pub async fn create_ecs_service(moto: &Moto) -> Result<()> {
    call_ecs(moto, "CreateCluster", json!({ "clusterName": "shop" })).await?;
    let task = json!({ "family": "api", "containerDefinitions": [{ "name": "api", "image": "api", "memory": 128 }] });
    call_ecs(moto, "RegisterTaskDefinition", task).await?;
    let create = json!({ "cluster": "shop", "serviceName": "api", "taskDefinition": "api", "desiredCount": 0 });
    call_ecs(moto, "CreateService", create).await
}

async fn describe_ecs_service(moto: &Moto) -> Result<Value> {
    let described = moto.cli(WEST, &["ecs", "describe-services", "--cluster", "shop", "--services", "api"]).await?;
    Ok(described["services"][0].clone())
}

#[tokio::test]
async fn ecs_services_of_a_cluster_are_described_together() -> Result<()> {
    let moto = Moto::start().await?;
    create_ecs_service(&moto).await?;
    for count in 1..12 {
        let create = json!({ "cluster": "shop", "serviceName": format!("s{count}"), "taskDefinition": "api", "desiredCount": count });
        call_ecs(&moto, "CreateService", create).await?;
    }
    let clients = aws_clients(moto.port());
    let observe = async |count: i32| {
        let service = format!("s{count}");
        let params =
            json!({ "region": WEST, "cluster": "shop", "service": service, "desired_count": 20, "keep_limits": true });
        ActionUnderTest::new("ecs.update_service", params, &clients).observe().await
    };
    // It loads the credentials, so that the others ask at the same time.
    expect_not_done(observe(1).await)?;
    let mut observed = futures::future::join_all((0..12).map(&observe)).await;
    ensure!(expect_impossible(observed.remove(0))?.contains("no ECS service s0 in shop: MISSING"));
    for (observed, count) in observed.into_iter().zip(1..) {
        assert_eq!(expect_not_done(observed)?["desired"], count);
    }
    assert_eq!(moto.calls_of("DescribeServices").await?.len(), 3);
    Ok(())
}

#[tokio::test]
async fn ecs_service_reaches_desired_count() -> Result<()> {
    let moto = Moto::start().await?;
    create_ecs_service(&moto).await?;
    moto.set_delay("ecs_deploy", HOLD).await?;
    let clients = aws_clients(moto.port());
    let update = |overrides: Value| {
        let params = merged(json!({ "region": WEST, "cluster": "shop", "service": "api" }), overrides);
        ActionUnderTest::new("ecs.update_service", params, &clients)
    };
    let action = update(json!({ "desired_count": 3 }));
    let prior_state = expect_not_done(action.observe().await)?;
    moto.inject_fault(Fault::new(FaultKind::SuccessThen500).action("UpdateService").times(1)).await?;
    expect_unknown(action.apply().await)?;
    expect_done(action.observe().await)?;
    ensure!(matches!(action.verify_once().await, Verified::NotYet { .. }), "no task runs yet");
    moto.set_delay("ecs_deploy", Duration::ZERO).await?;
    action.verify().await?;
    assert_eq!(moto.calls_of("UpdateService").await?.len(), 1);
    assert_eq!(describe_ecs_service(&moto).await?["runningCount"], 3);

    moto.set_delay("ecs_deploy", HOLD).await?;
    let redeploy = update(json!({ "force_new_deployment": true }));
    expect_not_done(redeploy.observe().await)?;
    expect_accepted(redeploy.apply().await)?;
    ensure!(matches!(redeploy.verify_once().await, Verified::NotYet { .. }), "two deployments are not one");
    moto.set_delay("ecs_deploy", Duration::ZERO).await?;
    redeploy.verify().await?;
    assert_eq!(describe_ecs_service(&moto).await?["deployments"].as_array().map(Vec::len), Some(1));

    // A higher count is kept, since a scaling policy may have set it.
    expect_done(update(json!({ "desired_count": 2 })).observe().await)?;
    update(json!({ "desired_count": 2 })).verify().await?;
    assert_eq!(expect_not_done(update(json!({ "desired_count": 2, "exact": true })).observe().await)?["desired"], 3);
    assert_eq!(expect_not_done(update(json!({ "desired_count": 0 })).observe().await)?["desired"], 3);

    expect_accepted(action.compensate(&prior_state).await)?;
    assert_eq!(describe_ecs_service(&moto).await?["desiredCount"], 0);
    for (overrides, expected) in [
        (json!({ "service": "none", "desired_count": 1 }), "no ECS service none"),
        (json!({ "cluster": "none", "desired_count": 1 }), "ClusterNotFound"),
    ] {
        let reason = expect_impossible(update(overrides).observe().await)?;
        ensure!(reason.contains(expected), "{reason}");
    }
    update(json!({ "desired_count": 1 })).overtaken().apply().await.expect_err("the epoch was overtaken");
    Ok(())
}

#[tokio::test]
async fn eks_wait_never_modifies_cluster() -> Result<()> {
    let moto = Moto::start().await?;
    let create = [
        "eks",
        "create-cluster",
        "--name",
        "shop",
        "--role-arn",
        "arn:aws:iam::123456789012:role/eks",
        "--resources-vpc-config",
        "subnetIds=subnet-1,subnet-2",
    ];
    moto.cli(WEST, &create).await?;
    moto.set_eks_status(WEST, "shop", "CREATING").await?;
    moto.clear_calls().await?;
    let clients = aws_clients(moto.port());
    let wait =
        |name: &str| ActionUnderTest::new("eks.wait_cluster", json!({ "region": WEST, "cluster": name }), &clients);
    let action = wait("shop");
    expect_in_progress(action.observe().await)?;
    ensure!(matches!(action.verify_once().await, Verified::NotYet { .. }), "it is being created");
    moto.set_eks_status(WEST, "shop", "ACTIVE").await?;
    let (_, outputs) = action.verify_with_outputs().await?;
    ensure!(outputs["endpoint"].starts_with("https://"), "{outputs:?}");
    expect_done(action.observe().await)?;
    expect_refused(action.apply().await, false)?;
    moto.set_eks_status(WEST, "shop", "UPDATING").await?;
    expect_done(action.observe().await)?;
    action.verify().await?;
    moto.set_eks_status(WEST, "shop", "FAILED").await?;
    expect_impossible(action.observe().await)?;
    action.verify().await.expect_err("it will not come");
    let reason = expect_impossible(wait("none").observe().await)?;
    ensure!(reason.contains("ResourceNotFound"), "{reason}");
    let calls = moto.calls().await?;
    ensure!(calls.iter().all(|call| call.action.as_deref() == Some("DescribeCluster")), "{calls:?}");
    Ok(())
}

/// Returns the minimum, desired and maximum size.
async fn group_sizes(moto: &Moto) -> Result<String> {
    let xml = moto.query("autoscaling", WEST, "DescribeAutoScalingGroups", &[]).await?;
    let field =
        |name: &str| xml.split(&format!("<{name}>")).nth(1).and_then(|rest| rest.split('<').next()).unwrap_or("?");
    Ok(["MinSize", "DesiredCapacity", "MaxSize"].map(field).join(" "))
}

fn scale_group(moto: &Moto, desired: u32, exact: bool) -> ActionUnderTest {
    ActionUnderTest::new(
        "autoscaling.set_desired",
        json!({ "region": WEST, "group": "web", "desired": desired, "exact": exact }),
        &aws_clients(moto.port()),
    )
}

#[tokio::test]
async fn group_limits_are_raised_and_restored() -> Result<()> {
    let moto = Moto::start().await?;
    create_scaling_group(&moto).await?;
    moto.set_delay("autoscaling_launch", Duration::ZERO).await?;
    let grow = scale_group(&moto, 6, false);
    let prior_state = grow.run().await?;
    assert_eq!(group_sizes(&moto).await?, "0 6 6");
    expect_accepted(grow.compensate(&prior_state).await)?;
    assert_eq!(group_sizes(&moto).await?, "0 1 4");

    let policy = [
        ("AutoScalingGroupName", "web"),
        ("PolicyName", "in"),
        ("AdjustmentType", "ChangeInCapacity"),
        ("ScalingAdjustment", "-1"),
    ];
    moto.query("autoscaling", WEST, "PutScalingPolicy", &policy).await?;
    grow.run().await?;
    assert_eq!(group_sizes(&moto).await?, "6 6 6");
    scale_group(&moto, 2, true).run().await?;
    assert_eq!(group_sizes(&moto).await?, "0 2 4", "the failback knows the owner's limits");

    // With only the permissions that an earlier release required.
    moto.inject_fault(Fault::new(FaultKind::AccessDenied).action("DescribePolicies")).await?;
    ensure!(expect_accepted(scale_group(&moto, 3, false).apply().await)?.contains("may undo it"));
    assert_eq!(group_sizes(&moto).await?, "0 3 4");
    Ok(())
}

#[tokio::test]
async fn group_and_service_go_back_to_their_autoscalers() -> Result<()> {
    let moto = Moto::start().await?;
    create_scaling_group(&moto).await?;
    create_ecs_service(&moto).await?;
    for delay in ["autoscaling_launch", "ecs_deploy"] {
        moto.set_delay(delay, Duration::ZERO).await?;
    }
    let group = ("AutoScalingGroupName", "web");
    let policy = [group, ("PolicyName", "in"), ("AdjustmentType", "ChangeInCapacity"), ("ScalingAdjustment", "-1")];
    moto.query("autoscaling", WEST, "PutScalingPolicy", &policy).await?;
    moto.query("autoscaling", WEST, "UpdateAutoScalingGroup", &[group, ("MinSize", "2")]).await?;
    let scaling = async |call: &str, input| {
        moto.json("application-autoscaling", WEST, &format!("AnyScaleFrontendService.{call}"), input).await
    };
    let target = json!({
        "ServiceNamespace": "ecs", "ResourceId": "service/shop/api", "ScalableDimension": "ecs:service:DesiredCount",
        "MinCapacity": 2, "MaxCapacity": 4,
    });
    scaling("RegisterScalableTarget", target).await?;

    let clients = aws_clients(moto.port());
    for (count, exact, expected) in [
        (json!({ "percent": 150, "of": 4 }), false, "6 6 6"),
        (json!({ "autoscaled_from": 3 }), false, "3 6 6"),
        (json!({ "autoscaled_from": 0 }), false, "2 6 6"),
        (json!({ "autoscaled_from": 1 }), true, "2 2 4"),
    ] {
        let params = json!({ "region": WEST, "group": "web", "desired": count, "exact": exact });
        ActionUnderTest::new("autoscaling.set_desired", params, &clients).run().await?;
        assert_eq!(group_sizes(&moto).await?, expected);

        let params =
            json!({ "region": WEST, "cluster": "shop", "service": "api", "desired_count": count, "exact": exact });
        ActionUnderTest::new("ecs.update_service", params, &clients).run().await?;
        let limits =
            &scaling("DescribeScalableTargets", json!({ "ServiceNamespace": "ecs" })).await?["ScalableTargets"][0];
        let tasks = &describe_ecs_service(&moto).await?["desiredCount"];
        assert_eq!(format!("{} {tasks} {}", limits["MinCapacity"], limits["MaxCapacity"]), expected);
    }
    Ok(())
}

#[tokio::test]
async fn instance_weight_counts_toward_capacity() -> Result<()> {
    let moto = Moto::start().await?;
    create_scaling_group(&moto).await?;
    moto.set_delay("autoscaling_launch", HOLD).await?;
    let tag = [("Tags.member.1.ResourceId", "web"), ("Tags.member.1.Key", "weight"), ("Tags.member.1.Value", "4")];
    moto.query("autoscaling", WEST, "CreateOrUpdateTags", &tag).await?;
    let action = scale_group(&moto, 3, true);
    action.run().await?;
    ensure!(action.verify().await?.contains("4 are in service"));
    Ok(())
}

#[tokio::test]
async fn service_limits_are_raised_and_restored() -> Result<()> {
    let moto = Moto::start().await?;
    create_ecs_service(&moto).await?;
    moto.set_delay("ecs_deploy", Duration::ZERO).await?;
    let scaling = async |call: &str, input| {
        moto.json("application-autoscaling", WEST, &format!("AnyScaleFrontendService.{call}"), input).await
    };
    let target = json!({
        "ServiceNamespace": "ecs", "ResourceId": "service/shop/api", "ScalableDimension": "ecs:service:DesiredCount",
        "MinCapacity": 1, "MaxCapacity": 3,
    });
    scaling("RegisterScalableTarget", target).await?;
    let scale_to = |count: u32, flag: &str| {
        ActionUnderTest::new(
            "ecs.update_service",
            json!({ "region": WEST, "cluster": "shop", "service": "api", "desired_count": count, flag: count < 5 }),
            &aws_clients(moto.port()),
        )
    };
    for (count, limits) in [(5, [5, 5]), (2, [1, 3])] {
        scale_to(count, "exact").run().await?;
        let described =
            &scaling("DescribeScalableTargets", json!({ "ServiceNamespace": "ecs" })).await?["ScalableTargets"][0];
        assert_eq!(json!([described["MinCapacity"], described["MaxCapacity"]]), json!(limits));
    }
    let redeploy = scale_to(1, "force_new_deployment");
    expect_accepted(redeploy.apply().await)?;
    ensure!(redeploy.verify().await?.contains("2 tasks wanted"), "a new deployment does not scale down");
    // A scaling policy requests more tasks than can start.
    moto.set_delay("ecs_deploy", HOLD).await?;
    call_ecs(&moto, "UpdateService", json!({ "cluster": "shop", "service": "api", "desiredCount": 3 })).await?;
    scale_to(2, "keep_limits").verify().await.map(drop)
}

#[tokio::test]
async fn capacity_matches_peak_of_failed_region() -> Result<()> {
    const EAST: &str = "us-east-1";
    let (moto, dir) = (Moto::start().await?, tempfile::tempdir()?);
    for region in [EAST, WEST] {
        create_scaling_group_in(&moto, region).await?;
    }
    // Each action gets new clients, as if it ran in a separate process.
    let like = |like: Value| {
        let home = providers::sdk::clients::Home { region: None, capacity: Some(dir.path().join("capacity")) };
        let clients = std::sync::Arc::new(aws_clients(moto.port()).acting_as(None).with_home(home));
        ActionUnderTest::new(
            "autoscaling.set_desired",
            json!({ "region": WEST, "group": "web", "desired": like }),
            &clients,
        )
    };
    for count in ["4", "1"] {
        moto.query(
            "autoscaling",
            EAST,
            "SetDesiredCapacity",
            &[("AutoScalingGroupName", "web"), ("DesiredCapacity", count)],
        )
        .await?;
        like(json!({ "like": EAST })).measure().await?;
    }
    moto.inject_fault(Fault::new(FaultKind::Error503).region(EAST)).await?;
    like(json!({ "like": EAST, "percent": 60 })).run().await?;
    assert_eq!(group_sizes(&moto).await?, "0 3 4");
    ensure!(
        crate::actions::expect_unobservable(like(json!({ "like": EAST, "name": "other" })).observe().await)?
            .contains("never measured")
    );
    like(json!({ "like": EAST, "name": "other", "at_least": 4 })).run().await?;
    assert_eq!(group_sizes(&moto).await?, "0 4 4");
    Ok(())
}

#[tokio::test]
async fn size_survives_a_round_trip_between_two_measurements() -> Result<()> {
    const EAST: &str = "us-east-1";
    let (moto, dir) = (Moto::start().await?, tempfile::tempdir()?);
    let set_size = async |region, size| {
        let params = [("AutoScalingGroupName", "web"), ("DesiredCapacity", size)];
        moto.query("autoscaling", region, "SetDesiredCapacity", &params).await
    };
    let grow = |region: &str, source: &str, percent: u32| {
        let home = providers::sdk::clients::Home { region: None, capacity: Some(dir.path().join("capacity")) };
        let clients = std::sync::Arc::new(aws_clients(moto.port()).acting_as(None).with_home(home));
        let desired = json!({ "like": source, "name": "web", "percent": percent, "both_ways": true });
        ActionUnderTest::new(
            "autoscaling.set_desired",
            json!({ "region": region, "group": "web", "desired": desired }),
            &clients,
        )
    };
    for (region, source) in [(EAST, WEST), (WEST, EAST)] {
        create_scaling_group_in(&moto, region).await?;
        grow(source, region, 100).measure().await?;
    }
    set_size(EAST, "2").await?;
    grow(WEST, EAST, 200).run().await?;
    assert_eq!(group_sizes(&moto).await?, "0 4 4", "the current size counts, not only the measured one");
    set_size(EAST, "1").await?;
    moto.inject_fault(Fault::new(FaultKind::Error503).region(WEST)).await?;
    let back = grow(EAST, WEST, 200);
    back.run().await?;
    ensure!(
        back.verify().await?.contains("capacity of 4 instances"),
        "neither the standby's 1 nor the doubled 4 is the base"
    );
    Ok(())
}

#[tokio::test]
async fn rolled_back_deployment_fails_the_step() -> Result<()> {
    let moto = Moto::start().await?;
    create_ecs_service(&moto).await?;
    moto.set_delay("ecs_deploy", HOLD).await?;
    let params = json!({ "region": WEST, "cluster": "shop", "service": "api", "force_new_deployment": true });
    let action = ActionUnderTest::new("ecs.update_service", params, &aws_clients(moto.port()));
    expect_accepted(action.apply().await)?;
    expect_in_progress(action.observe().await)?;
    moto.control("/_ecs_rollback", &json!({})).await?;
    let verified = action.verify_once().await;
    ensure!(
        matches!(&verified, Verified::Failed { reason } if reason.contains("tasks failed to start")),
        "{verified:?}"
    );
    // A retry deploys again.
    expect_not_done(action.observe().await).map(drop)
}

#[tokio::test]
async fn group_that_cannot_launch_is_not_ready() -> Result<()> {
    let moto = Moto::start().await?;
    create_scaling_group(&moto).await?;
    assert_eq!(scale_group(&moto, 3, false).not_ready_reasons().await, "");
    let suspend = [("AutoScalingGroupName", "web"), ("ScalingProcesses.member.1", "Launch")];
    moto.query("autoscaling", WEST, "SuspendProcesses", &suspend).await?;
    ensure!(scale_group(&moto, 3, false).not_ready_reasons().await.contains("suspended its process Launch"));
    assert_eq!(scale_group(&moto, 1, false).not_ready_reasons().await, "", "it has that many");
    Ok(())
}

async fn create_target_group(moto: &Moto) -> Result<String> {
    let vpc = xml_value(&moto.query("ec2", WEST, "DescribeVpcs", &[]).await?, "vpcId")?;
    let create =
        ["elbv2", "create-target-group", "--name", "web", "--protocol", "HTTP", "--port", "80", "--vpc-id", &vpc];
    let created = moto.cli(WEST, &create).await?;
    created["TargetGroups"][0]["TargetGroupArn"].as_str().map(str::to_owned).context("a target group")
}

/// Makes the first `healthy` of these targets healthy.
async fn set_health(moto: &Moto, group: &str, ids: &[String], healthy: usize) -> Result<()> {
    let states = ids.iter().enumerate().map(|(index, id)| (id, if index < healthy { "healthy" } else { "initial" }));
    moto.control("/_targets", &json!({ "group": group, "states": Value::from_iter(states) })).await.map(drop)
}

#[tokio::test]
async fn group_is_done_at_a_share_of_healthy_targets() -> Result<()> {
    let moto = Moto::start().await?;
    create_scaling_group(&moto).await?;
    let params =
        json!({ "region": WEST, "group": "web", "desired": 4, "done_at_percent": 70, "healthy_targets": true });
    let action = ActionUnderTest::new("autoscaling.set_desired", params, &aws_clients(moto.port()));
    ensure!(expect_impossible(action.observe().await)?.contains("no target group"));
    scale_group(&moto, 4, false).run().await?;
    let group = create_target_group(&moto).await?;
    let attach = [("AutoScalingGroupName", "web"), ("TargetGroupARNs.member.1", &group)];
    moto.query("autoscaling", WEST, "AttachLoadBalancerTargetGroups", &attach).await?;
    let xml = moto.query("autoscaling", WEST, "DescribeAutoScalingGroups", &[]).await?;
    let ids: Vec<String> = xml
        .match_indices("<InstanceId>")
        .filter_map(|(offset, _)| xml_value(&xml[offset..], "InstanceId").ok())
        .collect();
    set_health(&moto, &group, &ids, 2).await?;
    ensure!(matches!(action.verify_once().await, Verified::NotYet { .. }), "2 of 4 are less than 70%");
    set_health(&moto, &group, &ids, 3).await?;
    ensure!(action.verify().await?.contains("3 are in service and healthy"));
    ensure!(matches!(scale_group(&moto, 4, false).verify_once().await, Verified::NotYet { .. }), "the default is 80%");
    Ok(())
}

#[tokio::test]
async fn service_is_done_at_a_share_of_healthy_targets() -> Result<()> {
    let moto = Moto::start().await?;
    create_ecs_service(&moto).await?;
    let group = create_target_group(&moto).await?;
    let balancers = json!([{ "targetGroupArn": group, "containerName": "api", "containerPort": 80 }]);
    let create = json!({ "cluster": "shop", "serviceName": "web", "taskDefinition": "api", "desiredCount": 0, "loadBalancers": balancers });
    call_ecs(&moto, "CreateService", create).await?;
    let scale_to = |overrides: Value| {
        let params =
            merged(json!({ "region": WEST, "cluster": "shop", "service": "web", "desired_count": 4 }), overrides);
        ActionUnderTest::new("ecs.update_service", params, &aws_clients(moto.port()))
    };
    scale_to(json!({})).run().await?;
    let action = scale_to(json!({ "done_at_percent": 50, "healthy_targets": true }));
    let ids = [1, 2, 3, 4].map(|host| format!("10.0.0.{host}"));
    set_health(&moto, &group, &ids, 1).await?;
    ensure!(matches!(action.verify_once().await, Verified::NotYet { .. }), "1 of 4 is less than half");
    set_health(&moto, &group, &ids, 2).await?;
    ensure!(action.verify().await?.contains("2 healthy targets"));
    ensure!(matches!(scale_to(json!({})).verify_once().await, Verified::NotYet { .. }), "the default is 80%");
    set_health(&moto, &group, &ids, 4).await?;
    scale_to(json!({})).verify().await?;
    Ok(())
}

#[tokio::test]
async fn older_epoch_cannot_scale_a_group_or_a_service() -> Result<()> {
    let moto = Moto::start().await?;
    create_scaling_group(&moto).await?;
    create_ecs_service(&moto).await?;
    let clients = aws_clients(moto.port());
    for (kind, params, key) in [
        ("autoscaling.set_desired", json!({ "region": WEST, "group": "web", "exact": true }), "desired"),
        (
            "ecs.update_service",
            json!({ "region": WEST, "cluster": "shop", "service": "api", "exact": true }),
            "desired_count",
        ),
    ] {
        let scale_to = |count: u32| ActionUnderTest::new(kind, merged(params.clone(), json!({ key: count })), &clients);
        let before = scale_to(3).run().await?;
        // 9 is beyond the group's limits, which must not change either.
        for stale in [scale_to(2).at_epoch(4), scale_to(9).at_epoch(4)] {
            ensure!(expect_impossible(stale.observe().await)?.contains("fenced by epoch 5"), "{kind}");
            expect_refused(stale.apply().await, false)?;
        }
        expect_refused(scale_to(3).at_epoch(4).compensate(&before).await, false)?;
        expect_done(scale_to(3).observe().await)?;
    }
    ensure!(moto.calls_of("UpdateAutoScalingGroup").await?.is_empty());
    Ok(())
}
