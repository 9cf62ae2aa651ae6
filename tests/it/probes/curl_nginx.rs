//! The HTTP and TLS probes against curl, on a real nginx with certificates from OpenSSL. Where curl gets a healthy
//! response, a probe is up or unknown; where no client gets one, it is down.

use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::*;
use fleet::child::command;
use fleet::servers::nginx::Nginx;
use fleet::{port, scratch_dir};

const LOCATIONS: &str = r#"
    location = / { add_header X-Region east; return 200 '{"status":"pass"}'; }
    location = /gzip.json { root .; gzip_static always; }
    location = /large.json { root .; }
    location = /moved { return 302 /; }
    location = /loop { return 302 /loop; }
    location = /echo { return 200 '$server_protocol $request_method $host $ssl_server_name $content_length'; }
    location = /limited { limit_req zone=one; limit_req_status 429; root .; try_files /large.json =404; }
    location = /broken { proxy_pass http://127.0.0.1:1; }
    location = /cut { return 444; }
"#;

const NAMES: &str = "-addext subjectAltName=DNS:shop.example";
const LEAF: &str = "-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE";

/// The servers: a name, a certificate, and further directives.
const SERVERS: [(&str, &str, &str); 10] = [
    ("usual", "usual", ""),
    ("mtls", "usual", "ssl_client_certificate ca.pem; ssl_verify_client on;"),
    ("cbc", "usual", "ssl_protocols TLSv1.2; ssl_ciphers ECDHE-ECDSA-AES128-SHA256;"),
    ("tls12", "usual", "ssl_protocols TLSv1.2;"),
    ("self", "self", ""),
    ("self-cn", "self-cn", ""),
    ("cn", "cn", ""),
    ("ca-flag", "ca-flag", ""),
    ("other", "other", ""),
    ("h2", "usual", ""),
];

fn run(dir: &Path, program: &str, arguments: &str) -> Result<std::process::Output> {
    Ok(command(program).current_dir(dir).args(arguments.split_whitespace()).output()?)
}

fn write_files(dir: &Path) -> Result<()> {
    for (name, subject, options) in [
        ("ca", "authority", String::new()),
        ("usual", "shop.example", format!("{LEAF} {NAMES}")),
        ("self", "shop.example", NAMES.to_owned()),
        ("self-cn", "shop.example", String::new()),
        ("cn", "shop.example", LEAF.to_owned()),
        ("ca-flag", "shop.example", format!("-CA ca.pem -CAkey ca.key {NAMES}")),
        ("other", "other.example", format!("{LEAF} -addext subjectAltName=DNS:other.example")),
    ] {
        let arguments = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 60 -subj /CN={subject} \
             -keyout {name}.key -out {name}.pem {options}"
        );
        let output = run(dir, "openssl", &arguments)?;
        ensure!(output.status.success(), "openssl: {}", String::from_utf8_lossy(&output.stderr));
    }
    std::fs::write(dir.join("large.json"), json!({ "log": "x".repeat(2 << 20), "status": "pass" }).to_string())?;
    std::fs::write(dir.join("gzip.json"), r#"{"status":"pass"}"#)?;
    ensure!(run(dir, "gzip", "gzip.json")?.status.success());
    Ok(())
}

struct Site {
    // Declared before `dir`: the server must be killed before its files are removed.
    _nginx: Nginx,
    dir: tempfile::TempDir,
    ports: Vec<u16>,
}

impl Site {
    async fn start() -> Result<Self> {
        let dir = scratch_dir("nginx")?;
        write_files(dir.path())?;
        let ports = SERVERS.iter().map(|_| port()).collect::<Result<Vec<_>>>()?;
        let mut http = "limit_req_zone $binary_remote_addr zone=one:1m rate=1r/m;\n".to_owned();
        for ((name, certificate, directives), port) in SERVERS.iter().zip(&ports) {
            let protocol = if *name == "h2" { "http2" } else { "" };
            let versions = if directives.contains("ssl_protocols") { "" } else { "ssl_protocols TLSv1.2 TLSv1.3;" };
            http += &format!(
                "server {{ listen 127.0.0.1:{port} ssl {protocol}; ssl_certificate {certificate}.pem; \
                 ssl_certificate_key {certificate}.key; {versions} {directives} {LOCATIONS} }}\n"
            );
        }
        Ok(Self { _nginx: Nginx::start(dir.path(), &http, ports[0]).await?, dir, ports })
    }

    fn address(&self, server: &str) -> String {
        format!("127.0.0.1:{}", self.ports[SERVERS.iter().position(|(name, ..)| *name == server).expect("a server")])
    }

    /// Returns true if curl gets a successful response. It always has a client certificate, as a customer would.
    fn is_healthy_for_curl(&self, server: &str, path: &str, authority: &str) -> Result<bool> {
        let arguments = format!(
            "-q -sfL --noproxy * --compressed -m 20 --cacert {authority}.pem --cert other.pem --key other.key \
             --connect-to ::{} https://shop.example{path}",
            self.address(server)
        );
        Ok(run(self.dir.path(), "curl", &arguments)?.status.success())
    }

    async fn observe(&self, kind: &str, mut parameters: Value, authority: &str, more: Value) -> ProbeObservation {
        parameters["ca_file"] = json!(self.dir.path().join(format!("{authority}.pem")));
        parameters.as_object_mut().expect("a table").extend(more.as_object().expect("a table").clone());
        observe(&build_probe(json!({ kind: parameters }))).await
    }

    async fn http(&self, server: &str, path: &str, authority: &str, more: Value) -> ProbeObservation {
        let parameters = json!({ "url": format!("https://shop.example{path}"), "connect_to": self.address(server) });
        self.observe("http", parameters, authority, more).await
    }
}

#[tokio::test]
async fn probes_are_down_only_where_curl_fails() -> Result<()> {
    use Health::{Down, Unknown, Up};
    let site = Site::start().await?;
    for (server, path, authority, http, tls) in [
        ("usual", "/", "ca", Up, Up),
        ("usual", "/gzip.json", "ca", Up, Up),
        ("usual", "/large.json", "ca", Unknown, Up),
        ("usual", "/moved", "ca", Up, Up),
        // curl's request is the one that the limit allows.
        ("usual", "/limited", "ca", Unknown, Up),
        ("usual", "/loop", "ca", Down, Up),
        ("usual", "/broken", "ca", Down, Up),
        ("usual", "/cut", "ca", Down, Up),
        ("usual", "/", "usual", Up, Up),
        ("usual", "/", "self", Down, Down),
        ("mtls", "/", "ca", Unknown, Up),
        ("cbc", "/", "ca", Unknown, Unknown),
        ("tls12", "/", "ca", Up, Up),
        ("self", "/", "self", Up, Up),
        ("self", "/", "ca", Down, Down),
        ("self-cn", "/", "self-cn", Up, Up),
        ("cn", "/", "ca", Unknown, Unknown),
        ("ca-flag", "/", "ca", Unknown, Unknown),
        ("other", "/", "ca", Down, Down),
        ("other", "/", "other", Down, Down),
        ("h2", "/", "ca", Up, Up),
    ] {
        let case = format!("{server}{path}, trusting {authority}");
        assert_eq!(site.is_healthy_for_curl(server, path, authority)?, http != Down, "curl: {case}");
        let expectations = json!({ "json": { "/status": "pass" }, "follow_redirects": true });
        let observation = site.http(server, path, authority, expectations).await;
        assert_eq!(observation.health(), http, "http: {case}: {observation:?}");
        let parameters = json!({ "address": site.address(server), "server_name": "shop.example" });
        let observation = site.observe("tls", parameters, authority, json!({})).await;
        assert_eq!(observation.health(), tls, "tls: {case}: {observation:?}");
    }
    Ok(())
}

#[tokio::test]
async fn settings_of_the_http_probe_work_with_nginx() -> Result<()> {
    use Health::{Down, Unknown, Up};
    let site = Site::start().await?;
    let certificate = |name: &str| {
        let file = |extension: &str| site.dir.path().join(format!("{name}.{extension}"));
        json!({ "client_certificate": { "certificate_file": file("pem"), "key_file": file("key") } })
    };
    let post = |version: &str, echo: &str| json!({ "http_version": version, "method": "POST", "body": "{}", "contains": echo });
    for (server, path, settings, health) in [
        ("usual", "/echo", post("1.1", "HTTP/1.1 POST shop.example shop.example 2"), Up),
        ("h2", "/echo", post("2", "HTTP/2.0 POST shop.example shop.example 2"), Up),
        ("h2", "/moved", json!({ "http_version": "2", "follow_redirects": true, "contains": "pass" }), Up),
        ("h2", "/large.json", json!({ "http_version": "2", "contains": "pass" }), Unknown),
        ("h2", "/broken", json!({ "http_version": "2" }), Down),
        ("usual", "/", json!({ "http_version": "2" }), Unknown),
        ("mtls", "/", certificate("other"), Up),
        ("mtls", "/", certificate("self"), Unknown),
        ("other", "/echo", json!({ "server_name": "other.example", "contains": "shop.example other.example" }), Up),
        ("self", "/", json!({ "insecure_skip_verify": true }), Up),
        ("usual", "/large.json", json!({}), Up),
        ("usual", "/moved", json!({}), Down),
        ("usual", "/moved", json!({ "status": ["200-399"] }), Up),
        ("usual", "/", json!({ "not_matches": "fail", "json_matches": { "/status": "^pa" } }), Up),
        ("usual", "/", json!({ "not_matches": "pass" }), Down),
        ("usual", "/", json!({ "json_matches": { "/status": "^fa" } }), Down),
        ("usual", "/", json!({ "header_matches": { "x-region": "^east$" }, "header_not_matches": { "Age": "" } }), Up),
        ("usual", "/", json!({ "header_matches": { "x-region": "west" } }), Down),
        ("usual", "/", json!({ "header_matches": { "x-missing": "" } }), Down),
        ("usual", "/", json!({ "header_not_matches": { "X-Region": "east" } }), Down),
        ("usual", "/", json!({ "ip_family": "ipv4" }), Up),
        ("usual", "/", json!({ "ip_family": "ipv6" }), Unknown),
    ] {
        let observation = site.http(server, path, "ca", settings.clone()).await;
        assert_eq!(observation.health(), health, "{server}{path} {settings}: {observation:?}");
    }
    let without_tls = build_probe(json!({ "http": { "url": format!("http://{}/", site.address("usual")) } }));
    assert_observed(&observe(&without_tls).await, Down, CauseKind::Protocol);
    Ok(())
}
