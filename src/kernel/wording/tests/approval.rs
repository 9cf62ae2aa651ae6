use std::time::Duration;

use super::advice::offer;
use super::{MINUTES, RTO, display};
use crate::model::{HumanDuration, PredictedLoss, Writes};
use crate::wording::approval::*;

#[test]
fn every_line_for_an_approver() {
    let source = include_str!("../approval.rs");
    let (step, target, takes) = (&"warm-cache".into(), "shop-west", MINUTES / 10);
    let budget = Some("12% of the error budget of 30 days is spent, each minute costs 2.3%".to_owned());
    let hash = &"5295baccd5fe0123".into();
    let stakes = [
        Stake::Waiting { down: MINUTES / 5, rto: RTO, to_decide: Some(MINUTES / 3), budget },
        Stake::Waiting { down: MINUTES * 2, rto: RTO, to_decide: Some(Duration::ZERO), budget: None },
        Stake::Waiting { down: MINUTES / 5, rto: RTO, to_decide: None, budget: None },
        Stake::Failover { takes, loss: ExpectedLoss::NoPromotion },
        Stake::Switchover { takes },
        Stake::NoPlan,
        Stake::Changes(vec![Change::Promote { target }.to_string(), Change::Scale { target }.to_string()]),
        Stake::Irreversible(Change::Promote { target }.to_string()),
        Stake::Alternative(offer()),
        Stake::Plan { name: "failover", hash },
    ];
    let loss = PredictedLoss { time: Some(HumanDuration::secs(26)), writes: Writes::default() };
    let losses = [
        ExpectedLoss::Predicted { loss: loss.clone(), rpo: Some(HumanDuration::secs(60)) },
        ExpectedLoss::Predicted { loss, rpo: None },
        ExpectedLoss::Unknown,
        ExpectedLoss::NotMeasured,
        ExpectedLoss::NoPromotion,
    ];
    let changes = [
        Change::Fence { target: "shop-east" },
        Change::Promote { target },
        Change::Scale { target },
        Change::Start { target: "the application in west" },
        Change::Stop { target: "the application in east" },
        Change::Route { target: "shop.example.com" },
        Change::Call { step, target },
        Change::Step(step),
        Change::Omitted { count: 3, plan: "shop" },
    ];
    let partial = |missing| PartialApproval { by: "ann".into(), given: 1, missing };
    let sections = [
        display(source, "Stake", &stakes),
        display(source, "ExpectedLoss", &losses),
        display(source, "Change", &changes),
        format!("# PartialApproval\n{} to approve\n{} to approve\n", partial(1), partial(2)),
    ];
    insta::assert_snapshot!(sections.concat());
}
