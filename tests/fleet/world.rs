//! Two regions of real servers for the hand-written plan of `config/examples/demo.toml`, which fails over once.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::aws::api::Inbox;
use super::aws::moto::Moto;
use super::kube::Kube;
use super::servers::http_app::{HttpApp, LocalApp};
use super::servers::postgres::{PgOptions, Postgres, StandbyOptions};
use super::servers::redis::{Redis, RedisOptions};

/// The primary region.
pub const PRIMARY: &str = "us-east-1";
/// The backup region.
pub const BACKUP: &str = "us-west-2";
/// The DNS name that clients use.
pub const RECORD_NAME: &str = "api.shop.example";
/// The alias target before the failover.
pub const PRIMARY_TARGET: &str = "dualstack.primary-lb.us-east-1.elb.amazonaws.com";
/// The alias target after the failover.
pub const BACKUP_TARGET: &str = "dualstack.backup-lb.us-west-2.elb.amazonaws.com";
/// The hosted zone id of both load balancers.
pub const TARGET_ZONE: &str = "Z1H1FL5HABSF5";
/// The SNS topic.
pub const TOPIC: &str = "critical";
/// The backup deployment's replica count before and after the failover.
pub const REPLICAS: (i32, i32) = (2, 6);

/// One region's servers.
pub struct Region {
    pub app: HttpApp,
    pub db: Postgres,
    pub cache: Redis,
}

/// Both regions and the APIs around them.
pub struct World {
    pub primary: Region,
    pub backup: Region,
    pub moto: Moto,
    pub kube: Kube,
    pub zone: String,
    /// Receives webhook notices.
    pub chat: LocalApp,
    dir: TempDir,
}

/// Deviations from the expected state after a failover, one line each.
pub type Differences = Vec<String>;

impl World {
    /// Starts all servers, with the databases streaming and the record pointing to the primary.
    pub async fn start(kube: Kube) -> Result<Self> {
        let (databases, caches, apps, cloud) =
            tokio::join!(start_databases(), start_caches(), start_apps(), start_aws());
        let ((db, standby), (cache, replica), (app, backup_app, chat), (moto, zone)) =
            (databases?, caches?, apps?, cloud?);
        moto.back_with_standby(BACKUP, "shop-replica", &standby).await?;
        kube.create_deployment("shop", "api", REPLICAS.0).await?;
        kube.wait_ready("shop", "api", REPLICAS.0, Duration::from_secs(60)).await?;
        Ok(Self {
            primary: Region { app, db, cache },
            backup: Region { app: backup_app, db: standby, cache: replica },
            moto,
            kube,
            zone,
            chat,
            dir: super::scratch_dir("world")?,
        })
    }

