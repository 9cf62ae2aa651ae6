//! Direct access to the AWS mock, for test setup and assertions. Uses plain HTTP or the AWS CLI, never the SDK that
//! failoverd uses, so that a bug cannot mask itself.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::aws::moto::Moto;
use crate::child::{command, run};
use crate::{START_TIMEOUT, eventually, http_client, venv_bin};

/// Identifies this module's calls in the call log.
pub const USER_AGENT: &str = "failoverd-fleet";

/// A DB instance as reported by DescribeDBInstances.
#[derive(Clone, Debug, PartialEq)]
pub struct DbInstance {
    /// `available`, `modifying`, ...
    pub status: String,
    /// The source instance, if this is a read replica.
    pub source: Option<String>,
    /// Its read replicas.
    pub replicas: Vec<String>,
}

impl Moto {
    /// Calls an action of a query service (RDS, SNS); returns the XML, or an error with the
    /// service's code and message.
    pub async fn query(&self, service: &str, region: &str, action: &str, params: &[(&str, &str)]) -> Result<String> {
        let version = match service {
            "rds" => "2014-10-31",
            "sns" => "2010-03-31",
            "elasticache" => "2015-02-02",
            "iam" => "2010-05-08",
            "autoscaling" => "2011-01-01",
            "elasticloadbalancing" => "2015-12-01",
            "ec2" => "2016-11-15",
            _ => "2011-06-15",
        };
        let mut form = url::form_urlencoded::Serializer::new(String::new());
        form.append_pair("Action", action).append_pair("Version", version).extend_pairs(params);
        let request = http_client()
            .post(self.endpoint())
            .header("content-type", "application/x-www-form-urlencoded")
            .body(form.finish());
        send(request, service, region).await.with_context(|| format!("{service} {action}"))
    }

    /// Calls an action of a JSON service (SQS, Secrets Manager, ECS).
    pub async fn json(&self, service: &str, region: &str, target: &str, body: Value) -> Result<Value> {
        let request = http_client()
            .post(self.endpoint())
            .header("content-type", "application/x-amz-json-1.0")
            .header("x-amz-target", target)
            .body(body.to_string());
        let text = send(request, service, region).await.with_context(|| target.to_owned())?;
        Ok(serde_json::from_str(&text)?)
    }

    /// Runs the AWS CLI, e.g. `["rds", "describe-db-instances"]`, and returns its JSON (null if it printed nothing).
    /// Takes about a second, so use it for independent checks, not for setup.
    pub async fn cli(&self, region: &str, args: &[&str]) -> Result<Value> {
        let mut aws = command(venv_bin("aws")?);
        aws.envs(self.env())
            .env("AWS_MAX_ATTEMPTS", "1")
            .env("AWS_PAGER", "")
            // Also passed as a flag: for RDS in us-east-1, the CLI ignores the endpoint in the environment.
            .args(["--endpoint-url", &self.endpoint(), "--region", region, "--output", "json"])
            .args(args);
        let out = run(aws, Duration::from_secs(30)).await?;
        if out.trim().is_empty() {
            return Ok(Value::Null);
        }
        Ok(serde_json::from_str(&out)?)
    }

    /// Creates a PostgreSQL DB instance with backups enabled.
    pub async fn create_db(&self, region: &str, id: &str) -> Result<()> {
        let params = [
            ("DBInstanceIdentifier", id),
            ("DBInstanceClass", "db.t3.medium"),
            ("Engine", "postgres"),
            ("AllocatedStorage", "20"),
            ("BackupRetentionPeriod", "1"),
            ("MasterUsername", "postgres"),
            ("MasterUserPassword", "rds-s3cret-password"),
        ];
        self.query("rds", region, "CreateDBInstance", &params).await.map(drop)
    }

    /// Creates a DB subnet group with a subnet of the default VPC.
    pub async fn create_subnet_group(&self, region: &str, name: &str) -> Result<()> {
        let subnets = xml_values(&self.query("ec2", region, "DescribeSubnets", &[]).await?, "subnetId");
        let subnet = subnets.first().context("the default VPC has subnets")?.as_str();
        let params =
            [("DBSubnetGroupName", name), ("DBSubnetGroupDescription", name), ("SubnetIds.SubnetIdentifier.1", subnet)];
        self.query("rds", region, "CreateDBSubnetGroup", &params).await.map(drop)
    }

    /// Creates a read replica, in the source's region or another one.
    pub async fn create_replica(&self, region: &str, id: &str, source_region: &str, source: &str) -> Result<()> {
        let arn = db_arn(source_region, source);
        let source = if region == source_region { source } else { &arn };
        let params = [("DBInstanceIdentifier", id), ("SourceDBInstanceIdentifier", source)];
        self.query("rds", region, "CreateDBInstanceReadReplica", &params).await.map(drop)
    }

    /// Creates an instance in us-east-1 and its read replica in us-west-2.
    pub async fn create_db_with_replica(&self, id: &str, replica: &str) -> Result<()> {
        self.create_db("us-east-1", id).await?;
        self.create_replica("us-west-2", replica, "us-east-1", id).await
    }

