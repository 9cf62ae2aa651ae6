//! Imports the modules of blackbox_exporter.
//! <https://github.com/prometheus/blackbox_exporter/blob/master/CONFIGURATION.md>

use std::collections::BTreeSet;
use std::path::Path;
use std::str::FromStr;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Map, Value, json};

use super::blackbox_http;
use super::probe::ImportedProbe;
use super::source::Source;
use crate::discovery::draft::Draft;
use crate::discovery::{MAX_RESOURCES, monitoring};
use crate::sdk::clients::{Clients, Failure};
use crate::sdk::config::text_file;
use crate::sdk::failure::one_line;
use crate::sdk::prober::ProbeClients;
use crate::sdk::sanitize::redact::redact;
use model::HumanDuration;

/// A module without a timeout has that of the scrape, whose default this is.
const DEFAULT_TIMEOUT: HumanDuration = HumanDuration::secs(10);
/// The target of a module that has none.
const PLACEHOLDER: &str = "target.example:443";

/// A target and the module that checks it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    module: String,
    address: String,
}

/// A text that is not `MODULE=TARGET`.
#[derive(Debug, thiserror::Error)]
#[error("write MODULE=TARGET, for example http_2xx=https://shop.example/health")]
pub struct InvalidTarget;

impl FromStr for Target {
    type Err = InvalidTarget;

    fn from_str(text: &str) -> Result<Self, InvalidTarget> {
        let parts = text.split_once('=').filter(|(module, address)| !module.is_empty() && !address.is_empty());
        parts.map(|(module, address)| Self { module: module.into(), address: address.into() }).ok_or(InvalidTarget)
    }
}

/// Adds a probe for each of `targets` and of the blackbox targets of `prometheus`. A module without a target is added
/// as a comment. Returns a summary.
///
/// # Errors
/// Fails if the file or Prometheus cannot be read.
pub async fn import(
    draft: &mut Draft,
    clients: &Clients,
    file: &Path,
    targets: &[Target],
    prometheus: Option<&str>,
) -> Result<String, Failure> {
    let text = text_file::read(file).map_err(|error| Failure::refused(format!("{}: {error}", file.display())))?;
    let modules = parse(&text)?;
    let mut targets: BTreeSet<Target> = targets.iter().cloned().collect();
    if let Some(base) = prometheus {
        let scraped = monitoring::blackbox_targets(clients, base).await?;
        targets.extend(scraped.into_iter().map(|(address, module)| Target { module, address }));
    }
    let unknown: BTreeSet<_> = targets.iter().map(|it| &it.module).filter(|it| !modules.contains_key(*it)).collect();
    for module in unknown {
        draft
            .open_questions
            .push(format!("The blackbox module {module} is not in the file: its targets are left out."));
    }
    if targets.len() > MAX_RESOURCES {
        draft.open_questions.push(format!("Only {MAX_RESOURCES} of {} blackbox targets were read.", targets.len()));
    }
    let (probe_clients, mut whole, mut added) = (ProbeClients::system(), 0, 0);
    for (name, module) in &modules {
        let Some((example, leftovers)) = translate(name, module, PLACEHOLDER) else {
            draft
                .open_questions
                .push(format!("The blackbox module {name} is left out: its prober has no counterpart."));
            continue;
        };
        let problem = example.problem(false, &probe_clients);
        whole += usize::from(leftovers.is_empty() && problem.is_none());
        if !leftovers.is_empty() {
            draft
                .open_questions
                .push(format!("Not carried over from blackbox module {name}: {}.", leftovers.join(", ")));
        }
        draft
            .open_questions
            .extend(problem.map(|problem| format!("The blackbox module {name} needs an edit: {problem}")));
        for (file, content) in &example.secrets {
            draft.open_questions.push(format!("Secrets are not copied: put {content} of module {name} into {file}."));
        }
        let own: Vec<_> = targets.iter().take(MAX_RESOURCES).filter(|target| target.module == *name).collect();
        if own.is_empty() {
            example.suggest(draft, name, &format!("The blackbox module {name}. Fill in its target."));
        }
        for Target { address, .. } in own {
            if address.contains('@') || redact(address, &[]) != *address {
                draft.open_questions.push(format!("A target of module {name} is left out: it holds credentials."));
            } else if let Some((probe, _)) = translate(name, module, address)
                && let Some(probe) = probe.add(draft, address.rsplit("://").next().unwrap_or(address), &probe_clients)
            {
                draft.add_scenario(&probe, std::slice::from_ref(&probe), None);
                added += 1;
            }
        }
    }
    Ok(format!("modules carried over whole: {whole} of {}; targets taken: {added} of {}", modules.len(), targets.len()))
}

