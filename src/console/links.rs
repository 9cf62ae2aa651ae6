//! What the console signs and reads again: links, sessions, forms. Nothing of it is stored, so that every member that has
//! the key accepts it.

use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use kernel::model::{Epoch, IncidentId, Notice, NoticeKind, PlanHash, WallTime};

/// The shortest key: an HMAC-SHA-256 is as strong as its key.
const SHORTEST_KEY: usize = 32;
/// Nothing of ours is longer; nor does a browser keep a longer cookie.
const LONGEST: usize = 4000;
/// So long a link can answer that came with no deadline of its own.
const WITHOUT_DEADLINE: Duration = Duration::from_secs(3600);

/// Something that is signed.
pub(super) trait Signed: Serialize + DeserializeOwned {
    /// Signed with it, so that one kind is never taken for another. It has a character that Base64 has not.
    const PURPOSE: &'static str;
}

/// What a link says: it is the credential of one person for one incident.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Claim {
    pub(super) person: String,
    pub(super) incident: IncidentId,
    /// What was asked, where the link came with a question.
    pub(super) plan_hash: Option<PlanHash>,
    pub(super) epoch: Option<Epoch>,
    /// The last moment to answer.
    pub(super) until: WallTime,
}

impl Signed for Claim {
    /// None, as in the links of earlier releases.
    const PURPOSE: &'static str = "";
}

impl Claim {
    /// `None` where the notice needs nothing of a person.
    pub(super) fn of(notice: &Notice, person: &str) -> Option<Self> {
        let asked = notice.approval.as_ref();
        let waits = matches!(notice.kind, NoticeKind::Holding | NoticeKind::RunParked | NoticeKind::ApprovalAsked);
        Some(Self {
            person: person.to_owned(),
            incident: notice.incident.clone().filter(|_| waits || asked.is_some())?,
            plan_hash: asked.map(|asked| asked.plan_hash.clone()),
            epoch: asked.map(|asked| asked.epoch),
            until: asked.map_or(notice.at + WITHOUT_DEADLINE, |asked| asked.until),
        })
    }
}

pub(super) struct Signer(hmac::Key);

impl Signer {
    pub(super) fn new(key: &str) -> Result<Self, String> {
        if key.len() < SHORTEST_KEY {
            return Err(format!(
                "the key has {} characters, and needs at least {SHORTEST_KEY}: `openssl rand -hex 32` makes one",
                key.len()
            ));
        }
        Ok(Self(hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes())))
    }

    pub(super) fn sign<T: Signed>(&self, what: &T) -> String {
        let body = URL_SAFE_NO_PAD.encode(serde_json::to_vec(what).unwrap_or_default());
        let tag = hmac::sign(&self.0, format!("{}{body}", T::PURPOSE).as_bytes());
        format!("{body}.{}", URL_SAFE_NO_PAD.encode(tag))
    }

    /// `None` where it is not ours, or was changed.
    pub(super) fn read<T: Signed>(&self, text: &str) -> Option<T> {
        let (body, tag) = text.split_once('.').filter(|_| text.len() <= LONGEST)?;
        // In constant time, and before anything of it is believed.
        hmac::verify(&self.0, format!("{}{body}", T::PURPOSE).as_bytes(), &URL_SAFE_NO_PAD.decode(tag).ok()?).ok()?;
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(body).ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kernel::model::Importance;

    const KEY: &str = "0123456789abcdef0123456789abcdef";

    fn claim(kind: NoticeKind) -> Option<Claim> {
        let notice = Notice::of_daemon(WallTime(0), kind, Importance::Page, String::new());
        Claim::of(&Notice { incident: Some("INC-20260730-001".into()), ..notice }, "alice")
    }

    #[test]
    fn nothing_of_a_link_can_be_changed() {
        let (signer, claim) = (Signer::new(KEY).unwrap(), claim(NoticeKind::RunParked).unwrap());
        let token = signer.sign(&claim);
        assert_eq!(signer.read(&token), Some(claim));
        for place in 0..token.len() {
            let mut changed = token.clone().into_bytes();
            changed[place] = if changed[place] == b'A' { b'B' } else { b'A' };
            assert_eq!(signer.read::<Claim>(&String::from_utf8(changed).unwrap()), None, "place {place}");
        }
    }

    #[test]
    fn another_key_another_purpose_and_rubbish_are_refused() {
        #[derive(Serialize, Deserialize)]
        struct Other(Claim);
        impl Signed for Other {
            const PURPOSE: &'static str = "other:";
        }
        let (signer, link) = (Signer::new(KEY).unwrap(), claim(NoticeKind::Holding).unwrap());
        let (foreign, other) = (Signer::new(&KEY.replace('0', "1")).unwrap().sign(&link), signer.sign(&Other(link)));
        for rubbish in [&foreign, &other, &format!("other:{other}"), "", ".", "a.b", &"x".repeat(5000), "ä.ö"] {
            assert_eq!(signer.read::<Claim>(rubbish), None, "{rubbish:.20}");
        }
        assert!(Signer::new("short").is_err());
        assert_eq!(claim(NoticeKind::IncidentClosed), None);
    }
}
