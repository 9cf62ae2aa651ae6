//! Signs and verifies the console's links, sessions and form tokens. None of them is stored, so every member that has
//! the key accepts them.

use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use kernel::model::{Epoch, IncidentId, Notice, NoticeKind, PlanHash, WallTime};
use kernel::report::view::RequestView;

/// Minimum key length. HMAC-SHA-256 is only as strong as its key.
const MIN_KEY_LEN: usize = 32;
/// Maximum length of a signed token. Browsers do not store longer cookies.
const MAX_TOKEN_LEN: usize = 4000;
/// The time for which a link can respond if its notice has no deadline.
const DEFAULT_LINK_TTL: Duration = Duration::from_secs(3600);

/// A value that can be signed.
pub(super) trait Signed: Serialize + DeserializeOwned {
    /// A prefix that is included in the signature, so that one kind of token cannot be used as another. It contains a
    /// character that Base64 does not.
    const PURPOSE: &'static str;
}

/// The content of a signed link: one approver's credential for the regional event of one incident.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Claim {
    pub(super) person: String,
    pub(super) incident: IncidentId,
    /// The plan to approve, if the link was sent with an approval request.
    pub(super) plan_hash: Option<PlanHash>,
    pub(super) epoch: Option<Epoch>,
    /// The deadline for responding.
    pub(super) until: WallTime,
}

impl Signed for Claim {
    /// Empty, for compatibility with the links of earlier releases.
    const PURPOSE: &'static str = "";
}

impl Claim {
    /// Returns the reason that this link cannot respond to a request of its event, if any. The link applies to the whole
    /// event, even once its own incident has been answered or closed.
    pub(super) fn refusal(&self, request: &RequestView, now: WallTime) -> Option<&'static str> {
        let own = request.services.iter().find(|entry| entry.incident == self.incident);
        if own.zip(self.plan_hash.as_ref()).is_some_and(|(entry, sent)| entry.plan_hash != *sent) {
            return Some("the plan has changed since this link was sent: use the link in the newest notice");
        }
        (now > self.until).then_some("this link's time to answer is over: use the link in the newest notice")
    }

    /// Returns the claim for a notice, or `None` if the notice needs no action from an approver.
    pub(super) fn for_notice(notice: &Notice, person: &str) -> Option<Self> {
        let request = notice.approval.as_ref();
        let needs_operator =
            matches!(notice.kind, NoticeKind::Holding | NoticeKind::RunParked | NoticeKind::ApprovalAsked);
        if !needs_operator && request.is_none() {
            return None;
        }
        Some(Self {
            person: person.to_owned(),
            incident: notice.incident.clone()?,
            plan_hash: request.map(|request| request.plan_hash.clone()),
            epoch: request.map(|request| request.epoch),
            until: request.map_or(notice.at + DEFAULT_LINK_TTL, |request| request.until),
        })
    }
}

pub(super) struct Signer(hmac::Key);

impl Signer {
    pub(super) fn new(key: &str) -> Result<Self, String> {
        if key.len() < MIN_KEY_LEN {
            return Err(format!(
                "the key has {} characters, and needs at least {MIN_KEY_LEN}: `openssl rand -hex 32` makes one",
                key.len()
            ));
        }
        Ok(Self(hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes())))
    }

    /// Returns an identifier of the key that reveals nothing about it.
    pub(super) fn key_id(&self) -> String {
        providers::sdk::hex::encode(&hmac::sign(&self.0, b"key id").as_ref()[..4])
    }

    pub(super) fn sign<T: Signed>(&self, value: &T) -> String {
        let body = URL_SAFE_NO_PAD.encode(serde_json::to_vec(value).unwrap_or_default());
        let tag = hmac::sign(&self.0, format!("{}{body}", T::PURPOSE).as_bytes());
        format!("{body}.{}", URL_SAFE_NO_PAD.encode(tag))
    }

    /// Verifies and decodes a token. Returns `None` if it was signed with another key or modified.
    pub(super) fn verify<T: Signed>(&self, text: &str) -> Option<T> {
        let (body, tag) = text.split_once('.')?;
        if text.len() > MAX_TOKEN_LEN {
            return None;
        }
        // Verify in constant time, before parsing any of the content.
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
        let notice = Notice::for_daemon(WallTime(0), kind, Importance::Page, String::new());
        Claim::for_notice(&Notice { incident: Some("INC-20260730-001".into()), ..notice }, "alice")
    }

    #[test]
    fn modified_link_is_rejected() {
        let (signer, claim) = (Signer::new(KEY).unwrap(), claim(NoticeKind::RunParked).unwrap());
        let token = signer.sign(&claim);
        assert_eq!(signer.verify(&token), Some(claim));
        for index in 0..token.len() {
            let mut changed = token.clone().into_bytes();
            changed[index] = if changed[index] == b'A' { b'B' } else { b'A' };
            assert_eq!(signer.verify::<Claim>(&String::from_utf8(changed).unwrap()), None, "place {index}");
        }
    }

    #[test]
    fn wrong_key_wrong_purpose_and_garbage_are_rejected() {
        #[derive(Serialize, Deserialize)]
        struct Other(Claim);
        impl Signed for Other {
            const PURPOSE: &'static str = "other:";
        }
        let (signer, link) = (Signer::new(KEY).unwrap(), claim(NoticeKind::Holding).unwrap());
        let (foreign, other) = (Signer::new(&KEY.replace('0', "1")).unwrap().sign(&link), signer.sign(&Other(link)));
        for invalid in [&foreign, &other, &format!("other:{other}"), "", ".", "a.b", &"x".repeat(5000), "ä.ö"] {
            assert_eq!(signer.verify::<Claim>(invalid), None, "{invalid:.20}");
        }
        assert!(Signer::new("short").is_err());
        assert_eq!(claim(NoticeKind::IncidentClosed), None);
    }
}
