//! The campaign that judges every database system: its active region is lost in turn, and then it is switched over.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::database::{Database, Fault};
use super::{Layout, Testbed};

/// The round trip between the daemon and the regions during the switchovers.
const DISTANCE: Duration = Duration::from_millis(80);

/// Loses the active region once for each of `faults`, then switches over `switchovers` times, and after those once
/// more because only the application fails. Each round goes in the other direction than the one before it.
pub async fn run(binary: &str, database: Box<dyn Database>, faults: &[Fault], switchovers: usize) -> Result<()> {
    let extra =
        |layout: &Layout| if faults.contains(&Fault::EarlyReturn) { layout.gate.clone() } else { String::new() };
    let mut testbed = Testbed::start_with(binary, database, Vec::new(), extra).await?;
    for (number, &fault) in (1..).zip(faults) {
        let round =
            testbed.lose_active_region(fault, drop).await.with_context(|| format!("loss {number}, {fault:?}"))?;
        println!("loss {number}, {fault:?}: {round:.1?}");
        ensure!((round.isolated > 0) == (fault == Fault::Partition), "clients inside a partition strand writes");
    }
    if switchovers > 0 {
        testbed.set_distance(DISTANCE).await?;
    }
    for number in 1..=switchovers {
        let pause = testbed.switch_over().await.with_context(|| format!("switchover {number}"))?;
        println!("switchover {number}: nothing lost, writes paused for {pause:.2?}");
    }
    if switchovers > 0 {
        let pause = testbed.fail_application().await.context("failure of the application")?;
        println!("failure of the application: nothing lost, writes paused for {pause:.2?}");
    }
    Ok(())
}

/// Returns the first `count` of all faults in a cycle. Within ten, each region meets each fault.
pub fn faults(count: usize) -> Vec<Fault> {
    Fault::ALL.into_iter().cycle().take(count).collect()
}
