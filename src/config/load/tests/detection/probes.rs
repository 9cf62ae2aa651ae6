//! Tests of the validation of probe parameters.

use super::*;

/// Returns `code path` for each diagnostic of a probe with this kind.
fn diagnose(kind: &str) -> Vec<String> {
    let text = format!("[anchors]\ntcp = [\"1.1.1.1:1\"]\n[probes.x]\n{kind}\n");
    let mut config = ConfigDir::new(&text);
    config.options.inspect = false;
    let diagnostics = config.diagnostics();
    for diagnostic in diagnostics.iter() {
        assert!(!diagnostic.fix.is_empty(), "{diagnostic:?} says nothing of what to do");
    }
    diagnostics
        .iter()
        .map(|diagnostic| format!("{} {}", diagnostic.code, diagnostic.path.trim_start_matches("probes.x.")))
        .collect()
}

fn assert_diagnostics(kind: &str, expected: &[&str]) {
    assert_eq!(diagnose(kind), expected, "{kind}");
}

#[test]
fn validates_http_probe() {
    for (keys, expected) in [
        ("connect_to = '[::1]:8443', status = [200, '3xx'], http_version = '2', ip_family = 'ipv6'", &[][..]),
        ("client_certificate = { certificate_file = '/a', key_file = '/b' }, body = { file = '/c' }", &[]),
        ("insecure_skip_verify = true", &["insecure_skip_verify http.insecure_skip_verify"]),
        ("connect_to = 'https://b'", &["bad_address http.connect_to"]),
        ("not_matches = '('", &["bad_pattern http.not_matches"]),
        ("header_matches = { a = '(' }", &["bad_pattern http.header_matches.a"]),
        ("proxy = 'http://u:sesame@b'", &["plain_secret http.proxy"]),
        ("proxy = 'socks5://b'", &["bad_url http.proxy"]),
        ("proxy = 'http://b', every_address = true", &["contradiction http.every_address"]),
        ("proxy_headers = { a = 'b' }", &["missing_key http.proxy_headers"]),
    ] {
        assert_diagnostics(&format!("http = {{ url = 'https://a', {keys} }}"), expected);
    }
}

#[test]
fn validates_tls_probe() {
    assert_diagnostics("tls = { address = \"api.example:443\" }", &[]);
    assert_diagnostics("tls = { address = \"[2001:db8::1]:443\", server_name = \"192.0.2.1\", days_left = 0 }", &[]);
    assert_diagnostics("tls = { address = \"https://api.example\" }", &["bad_address tls.address"]);
    assert_diagnostics("tls = { address = \"a:1\", server_name = \"https://a\" }", &["bad_name tls.server_name"]);
    assert_diagnostics("tls = { address = \"a:1\", days_left = -1 }", &["wrong_value tls.days_left"]);
    assert_diagnostics("tls = { address = \"a:1\", days = 3 }", &["unknown_key tls.days"]);
}

#[test]
fn validates_grpc_probe() {
    assert_diagnostics("grpc = { url = \"https://orders.example\", service = \"shop.v1.Orders\" }", &[]);
    assert_diagnostics("grpc = { url = \"http://[::1]:50051/\" }", &[]);
    assert_diagnostics("grpc = { url = \"orders.example:443\" }", &["bad_url grpc.url"]);
    assert_diagnostics(
        "grpc = { url = \"https://orders.example/grpc.health.v1.Health/Check\" }",
        &["bad_url grpc.url"],
    );
    assert_diagnostics("grpc = { url = \"https://u:sesame@orders.example\" }", &["plain_secret grpc.url"]);
    assert_diagnostics("grpc = { url = \"https://a\", service = \"shop.Orders/Get\" }", &["bad_name grpc.service"]);
    assert_diagnostics("grpc = { url = \"http://a\", ca_file = \"/ca.pem\" }", &["contradiction grpc.ca_file"]);
}

#[test]
fn icmp_host_has_no_port() {
    assert_diagnostics("icmp = { host = \"gateway.example\" }", &[]);
    assert_diagnostics("icmp = { host = \"2001:db8::1\" }", &[]);
    for host in ["", "gateway.example:80", "https://gateway.example", "a b"] {
        assert_diagnostics(&format!("icmp = {{ host = \"{host}\" }}"), &["bad_name icmp.host"]);
    }
    assert_diagnostics("icmp = { host = \"a\", count = 3 }", &["unknown_key icmp.count"]);
}

#[test]
fn exec_probe_needs_absolute_path_and_no_inline_secret() {
    assert_diagnostics("exec = { command = [\"/usr/lib/nagios/plugins/check_x\", \"-H\", \"db\"] }", &[]);
    assert_diagnostics(
        "exec = { command = [\"/x\"], environment = { PASSWORD = { env = \"P\" }, MODE = \"fast\" } }",
        &[],
    );
    assert_diagnostics("exec = { command = [] }", &["empty exec.command"]);
    assert_diagnostics("exec = { command = [\"check_x\"] }", &["not_absolute exec.command[0]"]);
    assert_diagnostics("exec = { command = [\"/x\", \"--password=sesame\"] }", &["plain_secret exec.command[1]"]);
    assert_diagnostics("exec = { command = [\"/bin/sh\", \"-c\", \"true\"] }", &["through_a_shell exec.command"]);
    assert_diagnostics(
        "exec = { command = [\"/x\"], environment = { \"a b\" = \"x\", PASSWORD = \"sesame\" } }",
        &["bad_variable exec.environment.\"a b\"", "plain_secret exec.environment.PASSWORD"],
    );
    assert_diagnostics("exec = \"/x\"", &["wrong_value exec"]);
}

