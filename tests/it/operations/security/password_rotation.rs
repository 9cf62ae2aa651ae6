//! The manual's plan that rotates a database password.

use anyhow::{Context, Result};
use fleet::servers::postgres::{PgOptions, Postgres, query};
use fleet::two_way::agent::secret_reference;
use kernel::model::RunResult;
use kernel::report::view::StepStateView;

use crate::operations::shop::{SOON, Shop, ShopOptions, assert_contains};

const PAGE: &str = include_str!("../../../../docs/procedures/rotate-a-password.md");
/// It has what is special in SQL, in a URL and in a template.
const NEW_PASSWORD: &str = r"c4nary'Rotated\@/#%41{{ x";

#[tokio::test(flavor = "multi_thread")]
async fn manual_rotates_a_password_that_no_output_shows() -> Result<()> {
    let (server, secrets) = (Postgres::primary(PgOptions::default()).await?, fleet::scratch_dir("secrets")?);
    server.sql("CREATE ROLE app LOGIN PASSWORD 'Leaked4now'").await?;
    let address = format!("127.0.0.1:{}/postgres", server.port());
    let old_url = format!("postgresql://app:Leaked4now@{address}");
    let session = tokio::spawn({
        let url = old_url.clone();
        async move { query(&url, "SELECT pg_sleep(600)").await }
    });
    let sessions = async || server.value("SELECT count(*) FROM pg_stat_activity WHERE usename = 'app'").await;
    fleet::eventually(SOON, "the session", async || {
        anyhow::ensure!(sessions().await? == "1");
        Ok(())
    })
    .await?;
    secret_reference(&secrets.path().join("shop-admin.url"), &server.url())?;
    let password_file = secrets.path().join("app.password");
    secret_reference(&password_file, "")?;
    let plan = PAGE.split_once("```toml\n").and_then(|(_, rest)| rest.split_once("```")).context("its plan")?.0;
    let plan = plan.replace("/etc/failoverd/secrets", &secrets.path().display().to_string());
    let shop = Shop::open(ShopOptions::default()).await?;
    std::fs::create_dir(shop.dir().join("conf.d"))?;
    std::fs::write(shop.dir().join("conf.d/rotate.toml"), plan.replace("db.shop.example/shop", &address))?;
    let daemon = shop.start().await?;

    shop.run_ok(&["execute", "rotate-password", "--yes"]).await?;
    let run = shop.wait_for_step("set", StepStateView::Parked).await?;
    assert_contains(&run.steps[0].detail, &["app.password is empty"]);
    query(&old_url, "SELECT 1").await?;

    std::fs::write(&password_file, format!("{NEW_PASSWORD}\n"))?;
    shop.run_ok(&["step", "retry", "set"]).await?;
    let done = ["step", "done", "deploy", "--note", "deployed"];
    fleet::eventually(SOON, "the task", async || shop.run_ok(&done).await).await?;
    assert_eq!(shop.wait_for_run_end().await?.result, Some(RunResult::Done));
    assert!(session.await?.is_err(), "the session with the old password has ended");
    assert!(query(&old_url, "SELECT 1").await.is_err());
    query(&format!("postgresql://app:c4nary%27Rotated%5C%40%2F%23%2541%7B%7B%20x@{address}"), "SELECT 1").await?;
    let outputs = format!("{:?} {:?} {}", shop.journal()?, shop.notices(), daemon.stderr());
    assert!(outputs.contains("app.password") && !outputs.contains("c4nary"), "{outputs}");
    Ok(())
}