/// Returns the modules by name.
pub(super) fn parse(text: &str) -> Result<Map<String, Value>, Failure> {
    // A JSON value cannot hold bytes, so they stay in Base64.
    let tag = regex::Regex::new(r#"!!binary\s+"?([A-Za-z0-9+/=]+)"?"#)
        .map_err(|error| Failure::refused(error.to_string()))?;
    let text = tag.replace_all(text, r#"{ base64: "$1" }"#);
    let mut file: Value = serde_saphyr::from_str_with_options(&text, serde_saphyr::options! { with_snippet: false })
        .map_err(|error| Failure::refused(format!("it is not valid YAML: {}", one_line(&error.to_string()))))?;
    match file.get_mut("modules").map(Value::take) {
        Some(Value::Object(modules)) => Ok(modules),
        _ => Err(Failure::refused("it has no `modules`")),
    }
}

/// Translates a module for one target, and returns the settings that are left over. `None` for an unknown prober.
pub(super) fn translate(name: &str, module: &Value, target: &str) -> Option<(ImportedProbe, Vec<String>)> {
    let mut source = Source(module.clone());
    let timeout = source.take_if("timeout", |value| value.as_str()?.parse().ok()).unwrap_or(DEFAULT_TIMEOUT);
    let prober = source.text("prober")?;
    let kind = ["http", "tcp", "dns", "icmp", "grpc"].into_iter().find(|kind| *kind == prober)?;
    let mut probe = ImportedProbe::new(kind, timeout);
    // With the fallback, which is the default, either family will do.
    let preferred = source.text(&format!("{kind}.preferred_ip_protocol"));
    if source.flag(&format!("{kind}.ip_protocol_fallback")) == Some(false) {
        probe.set("ip_family", if preferred.as_deref() == Some("ip4") { "ipv4" } else { "ipv6" });
    }
    match kind {
        "http" => {
            translate_tls(&mut source, &mut probe);
            blackbox_http::translate(name, &mut source, &mut probe, target);
        }
        "tcp" => translate_tcp(name, &mut source, &mut probe, target),
        "dns" => translate_dns(&mut source, &mut probe, target),
        "grpc" => {
            let is_tls = source.flag("grpc.tls") == Some(true);
            let address = target.rsplit("://").next().unwrap_or(target);
            probe.set("url", format!("{}://{address}", if is_tls { "https" } else { "http" }));
            probe.set("service", source.text("grpc.service"));
            if is_tls {
                translate_tls(&mut source, &mut probe);
            }
            blackbox_http::translate_headers(name, &mut source, &mut probe, "grpc.metadata", "metadata");
        }
        _ => {
            probe.set("host", if target == PLACEHOLDER { "target.example" } else { target });
            probe.set("source_address", source.text("icmp.source_ip_address"));
        }
    }
    Some((probe, source.leftovers()))
}

fn translate_tls(source: &mut Source, probe: &mut ImportedProbe) {
    let kind = probe.kind;
    let path = |key: &str| format!("{kind}.tls_config.{key}");
    probe.set("ca_file", source.text(&path("ca_file")));
    probe.set("server_name", source.text(&path("server_name")));
    probe.set("insecure_skip_verify", source.flag(&path("insecure_skip_verify")).filter(|skips| *skips));
    if source.get(&path("key_file")).is_string()
        && let Some(certificate) = source.text(&path("cert_file"))
    {
        let files = json!({ "certificate_file": certificate, "key_file": source.text(&path("key_file")) });
        probe.set("client_certificate", files);
    }
}

fn translate_tcp(name: &str, source: &mut Source, probe: &mut ImportedProbe, target: &str) {
    probe.set("address", target);
    let mut uses_tls = source.flag("tcp.tls") == Some(true);
    probe.set("tls", uses_tls.then_some(true));
    let decode = |value: &Value| BASE64_STANDARD.decode(value["base64"].as_str()?).ok();
    let mut steps = Vec::new();
    for step in source.list("tcp.query_response") {
        let mut step = Source(step);
        let line_end = if step.flag("skip_newline_on_send") == Some(true) { "" } else { "\n" };
        let expected_bytes =
            step.take_if("expect_bytes", decode).or_else(|| step.text("expect_bytes").map(String::into_bytes));
        let expected_bytes = expected_bytes.map(|bytes| {
            // A line is matched without its end.
            let line = bytes.split(|byte| b"\r\n".contains(byte)).next().unwrap_or_default();
            format!("(?-u)^{}", line.iter().map(|byte| format!("\\x{byte:02x}")).collect::<String>())
        });
        let expect = step.text("expect").or(expected_bytes);
        let hex = step.take_if("send", decode).map(|bytes| {
            bytes.iter().chain(line_end.as_bytes()).map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ")
        });
        let send = step.text("send").map(|text| probe.text_or_secret(name, "a `send` text", text + line_end));
        let starttls = step.flag("starttls").filter(|starts| *starts);
        uses_tls |= starttls.is_some();
        let mut translated = json!({ "expect": expect, "send": send, "send_hex": hex, "starttls": starttls });
        if let Some(keys) = translated.as_object_mut() {
            keys.retain(|_, value| !value.is_null());
        }
        if translated != json!({}) {
            steps.push(translated);
        }
        step.leftovers().iter().for_each(|key| source.leave(&format!("tcp.query_response.{key}")));
    }
    probe.set("steps", steps);
    if uses_tls {
        translate_tls(source, probe);
    }
}

fn translate_dns(source: &mut Source, probe: &mut ImportedProbe, target: &str) {
    probe.set("server", if target == PLACEHOLDER { "target.example" } else { target });
    probe.set("name", source.text("dns.query_name"));
    // Without a type blackbox_exporter asks for ANY, which many servers refuse (RFC 8482). A is the default here.
    probe.set("record", source.text("dns.query_type").map(|record| record.to_uppercase()));
    probe.set("transport", source.text("dns.transport_protocol"));
    source.accept("dns.valid_rcodes", json!(["NOERROR"]));
    source.accept("dns.query_class", "IN");
    source.accept("dns.recursion_desired", true);
    source.accept("dns.dns_over_tls", false);
}

/// Fuzzing entry point: parses a file and translates its modules.
#[cfg(any(test, feature = "test-support"))]
pub(crate) fn fuzz_file(text: &str) {
    for (name, module) in parse(text).unwrap_or_default() {
        let _lines = translate(&name, &module, PLACEHOLDER).map(|(probe, _)| probe.lines());
    }
}