    /// Returns the topic's inbox. Create it before the failover, since a topic does not retain messages for later
    /// subscribers.
    pub async fn inbox(&self) -> Result<Inbox<'_>> {
        self.moto.create_inbox(BACKUP, TOPIC).await
    }

    /// Returns the directory of the daemon's state and socket.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The daemon's socket.
    pub fn socket(&self) -> PathBuf {
        self.dir.path().join("failoverd.sock")
    }

    /// Returns the path of `demo.toml`.
    pub fn config_path() -> PathBuf {
        super::repository_file("config/examples/demo.toml")
    }

    /// Returns the environment variables that `demo.toml` reads.
    pub fn env(&self) -> Vec<(String, String)> {
        let mut env = self.moto.env();
        let zone = "FAILOVERD__PLANS__FAILOVER__STEPS__ROUTE__ROUTE53__UPSERT_ALIAS__ZONE";
        let state = format!("sqlite:{}", self.dir.path().join("state.db").display());
        for (name, value) in [
            ("PRIMARY_API", format!("{}/health", self.primary.app.url())),
            ("PRIMARY_DB", self.primary.db.url()),
            ("PRIMARY_CACHE", self.primary.cache.url()),
            ("BACKUP_API", format!("{}/health", self.backup.app.url())),
            ("STANDBY_DB", self.backup.db.url()),
            ("STANDBY_CACHE", self.backup.cache.url()),
            ("CHAT_WEBHOOK", self.chat.url()),
            ("KUBECONFIG", self.kube.kubeconfig().display().to_string()),
            (zone, self.zone.clone()),
            ("FAILOVERD__DAEMON__STATE", state),
            ("FAILOVERD__DAEMON__SOCKET", self.socket().display().to_string()),
            ("FAILOVERD__METRICS__LISTEN", String::new()),
        ] {
            env.push((name.to_owned(), value));
        }
        env
    }

    /// Kills all servers of the primary region with SIGKILL.
    pub fn kill_primary(&mut self) {
        self.primary.app.kill9();
        self.primary.db.kill9();
        self.primary.cache.kill9();
    }

    /// Compares the servers with the expected state after a failover. Queries them directly, never through failoverd.
    pub async fn differences(&self) -> Result<Differences> {
        let mut differences = Vec::new();
        let mut expect = |subject: &str, actual: String, expected: String| {
            if actual != expected {
                differences.push(format!("{subject}: {actual}, not {expected}"));
            }
        };
        expect("the standby is in recovery", self.backup.db.is_in_recovery().await?.to_string(), "false".into());
        // Each promotion starts a new timeline. (`pg_control_checkpoint()` reports it only after the checkpoint.)
        let timeline = "SELECT left(pg_walfile_name(pg_current_wal_insert_lsn()), 8)";
        expect("the standby's timeline", self.backup.db.value(timeline).await?, "00000002".into());
        expect("a write to the new primary", self.try_write().await, "accepted".into());
        let db = self.moto.describe_db(BACKUP, "shop-replica").await?;
        expect("shop-replica's status", db.status, "available".into());
        expect("shop-replica's source", db.source.unwrap_or_default(), String::new());
        expect("the cache's role", self.backup.cache.role().await?, "master".into());
        expect("the alias", self.alias_target().await?, format!("{BACKUP_TARGET}."));
        expect("replicas", self.kube.replicas("shop", "api").await?.to_string(), REPLICAS.1.to_string());
        expect("ready replicas", self.kube.ready_replicas("shop", "api").await?.to_string(), REPLICAS.1.to_string());
        Ok(differences)
    }

    async fn try_write(&self) -> String {
        let sql = "CREATE TABLE IF NOT EXISTS written_after (at timestamptz); INSERT INTO written_after VALUES (now())";
        match self.backup.db.sql(sql).await {
            Ok(_) => "accepted".into(),
            Err(error) => format!("refused: {error:#}"),
        }
    }

    /// Returns the current target of the alias record.
    pub async fn alias_target(&self) -> Result<String> {
        let record = self.moto.record(&self.zone, RECORD_NAME, "A").await?.context("the record is gone")?;
        Ok(format!("{}.", record["AliasTarget"]["DNSName"].as_str().unwrap_or_default().trim_end_matches('.')))
    }
}

async fn start_databases() -> Result<(Postgres, Postgres)> {
    let primary = Postgres::primary(PgOptions { durable: true, ..PgOptions::default() }).await?;
    let standby = primary
        .standby(StandbyOptions { name: Some("west".into()), synchronous: true, ..StandbyOptions::default() })
        .await?;
    primary.wait_streaming("west", "sync").await?;
    Ok((primary, standby))
}

/// Writes a key and waits for it to replicate. An empty replica cannot be told from one that never replicated, and is
/// not promoted.
async fn seed_cache(primary: &Redis, replica: &Redis) -> Result<()> {
    primary.call::<String>(&["SET", "shop", "open"]).await?;
    super::wait_until(Duration::from_secs(30), "the replica to have what was written", async || {
        replica.call::<Option<String>>(&["GET", "shop"]).await.is_ok_and(|value| value.as_deref() == Some("open"))
    })
    .await
}

async fn start_caches() -> Result<(Redis, Redis)> {
    let primary = Redis::primary(RedisOptions::default()).await?;
    let replica = primary.replica().await?;
    seed_cache(&primary, &replica).await?;
    Ok((primary, replica))
}

async fn start_apps() -> Result<(HttpApp, HttpApp, LocalApp)> {
    let (primary, backup) = (HttpApp::start(PRIMARY).await?, HttpApp::start(BACKUP).await?);
    Ok((primary, backup, LocalApp::start("chat").await?))
}

async fn start_aws() -> Result<(Moto, String)> {
    let moto = Moto::start().await?;
    moto.create_db(PRIMARY, "shop").await?;
    moto.create_replica(BACKUP, "shop-replica", PRIMARY, "shop").await?;
    // AWS's real delays, scaled down.
    moto.set_delay("rds_promote", Duration::from_millis(500)).await?;
    moto.set_delay("route53_insync", Duration::from_millis(500)).await?;
    let zone = moto.create_zone("shop.example").await?;
    moto.upsert_alias(&zone, RECORD_NAME, PRIMARY_TARGET, TARGET_ZONE).await?;
    ensure!(!zone.is_empty(), "moto made no zone");
    Ok((moto, zone))
}
