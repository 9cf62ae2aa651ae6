//! `s3.fetch`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use providers::sdk::clients::Clients;
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt;
use tempfile::TempDir;

use crate::actions::{
    ActionUnderTest, aws_clients, expect_accepted, expect_done, expect_impossible, expect_not_done, expect_refused,
    expect_unobservable,
};
use fleet::aws::moto::{Fault, FaultKind, Moto};
use fleet::inject::proxy::{Mode, Proxy};
use fleet::merged;

const EAST: &str = "us-east-1";
const GET_OBJECT: &str = "GetObject";

struct Bucket {
    moto: Moto,
    clients: Arc<Clients>,
    dir: TempDir,
}

impl Bucket {
    async fn new() -> Result<Self> {
        let moto = Moto::start().await?;
        moto.cli(EAST, &["s3api", "create-bucket", "--bucket", "backups"]).await?;
        let clients = aws_clients(moto.port());
        Ok(Self { moto, clients, dir: tempfile::tempdir()? })
    }

    async fn put(&self, key: &str, content: &str) -> Result<()> {
        let file = self.dir.path().join("upload");
        std::fs::write(&file, content)?;
        let body = file.to_str().context("a path")?;
        self.moto.cli(EAST, &["s3api", "put-object", "--bucket", "backups", "--key", key, "--body", body]).await?;
        // S3 timestamps have one-second resolution, and the next object must be newer.
        tokio::time::sleep(Duration::from_millis(1100)).await;
        Ok(())
    }

    fn destination(&self) -> std::path::PathBuf {
        self.dir.path().join("fetched")
    }

    fn fetch(&self, overrides: Value) -> ActionUnderTest {
        let params = merged(json!({ "region": EAST, "bucket": "backups", "to": self.destination() }), overrides);
        ActionUnderTest::new("s3.fetch", params, &self.clients)
    }

    fn assert_nothing_fetched(&self) -> Result<()> {
        let files: Vec<_> = std::fs::read_dir(self.dir.path())?.flatten().map(|entry| entry.file_name()).collect();
        ensure!(!self.destination().exists(), "something was put in its place: {files:?}");
        Ok(())
    }
}

#[tokio::test]
async fn newest_backup_is_fetched_completely() -> Result<()> {
    let bucket = Bucket::new().await?;
    let big = "0123456789abcdef".repeat(60_000);
    for (key, content) in [("daily/2", "older"), ("daily/1", big.as_str()), ("weekly/1", "another")] {
        bucket.put(key, content).await?;
    }
    let action = bucket.fetch(json!({ "prefix": "daily/", "max_age": "1h" }));
    expect_not_done(action.observe().await)?;
    expect_accepted(action.apply().await)?;
    let (_, outputs) = action.verify_with_outputs().await?;
    assert_eq!(outputs["key"], "daily/1");
    assert_eq!(outputs["path"], bucket.destination().display().to_string());
    ensure!(outputs["modified"].ends_with('Z'), "{outputs:?}");
    expect_done(action.observe().await)?;
    ensure!(std::fs::read_to_string(bucket.destination())? == big, "the content is another one");
    let mode = std::fs::metadata(bucket.destination())?.permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let files = std::fs::read_dir(bucket.dir.path())?.count();
    assert_eq!(files, 2, "the upload and what was fetched, and nothing beside");
    // After a newer object appears, verification still reports the one that was fetched.
    bucket.put("daily/3", "newest").await?;
    assert_eq!(action.verify_with_outputs().await?.1["key"], "daily/1");
    expect_not_done(action.observe().await)?;
    action.run().await?;
    assert_eq!(std::fs::read_to_string(bucket.destination())?, "newest");
    Ok(())
}

#[tokio::test]
async fn fetch_replaces_existing_file() -> Result<()> {
    let bucket = Bucket::new().await?;
    bucket.put("dump.sql", "select 1").await?;
    std::fs::write(bucket.destination(), "select 0")?;
    let action = bucket.fetch(json!({ "key": "dump.sql" }));
    // The local file has the same size but another timestamp, so it is not the same object.
    action.run().await?;
    assert_eq!(std::fs::read_to_string(bucket.destination())?, "select 1");
    assert_eq!(action.verify_with_outputs().await?.1["key"], "dump.sql");
    Ok(())
}

