//! Checks that a region's quotas leave room for a new replica, beside the retired instance that it replaces.
//! <https://docs.aws.amazon.com/AmazonRDS/latest/APIReference/API_DescribeAccountAttributes.html>
//! <https://docs.aws.amazon.com/AmazonRDS/latest/UserGuide/CHAP_Limits.html>

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use aws_sdk_rds::Client;
use aws_sdk_rds::types::{AccountQuota, DbInstance};

use crate::aws;
use crate::sdk::clients::{Clients, Failure, LimitedApi};
use crate::sdk::readiness::{NOT_PROVED, acceptable_finding};
use crate::sdk::sync::lock;
use model::{Aspect, Finding};

/// The name under which `readiness.accepts` accepts a quota that is too low.
const ACCEPT_AS: &str = "rds-quotas";

/// Why an instance counts against the quotas before it exists.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Reason {
    /// Readiness has checked its rejoin. The loss of the region would replace all of these at once.
    Declared,
    /// Its predecessor is being renamed.
    Reserved,
}

impl Reason {
    /// Returns the time after which an instance no longer counts: its service may be gone, or its run aborted.
    fn lasts(self) -> Duration {
        match self {
            Self::Declared => Duration::from_hours(1),
            Self::Reserved => Duration::from_mins(15),
        }
    }
}

/// An instance that does not exist yet.
struct Expected {
    gib: i64,
    since: Instant,
}

/// The expected instances by name, for each account and region.
#[derive(Default)]
struct Expectations(Mutex<HashMap<(String, Reason), HashMap<String, Expected>>>);

/// What some rejoins add to a region.
#[derive(Clone, Copy, Debug)]
struct Demand {
    instances: i64,
    gib: i64,
    snapshots: i64,
}

/// The successor of an instance, for which room is needed.
pub(super) struct Successor<'a> {
    pub(super) clients: &'a Clients,
    pub(super) region: &'a str,
    pub(super) name: &'a str,
}

impl Successor<'_> {
    async fn fetch_quotas(&self, deadline: Instant) -> Result<Vec<AccountQuota>, Failure> {
        let request = self.clients.aws(self.region, deadline).await?.api(Client::new).describe_account_attributes();
        let (api, operation) = (LimitedApi::aws("rds", self.region), "rds DescribeAccountAttributes");
        let reply = aws::read_shared(self.clients, api, operation, "", deadline, || request.send()).await?;
        Ok(reply.account_quotas.unwrap_or_default())
    }

    fn with_expected<T>(&self, reason: Reason, change: impl FnOnce(&mut HashMap<String, Expected>) -> T) -> T {
        let place = format!("{:?} {}", self.clients.role(), self.region);
        let expectations = self.clients.cache::<Expectations>();
        let mut all = lock(&expectations.0);
        let expected = all.entry((place, reason)).or_default();
        expected.retain(|_, own| own.since.elapsed() < reason.lasts());
        change(expected)
    }

    /// Counts this successor of `former` among the expected ones, and returns what they all need.
    fn expect(&self, reason: Reason, former: &DbInstance) -> Demand {
        let own = Expected { gib: former.allocated_storage().unwrap_or(0).into(), since: Instant::now() };
        self.with_expected(reason, |expected| {
            expected.insert(self.name.to_owned(), own);
            let instances = i64::try_from(expected.len()).unwrap_or(i64::MAX);
            Demand { instances, gib: expected.values().map(|own| own.gib).sum(), snapshots: instances }
        })
    }

    /// Checks the room for the successors of all declared instances of the region.
    pub(super) async fn check_readiness(&self, former: &DbInstance, deadline: Instant) -> Finding {
        let subject = format!("quotas of RDS in {}", self.region);
        // The others ask while this one waits for the answer.
        self.expect(Reason::Declared, former);
        match self.fetch_quotas(deadline).await {
            Ok(quotas) => match shortage(&quotas, self.expect(Reason::Declared, former)) {
                Some(problem) => acceptable_finding(subject, Aspect::Permitted, ACCEPT_AS, problem),
                None => Finding::ready(subject, Aspect::Permitted),
            },
            Err(failure) => Finding::ready(subject, Aspect::Permitted)
                .with_measurement(NOT_PROVED, format!("{failure}; `failoverd iam` prints a policy that allows it")),
        }
    }

    /// Fails unless there is room, so that `former` keeps its name if it could have no successor. Rejoins that run side
    /// by side must not all count on the same room, so it stays reserved until [`Self::release`].
    pub(super) async fn reserve(&self, former: &DbInstance, deadline: Instant) -> Result<(), Failure> {
        let quotas = match self.fetch_quotas(deadline).await {
            Ok(quotas) => quotas,
            Err(failure) if failure.is_throttled() => return Err(failure),
            // The policy of an earlier release lacks the permission. RDS still has the last word.
            Err(_) => return Ok(()),
        };
        // RDS itself refuses a snapshot too many, before anything has changed.
        let demand = Demand { snapshots: 0, ..self.expect(Reason::Reserved, former) };
        let Some(problem) = shortage(&quotas, demand) else { return Ok(()) };
        self.release();
        Err(Failure::refused(format!("{} in {} is left as it is, because {problem}", self.name, self.region)))
    }

    pub(super) fn release(&self) {
        self.with_expected(Reason::Reserved, |expected| expected.remove(self.name));
    }
}

/// Describes the first quota that leaves too little room.
fn shortage(quotas: &[AccountQuota], demand: Demand) -> Option<String> {
    let needs = [
        ("DBInstances", "DB instances", demand.instances),
        ("AllocatedStorage", "GiB of storage", demand.gib),
        ("ManualSnapshots", "manual snapshots", demand.snapshots),
    ];
    needs.into_iter().find_map(|(name, unit, needed)| {
        let quota = quotas.iter().find(|quota| quota.account_quota_name() == Some(name))?;
        let (used, max) = (quota.used()?, quota.max()?);
        (needed > 0 && used.saturating_add(needed) > max).then(|| {
            format!(
                "the quota allows {max} {unit}, {used} are used, and new replicas need {needed} more: raise it in \
                 Service Quotas, or delete what earlier moves have left"
            )
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_declared_instances_of_a_region_need_room() {
        let clients = Clients::new(&Default::default());
        let former = DbInstance::builder().allocated_storage(100).build();
        let expect = |region, name| Successor { clients: &clients, region, name }.expect(Reason::Declared, &former);
        let quota =
            |name: &str, used, max| [AccountQuota::builder().account_quota_name(name).used(used).max(max).build()];
        expect("west", "cart");
        expect("east", "shop");
        assert_eq!(shortage(&quota("DBInstances", 39, 40), expect("east", "shop")), None);
        let both = expect("east", "cart");
        assert!(shortage(&quota("DBInstances", 39, 40), both).unwrap().contains("need 2 more"));
        assert!(shortage(&quota("AllocatedStorage", 801, 1000), both).unwrap().contains("need 200 more"));
        assert_eq!(shortage(&quota("ManualSnapshots", 98, 100), both), None);
    }
}
