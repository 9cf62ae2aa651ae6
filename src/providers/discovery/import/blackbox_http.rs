//! Translates an HTTP module of blackbox_exporter.

use serde_json::{Map, Value, json};

use super::probe::ImportedProbe;
use super::source::{Source, as_text};
use crate::sdk::sanitize::redact::is_secret_key;

/// The parameters that a step of `http_sequence` has too.
const STEP_KEYS: [&str; 6] = ["url", "method", "headers", "status", "matches", "json"];

pub(super) fn translate(name: &str, source: &mut Source, probe: &mut ImportedProbe, target: &str) {
    probe.set("url", if target.contains("://") { target.to_owned() } else { format!("http://{target}") });
    let follows = source.flag("http.follow_redirects").or(source.flag("http.no_follow_redirects").map(|no| !no));
    probe.set("follow_redirects", (follows != Some(false)).then_some(true));
    translate_request(name, source, probe);
    translate_expectations(source, probe);
    if source.get("http.oauth2.token_url").is_string() {
        translate_oauth2(name, source, probe);
    }
}

fn translate_request(name: &str, source: &mut Source, probe: &mut ImportedProbe) {
    probe.set("method", source.text("http.method").filter(|method| method != "GET"));
    let body = source.text("http.body").map(|body| probe.text_or_secret(name, "the `body`", body));
    probe.set("body", body.or(source.text("http.body_file").map(|file| json!({ "file": file }))));
    let mut headers = translate_headers(name, source, probe, "http.headers", "headers");
    let host =
        headers.iter().find(|(header, _)| header.eq_ignore_ascii_case("host")).and_then(|(_, host)| host.as_str());
    if !probe.parameters.contains_key("server_name")
        && probe.parameters["url"].as_str().is_some_and(|url| url.starts_with("https"))
    {
        // blackbox_exporter also uses this header as the server name.
        probe.set("server_name", host.and_then(|host| host.split(':').next()));
    }
    let token_keys =
        ["bearer_token", "bearer_token_file", "authorization.credentials", "authorization.credentials_file"];
    if token_keys.iter().filter_map(|key| source.text(&format!("http.{key}"))).count() > 0 {
        let scheme = source.text("http.authorization.type").unwrap_or_else(|| "Bearer".into());
        headers.insert("Authorization".into(), probe.secret(name, &format!("`{scheme}`, a space and the token")));
        probe.set("headers", headers);
    }
    if let Some(username) = source.text("http.basic_auth.username") {
        let password = secret_or_file(name, source, probe, "http.basic_auth.password");
        probe.set("basic_auth", json!({ "username": username, "password": password }));
    }
    if let Some(proxy) = source.text("http.proxy_url") {
        let proxy = if proxy.contains('@') { probe.secret(name, "the `proxy_url`") } else { proxy.into() };
        probe.set("proxy", proxy);
        translate_headers(name, source, probe, "http.proxy_connect_header", "proxy_headers");
        source.flag("http.skip_resolve_phase_with_proxy");
    }
    // Responses in these encodings are always decoded.
    source
        .take_if("http.compression", |value| matches!(value.as_str()?, "gzip" | "deflate" | "identity").then_some(()));
    source.flag("http.enable_http2");
    source.accept("http.enable_http3", false);
    let version = source.take_if("http.valid_http_versions", |versions| {
        let allows = |prefix| {
            versions.as_array().into_iter().flatten().filter_map(Value::as_str).any(|it| it.starts_with(prefix))
        };
        if allows("HTTP/1.1") { Some(None) } else { allows("HTTP/2").then_some(Some("2")) }
    });
    probe.set("http_version", version.flatten());
}

/// Returns the file that the module names for a secret, or else a new one.
fn secret_or_file(name: &str, source: &mut Source, probe: &mut ImportedProbe, path: &str) -> Value {
    source.text(path);
    match source.text(&format!("{path}_file")) {
        Some(file) => json!({ "file": file }),
        None => probe.secret(name, &format!("`{path}`")),
    }
}

/// Copies the headers at `path` to the parameter `key`, and returns them.
pub(super) fn translate_headers(
    name: &str,
    source: &mut Source,
    probe: &mut ImportedProbe,
    path: &str,
    key: &str,
) -> Map<String, Value> {
    let mut headers = Map::new();
    for (header, value) in source.take_if(path, |value| value.as_object().cloned()).unwrap_or_default() {
        let values = value.as_array().map_or(std::slice::from_ref(&value), Vec::as_slice);
        let text = values.iter().filter_map(as_text).collect::<Vec<_>>().join(", ");
        let content = format!("the value of `{header}`");
        let value = match is_secret_key(&header) {
            true => probe.secret(name, &content),
            false => probe.text_or_secret(name, &content, text),
        };
        headers.insert(header, value);
    }
    probe.set(key, headers.clone());
    headers
}

