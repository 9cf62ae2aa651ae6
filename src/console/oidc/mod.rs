//! OpenID Connect: the authorization code flow with PKCE. The provider is contacted at each sign-in and at no other
//! time, so sessions survive a provider outage and a new signing key is picked up at once.
//! <https://openid.net/specs/openid-connect-core-1_0.html#CodeFlowAuth>

mod claims;

use std::num::NonZeroU32;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use governor::{DefaultDirectRateLimiter, Quota, RateLimiter};
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Validation};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use url::{Url, form_urlencoded};

use self::claims::{ClaimError, Claims, User};
use crate::config::raw::Oidc;
use crate::sync::lock;
use kernel::model::text::escape_line;
use providers::sdk::clients::{Clients, Failure};
use providers::sdk::config::values::secret::SecretError;
use providers::sdk::net::http;

/// Timeout for each request to the provider.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of concurrent sign-ins at the provider. Further ones wait.
const MAX_CONCURRENT_SIGN_INS: usize = 16;
/// Maximum rate at which the provider's metadata is fetched.
const DISCOVERIES_PER_SECOND: NonZeroU32 = NonZeroU32::MIN.saturating_add(9);
/// Maximum length of a provider's error in characters.
const MAX_ERROR_CHARS: usize = 600;
/// Google's ID tokens name their issuer in either of these ways.
const GOOGLE_ISSUERS: [&str; 2] = ["https://accounts.google.com", "accounts.google.com"];

