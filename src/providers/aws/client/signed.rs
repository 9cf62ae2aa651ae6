//! Signed requests to AWS APIs whose SDK is not linked. Credentials, endpoints and error classification match the SDK
//! clients. <https://smithy.io/2.0/aws/protocols/>

use std::time::{Duration, Instant, SystemTime};

use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SignatureLocation, SigningInstructions,
    SigningSettings, UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;
use serde_json::{Map, Value};

use super::call::request_deadline;
use super::classify::classify_response;
use super::endpoint::{Variant, host};
use super::region::Region;
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::failure::WriteFailure;
use crate::sdk::net::http;
use crate::sdk::traits::Permit;

/// Maximum size of a response.
const MAX_RESPONSE_BYTES: usize = 4 << 20;
/// Maximum nesting depth of XML. CloudFront responses have about ten levels.
const MAX_XML_DEPTH: usize = 64;
/// All but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// An unsigned request.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// The service's signing name, such as `events`.
    pub service: String,
    /// The operation name used in messages, such as `EnableRule`.
    pub operation: String,
    /// Overrides the service's default host.
    pub host: Option<String>,
    /// The HTTP method.
    pub method: Method,
    /// The percent-encoded path and query, starting with a slash.
    pub path: String,
    /// Those that the API needs, apart from the signature.
    pub headers: Vec<(&'static str, String)>,
    /// The payload, which is signed too.
    pub body: String,
}

impl Request {
    /// Creates a request in the JSON protocol. `version` is like `1.1` and `target` is like `AWSEvents.PutEvents`.
    pub fn json(service: &str, version: &str, target: &str, input: &Value) -> Self {
        Self {
            service: service.to_owned(),
            operation: target.rsplit('.').next().unwrap_or_default().to_owned(),
            host: None,
            method: Method::POST,
            path: "/".to_owned(),
            headers: vec![
                ("content-type", format!("application/x-amz-json-{version}")),
                ("x-amz-target", target.to_owned()),
            ],
            body: input.to_string(),
        }
    }

    /// Creates a request in the query protocol.
    pub(crate) fn query(service: &str, version: &str, action: &str, input: &[(&str, &str)]) -> Self {
        Self {
            service: service.to_owned(),
            operation: action.to_owned(),
            host: None,
            method: Method::POST,
            path: "/".to_owned(),
            headers: vec![("content-type", "application/x-www-form-urlencoded".to_owned())],
            body: encode_form([("Action", action), ("Version", version)].into_iter().chain(input.iter().copied())),
        }
    }

    /// Signs the request without sending it.
    ///
    /// # Errors
    /// Returns a [`Failure`] that is never `Unknown`.
    pub async fn sign(self, clients: &Clients, region: &Region, deadline: Instant) -> Result<SignedRequest, Failure> {
        let operation = format!("{} {}", self.service, self.operation);
        let service_host = || host(&self.service, region.name(), region.endpoint_variant());
        let default_base = || format!("https://{}", self.host.clone().unwrap_or_else(service_host));
        let base = region.endpoint_override(&sdk_id(&self.service)).unwrap_or_else(default_base);
        let url = url::Url::parse(&format!("{}{}", base.trim_end_matches('/'), self.path))
            .map_err(|error| signing_failure(&operation, error))?;
        let mut settings = SigningSettings::default();
        if self.service == "s3" {
            settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
            settings.percent_encoding_mode = PercentEncodingMode::Single;
            settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
        }
        let headers: Vec<(&str, &str)> = self.headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let signable = SignableRequest::new(
            self.method.as_str(),
            url.as_str(),
            headers.iter().copied(),
            SignableBody::Bytes(self.body.as_bytes()),
        );
        let signature = region
            .signature(&self.service, signable.map_err(|error| signing_failure(&operation, error))?, settings, deadline)
            .await?;
        let request = clients.http(None)?.request(self.method, url);
        let request = headers
            .into_iter()
            .chain(signature.headers())
            .fold(request, |request, (name, value)| request.header(name, value));
        Ok(SignedRequest { operation, request: request.body(self.body) })
    }
}