fn translate_expectations(source: &mut Source, probe: &mut ImportedProbe) {
    probe.set("status", source.list("http.valid_status_codes"));
    if source.flag("http.accept_any_response") == Some(true) {
        probe.set("status", json!(["100-599"]));
    }
    source.accept("http.fail_if_ssl", false);
    source.accept("http.fail_if_not_ssl", false);
    let mut patterns = |path| source.list(path).iter().filter_map(as_text).collect::<Vec<_>>();
    let (forbidden, required) =
        (patterns("http.fail_if_body_matches_regexp"), patterns("http.fail_if_body_not_matches_regexp"));
    let any_of = |patterns: &[String]| match patterns {
        [] | [_] => patterns.first().cloned(),
        _ => Some(patterns.iter().map(|pattern| format!("(?:{pattern})")).collect::<Vec<_>>().join("|")),
    };
    probe.set("not_matches", any_of(&forbidden));
    probe.set("matches", required.first().cloned());
    if required.len() > 1 {
        source.leave("http.fail_if_body_not_matches_regexp after its first pattern");
    }
    let (mut must, mut must_not) = (Map::new(), Map::new());
    for (path, is_required) in [("http.fail_if_header_not_matches", true), ("http.fail_if_header_matches", false)] {
        for rule in source.list(path) {
            let (header, may_miss) = (rule["header"].as_str().unwrap_or_default(), rule["allow_missing"] == true);
            let rules = if is_required { &mut must } else { &mut must_not };
            let is_expressible = !(rules.contains_key(header) || (is_required && may_miss));
            let pattern = if is_expressible { as_text(&rule["regexp"]) } else { None };
            match pattern {
                Some(pattern) => drop(rules.insert(header.to_owned(), pattern.into())),
                None => source.leave(&format!("{path} for {header}")),
            }
            if !is_required && !may_miss {
                must.entry(header).or_insert_with(|| ".*".into());
            }
        }
    }
    probe.set("header_matches", must);
    probe.set("header_not_matches", must_not);
    if let Some((equal, matching)) =
        source.take_if("http.fail_if_body_json_not_matches_cel", |cel| parse_cel(cel.as_str()?))
    {
        probe.set("json", equal);
        probe.set("json_matches", matching);
    }
}

/// Translates a CEL conjunction of `body.a.b == literal` and of `startsWith`, `endsWith`, `contains` and `matches`.
/// Returns the values and the patterns, each by JSON pointer, or `None` for any other expression.
fn parse_cel(expression: &str) -> Option<(Map<String, Value>, Map<String, Value>)> {
    let literal = |text: &str| match text.trim().strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
        Some(inner) => (!inner.contains(['\'', '\\'])).then(|| Value::from(inner)),
        None => serde_json::from_str(text)
            .ok()
            .filter(|value: &Value| !value.is_null() && !value.is_array() && !value.is_object()),
    };
    let pointer = |field: &str| {
        let keys = field.trim().strip_prefix("body.")?;
        keys.chars()
            .all(|c| c.is_ascii_alphanumeric() || "_.".contains(c))
            .then(|| format!("/{}", keys.replace('.', "/")))
    };
    let (mut equal, mut matching) = (Map::new(), Map::new());
    for term in expression.split("&&") {
        let previous = if let Some((field, value)) = term.split_once("==") {
            equal.insert(pointer(field)?, literal(value)?)
        } else {
            let (callee, argument) = term.trim().strip_suffix(')')?.split_once('(')?;
            let (field, function) = callee.rsplit_once('.')?;
            let argument = literal(argument)?;
            let (text, escaped) = (argument.as_str()?, regex::escape(argument.as_str()?));
            let pattern = match function {
                "startsWith" => format!("^{escaped}"),
                "endsWith" => format!("{escaped}$"),
                "contains" => escaped,
                "matches" => text.to_owned(),
                _ => return None,
            };
            matching.insert(pointer(field)?, pattern.into())
        };
        if previous.is_some() {
            return None;
        }
    }
    Some((equal, matching))
}

/// Turns the probe into an `http_sequence` that first fetches a token (RFC 6749, section 4.4).
fn translate_oauth2(name: &str, source: &mut Source, probe: &mut ImportedProbe) {
    let mut form =
        source.take_if("http.oauth2.endpoint_params", |value| value.as_object().cloned()).unwrap_or_default();
    for (key, value) in &mut form {
        *value = if is_secret_key(key) { probe.secret(name, &format!("`{key}`")) } else { as_text(value).into() };
    }
    form.insert("grant_type".into(), "client_credentials".into());
    form.insert("client_id".into(), source.text("http.oauth2.client_id").into());
    form.insert("client_secret".into(), secret_or_file(name, source, probe, "http.oauth2.client_secret"));
    let scopes: Vec<String> = source.list("http.oauth2.scopes").iter().filter_map(as_text).collect();
    if !scopes.is_empty() {
        form.insert("scope".into(), scopes.join(" ").into());
    }
    let url = source.text("http.oauth2.token_url");
    let login = json!({ "url": url, "send": { "form": form }, "take": { "token": "/access_token" } });
    let mut request = json!({});
    for (key, value) in std::mem::take(&mut probe.parameters) {
        match key.as_str() {
            "ca_file" => probe.set(&key, value),
            _ if STEP_KEYS.contains(&key.as_str()) => request[&key] = value,
            _ => source.leave(&format!("{key} (not available with oauth2)")),
        }
    }
    request["headers"]["Authorization"] = json!({ "join": ["Bearer ", { "taken": "token" }] });
    probe.kind = "http_sequence";
    probe.set("steps", json!([login, request]));
}
