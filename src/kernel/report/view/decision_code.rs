//! Serializes a decision for the API, adding the user-facing `code` of a hold next to its `reason`. The journal stores
//! only the reason.

use serde::{Serialize, Serializer};

use crate::model::{Decision, HoldReason};

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum CodedDecision<'a> {
    Hold {
        code: &'static str,
        #[serde(flatten)]
        reason: &'a HoldReason,
    },
}

pub(super) fn serialize<S: Serializer>(decision: &Option<Decision>, serializer: S) -> Result<S::Ok, S::Error> {
    match decision {
        Some(Decision::Hold(reason)) => CodedDecision::Hold { code: reason.code(), reason }.serialize(serializer),
        other => other.serialize(serializer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::WallTime;

    #[test]
    fn hold_round_trips_with_reason_and_code() {
        let decision = Some(Decision::Hold(HoldReason::LooksInVain { times: 3, until: WallTime(0) }));
        let json = serialize(&decision, serde_json::value::Serializer).unwrap();
        assert_eq!(json["hold"]["reason"], "looks_in_vain");
        assert_eq!(json["hold"]["code"], "precheck_failed");
        assert_eq!(serde_json::from_value::<Option<Decision>>(json).unwrap(), decision);
        assert_eq!(serialize(&Some(Decision::Act), serde_json::value::Serializer).unwrap(), "act");
    }
}