fn signing_failure(operation: &str, error: impl std::fmt::Display) -> Failure {
    Failure::refused(format!("{operation}: not sent: {error}"))
}

/// <https://docs.aws.amazon.com/sdkref/latest/guide/ss-endpoints-table.html>
fn sdk_id(service: &str) -> String {
    match service {
        "application-autoscaling" => "Application Auto Scaling".to_owned(),
        "elasticloadbalancing" => "Elastic Load Balancing v2".to_owned(),
        "events" => "EventBridge".to_owned(),
        "secretsmanager" => "Secrets Manager".to_owned(),
        other => other.replace('-', " "),
    }
}

/// Encodes pairs as a query string or form body.
pub fn encode_form<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let encode_pair =
        |(name, value)| format!("{}={}", utf8_percent_encode(name, RESERVED), utf8_percent_encode(value, RESERVED));
    pairs.into_iter().map(encode_pair).collect::<Vec<_>>().join("&")
}

impl Region {
    async fn signature(
        &self,
        service: &str,
        request: SignableRequest<'_>,
        settings: SigningSettings,
        deadline: Instant,
    ) -> Result<SigningInstructions, Failure> {
        let identity = self.credentials(service, deadline).await?.into();
        let params = SigningParams::builder()
            .identity(&identity)
            .region(self.name())
            .name(service)
            .time(SystemTime::now())
            .settings(settings)
            .build();
        let params = params.map_err(|error| signing_failure(service, error))?.into();
        Ok(sign(request, &params).map_err(|error| signing_failure(service, error))?.into_parts().0)
    }

    /// Returns a presigned URL that lets its holder make the call as this identity. Treat it as a secret.
    ///
    /// # Errors
    /// Returns [`Failure`] if there are no credentials.
    pub async fn presign(
        &self,
        service: &str,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
        valid_for: Duration,
        deadline: Instant,
    ) -> Result<String, Failure> {
        let url = format!(
            "https://{}/?{}",
            host(service, self.name(), Variant::default()),
            encode_form(query.iter().copied())
        );
        let mut settings = SigningSettings::default();
        settings.signature_location = SignatureLocation::QueryParams;
        settings.expires_in = Some(valid_for);
        let request = SignableRequest::new("GET", &url, headers.iter().copied(), SignableBody::empty())
            .map_err(|error| signing_failure(service, error))?;
        let signature = self.signature(service, request, settings, deadline).await?;
        Ok(format!("{url}&{}", encode_form(signature.params().iter().map(|(name, value)| (*name, value.as_ref())))))
    }
}

/// A signed request, ready to send.
pub struct SignedRequest {
    operation: String,
    request: reqwest::RequestBuilder,
}

/// A successful response.
#[derive(Clone)]
pub struct Reply {
    /// The raw body.
    pub text: String,
    /// The parsed body. For XML, this is the content of the root element.
    pub value: Value,
    /// The ETag of the resource.
    pub etag: Option<String>,
}

impl SignedRequest {
    /// Sends a request that changes something. Acquire the permit after signing.
    pub(crate) fn send(self, permit: Permit, deadline: Instant) -> impl Future<Output = Result<Reply, WriteFailure>> {
        permit.send(self.exchange(deadline))
    }

    /// Delivers a notification, which is not a step of a run.
    pub(crate) async fn deliver_without_permit(self, deadline: Instant) -> Result<Reply, Failure> {
        self.exchange(deadline).await
    }

