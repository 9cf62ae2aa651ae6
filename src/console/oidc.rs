//! OpenID Connect: the authorization code flow with PKCE. The provider is contacted at each sign-in and at no other
//! time, so sessions survive a provider outage and a new signing key is picked up at once.
//! <https://openid.net/specs/openid-connect-core-1_0.html#CodeFlowAuth>

use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Validation};
use serde_json::Value;
use sha2::{Digest, Sha256};
use url::{Url, form_urlencoded};

use crate::config::raw::Oidc;
use providers::sdk::clients::{Clients, Failure};
use providers::sdk::config::values::secret::SecretError;
use providers::sdk::net::http;

/// Timeout for each request to the provider.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The reason that a sign-in failed. In the messages, "it" is the identity provider.
#[derive(Debug, thiserror::Error)]
pub(super) enum OidcError {
    #[error("the system gives no random numbers")]
    NoRandomness,
    #[error("console.oidc.client_secret: {0}")]
    ClientSecret(#[from] SecretError),
    #[error(transparent)]
    Request(#[from] Failure),
    #[error("{description}: status {status}: {error:.40}")]
    Response { description: &'static str, status: u16, error: String },
    #[error("it calls itself {0}: write that as console.oidc.issuer")]
    WrongIssuer(Value),
    #[error("its {0} is not an https URL")]
    InsecureEndpoint(&'static str),
    #[error("it says {0:.40}")]
    Denied(String),
    #[error("its ID token is not valid: {0}")]
    InvalidToken(#[from] jsonwebtoken::errors::Error),
    #[error("its ID token is signed with none of its public keys")]
    UnknownKey,
    #[error("its ID token is of another sign-in")]
    WrongSignIn,
    #[error("its UserInfo endpoint describes another person")]
    WrongSubject,
    #[error("it has not verified your e-mail address")]
    UnverifiedEmail,
    #[error("it sends no claim {0}: set console.oidc.name_claim or scopes")]
    MissingClaim(String),
}

pub(super) struct Provider<'a> {
    settings: &'a Oidc,
    http: reqwest::Client,
    metadata: Value,
    callback: String,
}

impl<'a> Provider<'a> {
    /// Fetches the provider's metadata. `url` is the console's public URL.
    pub(super) async fn discover(settings: &'a Oidc, url: &str, clients: &Clients) -> Result<Self, OidcError> {
        let http = clients.http(settings.ca_file.as_deref())?;
        let address = format!("{}/.well-known/openid-configuration", settings.issuer.trim_end_matches('/'));
        let metadata = fetch_json("its configuration", http.get(address)).await?;
        if metadata["issuer"] != settings.issuer {
            return Err(OidcError::WrongIssuer(metadata["issuer"].clone()));
        }
        Ok(Self { settings, http, metadata, callback: format!("{url}/login/callback") })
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

    /// Exchanges an authorization code for the user's name and groups.
    pub(super) async fn fetch_user(
        &self,
        code: &str,
        nonce: &str,
        verifier: &str,
    ) -> Result<(String, Vec<String>), OidcError> {
        let tokens = fetch_json("its token endpoint", self.token_request(code, verifier)?).await?;
        let keys = fetch_json("its keys", self.http.get(self.endpoint("jwks_uri")?)).await?;
        let mut claims = verify_id_token(self.settings, tokens["id_token"].as_str().unwrap_or_default(), &keys, nonce)?;
        let Oidc { name_claim, groups_claim, .. } = self.settings;
        // Section 5.4 puts the claims requested by scopes at the UserInfo endpoint. Many providers also put them in the
        // token.
        if (claims[name_claim].is_null() || claims[groups_claim].is_null())
            && let Ok(endpoint) = self.endpoint("userinfo_endpoint")
        {
            let request = self.http.get(endpoint).bearer_auth(tokens["access_token"].as_str().unwrap_or_default());
            let user_info = fetch_json("its UserInfo endpoint", request).await?;
            if user_info["sub"] != claims["sub"] {
                return Err(OidcError::WrongSubject);
            }
            for claim in [name_claim, groups_claim, "email_verified"] {
                if claims[claim].is_null() {
                    claims[claim] = user_info[claim].clone();
                }
            }
        }
        if name_claim == "email" && (claims["email_verified"] == false || claims["email_verified"] == "false") {
            return Err(OidcError::UnverifiedEmail);
        }
        let name = claims[name_claim].as_str().filter(|name| !name.trim().is_empty());
        let name = name.ok_or_else(|| OidcError::MissingClaim(name_claim.clone()))?;
        let groups = &claims[groups_claim];
        let groups = groups.as_array().map_or(std::slice::from_ref(groups), Vec::as_slice);
        Ok((name.to_owned(), groups.iter().filter_map(Value::as_str).map(str::to_owned).collect()))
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
        match &self.settings.client_secret {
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

async fn fetch_json(description: &'static str, request: reqwest::RequestBuilder) -> Result<Value, OidcError> {
    let response = http::send(description, Instant::now() + TIMEOUT, request).await?;
    let body: Value = serde_json::from_str(&response.body).unwrap_or_default();
    if response.is_success() && body.is_object() {
        return Ok(body);
    }
    let error = body["error"].as_str().unwrap_or("no JSON object").to_owned();
    Err(OidcError::Response { description, status: response.status, error })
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
    validation.set_issuer(&[&settings.issuer]);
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
        let settings = serde_json::from_value(json!({ "issuer": "https://id.example", "client_id": "us" })).unwrap();
        let [provider_key, other_key] =
            [(); 2].map(|()| EncodingKey::from_ec_der(&rcgen::KeyPair::generate().unwrap().serialize_der()));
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
    }
}
