//! The order of the steps, on a double that fails one of them.

use super::receipt::{Proof, Receipt};
use super::room;
use super::steps::{Comparison, OldData, Replacement, replace};
use crate::sdk::action::stranded::StrandedWrites;
use crate::sdk::failure::{Failure, FailureKind};
use crate::sdk::traits::ActionResult;

const STEPS: [&str; 6] = ["compare", "save", "prove", "record", "prepare", "swap"];

struct Double {
    failing: &'static str,
    kind: FailureKind,
    taken: Vec<&'static str>,
}

impl Double {
    fn failing(failing: &'static str, kind: FailureKind) -> Self {
        Self { failing, kind, taken: Vec::new() }
    }

    fn take(&mut self, step: &'static str) -> Result<(), Failure> {
        self.taken.push(step);
        if step == self.failing { Err(Failure::new(self.kind, "it failed")) } else { Ok(()) }
    }
}

impl OldData for Double {
    async fn fence_and_compare(&mut self) -> ActionResult<Comparison> {
        self.take("compare")?;
        Ok(Comparison::MayDiffer)
    }

    async fn save(&mut self) -> ActionResult<Option<String>> {
        self.take("save")?;
        Ok(Some("/copy".into()))
    }

    fn count(&self) -> Option<u64> {
        Some(7)
    }

    async fn prove(&mut self, _place: &str) -> Result<Proof, Failure> {
        self.take("prove").map(|()| Proof { bytes: Some(9), host: None })
    }

    async fn record(&mut self, _receipt: &Receipt) -> ActionResult<()> {
        Ok(self.take("record")?)
    }
}

impl Replacement for Double {
    async fn prepare(&mut self) -> ActionResult<()> {
        Ok(self.take("prepare")?)
    }

    async fn swap(&mut self, _receipt: &Receipt) -> ActionResult<()> {
        Ok(self.take("swap")?)
    }
}

#[tokio::test]
async fn step_that_fails_is_the_last_one() {
    for (index, step) in STEPS.into_iter().enumerate() {
        let mut double = Double::failing(step, FailureKind::Refused);
        let error = replace(&mut double, false).await.unwrap_err().to_string();
        assert_eq!(double.taken, STEPS[..=index]);
        assert_eq!(error.contains("--discard"), matches!(step, "save" | "prove"), "{error}");
        assert_eq!(error.contains("saved to /copy"), matches!(step, "record" | "prepare" | "swap"), "{error}");
    }
}

#[tokio::test]
async fn discard_gives_up_only_what_a_retry_would_not_save() {
    let receipt = replace(&mut Double::failing("prove", FailureKind::Refused), true).await.unwrap();
    assert_eq!(receipt.to_string(), "7 stranded writes were discarded");
    assert!(replace(&mut Double::failing("save", FailureKind::Again), true).await.is_err());
    let receipt = replace(&mut Double::failing("none", FailureKind::Refused), true).await.unwrap();
    assert_eq!(receipt.outputs("writes", "")["saved_bytes"], "9");
}

#[test]
fn records_of_earlier_releases_are_receipts_and_the_other_way_round() {
    let mut receipt: Receipt = serde_json::from_str(r#"{"count":null,"saved_to":"/copy"}"#).unwrap();
    receipt.proof.bytes = Some(9);
    let earlier: StrandedWrites = serde_json::from_value(serde_json::json!(receipt)).unwrap();
    assert_eq!(earlier, StrandedWrites { count: None, saved_to: Some("/copy".into()) });
}

#[tokio::test]
async fn copy_and_room_are_measured_on_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().to_str().unwrap();
    assert!(Proof::of_local(place).await.is_err());
    std::fs::write(dir.path().join("file"), "12345").unwrap();
    assert_eq!(Proof::of_local(place).await.unwrap().bytes, Some(5));
    assert_eq!(room::problem(&dir.path().join("not/yet"), 5), None);
    assert!(room::problem(&dir.path().join("not/yet"), u64::MAX).unwrap().contains("save_to"));
}
