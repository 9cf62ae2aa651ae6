//! AWS credentials from the shared config files, located through the daemon's environment.

use std::path::Path;
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use axum::http::{HeaderMap, StatusCode, Uri};
use serde_json::json;
use tempfile::TempDir;

use crate::actions::WAIT_TIMEOUT;
use fleet::process::Failoverd;
use fleet::serve_at_url;
use fleet::{eventually, scratch_dir};

/// A daemon's files, and an AWS mock that records the access key of each signed request and rejects it.
struct Fixture {
    dir: TempDir,
    url: String,
    keys: Arc<Mutex<Vec<String>>>,
}

impl Fixture {
    async fn new() -> Result<Self> {
        let keys = Arc::<Mutex<Vec<String>>>::default();
        let recorded = Arc::clone(&keys);
        let app = axum::Router::new().fallback(move |uri: Uri, headers: HeaderMap| async move {
            // <https://docs.aws.amazon.com/singlesignon/latest/PortalAPIReference/API_GetRoleCredentials.html>
            if uri.path() == "/federation/credentials" {
                let role = json!({ "accessKeyId": "PORTAL", "secretAccessKey": "x", "sessionToken": "x", "expiration": 4_000_000_000_000_u64 });
                return (StatusCode::OK, json!({ "roleCredentials": role }).to_string());
            }
            let key = headers.get("authorization").and_then(|value| value.to_str().ok()?.split("Credential=").nth(1)?.split('/').next());
            recorded.lock().expect("a lock").extend(key.map(str::to_owned));
            (StatusCode::SERVICE_UNAVAILABLE, String::new())
        });
        let url = serve_at_url(app).await?;
        let dir = scratch_dir("credentials")?;
        std::fs::create_dir_all(dir.path().join(".aws/sso/cache"))?;
        let probe = "[probes.db]\ninterval = \"1s\"\ntimeout = \"900ms\"\nrds = { region = \"us-west-2\", instance = \"shop\" }\n";
        crate::actions::write_config(dir.path(), probe)?;
        Ok(Self { dir, url, keys })
    }

    fn write_aws_file(&self, name: impl AsRef<Path>, text: &str) -> Result<()> {
        std::fs::write(self.dir.path().join(".aws").join(name), text).context("the file is written")
    }

    fn daemon(&self) -> Failoverd {
        Failoverd::new(env!("CARGO_BIN_EXE_failoverd"))
            .args(["run", "--config"])
            .arg(self.dir.path().join("failoverd.toml"))
            .env("HOME", self.dir.path())
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .envs(
                ["AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_SSO", "AWS_ENDPOINT_URL_SSO_OIDC"].map(|name| (name, &self.url)),
            )
    }

    async fn wait_for_key(&self, key: &str) -> Result<()> {
        eventually(WAIT_TIMEOUT, &format!("a request signed with {key}"), async || {
            let keys = self.keys.lock().expect("a lock");
            ensure!(keys.iter().any(|recorded| recorded == key), "{keys:?}");
            Ok(())
        })
        .await
    }
}

#[tokio::test]
async fn renewed_credentials_file_is_read_without_a_reload() -> Result<()> {
    let fixture = Fixture::new().await?;
    let renew = |key: &str| {
        fixture.write_aws_file(
            "credentials",
            &format!("[default]\naws_access_key_id = {key}\naws_secret_access_key = x\n"),
        )
    };
    renew("FIRST")?;
    let _daemon = fixture.daemon().start()?;
    fixture.wait_for_key("FIRST").await?;
    renew("SECOND")?;
    fixture.wait_for_key("SECOND").await
}

#[tokio::test]
async fn identity_center_profile_gives_credentials() -> Result<()> {
    let fixture = Fixture::new().await?;
    let profile = "[default]\nsso_session = firm\nsso_account_id = 123456789012\nsso_role_name = Operator\n";
    fixture.write_aws_file(
        "config",
        &format!("{profile}[sso-session firm]\nsso_region = us-west-2\nsso_start_url = {}\n", fixture.url),
    )?;
    // The file name is the SHA-1 of the session name.
    let token = json!({ "accessToken": "x", "expiresAt": "2099-01-01T00:00:00Z" });
    fixture.write_aws_file("sso/cache/d340949e974e2927a82574196497892f16292449.json", &token.to_string())?;
    let _daemon = fixture.daemon().start()?;
    fixture.wait_for_key("PORTAL").await
}
