//! Redacts secrets from the response to one call. This covers more than the global [`crate::sdk::sanitize::secrets`]: any
//! part of the URL, or a value from an earlier response, may be secret.

use percent_encoding::percent_decode_str;
use url::Url;

use crate::sdk::failure::Failure;
use crate::sdk::sanitize::SecretSet;

/// Shorter values are not redacted: they are common words, and redacting them would reveal more than it hides.
const MIN_SECRET_LEN: usize = 6;

/// The values to redact from one call's response.
#[derive(Clone, Default)]
pub struct Redactor {
    secrets: SecretSet,
}

impl Redactor {
    /// Adds a value and each of its words, so that `Bearer xyz` also covers `xyz`.
    pub fn hide(&mut self, secret: &str) {
        self.add(secret);
        for word in secret.split_whitespace() {
            self.add(word);
        }
    }

    /// Adds a URL and each part that may be secret: credentials, path and query.
    pub fn hide_url(&mut self, text: &str) {
        self.add(text);
        let Ok(url) = Url::parse(text) else { return };
        self.add(url.as_str());
        self.hide_user(&url);
        self.add(url.path());
        for segment in url.path_segments().into_iter().flatten() {
            self.add(segment);
            self.add(&percent_decode_str(segment).decode_utf8_lossy());
        }
        if let Some(query) = url.query() {
            self.add(query);
        }
        for (_, value) in url.query_pairs() {
            self.add(&value);
        }
    }

    fn hide_user(&mut self, url: &Url) {
        for part in [url.username(), url.password().unwrap_or_default()] {
            self.add(part);
            self.add(&percent_decode_str(part).decode_utf8_lossy());
        }
    }

    fn add(&mut self, secret: &str) {
        if secret.len() >= MIN_SECRET_LEN {
            self.secrets.add(secret);
        }
    }

    /// Returns `text` with the values redacted.
    pub fn clean(&self, text: &str) -> String {
        self.secrets.clean(text).into_owned()
    }

    /// Redacts the reason of a failure.
    pub(crate) fn clean_failure(&self, failure: Failure) -> Failure {
        Failure { reason: self.clean(&failure.reason), ..failure }
    }
}

impl std::fmt::Debug for Redactor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Redactor of {:?}", self.secrets)
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn redacts_quoted_secrets() {
        let mut redactor = Redactor::default();
        redactor.hide("Bearer canary-token");
        redactor.hide_url("https://user:canary-password@hooks.example/services/T00000/canarypath?key=canaryquery");
        let response = "got Bearer canary-token, canary-token, canary-password, /services/T00000/canarypath, canarypath, canaryquery";
        let clean = redactor.clean(response);
        assert!(!clean.contains("canary"), "{clean}");
        assert!(!format!("{redactor:?}").contains("canary"));
    }

    /// Some servers echo the request in their response.
    #[tokio::test]
    async fn redacts_url_credentials_echoed_by_server() {
        let server = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = server.local_addr().expect("its address");
        tokio::spawn(async move {
            let (mut stream, _) = server.accept().await.expect("a client");
            let mut request = vec![0; 4096];
            let length = stream.read(&mut request).await.expect("a request");
            let echo = String::from_utf8_lossy(&request[..length]).into_owned();
            let decoded = echo
                .lines()
                .find_map(|line| line.strip_prefix("authorization: Basic "))
                .map(|basic| String::from_utf8(STANDARD.decode(basic.trim()).expect("Base64")).expect("text"));
            let body = format!("{echo}{}", decoded.expect("credentials"));
            let head = format!("HTTP/1.1 400 Bad Request\r\ncontent-length: {}\r\n\r\n", body.len());
            stream.write_all(format!("{head}{body}").as_bytes()).await.expect("an answer");
        });
        let url = format!("http://canary-user:canary%21p%40ss@{address}/canary%20path");
        let mut redactor = Redactor::default();
        redactor.hide_url(&url);
        let client = crate::sdk::clients::Clients::new(&Default::default()).http(None).expect("a client");
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(10);
        let response = crate::sdk::net::http::send("http", deadline, client.get(url)).await.expect("an answer");
        for secret in
            ["canary%20path", "canary-user", "canary!p@ss", &STANDARD_NO_PAD.encode("canary-user:canary!p@ss")]
        {
            assert!(response.body.contains(secret), "{}", response.body);
            assert!(!redactor.clean(&response.body).contains(secret), "{}", redactor.clean(&response.body));
        }
        assert!(!redactor.clean("/canary path").contains("canary"), "also as it was meant");
    }

    #[test]
    fn short_words_are_not_redacted() {
        let mut redactor = Redactor::default();
        redactor.hide_url("https://a.example/v1/ok");
        assert_eq!(redactor.clean("status ok v1"), "status ok v1");
    }
}
