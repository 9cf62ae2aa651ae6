//! The console's authentication settings, and the links and cookies that are signed with them.

use std::time::Duration;

use axum::http::{HeaderMap, header};

use super::signing::{Claim, Signed, Signer};
use crate::config::raw;
use crate::config::raw::Oidc;
use kernel::model::Importance;
use kernel::model::Notice;

/// The console's authentication settings.
pub struct Access {
    pub(super) signer: Signer,
    /// Identifies the signing key in the journal, so that a new key cancels the approvals under the old one.
    pub(crate) key_id: String,
    pub(crate) url: String,
    /// The path of `url`: empty, or such as `/failoverd`.
    pub(super) base_path: String,
    pub(super) oidc: Option<Oidc>,
    pub(super) session: Duration,
    /// True if users can sign in without a signed link or a token.
    pub signs_people_in: bool,
}

impl Access {
    /// Creates the settings from the `[console]` table and its signing key.
    ///
    /// # Errors
    /// Returns an error if the key is too short.
    pub fn new(key: &str, table: &raw::Console) -> Result<Self, String> {
        let signer = Signer::new(key)?;
        let base_path = url::Url::parse(&table.url).map(|url| url.path().trim_end_matches('/').to_owned());
        Ok(Self {
            key_id: signer.key_id(),
            signer,
            base_path: base_path.unwrap_or_default(),
            url: table.url.trim_end_matches('/').to_owned(),
            oidc: table.oidc.clone(),
            session: table.session.get(),
            signs_people_in: table.oidc.is_some() || table.tls.as_ref().is_some_and(|tls| tls.client_ca_file.is_some()),
        })
    }

    /// Returns the line of a notice that links to its page. The link is signed if the notice needs an approver.
    pub fn link_line(&self, notice: &Notice, approver: Option<&str>) -> Option<String> {
        match approver.and_then(|approver_name| Claim::for_notice(notice, approver_name)) {
            Some(claim) => {
                Some(format!("Answer as {}: {}/answer/{}", claim.person, self.url, self.signer.sign(&claim)))
            }
            None => {
                let event = notice.approval.as_ref().and_then(|approval| approval.event.as_ref());
                let page = match (event, &notice.incident) {
                    (Some(event), _) => format!("events/{event}"),
                    (None, Some(incident)) => format!("incidents/{incident}"),
                    (None, None) if notice.importance == Importance::Page => String::new(),
                    (None, None) => return None,
                };
                (self.signs_people_in || notice.importance == Importance::Page)
                    .then(|| format!("Console: {}/{page}", self.url))
            }
        }
    }

    /// Over TLS, the `__Host-` prefix keeps other hosts from setting the cookie. It allows no other path than `/`.
    fn cookie_name<T: Signed>(&self) -> String {
        let prefix = match (self.url.starts_with("https:"), self.base_path.is_empty()) {
            (true, true) => "__Host-",
            (true, false) => "__Secure-",
            (false, _) => "",
        };
        format!("{prefix}failoverd-{}", T::PURPOSE.trim_end_matches(':'))
    }

    /// Returns the header that sets a cookie, or removes it if `value` is `None`.
    pub(super) fn set_cookie<T: Signed>(&self, value: Option<(&T, Duration)>) -> (header::HeaderName, String) {
        let (value, seconds) =
            value.map(|(value, lifetime)| (self.signer.sign(value), lifetime.as_secs())).unwrap_or_default();
        let secure = if self.url.starts_with("https:") { "; Secure" } else { "" };
        let name = self.cookie_name::<T>();
        let path = if self.base_path.is_empty() { "/" } else { self.base_path.as_str() };
        (header::SET_COOKIE, format!("{name}={value}; Path={path}; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}"))
    }

    pub(super) fn cookie<T: Signed>(&self, headers: &HeaderMap) -> Option<T> {
        let name = self.cookie_name::<T>();
        let lines =
            headers.get_all(header::COOKIE).into_iter().filter_map(|line| std::str::from_utf8(line.as_bytes()).ok());
        let mut cookies = lines.flat_map(|line| line.split(';'));
        cookies.find_map(|cookie| self.signer.verify(cookie.trim().strip_prefix(&name)?.strip_prefix('=')?))
    }
}
