//! `database.rds` and `database.aurora` of a declared service.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Verb;
use crate::aws::rds::settings::promote::FENCED_OR;
use crate::postgres::replication::receiver::HAS_RECEIVED_MESSAGE;
use crate::sdk::action::family::ActionVerb;
use crate::sdk::config::SecretText;
use crate::sdk::part::{Change, Part, PartStep, Purpose, Site, Stage, api_probe, hours, minutes, seconds};
use model::HumanDuration;

const LAST_WRITE: &str = "last-write";

/// Select whether a replica has just heard from its fenced source, and has applied all that the source had then. The
/// message was sent after the source's last client had gone, because the fence takes longer than 3 s from then on.
///
/// An idle PostgreSQL sends its position after half of `wal_receiver_timeout`, and MySQL a heartbeat after half of
/// `replica_net_timeout`, once it has no more events.
/// <https://www.postgresql.org/docs/current/protocol-replication.html>
/// <https://dev.mysql.com/doc/refman/8.4/en/performance-schema-replication-connection-status-table.html>
fn postgres_has_all() -> String {
    format!(
        "SELECT EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming' AND {HAS_RECEIVED_MESSAGE} \
         AND least(last_msg_send_time, last_msg_receipt_time) > clock_timestamp() - interval '3 s' \
         AND latest_end_lsn <= pg_last_wal_replay_lsn())::int"
    )
}

/// See [`postgres_has_all`].
const MYSQL_HAS_ALL: &str = "SELECT COUNT(*) FROM performance_schema.replication_connection_status \
    WHERE SERVICE_STATE = 'ON' AND LAST_HEARTBEAT_TIMESTAMP > NOW(6) - INTERVAL 3 SECOND AND @@GLOBAL.gtid_mode = 'ON' \
    AND GTID_SUBSET(RECEIVED_TRANSACTION_SET, @@GLOBAL.gtid_executed)";

/// An RDS DB instance in each region: the primary, and its read replicas.
///
/// A failover fences the primary if RDS answers there, and promotes the replica. A former primary that returns is
/// fenced, saved in a snapshot, renamed and kept. A new replica gets its identifier and endpoint (`rds.rejoin`).
///
/// RDS has no switchover for PostgreSQL, MySQL and MariaDB. A switchover fences, waits until the replica has the last
/// write, and promotes. Writes pause for several minutes. With a `url`, PostgreSQL and MySQL show the last write within
/// seconds, and PostgreSQL is fenced without a reboot; otherwise CloudWatch takes three to seven minutes.
///
/// The fence replaces the security groups by one without inbound rules, and reboots the instance. Each rejoin leaves a
/// snapshot and a retired instance, also after a switchover, and AWS bills both. RDS cannot count the writes that only
/// they have. If the former primary no longer exists, set `subnet_group` and `security_groups`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RdsPart {
    /// DB instance identifier.
    instance: String,
    /// Connection URL of the instance. With it, the loss is measured by SQL, and a write is tested after a promotion.
    /// Without it, the loss is read from CloudWatch, which cannot prove an `rpo` below three minutes. MySQL needs
    /// `gtid-mode = ON`.
    url: Option<SecretText>,
    /// Engine of the instance (default: by the scheme of a plain `url`, otherwise `postgres`).
    engine: Option<Engine>,
    /// PEM file of the certificate authorities for `url`.
    ca_file: Option<PathBuf>,
    /// Interval of the probe that asks the AWS API for the role and the lag (default: 10s).
    interval: Option<HumanDuration>,
    /// ID of a security group without inbound rules, for the fence (default: a group named `failoverd-fence`, which is
    /// created in the VPC of the instance).
    security_group: Option<String>,
    /// DB instance class of a new replica (default: that of the instance that it replaces).
    class: Option<String>,
    /// DB subnet group of a new replica (default: as for the instance that it replaces).
    subnet_group: Option<String>,
    /// VPC security groups of a new replica (default: as for the instance that it replaces).
    security_groups: Option<Vec<String>>,
    /// Whether a new replica is Multi-AZ (default: as for the instance that it replaces).
    multi_az: Option<bool>,
    /// KMS key of a new replica (default: as for the instance that it replaces).
    kms_key: Option<String>,
    /// Further tags of a new replica.
    tags: Option<BTreeMap<String, String>>,
    /// Whether to delete a former primary once it is saved and replaced, and nothing uses it (default: false). Without
    /// it, `failoverd iam` grants no deletion, not even for `failoverd reprotect --discard`.
    delete_retired: Option<bool>,
}

/// A database engine that failoverd can log in to.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "RdsEngine")]
enum Engine {
    /// PostgreSQL.
    Postgres,
    /// MySQL.
    Mysql,
    /// MariaDB.
    Mariadb,
}

