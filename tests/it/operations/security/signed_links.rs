//! Approvals through signed links, and the rejection of invalid links.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::operations::shop::{SOON, Shop, ShopOptions, stop};
use fleet::{eventually, http_client, port};

/// A key that must never appear in any output.
const KEY: &str = "canary-5c1b0f8e7d6a49382716ffeeddccbbaa";

async fn setup() -> Result<Shop> {
    let listen = port()?;
    let dir = fleet::scratch_dir("links")?;
    let key = dir.path().join("link.key");
    std::fs::write(&key, KEY)?;
    let key = key.display().to_string();
    let shop = Shop::open(ShopOptions::default()).await?;
    let key_path = shop.dir().join("link.key");
    std::fs::rename(&key, &key_path)?;
    let extra_config = format!(
        "[links]\nurl = \"http://127.0.0.1:{listen}\"\nlisten = \"127.0.0.1:{listen}\"\nkey = {{ file = \"{}\" }}\n\
         [notify.alice]\napprover = \"alice\"\nwebhook = {{ url = \"HOOKS/alice\" }}\n\
         [notify.bob]\napprover = \"bob\"\nwebhook = {{ url = \"HOOKS/bob\" }}\n",
        key_path.display()
    );
    shop.configure(ShopOptions {
        mode: "approve",
        scenario: "approvals = 2",
        extra_config: &extra_config,
        ..ShopOptions::default()
    })?;
    Ok(shop)
}

/// Returns the link that was sent to an approver.
async fn wait_for_link(shop: &Shop, approver: &str) -> Result<String> {
    eventually(SOON, &format!("the link of {approver}"), async || {
        let requests = shop.hooks.recorded_requests();
        let to_approver = requests.iter().filter(|requests| requests.path == format!("/{approver}"));
        let body = to_approver
            .filter_map(|requests| serde_json::from_str::<Value>(&requests.body).ok())
            .find_map(|notice| notice["body"].as_str().filter(|body| body.starts_with("Answer as")).map(str::to_owned))
            .context("no link yet")?;
        let link = body.lines().next().and_then(|line| line.split_once(": ")).context("no link in it")?.1.to_owned();
        Ok(link)
    })
    .await
}

async fn submit_form(link: &str, form: &str) -> Result<(u16, String)> {
    let request = http_client().post(link).header("content-type", "application/x-www-form-urlencoded");
    let response = request.body(form.to_owned()).send().await?;
    Ok((response.status().as_u16(), response.text().await?))
}

#[tokio::test]
async fn two_approvers_approve_by_link() -> Result<()> {
    let shop = setup().await?;
    let daemon = shop.start().await?;
    shop.break_api();
    let incident = shop.wait_for_approval_request().await?;
    let (alice, bob) = (wait_for_link(&shop, "alice").await?, wait_for_link(&shop, "bob").await?);

    // Link scanners fetch links before people do.
    for _ in 0..2 {
        let page = http_client().get(&alice).send().await?;
        ensure!(page.status() == 200, "{}", page.status());
        let policy = page.headers()["content-security-policy"].to_str()?.to_owned();
        ensure!(policy.contains("default-src 'none'") && policy.contains("frame-ancestors 'none'"), "{policy}");
        ensure!(page.headers()["cache-control"] == "no-store");
        let text = page.text().await?;
        ensure!(text.contains("Approve as alice") && text.contains(incident.id.as_str()), "{text}");
        ensure!(text.contains("Downtime") && text.contains("2 persons have to say yes"), "{text}");
    }
    ensure!(shop.commands()?.is_empty(), "to look is not to answer");

    let (status, body) = submit_form(&alice, "answer=approve").await?;
    ensure!(status == 200 && body.contains("1 of 2 approvals"), "{status} {body}");
    let (status, body) = submit_form(&alice, "answer=approve").await?;
    ensure!(status == 200 && body.contains("1 of 2 approvals"), "alice is one person: {status} {body}");
    for invalid_form in ["", "answer=maybe", "answer=approve&allow_loss_ms=-1", "x=y"] {
        ensure!(submit_form(&bob, invalid_form).await?.0 == 400, "{invalid_form:?}");
    }
    let (status, body) = submit_form(&bob, "answer=approve").await?;
    ensure!(status == 200 && body.contains("approved: run"), "{status} {body}");
    let run = shop.wait_for_run_end().await?;
    ensure!(run.trigger.contains("alice (signed link) and bob (signed link)"), "{}", run.trigger);

    // The links stop working once the run has started.
    let (status, body) = submit_form(&bob, "answer=deny").await?;
    ensure!(status == 410 && body.contains("was started for it"), "{status} {body}");

    // Neither the key nor a link is stored or logged.
    let token = alice.rsplit('/').next().context("a token")?;
    let log = daemon.stderr();
    let mut dirs = vec![shop.dir().join("state")];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir)? {
            let path = entry?.path();
            if path.is_dir() {
                dirs.push(path);
                continue;
            }
            let bytes = std::fs::read(&path)?;
            for secret in [KEY, token] {
                let found = bytes.windows(secret.len()).any(|window| window == secret.as_bytes());
                ensure!(!found, "{} holds {secret}", path.display());
            }
        }
    }
    ensure!(!log.contains(KEY) && !log.contains(token), "the log holds a secret: {log}");
    Ok(())
}