/// The reason that a sign-in failed. In the messages, "it" is the identity provider.
#[derive(Debug, thiserror::Error)]
pub(super) enum OidcError {
    #[error("the system gives no random numbers")]
    NoRandomness,
    #[error("console.oidc.client_secret: {0}")]
    ClientSecret(#[from] SecretError),
    #[error(transparent)]
    Request(#[from] Failure),
    #[error("{description}: status {status}: {error}")]
    Response { description: &'static str, status: u16, error: String },
    #[error("it calls itself {0}: write that as console.oidc.issuer")]
    WrongIssuer(Value),
    #[error("it serves many tenants: write the ID of yours in console.oidc.issuer")]
    MultiTenant,
    #[error("its {0} is not an https URL")]
    InsecureEndpoint(&'static str),
    #[error("it says {0}")]
    Denied(String),
    #[error("its ID token is not valid: {0}")]
    InvalidToken(#[from] jsonwebtoken::errors::Error),
    #[error("its ID token is signed with none of its public keys")]
    UnknownKey,
    #[error("its ID token is of another sign-in")]
    WrongSignIn,
    #[error("its UserInfo endpoint describes another person")]
    WrongSubject,
    #[error(transparent)]
    Claim(#[from] ClaimError),
}

/// Protects the provider from a flood of sign-ins without refusing any, because an approver's may be among them.
pub(super) struct Throttle {
    sign_ins: Semaphore,
    discoveries: DefaultDirectRateLimiter,
    /// The last metadata, used only while discoveries exceed their rate.
    metadata: Mutex<Value>,
}

impl Throttle {
    pub(super) fn new() -> Self {
        Self {
            sign_ins: Semaphore::new(MAX_CONCURRENT_SIGN_INS),
            discoveries: RateLimiter::direct(Quota::per_second(DISCOVERIES_PER_SECOND)),
            metadata: Mutex::default(),
        }
    }
}

pub(super) struct Provider<'a> {
    settings: &'a Oidc,
    http: reqwest::Client,
    metadata: Value,
    callback: String,
    throttle: &'a Throttle,
}

impl<'a> Provider<'a> {
    /// Fetches the provider's metadata. `url` is the console's public URL.
    pub(super) async fn discover(
        settings: &'a Oidc,
        url: &str,
        clients: &Clients,
        throttle: &'a Throttle,
    ) -> Result<Self, OidcError> {
        let http = clients.http(settings.ca_file.as_deref())?;
        let mut metadata = lock(&throttle.metadata).clone();
        if throttle.discoveries.check().is_ok() || metadata["issuer"] != settings.issuer {
            let _permit = throttle.sign_ins.acquire().await;
            let address = format!("{}/.well-known/openid-configuration", settings.issuer.trim_end_matches('/'));
            metadata = fetch_json(settings, "its configuration", http.get(address)).await?;
            lock(&throttle.metadata).clone_from(&metadata);
        }
        match metadata["issuer"].as_str() {
            Some(issuer) if issuer == settings.issuer => {}
            Some(issuer) if issuer.contains("{tenantid}") => return Err(OidcError::MultiTenant),
            _ => return Err(OidcError::WrongIssuer(metadata["issuer"].clone())),
        }
        Ok(Self { settings, http, metadata, callback: format!("{url}/login/callback"), throttle })
    }

    fn endpoint(&self, name: &'static str) -> Result<Url, OidcError> {
        let url = self.metadata[name].as_str().and_then(|url| Url::parse(url).ok());
        url.filter(http::is_confidential).ok_or(OidcError::InsecureEndpoint(name))
    }

    /// Returns the URL that the browser is redirected to for sign-in.
    pub(super) fn authorization_url(&self, nonce: &str, verifier: &str) -> Result<Url, OidcError> {
        let mut url = self.endpoint("authorization_endpoint")?;
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.settings.client_id),
            ("redirect_uri", &self.callback),
            ("scope", format!("openid {}", self.settings.scopes.join(" ")).trim_end()),
            ("state", nonce),
            ("nonce", nonce),
            ("code_challenge", &URL_SAFE_NO_PAD.encode(Sha256::digest(verifier))),
            ("code_challenge_method", "S256"),
        ]);
        Ok(url)
    }

    /// Exchanges an authorization code for the user's identity and groups.
    pub(super) async fn fetch_user(&self, code: &str, nonce: &str, verifier: &str) -> Result<User, OidcError> {
        let (settings, _permit) = (self.settings, self.throttle.sign_ins.acquire().await);
        let request = self.token_request(code, verifier)?;
        let tokens = fetch_json(settings, "its token endpoint", request).await?;
        let request = self.http.get(self.endpoint("jwks_uri")?);
        let keys = fetch_json(settings, "its keys", request).await?;
        let id_token = verify_id_token(settings, tokens["id_token"].as_str().unwrap_or_default(), &keys, nonce)?;
        let mut claims = Claims { settings, id_token, user_info: Value::Null };
        // Section 5.4 puts the claims requested by scopes at the UserInfo endpoint. Many providers also put them in the
        // token.
        if claims.is_incomplete()
            && let Ok(endpoint) = self.endpoint("userinfo_endpoint")
        {
            let request = self.http.get(endpoint).bearer_auth(tokens["access_token"].as_str().unwrap_or_default());
            match fetch_json(settings, "its UserInfo endpoint", request).await {
                Ok(user_info) if user_info["sub"] == claims.id_token["sub"] => claims.user_info = user_info,
                Ok(_) => return Err(OidcError::WrongSubject),
                Err(error) if claims.user().is_ok_and(|user| !user.groups.is_empty()) => {
                    tracing::warn!("only the groups in the ID token are used: {error}");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(claims.user()?)
    }

    fn token_request(&self, code: &str, verifier: &str) -> Result<reqwest::RequestBuilder, OidcError> {
        let (mut request, id) = (self.http.post(self.endpoint("token_endpoint")?), &self.settings.client_id);
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.extend_pairs([
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &self.callback),
            ("code_verifier", verifier),
        ]);
        let methods = self.metadata["token_endpoint_auth_methods_supported"].as_array();
        let supports = |method: &str| methods.is_some_and(|methods| methods.iter().any(|listed| listed == method));
        match &self.settings.client_secret {
            Some(secret) if supports("client_secret_post") && !supports("client_secret_basic") => {
                form.append_pair("client_id", id).append_pair("client_secret", secret.read()?.trim());
            }
            // Every server must support HTTP Basic authentication with both parts form-encoded: RFC 6749, section
            // 2.3.1.
            Some(secret) => {
                let secret = secret.read()?;
                let encoded = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
                request = request.basic_auth(encoded(id), Some(encoded(secret.trim())));
            }
            None => {
                form.append_pair("client_id", id);
            }
        }
        Ok(request.header("content-type", "application/x-www-form-urlencoded").body(form.finish()))
    }
}

async fn fetch_json(
    settings: &Oidc,
    description: &'static str,
    request: reqwest::RequestBuilder,
) -> Result<Value, OidcError> {
    let mut response = http::send(description, Instant::now() + TIMEOUT, request).await?;
    let parse = |body: &str| serde_json::from_str::<Value>(body).unwrap_or_default();
    let body = parse(&response.body);
    if response.is_success() && body.is_object() {
        return Ok(body);
    }
    // An error may repeat the request, and anyone who starts a sign-in can read it.
    if let Some(Ok(secret)) = settings.client_secret.as_ref().map(|secret| secret.read()) {
        let secret = secret.trim();
        let encoded: String = form_urlencoded::byte_serialize(secret.as_bytes()).collect();
        let quoted = Value::from(secret).to_string();
        for form in [secret, encoded.as_str(), quoted.trim_matches('"')].into_iter().filter(|form| !form.is_empty()) {
            response.body = response.body.replace(form, "[secret]");
        }
    }
    let body = parse(&response.body);
    // Microsoft Graph nests its error.
    let field = |name: &str| body[name].as_str().or(body["error"][name].as_str()).unwrap_or_default().to_owned();
    let error = describe_error(field).unwrap_or_else(|| "no JSON object, or no error in it".to_owned());
    Err(OidcError::Response { description, status: response.status, error })
}

/// Formats a provider's error from its fields: those of RFC 6749, section 4.1.2.1, and those of Okta and Microsoft.
/// Returns `None` if all are empty.
pub(super) fn describe_error(field: impl Fn(&str) -> String) -> Option<String> {
    let fields = ["error", "errorCode", "code", "error_description", "errorSummary", "message", "error_uri"].map(field);
    let parts: Vec<&str> = fields.iter().map(|part| part.trim()).filter(|part| !part.is_empty()).collect();
    let text = parts.join(": ").split_whitespace().collect::<Vec<_>>().join(" ");
    (!text.is_empty()).then(|| escape_line(text.trim_end_matches('.')).chars().take(MAX_ERROR_CHARS).collect())
}

/// Verifies that an ID token was issued for this client and this sign-in (section 3.1.3.7), and returns its claims.
fn verify_id_token(settings: &Oidc, token: &str, keys: &Value, nonce: &str) -> Result<Value, OidcError> {
    let header = jsonwebtoken::decode_header(token)?;
    let keys = keys["keys"].as_array().into_iter().flatten().filter(|key| key["use"] != "enc");
    let keys = keys.filter_map(|key| serde_json::from_value::<Jwk>(key.clone()).ok());
    let mut candidates = keys.filter(|key| header.kid.is_none() || key.common.key_id == header.kid);
    // Ignore HMAC keys: a published symmetric key proves nothing.
    let key =
        candidates.find_map(|key| DecodingKey::from_jwk(&key).ok().filter(|key| key.family() != AlgorithmFamily::Hmac));
    let key = key.ok_or(OidcError::UnknownKey)?;
    let mut validation = Validation::new_for_family(key.family());
    if settings.issuer == GOOGLE_ISSUERS[0] {
        validation.set_issuer(&GOOGLE_ISSUERS);
    } else {
        validation.set_issuer(&[&settings.issuer]);
    }
    validation.set_audience(&[&settings.client_id]);
    validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
    let claims: serde_json::Map<String, Value> = jsonwebtoken::decode(token, &key, &validation)?.claims;
    let claims = Value::Object(claims);
    if claims["nonce"] != nonce || claims.get("azp").is_some_and(|party| *party != settings.client_id) {
        return Err(OidcError::WrongSignIn);
    }
    Ok(claims)
}

#[cfg(test)]
mod tests {
    use jsonwebtoken::{Algorithm, EncodingKey, Header};
    use serde_json::json;

    use super::*;

    #[test]
    fn id_token_must_match_issuer_audience_and_nonce() {
        let settings: Oidc =
            serde_json::from_value(json!({ "issuer": "https://id.example", "client_id": "us" })).unwrap();
        let generate = || rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let [provider_key, other_key] = [(); 2].map(|()| EncodingKey::from_ec_der(&generate().serialize_der()));
        let keys =
            json!({ "keys": [{ "kty": "unknown" }, Jwk::from_encoding_key(&provider_key, Algorithm::ES256).unwrap()] });
        let valid =
            json!({ "iss": "https://id.example", "aud": "us", "sub": "1", "nonce": "n", "exp": 99_999_999_999_u64 });
        let check = |claims: &Value, key| {
            verify_id_token(
                &settings,
                &jsonwebtoken::encode(&Header::new(Algorithm::ES256), claims, key).unwrap(),
                &keys,
                "n",
            )
        };
        assert_eq!(check(&valid, &provider_key).unwrap(), valid);
        assert!(check(&valid, &other_key).is_err());
        for (claim, value) in
            [("iss", json!("x")), ("aud", json!("x")), ("azp", json!("x")), ("nonce", json!("x")), ("exp", json!(1))]
        {
            let mut claims = valid.clone();
            claims[claim] = value;
            assert!(check(&claims, &provider_key).is_err(), "{claim}");
        }
        let google = Oidc { issuer: GOOGLE_ISSUERS[0].to_owned(), ..Oidc::clone(&settings) };
        let mut claims = valid.clone();
        claims["iss"] = json!("accounts.google.com");
        let token = jsonwebtoken::encode(&Header::new(Algorithm::ES256), &claims, &provider_key).unwrap();
        assert!(verify_id_token(&google, &token, &keys, "n").is_ok());
        assert!(verify_id_token(&settings, &token, &keys, "n").is_err());
    }
}