impl RdsPart {
    /// True if `url` is that of MySQL or MariaDB, and not of PostgreSQL.
    fn is_mysql(&self) -> bool {
        match (self.engine, &self.url) {
            (Some(Engine::Mysql | Engine::Mariadb), _) => true,
            (None, Some(SecretText::Plain(url))) => url.starts_with("mysql:") || url.starts_with("mariadb:"),
            _ => false,
        }
    }

    /// Returns the step that asks a replica by SQL whether it has the last write. The fence shuts the daemon out of the
    /// source too, so their positions cannot be compared.
    fn ask_for_last_write(&self) -> Option<PartStep> {
        let url = self.url.as_ref()?;
        let query =
            |statement: &str| json!({ "url": url, "ca_file": self.ca_file, "statement": statement, "expect": "1" });
        let is_mariadb = matches!(self.engine, Some(Engine::Mariadb))
            || matches!(url, SecretText::Plain(url) if url.starts_with("mariadb:"));
        let step = match self.is_mysql() {
            // It does not record the time of a heartbeat.
            true if is_mariadb => return None,
            true => PartStep::of(LAST_WRITE, crate::mysql::Verb::Query, query(MYSQL_HAS_ALL)).estimate(seconds(60)),
            false => {
                PartStep::of(LAST_WRITE, crate::postgres::Verb::Sql, query(&postgres_has_all())).estimate(seconds(15))
            }
        };
        Some(step.timeout(minutes(2)).optional())
    }

    fn api_probe(site: &Site<'_, Self>) -> Value {
        api_probe("rds", &json!({ "region": site.region, "instance": site.settings.instance }), site.settings.interval)
    }
}

impl Part for RdsPart {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        let Self { url, ca_file, .. } = site.settings;
        let provider = if site.settings.is_mysql() { "mysql" } else { "postgres" };
        let by_sql = |url| json!({ provider: { "url": url, "ca_file": ca_file } });
        Some(url.as_ref().map_or_else(|| Self::api_probe(site), by_sql))
    }

    /// A fenced instance accepts no connections, but RDS still reports on it.
    fn return_probe(site: &Site<'_, Self>) -> Option<Value> {
        site.settings.url.is_some().then(|| Self::api_probe(site))
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        let Change { from, to, purpose, .. } = *change;
        let primary = format!("{}:{}", from.region, from.settings.instance);
        let wait = |name: &str, max_lag: Option<&str>| {
            let wait = json!({ "region": to.region, "instance": to.settings.instance, "replica_of": primary, "max_lag": max_lag });
            PartStep::of(name, Verb::WaitReplica, wait).timeout(minutes(15))
        };
        let last_write = || {
            // A datapoint is up to three minutes old. That of an idle PostgreSQL proves nothing for five minutes.
            let by_metric = |name| wait(name, None).estimate(minutes(if to.settings.is_mysql() { 3 } else { 7 }));
            let Some(by_sql) = to.settings.ask_for_last_write() else { return vec![by_metric(LAST_WRITE)] };
            let mut fallback = by_metric("last-metric");
            fallback.table["when"] = json!({ "step": change.step_name(LAST_WRITE), "ended": "failed" });
            vec![by_sql, fallback]
        };
        match stage {
            Stage::CatchUp if !to.settings.is_mysql() && to.settings.url.is_some() && from.settings.url.is_some() => {
                let pair =
                    json!({ "url": to.settings.url, "source": from.settings.url, "ca_file": to.settings.ca_file });
                vec![PartStep::of("catch-up", crate::postgres::Verb::CatchUp, pair).timeout(minutes(5))]
            }
            // The lag of an idle PostgreSQL source reaches five minutes.
            Stage::CatchUp => vec![wait("catch-up", Some("7m"))],
            Stage::Fence => {
                let mut fence = json!({
                    "region": from.region, "instance": from.settings.instance,
                    "security_group": from.settings.security_group, "if_primary": true,
                });
                // In a switchover the primary answers, and each second of the fence is one without writes.
                let login =
                    from.settings.url.as_ref().filter(|_| purpose == Purpose::Switchover && !from.settings.is_mysql());
                if let Some(url) = login {
                    (fence["url"], fence["ca_file"]) = (json!(url), json!(from.settings.ca_file));
                }
                let mut fence = PartStep::of("fence", Verb::Fence, fence);
                if login.is_some() {
                    fence = fence.estimate(seconds(40));
                }
                match purpose {
                    // The promotion waits no longer than this, so `check` counts all of it.
                    Purpose::Failover => vec![fence.estimate(seconds(40)).timeout(seconds(40))],
                    Purpose::Switchover => [vec![fence.timeout(minutes(15))], last_write()].concat(),
                    _ => vec![fence.timeout(minutes(15))],
                }
            }
            Stage::Promote => {
                // With three regions, the replica follows the former primary until it has been replaced.
                let others = change.sites.iter().filter(|site| ![from.region, to.region].contains(&site.region));
                let others = others.filter(|_| purpose != Purpose::Switchover);
                let former: String =
                    others.map(|site| format!(" or {}:{}", site.region, site.settings.instance)).collect();
                let promote = json!({
                    "region": to.region, "instance": to.settings.instance, "replica_of": format!("{FENCED_OR}{primary}{former}"),
                    "service": change.qualified_name(),
                });
                vec![PartStep::of("promote", Verb::PromoteReadReplica, promote).timeout(minutes(30))]
            }
            Stage::Verify if to.settings.is_mysql() => {
                verify_write(crate::mysql::Verb::VerifyWrite, to.settings.url.as_ref(), to.settings.ca_file.as_ref())
            }
            Stage::Verify => {
                verify_write(crate::postgres::Verb::VerifyWrite, to.settings.url.as_ref(), to.settings.ca_file.as_ref())
            }
            Stage::Rejoin => {
                let Self { instance, class, subnet_group, security_groups, multi_az, kms_key, tags, .. } =
                    from.settings;
                let rejoin = json!({
                    "region": from.region, "instance": instance,
                    "source_region": to.region, "source": to.settings.instance, "discard": { "param": "discard" },
                    "class": class, "subnet_group": subnet_group, "security_groups": security_groups,
                    "multi_az": multi_az, "kms_key": kms_key, "tags": tags,
                    "delete_retired": from.settings.delete_retired,
                });
                vec![PartStep::of("rejoin", Verb::Rejoin, rejoin).timeout(hours(24))]
            }
            _ => Vec::new(),
        }
    }
}