#[tokio::test]
async fn forged_link_is_rejected_and_denial_holds() -> Result<()> {
    let shop = setup().await?;
    let mut daemon = shop.start().await?;
    shop.break_api();
    shop.wait_for_approval_request().await?;
    let alice = wait_for_link(&shop, "alice").await?;
    let (base, token) = alice.rsplit_once('/').context("a token")?;
    let forged = format!("{base}/{}", token.replace('.', "x."));
    ensure!(submit_form(&forged, "answer=approve").await?.0 == 404);
    ensure!(http_client().get(format!("{base}/")).send().await?.status() == 404);
    eventually(SOON, "the audit of a forged link", async || {
        let commands = shop.commands()?;
        let audited = |(by, command, _): &(String, String, String)| {
            by == "somebody at 127.0.0.1" && command.contains("no link of this daemon")
        };
        ensure!(commands.iter().any(audited), "{commands:?}");
        Ok(())
    })
    .await?;
    let (status, body) = submit_form(&alice, "answer=deny").await?;
    ensure!(status == 200 && body.contains("denied"), "{status} {body}");
    let incident = shop.wait_for_incident("the no", |incident| incident.decision.is_some()).await?;
    ensure!(incident.run.is_none());

    // Rotating the key invalidates all links that were sent.
    std::fs::write(shop.dir().join("link.key"), format!("{KEY}-another"))?;
    daemon.signal(rustix::process::Signal::HUP)?;
    eventually(SOON, "the new key", async || {
        let status = http_client().get(&alice).send().await?.status();
        ensure!(status == 404, "{status}");
        Ok(())
    })
    .await?;
    Ok(())
}

/// Writes a new self-signed certificate for the link pages, replacing the previous one.
fn rotate_certificate(shop: &Shop) -> Result<reqwest::Certificate> {
    let generated = rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()])?;
    std::fs::write(shop.dir().join("links-key.pem"), generated.signing_key.serialize_pem())?;
    std::fs::write(shop.dir().join("links.pem"), generated.cert.pem())?;
    Ok(reqwest::Certificate::from_pem(generated.cert.pem().as_bytes())?)
}

/// Fetches a page over a new connection that trusts only this certificate.
async fn fetch_status(listen: u16, trusted: &reqwest::Certificate) -> Result<u16> {
    let client = reqwest::Client::builder().tls_certs_only([trusted.clone()]).no_proxy().build()?;
    Ok(client.get(format!("https://127.0.0.1:{listen}/a/x")).timeout(SOON).send().await?.status().as_u16())
}

#[tokio::test]
async fn renewed_certificate_is_served_without_reload() -> Result<()> {
    let listen = port()?;
    let shop = Shop::open(ShopOptions::default()).await?;
    let file = |name: &str| shop.dir().join(name).display().to_string();
    std::fs::write(file("link.key"), KEY)?;
    let first = rotate_certificate(&shop)?;
    let extra_config = format!(
        "[links]\nurl = \"https://127.0.0.1:{listen}\"\nlisten = \"127.0.0.1:{listen}\"\nkey = {{ file = {:?} }}\n\
         tls = {{ certificate_file = {:?}, key_file = {:?} }}\n",
        file("link.key"),
        file("links.pem"),
        file("links-key.pem")
    );
    shop.configure(ShopOptions { extra_config: &extra_config, ..ShopOptions::default() })?;
    let mut daemon = shop.start().await?;
    fetch_status(listen, &first).await?;
    let second = rotate_certificate(&shop)?;
    daemon.wait_log(SOON, "the certificates were renewed").await?;
    fetch_status(listen, &second).await?;
    ensure!(fetch_status(listen, &first).await.is_err(), "it is shown no more");
    stop(&mut daemon).await
}