    /// Returns the current state of a DB instance.
    pub async fn describe_db(&self, region: &str, id: &str) -> Result<DbInstance> {
        let params = [("DBInstanceIdentifier", id)];
        let xml = self.query("rds", region, "DescribeDBInstances", &params).await?;
        let first_value = |tag: &str| xml_values(&xml, tag).into_iter().next();
        Ok(DbInstance {
            status: first_value("DBInstanceStatus").context("an instance has a status")?,
            source: first_value("ReadReplicaSourceDBInstanceIdentifier"),
            replicas: xml_values(&xml, "ReadReplicaDBInstanceIdentifier"),
        })
    }

    /// Waits until a DB instance has this status.
    pub async fn wait_for_db_status(&self, region: &str, id: &str, status: &str) -> Result<DbInstance> {
        let description = format!("{region}/{id} to be {status}");
        eventually(Duration::from_secs(30), &description, async || {
            let db = self.describe_db(region, id).await?;
            ensure!(db.status == status, "it is {}", db.status);
            Ok(db)
        })
        .await
    }

    /// Calls Route 53.
    pub async fn route53(&self, method: &str, path: &str, body: &str) -> Result<String> {
        let url = format!("{}/2013-04-01/{path}", self.endpoint());
        let request =
            http_client().request(method.parse()?, url).header("content-type", "text/xml").body(body.to_owned());
        send(request, "route53", "us-east-1").await.with_context(|| format!("route53 {method} {path}"))
    }

    /// Creates a public hosted zone and returns its id without the prefix.
    pub async fn create_zone(&self, name: &str) -> Result<String> {
        let body = format!(
            "<CreateHostedZoneRequest xmlns=\"{ROUTE53_XMLNS}\"><Name>{name}</Name>\
             <CallerReference>{name}</CallerReference></CreateHostedZoneRequest>"
        );
        let xml = self.route53("POST", "hostedzone", &body).await?;
        let id = xml_values(&xml, "Id").into_iter().next().context("a zone id")?;
        Ok(id.trim_start_matches("/hostedzone/").to_owned())
    }

    /// Creates a health check that is healthy without asking anybody, and returns its id.
    pub async fn create_health_check(&self, reference: &str) -> Result<String> {
        let body = format!(
            "<CreateHealthCheckRequest xmlns=\"{ROUTE53_XMLNS}\"><CallerReference>{reference}</CallerReference>\
             <HealthCheckConfig><Type>CALCULATED</Type><HealthThreshold>0</HealthThreshold></HealthCheckConfig>\
             </CreateHealthCheckRequest>"
        );
        let xml = self.route53("POST", "healthcheck", &body).await?;
        xml_values(&xml, "Id").into_iter().next().context("a health check id")
    }

    /// Sends a change batch: pairs of action and record set (the inside of `ResourceRecordSet`).
    /// Returns the change's id.
    pub async fn change_records(&self, zone: &str, changes: &[(&str, &str)]) -> Result<String> {
        let changes: String = changes
            .iter()
            .map(|(action, record)| {
                format!("<Change><Action>{action}</Action><ResourceRecordSet>{record}</ResourceRecordSet></Change>")
            })
            .collect();
        let body = format!(
            "<ChangeResourceRecordSetsRequest xmlns=\"{ROUTE53_XMLNS}\"><ChangeBatch><Changes>{changes}</Changes>\
             </ChangeBatch></ChangeResourceRecordSetsRequest>"
        );
        let path = format!("hostedzone/{zone}/rrset");
        let xml = self.route53("POST", &path, &body).await?;
        let id = xml_values(&xml, "Id").into_iter().next().context("a change id")?;
        Ok(id.trim_start_matches("/change/").to_owned())
    }

    /// Creates or replaces an alias A record.
    pub async fn upsert_alias(&self, zone: &str, name: &str, target: &str, target_zone: &str) -> Result<String> {
        let record = alias_xml(name, target, target_zone);
        self.change_records(zone, &[("UPSERT", &record)]).await
    }

    /// Returns the status of a change: `PENDING` or `INSYNC`.
    pub async fn change_status(&self, change: &str) -> Result<String> {
        let xml = self.route53("GET", &format!("change/{change}"), "").await?;
        let status = xml_values(&xml, "Status").into_iter().next();
        status.context("a change has a status")
    }

    /// Returns the stored record set with this fully qualified name (without the trailing dot).
    pub async fn record(&self, zone: &str, name: &str, kind: &str) -> Result<Option<Value>> {
        let state = self.state().await?;
        let records = state["route53"][zone]["records"].as_array().with_context(|| format!("no zone {zone}"))?;
        let name = format!("{name}.");
        let record = records.iter().find(|r| r["Name"] == name && r["Type"] == kind);
        Ok(record.cloned())
    }

