//! Describes the instances, clusters and global databases of a region for all who ask.
//!
//! A list needs the permission on all resources of its kind. With a policy that names each, they are read one by one.
//! <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_DescribeDBInstances.html>

use std::sync::Arc;
use std::time::Instant;

use aws_sdk_rds::Client;
use aws_sdk_rds::types::{DbCluster, DbInstance, Filter, GlobalCluster};

use crate::aws;
use crate::sdk::clients::reader::{Answers, Batch, Batching};
use crate::sdk::clients::{Clients, Failure, FailureKind, LimitedApi};

/// The number of resources from which they are listed.
#[doc(hidden)]
pub const LISTED_FROM: usize = 8;
/// The most resources that one page has.
pub(crate) const PAGE_SIZE: usize = 100;

type Page<R> = Result<(Option<Vec<R>>, Option<String>), Failure>;

/// A kind of resource that RDS describes.
pub(super) trait Resource: Clone + Send + Sync + 'static {
    const OPERATION: &'static str;

    /// Returns its identifier and its ARN.
    fn names(&self) -> [Option<&str>; 2];

    fn fetch_page(client: &Client, batch: &Batch, marker: Option<String>) -> impl Future<Output = Page<Self>> + Send;
}

/// Fetches a resource by identifier or ARN. Fails with [`FailureKind::Missing`] if it does not exist.
pub(super) async fn fetch<R: Resource>(
    clients: &Clients,
    region: &str,
    name: &str,
    deadline: Instant,
) -> Result<Arc<R>, Failure> {
    let client = clients.aws(region, deadline).await?.api(Client::new);
    let batching = Batching::IfAllowed { from: LISTED_FROM };
    let reader = clients.reader(LimitedApi::aws("rds", region), R::OPERATION, "", batching);
    // RDS stores identifiers in lower case.
    reader.get(&name.to_ascii_lowercase(), deadline, client, fetch_batch::<R>).await
}

async fn fetch_batch<R: Resource>(client: Client, batch: Batch) -> Result<Answers<Arc<R>>, Failure> {
    let mut answers = Answers::new();
    for resource in batch.all_pages(|marker| R::fetch_page(&client, &batch, marker)).await? {
        let resource = Arc::new(resource);
        for name in resource.names().into_iter().flatten() {
            answers.insert(name.to_ascii_lowercase(), Ok(Arc::clone(&resource)));
        }
    }
    // RDS answers with an error for a single name that it does not know, and leaves it out of a list.
    if batch.only().is_none() {
        for name in batch.first(PAGE_SIZE) {
            let missing = || Err(Failure::new(FailureKind::Missing, format!("{}: {name} not found", R::OPERATION)));
            answers.entry(name.clone()).or_insert_with(missing);
        }
    }
    Ok(answers)
}

fn filter(name: &str, batch: &Batch) -> Filter {
    Filter::builder().name(name).set_values(Some(batch.first(PAGE_SIZE).to_vec())).build()
}

impl Resource for DbInstance {
    const OPERATION: &'static str = "rds DescribeDBInstances";

    fn names(&self) -> [Option<&str>; 2] {
        [self.db_instance_identifier(), self.db_instance_arn()]
    }

    async fn fetch_page(client: &Client, batch: &Batch, marker: Option<String>) -> Page<Self> {
        let request = match batch.only() {
            Some(name) => client.describe_db_instances().db_instance_identifier(name),
            None => client.describe_db_instances().filters(filter("db-instance-id", batch)),
        };
        let page = aws::read(Self::OPERATION, batch.deadline, request.set_marker(marker).send()).await?;
        Ok((page.db_instances, page.marker))
    }
}

impl Resource for DbCluster {
    const OPERATION: &'static str = "rds DescribeDBClusters";

    fn names(&self) -> [Option<&str>; 2] {
        [self.db_cluster_identifier(), self.db_cluster_arn()]
    }

    async fn fetch_page(client: &Client, batch: &Batch, marker: Option<String>) -> Page<Self> {
        let request = match batch.only() {
            Some(name) => client.describe_db_clusters().db_cluster_identifier(name),
            None => client.describe_db_clusters().filters(filter("db-cluster-id", batch)),
        };
        let page = aws::read(Self::OPERATION, batch.deadline, request.set_marker(marker).send()).await?;
        Ok((page.db_clusters, page.marker))
    }
}

impl Resource for GlobalCluster {
    const OPERATION: &'static str = "rds DescribeGlobalClusters";

    fn names(&self) -> [Option<&str>; 2] {
        [self.global_cluster_identifier(), self.global_cluster_arn()]
    }

    async fn fetch_page(client: &Client, batch: &Batch, marker: Option<String>) -> Page<Self> {
        let request = match batch.only() {
            Some(name) => client.describe_global_clusters().global_cluster_identifier(name),
            None => client.describe_global_clusters(),
        };
        let page = aws::read(Self::OPERATION, batch.deadline, request.set_marker(marker).send()).await?;
        Ok((page.global_clusters, page.marker))
    }
}
