//! The steps that a database supplies, and the functions that take them in order.

use super::receipt::{Proof, Receipt};
use crate::sdk::action::stranded::StrandedWrites;
use crate::sdk::failure::{Failure, FailureKind, WriteFailure};
use crate::sdk::traits::{ActionError, ActionResult};

/// The result of comparing a fenced server with the primary.
pub(crate) enum Comparison {
    /// The primary is proved to have all of its data.
    NothingToSave,
    /// An earlier attempt has dealt with this data.
    AlreadySaved(Receipt),
    /// It has, or may have, data that the primary lacks.
    MayDiffer,
}

/// The data that a rejoin is about to overwrite.
pub(crate) trait OldData: Send {
    /// The plural of what [`Self::count`] counts.
    const UNIT: &'static str = "transactions";

    /// Stops all changes of the data, and then compares it with the primary's.
    fn fence_and_compare(&mut self) -> impl Future<Output = ActionResult<Comparison>> + Send;

    /// Saves the data, and returns its place. `None` if it turns out that there is nothing to save.
    fn save(&mut self) -> impl Future<Output = ActionResult<Option<String>>> + Send;

    /// Returns the number of writes that the primary lacks, if the steps so far could count them.
    fn count(&self) -> Option<u64>;

    /// Checks that the copy at `place` is there.
    fn prove(&mut self, place: &str) -> impl Future<Output = Result<Proof, Failure>> + Send;

    /// Stores the receipt where a later attempt finds it, also that of another daemon.
    fn record(&mut self, receipt: &Receipt) -> impl Future<Output = ActionResult<()>> + Send;
}

/// The replacement of [`OldData`] by that of the primary.
pub(crate) trait Replacement: OldData {
    /// Checks both roles again, since saving may have taken hours, and tries what can be tried without harm.
    fn prepare(&mut self) -> impl Future<Output = ActionResult<()>> + Send;

    /// Overwrites the data. No other step may.
    fn swap(&mut self, receipt: &Receipt) -> impl Future<Output = ActionResult<()>> + Send;
}

/// Takes the steps up to the record. With `discard`, data that cannot be saved is given up.
pub(crate) async fn preserve<D: OldData>(data: &mut D, discard: bool) -> ActionResult<Receipt> {
    let receipt = match data.fence_and_compare().await? {
        Comparison::AlreadySaved(receipt) => return Ok(receipt),
        Comparison::NothingToSave => Receipt { stranded: StrandedWrites::NONE, proof: Proof::default() },
        Comparison::MayDiffer => {
            let copy = match save_and_prove(data).await {
                Err(ActionError::NotSent(failure) | ActionError::Write(WriteFailure(failure)))
                    if !matches!(failure.kind, FailureKind::Again | FailureKind::Unknown) =>
                {
                    if !discard {
                        return Err(not_saved(data.count(), D::UNIT, &failure));
                    }
                    tracing::warn!("discarding data that cannot be saved: {failure}");
                    None
                }
                result => result?,
            };
            let (saved_to, proof) = copy.unzip();
            Receipt { stranded: StrandedWrites { count: data.count(), saved_to }, proof: proof.unwrap_or_default() }
        }
    };
    data.record(&receipt).await.map_err(|error| with_place(error, &receipt))?;
    Ok(receipt)
}

/// Takes all steps.
pub(crate) async fn replace(data: &mut impl Replacement, discard: bool) -> ActionResult<Receipt> {
    let receipt = Box::pin(preserve(data, discard)).await?;
    Box::pin(data.prepare()).await.map_err(|error| with_place(error, &receipt))?;
    Box::pin(data.swap(&receipt)).await.map_err(|error| with_place(error, &receipt))?;
    Ok(receipt)
}

/// Names the saved copy in an error, because a step that fails has no outputs.
fn with_place(error: ActionError, receipt: &Receipt) -> ActionError {
    let Some(place) = &receipt.stranded.saved_to else { return error };
    error
        .map_failure(|failure| Failure { reason: format!("{failure}; its former data is saved to {place}"), ..failure })
}

async fn save_and_prove(data: &mut impl OldData) -> ActionResult<Option<(String, Proof)>> {
    let Some(place) = data.save().await? else { return Ok(None) };
    let proof = data.prove(&place).await?;
    Ok(Some((place, proof)))
}

fn not_saved(count: Option<u64>, unit: &str, failure: &Failure) -> ActionError {
    let writes = match count {
        Some(count @ 2..) => format!("{count} stranded {unit}"),
        _ => format!("the stranded {unit} that it may have"),
    };
    ActionError::refused(format!(
        "{writes} cannot be saved, so nothing was overwritten; fix that and retry, or give them up with `failoverd \
         reprotect SERVICE --discard`: {failure}"
    ))
}