/// An Aurora global database with a cluster in each region.
///
/// Aurora itself tries to stop writes in a lost primary, takes a snapshot of it when it returns, and makes it a
/// secondary. failoverd waits for that and keeps the snapshot (`rds.rejoin_cluster`). A switchover is Aurora's own, and
/// loses nothing.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AuroraPart {
    /// Identifier of the global database.
    global_cluster: String,
    /// Identifier of the region's cluster.
    cluster: String,
    /// For PostgreSQL: connection URL of the cluster. With it, the loss is measured by SQL, and a write is tested after
    /// a promotion. Without it, the loss is read from CloudWatch, which cannot prove an `rpo` below three minutes.
    url: Option<SecretText>,
    /// PEM file of the certificate authorities for `url`.
    ca_file: Option<PathBuf>,
    /// Interval of the probe that asks the AWS API for the role and the lag (default: 10s).
    interval: Option<HumanDuration>,
}

impl AuroraPart {
    /// Returns the keys that name the cluster in a probe or an action.
    fn member(site: &Site<'_, Self>) -> Value {
        json!({ "region": site.region, "global_cluster": site.settings.global_cluster, "cluster": site.settings.cluster })
    }
}

impl Part for AuroraPart {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        let Self { url, ca_file, interval, .. } = site.settings;
        let by_api = || api_probe("rds", &Self::member(site), *interval);
        Some(url.as_ref().map_or_else(by_api, |url| json!({ "postgres": { "url": url, "ca_file": ca_file } })))
    }

    /// Only the API tells Aurora's own failover from the loss of the region.
    fn return_probe(site: &Site<'_, Self>) -> Option<Value> {
        site.settings.url.is_some().then(|| api_probe("rds", &Self::member(site), site.settings.interval))
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        match stage {
            Stage::Promote => {
                let mut promote = Self::member(change.to);
                promote["service"] = change.qualified_name().into();
                let verb = if change.purpose == Purpose::Switchover {
                    Verb::SwitchoverGlobalCluster
                } else {
                    promote["allow_data_loss"] = true.into();
                    Verb::FailoverGlobalCluster
                };
                vec![PartStep::of("promote", verb, promote).timeout(minutes(30))]
            }
            Stage::Verify => verify_write(
                crate::postgres::Verb::VerifyWrite,
                change.to.settings.url.as_ref(),
                change.to.settings.ca_file.as_ref(),
            ),
            Stage::Rejoin => {
                let mut rejoin = Self::member(change.from);
                rejoin["source_region"] = change.to.region.into();
                vec![PartStep::of("rejoin", Verb::RejoinCluster, rejoin).timeout(hours(24))]
            }
            _ => Vec::new(),
        }
    }
}

fn verify_write(verb: impl ActionVerb, url: Option<&SecretText>, ca_file: Option<&PathBuf>) -> Vec<PartStep> {
    let step = |url| PartStep::of("verify", verb, json!({ "url": url, "ca_file": ca_file }));
    url.map(step).into_iter().collect()
}