#[tokio::test]
async fn object_that_fails_constraints_is_not_fetched() -> Result<()> {
    let bucket = Bucket::new().await?;
    bucket.put("daily/1", "twelve bytes").await?;
    bucket.put("folder/", "").await?;
    bucket.put("plain/1", "--\n-- PostgreSQL database dump\n--\n").await?;
    expect_not_done(bucket.fetch(json!({ "prefix": "plain/", "holds": "postgres_dump" })).observe().await)?;
    for (overrides, expected) in [
        (json!({ "prefix": "daily/", "holds": "postgres_dump" }), "daily/1 is not a dump of `pg_dump`"),
        (json!({ "prefix": "plain/", "holds": "postgres_custom_dump" }), "plain/1 is a plain dump"),
        (json!({ "prefix": "monthly/" }), "no object below"),
        (json!({ "prefix": "folder/" }), "no object below"),
        (json!({ "key": "daily/2" }), "no object s3://backups/daily/2"),
        (json!({ "bucket": "none", "prefix": "daily/" }), "NoSuchBucket"),
        (json!({ "prefix": "daily/", "max_bytes": 11 }), "may have 11 at most"),
        (json!({ "prefix": "daily/", "max_age": "1s" }), "may be 1 s at most"),
    ] {
        let action = bucket.fetch(overrides);
        let reason = expect_impossible(action.observe().await)?;
        ensure!(reason.contains(expected), "{reason}");
        expect_refused(action.apply().await, false)?;
    }
    let missing_dir = bucket.fetch(json!({ "key": "daily/1", "to": bucket.dir.path().join("none/deeper/file") }));
    let reason = expect_impossible(missing_dir.observe().await)?;
    ensure!(reason.contains("no folder"), "{reason}");
    expect_refused(missing_dir.apply().await, false)?;
    bucket.fetch(json!({ "key": "daily/1" })).overtaken().apply().await.expect_err("the epoch was overtaken");
    let in_new_dir = || bucket.fetch(json!({ "key": "daily/1", "to": bucket.dir.path().join("made/file") }));
    in_new_dir().overtaken().apply().await.expect_err("the epoch was overtaken");
    ensure!(!bucket.dir.path().join("made").exists(), "a folder was made without a permit");
    in_new_dir().run().await?;
    assert_eq!(std::fs::read_to_string(bucket.dir.path().join("made/file"))?, "twelve bytes");
    std::fs::remove_dir_all(bucket.dir.path().join("made"))?;
    bucket.assert_nothing_fetched()
}

#[tokio::test]
async fn interrupted_download_leaves_no_file() -> Result<()> {
    let bucket = Bucket::new().await?;
    bucket.put("dump.sql", &"0123456789abcdef".repeat(100_000)).await?;
    let action = bucket.fetch(json!({ "key": "dump.sql" }));
    for kind in [FaultKind::Throttle, FaultKind::Error500, FaultKind::Reset] {
        bucket.moto.inject_fault(Fault::new(kind).action(GET_OBJECT).times(1)).await?;
        expect_refused(action.apply().await, true)?;
        bucket.assert_nothing_fetched()?;
    }
    bucket.moto.inject_fault(Fault::new(FaultKind::Error500).action("HeadObject").times(1)).await?;
    expect_unobservable(action.observe().await)?;
    // The connection stays open but stalls.
    let proxy = Proxy::to_port(bucket.moto.port()).await?;
    let slow = ActionUnderTest::new(
        "s3.fetch",
        json!({ "region": EAST, "bucket": "backups", "to": bucket.destination(), "key": "dump.sql" }),
        &aws_clients(proxy.port()),
    );
    let slow = slow.with_timeout(Duration::from_secs(5));
    expect_not_done(slow.observe().await)?;
    proxy.set(Mode::Blackhole).await?;
    expect_refused(slow.apply().await, true)?;
    bucket.assert_nothing_fetched()?;
    action.run().await?;
    assert_eq!(std::fs::metadata(bucket.destination())?.len(), 1_600_000);
    Ok(())
}

#[tokio::test]
async fn backup_is_uploaded_in_parts_and_only_own_objects_expire() -> Result<()> {
    let bucket = Bucket::new().await?;
    for key in ["daily/by-hand", "daily/RUN-1/a", "daily/RUN-2/a", "daily/RUN-3/a"] {
        bucket.put(key, "old").await?;
    }
    let (file, content) = (bucket.dir.path().join("shop.dump"), "0123456789".repeat(1_800_000));
    std::fs::write(&file, &content)?;
    let params = json!({ "region": EAST, "bucket": "backups", "prefix": "daily/", "file": file, "keep": "1s" });
    let put = ActionUnderTest::new("s3.put", params, &bucket.clients);
    bucket.moto.inject_fault(Fault::error(500, "InternalError").action("UploadPart").times(1)).await?;
    put.run().await?;
    assert_eq!(bucket.moto.calls_of("UploadPart").await?.len(), 3);
    let keys = bucket.moto.cli(EAST, &["s3api", "list-objects-v2", "--bucket", "backups"]).await?;
    let keys: Vec<_> = keys["Contents"].as_array().context("objects")?.iter().map(|object| &object["Key"]).collect();
    assert_eq!(keys, ["daily/RUN-2/a", "daily/RUN-20261101-001/shop.dump", "daily/RUN-3/a", "daily/by-hand"]);
    bucket.fetch(json!({ "prefix": "daily/" })).run().await?;
    ensure!(std::fs::read_to_string(bucket.destination())? == content);
    Ok(())
}
