//! The campaign on MySQL and MariaDB.

use anyhow::Result;

use super::BINARY;
use fleet::servers::mysql::Product;
use fleet::two_way::campaign::{self, faults};
use fleet::two_way::database::Fault;
use fleet::two_way::mysql::MysqlPair;

async fn run(product: Product, faults: &[Fault], switchovers: usize) -> Result<()> {
    campaign::run(BINARY, Box::new(MysqlPair::start(product).await?), faults, switchovers).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_is_lost_behind_a_silent_link_and_switched_back() -> Result<()> {
    run(Product::Mysql84, &[Fault::SilentLink], 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mariadb_is_lost_behind_a_silent_link_and_switched_back() -> Result<()> {
    run(Product::Mariadb, &[Fault::SilentLink], 1).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make faults"]
async fn mysql_9_meets_every_fault_in_both_regions() -> Result<()> {
    run(Product::Mysql9, &faults(10), 2).await
}