    /// Creates an SNS topic and a queue that is subscribed to it.
    pub async fn create_inbox(&self, region: &str, topic: &str) -> Result<Inbox<'_>> {
        let xml = self.query("sns", region, "CreateTopic", &[("Name", topic)]).await?;
        let arn = xml_values(&xml, "TopicArn").into_iter().next();
        let topic_arn = arn.context("a topic has an ARN")?;
        let queue = json!({ "QueueName": topic });
        let created = self.json("sqs", region, "AmazonSQS.CreateQueue", queue).await?;
        let queue_url = created["QueueUrl"].as_str().context("a queue has a URL")?;
        let params = [
            ("TopicArn", topic_arn.as_str()),
            ("Protocol", "sqs"),
            ("Endpoint", &format!("arn:aws:sqs:{region}:123456789012:{topic}")),
        ];
        self.query("sns", region, "Subscribe", &params).await?;
        Ok(Inbox { moto: self, region: region.to_owned(), queue_url: queue_url.to_owned(), topic_arn })
    }
}

/// An SNS topic with a subscribed SQS queue.
pub struct Inbox<'a> {
    moto: &'a Moto,
    region: String,
    queue_url: String,
    /// The topic to publish to.
    pub topic_arn: String,
}

impl Inbox<'_> {
    /// Drains the queue and returns the messages in their SNS envelopes: `Subject`, `Message`, `MessageAttributes`, ...
    pub async fn drain(&self) -> Result<Vec<Value>> {
        let mut messages = Vec::new();
        loop {
            let request = json!({ "QueueUrl": self.queue_url, "MaxNumberOfMessages": 10, "WaitTimeSeconds": 0 });
            let batch = self.sqs("ReceiveMessage", request).await?;
            let Some(batch) = batch["Messages"].as_array().filter(|b| !b.is_empty()) else {
                return Ok(messages);
            };
            for message in batch {
                let body = message["Body"].as_str().context("a body")?;
                messages.push(serde_json::from_str(body)?);
                let delete_request = json!({ "QueueUrl": self.queue_url, "ReceiptHandle": message["ReceiptHandle"] });
                self.sqs("DeleteMessage", delete_request).await?;
            }
        }
    }

    async fn sqs(&self, action: &str, body: Value) -> Result<Value> {
        let target = format!("AmazonSQS.{action}");
        self.moto.json("sqs", &self.region, &target, body).await
    }

    /// Waits for a message whose subject or text contains `needle`. Earlier messages are discarded.
    pub async fn wait_for(&self, timeout: Duration, needle: &str) -> Result<Value> {
        let mut received = Vec::new();
        eventually(timeout, &format!("a message with {needle:?}"), async || {
            received.extend(self.drain().await?);
            let is_match = |m: &&Value| m.to_string().contains(needle);
            let message = received.iter().find(is_match).cloned();
            message.with_context(|| format!("so far: {received:?}"))
        })
        .await
    }
}

const ROUTE53_XMLNS: &str = "https://route53.amazonaws.com/doc/2013-04-01/";

/// Returns the ARN of a DB instance.
pub fn db_arn(region: &str, id: &str) -> String {
    format!("arn:aws:rds:{region}:123456789012:db:{id}")
}

/// Returns the inner XML of an alias A record set.
pub fn alias_xml(name: &str, target: &str, target_zone: &str) -> String {
    format!(
        "<Name>{name}</Name><Type>A</Type><AliasTarget><HostedZoneId>{target_zone}</HostedZoneId>\
         <DNSName>{target}</DNSName><EvaluateTargetHealth>false</EvaluateTargetHealth></AliasTarget>"
    )
}

/// Returns the inner XML of a record set with one value.
pub fn record_xml(name: &str, kind: &str, ttl: u32, value: &str) -> String {
    format!(
        "<Name>{name}</Name><Type>{kind}</Type><TTL>{ttl}</TTL><ResourceRecords><ResourceRecord>\
         <Value>{value}</Value></ResourceRecord></ResourceRecords>"
    )
}

/// Sends the request with a dummy signature. moto takes the service and region from the signature, but does not verify
/// it.
async fn send(request: reqwest::RequestBuilder, service: &str, region: &str) -> Result<String> {
    let response = request
        .header(
            "authorization",
            format!(
                "AWS4-HMAC-SHA256 Credential=testing/20260101/{region}/{service}/aws4_request, \
                 SignedHeaders=host, Signature=0"
            ),
        )
        .header("user-agent", USER_AGENT)
        // The mock executes one call at a time, and shares its cores with other tests.
        .timeout(START_TIMEOUT)
        .send()
        .await?;
    let status = response.status();
    let text = response.text().await?;
    ensure!(status.is_success(), "{status}: {text}");
    Ok(text)
}

/// Returns the text of every element with this name. Sufficient for the flat XML that AWS returns.
fn xml_values(xml: &str, name: &str) -> Vec<String> {
    let (open, close) = (format!("<{name}>"), format!("</{name}>"));
    xml.split(&open).skip(1).filter_map(|rest| rest.split_once(&close)).map(|(text, _)| text.to_owned()).collect()
}