const LOGIN: &str = "{ url = \"https://a/login\", send = { form = { user = \"probe\", password = { env = \"P\" } } }, take = { token = \"/token\" } }";

#[test]
fn validates_http_sequence_steps() {
    let steps = |second: &str| format!("http_sequence = {{ steps = [ {LOGIN}, {second} ] }}");
    let assert_second_step = |second: &str, expected: &[&str]| {
        let expected: Vec<String> =
            expected.iter().map(|entry| entry.replace(' ', " http_sequence.steps[1].")).collect();
        assert_eq!(diagnose(&steps(second)), expected, "{second}");
    };
    assert_second_step(
        "{ url = \"https://a/\", headers = { authorization = { join = [\"Bearer \", { taken = \"token\" }] } } }",
        &[],
    );
    assert_second_step(
        "{ url = \"https://a/\", send = { json = { a = [{ taken = \"token\" }], b = { env = \"X\" } } } }",
        &[],
    );
    assert_second_step("{ url = \"https://a/\", headers = { x = { taken = \"tokn\" } } }", &["unknown_name headers.x"]);
    assert_second_step(
        "{ url = \"https://a/\", take = { t = \"/t\" }, send = { body = { taken = \"t\" } } }",
        &["unknown_name send.body"],
    );
    assert_second_step(
        "{ url = \"https://a/\", headers = { authorization = \"Bearer sesame\" } }",
        &["plain_secret headers.authorization"],
    );
    assert_second_step(
        "{ url = \"https://a/\", headers = { authorization = { join = [\"Bearer \", \"sesame\"] } } }",
        &["plain_secret headers.authorization"],
    );
    assert_second_step(
        "{ url = \"https://a/\", send = { form = { password = \"sesame\" } } }",
        &["plain_secret send.form.password"],
    );
    assert_second_step(
        "{ url = \"https://a/\", send = { json = { password = \"sesame\" } } }",
        &["plain_secret send.json"],
    );
    assert_second_step("{ url = \"https://a/\", send = { json = { a = { join = 3 } } } }", &["wrong_value send.json"]);
    assert_second_step(
        "{ url = \"https://a/\", method = \"GET\", send = { body = \"x\" } }",
        &["contradiction send.body"],
    );
    assert_second_step("{ url = \"https://a/\", send = { form = {}, body = \"x\" } }", &["wrong_value send"]);
    assert_second_step("{ url = \"ftp://a/\" }", &["bad_url url"]);
    assert_second_step("{ url = \"https://a/\", method = \"FETCH\" }", &["bad_method method"]);
    assert_second_step("{ url = \"https://a/\", matches = \"(\" }", &["bad_pattern matches"]);
    assert_second_step("{ url = \"https://a/\", json = { status = 1 } }", &["bad_pointer json.status"]);
    assert_second_step("{ url = \"https://a/\", take = { t = \"t\" } }", &["bad_pointer take.t"]);
    assert_second_step(
        "{ url = \"https://a/\", headers = { \"a:b\" = { taken = \"token\" } } }",
        &["bad_header headers.\"a:b\""],
    );
}

#[test]
fn http_sequence_length_and_latency_are_bounded() {
    assert_diagnostics("http_sequence = { steps = [] }", &["how_many_steps http_sequence.steps"]);
    let nine = ["{ url = \"https://a/\" }"; 9].join(", ");
    assert_diagnostics(&format!("http_sequence = {{ steps = [ {nine} ] }}"), &["how_many_steps http_sequence.steps"]);
    assert_diagnostics(
        "http_sequence = { steps = [ { url = \"https://a/\" } ], max_latency = \"5s\" }",
        &["never_slow http_sequence.max_latency"],
    );
}

#[test]
fn probe_secrets_are_redacted_in_diagnostics() {
    for kind in [
        "grpc = { url = \"https://u:sesame@orders.example\" }",
        "exec = { command = [\"/x\", \"--password=sesame\"] }",
        "exec = { command = [\"/x\"], environment = { PASSWORD = \"sesame\" } }",
        "http_sequence = { steps = [ { url = \"https://a/\", headers = { authorization = { join = [\"Bearer \", \"sesame\"] } } } ] }",
        "http_sequence = { steps = [ { url = \"https://a/\", send = { form = { password = \"sesame\" } } } ] }",
        "http_sequence = { steps = [ { url = \"https://a/\", send = { json = { password = \"sesame\" } } } ] }",
    ] {
        let diagnostics = ConfigDir::new(&format!("[probes.x]\n{kind}\n")).diagnostics();
        assert!(diagnostics.to_json().to_string().contains("secret"), "{kind}");
        for output in [diagnostics.render(false), diagnostics.to_string(), diagnostics.to_json().to_string()] {
            assert!(!output.contains("sesame"), "{kind}\n{output}");
        }
    }
}
