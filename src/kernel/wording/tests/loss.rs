use super::{NOW, display, render};
use crate::model::response::saved_copy::SavedCopy;
use crate::model::{Hold, ProbeName};
use crate::wording::loss::*;

fn copy() -> SavedCopy {
    SavedCopy::new("shop".into(), "east".into(), "shop.sql".into(), NOW, "RUN-20261230-001".into())
}

fn report(writes: OwnWrites, note: Option<&str>) -> WritesReport {
    WritesReport { region: "east".into(), findings: vec![WritesFinding { writes, note: note.map(str::to_owned) }] }
}

pub(super) fn saved_writes() -> WritesReport {
    report(OwnWrites::Saved { count: "4 transactions".into(), copy: copy() }, None)
}

#[test]
fn every_finding_about_lost_writes() {
    use Incomparable::*;
    let source = include_str!("../loss.rs");
    let (old, new) = (|| ProbeName::from("shop-db-east"), || ProbeName::from("shop-db-west"));
    let reasons = [
        NoPrimaryNamed { new: new() },
        ProbeRemoved { old: old(), new: new() },
        NoAnswer(old()),
        DifferentClusters { old: old(), new: new() },
        OtherLineage(Hold::OtherCluster { standby: old(), primary: new() }),
        NotStreaming { old: old() },
        PromotionForgotten { new: new() },
        WrittenAfterSetback { old: old() },
        NoPosition { old: old() },
    ];
    let writes = [
        OwnWrites::Nothing,
        OwnWrites::Saved { count: "4 transactions".into(), copy: copy() },
        OwnWrites::NotSaved { count: "4 transactions".into() },
        OwnWrites::DataSaved(copy()),
        OwnWrites::NotCounted,
    ];
    let sections = [
        display(source, "Incomparable", &reasons),
        render(source, "OwnWrites", &writes, |writes| {
            let note = (*writes == OwnWrites::NotCounted).then_some("The former instance is kept");
            report(writes.clone(), note).to_string()
        }),
    ];
    insta::assert_snapshot!(sections.concat());
}
