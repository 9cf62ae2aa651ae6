//! The daemon's health switches, queried as a DNS provider's health checkers would.

use std::assert_matches;
use std::io::Read;
use std::net::TcpStream;

use anyhow::{Result, ensure};
use kernel::model::RunResult;
use rustix::process::Signal;

use super::shop::{SOON, Shop, ShopOptions, assert_contains};
use fleet::{child, eventually, port};

const PLAN: &str = r#"
[plans.failover]
[plans.failover.steps.backup-on]
health_switch.set = { name = "west", on = true }
estimate = "100ms"
[plans.failover.steps.primary-off]
after = ["backup-on"]
health_switch.set = { name = "east", on = false }
estimate = "100ms"
"#;

/// A shop with the switches `east` (initially on) and `west` (initially off).
struct SwitchFixture {
    shop: Shop,
    port: u16,
}

impl SwitchFixture {
    async fn setup() -> Result<Self> {
        let fixture = Self { shop: Shop::open(ShopOptions::default()).await?, port: port()? };
        fixture.configure("east = { initially = \"on\" }\nwest = { initially = \"off\" }")?;
        Ok(fixture)
    }

    fn configure(&self, switches: &str) -> Result<()> {
        let extra_config = format!(
            "[health_switch]\nlisten = \"127.0.0.1:{}\"\ndirectory = \"{}/health\"\n[health_switch.switches]\n{switches}",
            self.port,
            self.shop.dir().display(),
        );
        self.shop.configure(ShopOptions { plan: PLAN, extra_config: &extra_config, ..ShopOptions::default() })
    }

    /// Returns the HTTP status that a checker gets, or `000` if there is no response. Another loopback address counts
    /// as another client.
    async fn curl(&self, name: &str, extra: &[&str]) -> String {
        let url = format!("http://127.0.0.1:{}/health/{name}", self.port);
        let mut curl = child::command("curl");
        curl.args(["-s", "-o", "/dev/null", "-w", "%{http_code}", "--max-time", "5"]).args(extra).arg(url);
        child::run(curl, SOON).await.unwrap_or_else(|_| "000".to_owned())
    }

    async fn statuses(&self) -> (String, String) {
        (self.curl("east", &[]).await, self.curl("west", &[]).await)
    }

    /// Waits until the switches return these statuses.
    async fn wait_for_statuses(&self, east: &str, west: &str) -> Result<()> {
        eventually(SOON, "the switches", async || {
            let status = self.statuses().await;
            ensure!(status == (east.to_owned(), west.to_owned()), "{status:?}");
            Ok(())
        })
        .await
    }
}

fn pair(east: &str, west: &str) -> (String, String) {
    (east.to_owned(), west.to_owned())
}

#[tokio::test]
async fn run_flips_switches_and_state_survives_crash() -> Result<()> {
    let fixture = SwitchFixture::setup().await?;
    let shop = &fixture.shop;
    let mut daemon = shop.start().await?;
    assert_eq!(fixture.statuses().await, pair("200", "503"));
    assert_eq!(fixture.curl("north", &[]).await, "404");
    for method in ["PUT", "POST", "DELETE"] {
        assert_eq!(fixture.curl("east", &["-X", method]).await, "405");
    }
    shop.break_api();
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    fixture.wait_for_statuses("503", "200").await?;

    daemon.kill9();
    assert_eq!(fixture.statuses().await, pair("000", "000"), "nobody answers for a daemon that is gone");
    let mut daemon = shop.start_unchecked().await?;
    assert_eq!(fixture.statuses().await, pair("503", "200"), "from the first answer on");

    // A reload of the initial states does not revert what a run has set.
    fixture
        .configure("east = { initially = \"on\" }\nwest = { initially = \"off\" }\nnorth = { initially = \"on\" }")?;
    daemon.signal(Signal::HUP)?;
    eventually(SOON, "the new switch", async || {
        let status = fixture.curl("north", &[]).await;
        ensure!(status == "200", "{status}");
        Ok(())
    })
    .await?;
    assert_eq!(fixture.statuses().await, pair("503", "200"));
    Ok(())
}

/// A wrong health check response would move traffic.
#[tokio::test]
async fn corrupt_state_keeps_last_status_then_503_after_restart() -> Result<()> {
    let fixture = SwitchFixture::setup().await?;
    let shop = &fixture.shop;
    let mut daemon = shop.start().await?;
    shop.break_api();
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    fixture.wait_for_statuses("503", "200").await?;
    for name in ["east", "west"] {
        std::fs::write(shop.dir().join(format!("health/{name}.json")), "{")?;
    }
    daemon.wait_log(SOON, "it answers as before").await?;
    assert_eq!(fixture.statuses().await, pair("503", "200"));
    daemon.kill9();
    let daemon = shop.start_unchecked().await?;
    assert_eq!(
        fixture.statuses().await,
        pair("503", "503"),
        "`east` is on at first, and its file says that it was set"
    );
    assert_contains(&daemon.stderr(), &["correct it, or delete it", "it answers 503"]);
    let (_, metrics) = shop.get("/metrics").await?;
    assert_contains(
        &metrics,
        &["failoverd_health_switch{switch=\"east\"} -1", "failoverd_health_switch{switch=\"west\"} -1"],
    );
    Ok(())
}

#[tokio::test]
async fn one_client_cannot_starve_others() -> Result<()> {
    let fixture = SwitchFixture::setup().await?;
    let _daemon = fixture.shop.start().await?;
    let idle: Vec<TcpStream> =
        (0..64).map(|_| TcpStream::connect(("127.0.0.1", fixture.port))).collect::<std::io::Result<_>>()?;
    eventually(SOON, "the caller to be turned away", async || {
        let status = fixture.curl("east", &[]).await;
        ensure!(status == "000", "{status}");
        Ok(())
    })
    .await?;
    assert_eq!(fixture.curl("east", &["--interface", "127.0.0.2"]).await, "200");
    // Idle connections time out.
    eventually(SOON, "the silent connections to end", async || {
        let status = fixture.curl("east", &[]).await;
        ensure!(status == "200", "{status}");
        Ok(())
    })
    .await?;
    for mut stream in idle {
        stream.set_read_timeout(Some(SOON))?;
        assert_matches!(stream.read(&mut [0; 1]), Ok(0) | Err(_));
    }
    Ok(())
}

#[tokio::test]
async fn address_in_use_is_reported() -> Result<()> {
    let fixture = SwitchFixture::setup().await?;
    let _taken = std::net::TcpListener::bind(("127.0.0.1", fixture.port))?;
    let output = fixture.shop.command(&["run"]).run(SOON).await?;
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_contains(&output.stderr, &[&format!("127.0.0.1:{}", fixture.port), "health_switch.listen"]);
    Ok(())
}