    /// Sends the request, and classifies a failure as for SDK calls.
    pub(super) async fn exchange(self, deadline: Instant) -> Result<Reply, Failure> {
        let (response, headers) =
            http::send_with_limit(&self.operation, request_deadline(deadline), self.request, MAX_RESPONSE_BYTES)
                .await?;
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let value = if response.whole { parse_body(&response.body) } else { None };
        if !response.is_success() {
            let body = value.unwrap_or_default();
            let error = ["/Errors/Error", "/Error"].iter().find_map(|pointer| body.pointer(pointer)).unwrap_or(&body);
            let text = |keys: &[&str]| keys.iter().find_map(|key| error[key].as_str());
            // `namespace#Code:address`
            let code = header("x-amzn-errortype")
                .or_else(|| text(&["__type", "code", "Code"]))
                .and_then(|code| code.split(':').next()?.rsplit('#').next());
            return Err(classify_response(
                &self.operation,
                response.status,
                code,
                text(&["message", "Message"]).unwrap_or_default(),
            ));
        }
        let value = value.ok_or_else(|| {
            Failure::unknown(format!("{}: the answer is not JSON or XML of at most 4 MiB", self.operation))
        })?;
        Ok(Reply { text: response.body, value, etag: header("etag").map(str::to_owned) })
    }
}

/// Parses the body of an AWS response, JSON or XML, into a JSON value.
pub fn parse_body(body: &str) -> Option<Value> {
    match body.trim() {
        "" => Some(Value::Object(Map::new())),
        xml if xml.starts_with('<') => Some(element_to_json(parse_xml(xml)?.root_element())),
        json => serde_json::from_str(json).ok(),
    }
}

/// Returns the items of a list in an XML response, where a single item is not wrapped in an array.
pub(crate) fn items(list: &Value) -> &[Value] {
    match list {
        Value::Array(elements) => elements,
        Value::Null => &[],
        single => std::slice::from_ref(single),
    }
}

/// Parses XML, checking the depth first because the parser is recursive. Rejects HTML, which comes from a proxy and not
/// from AWS.
pub fn parse_xml(xml: &str) -> Option<roxmltree::Document<'_>> {
    let mut depth = 0_usize;
    for token in xmlparser::Tokenizer::from(xml) {
        match token.ok()? {
            xmlparser::Token::ElementStart { .. } if depth == MAX_XML_DEPTH => return None,
            xmlparser::Token::ElementStart { .. } => depth += 1,
            xmlparser::Token::ElementEnd { end, .. } if end != xmlparser::ElementEnd::Open => {
                depth = depth.saturating_sub(1)
            }
            _ => {}
        }
    }
    roxmltree::Document::parse(xml).ok().filter(|document| !document.root_element().has_tag_name("html"))
}

/// Converts an element to JSON. Children with the same name become an array.
fn element_to_json(node: roxmltree::Node<'_, '_>) -> Value {
    let mut table = Map::new();
    for child in node.children().filter(roxmltree::Node::is_element) {
        match table.entry(child.tag_name().name()).or_insert(Value::Null) {
            slot @ Value::Null => *slot = element_to_json(child),
            Value::Array(elements) => elements.push(element_to_json(child)),
            first => *first = Value::Array(vec![first.take(), element_to_json(child)]),
        }
    }
    if table.is_empty() { node.text().unwrap_or_default().trim().into() } else { Value::Object(table) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn signed_request_goes_to_the_configured_endpoint_variant() {
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let clients = Clients::new(&crate::sdk::config::Limits::default()).with_aws(Box::new(|loader| {
            let keys = aws_credential_types::Credentials::new("id", "key", None, None, "test");
            loader.empty_test_environment().credentials_provider(keys).use_fips(true).use_dual_stack(true)
        }));
        let deadline = Instant::now() + Duration::from_secs(60);
        let region = clients.aws("us-west-2", deadline).await.unwrap();
        let signed = Request::query("sqs", "1", "List", &[]).sign(&clients, &region, deadline).await.unwrap();
        assert_eq!(signed.request.build().unwrap().url().as_str(), "https://sqs-fips.us-west-2.api.aws/");
    }

    #[test]
    fn parses_xml_and_rejects_invalid_bodies() {
        let parsed = parse_body("<R><a>1</a><b><m>x &amp; y</m><m/><m>z</m></b></R>");
        assert_eq!(parsed, Some(serde_json::json!({ "a": "1", "b": { "m": ["x & y", "", "z"] } })));
        let deep = "<a>".repeat(100_000) + &"</a>".repeat(100_000);
        for invalid in ["<html><body/></html>", "<R><a>", "{", &deep] {
            assert_eq!(parse_body(invalid), None);
        }
    }
}
