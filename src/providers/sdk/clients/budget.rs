//! The rate limits of APIs, kept apart as their vendors count them.
//!
//! AWS counts by account, service and region. Route 53 and IAM have one endpoint for all regions.
//! <https://repost.aws/knowledge-center/autoscaling-api-calls-throttled>
//! <https://docs.aws.amazon.com/Route53/latest/DeveloperGuide/throttling-api-requests.html>

use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use governor::Quota;

use super::demand::{Demand, Priority};
use super::rate_limiter::PriorityLimiter;
use crate::sdk::config::{KubernetesCluster, Limits};
use crate::sdk::failure::Failure;

/// The code of a call that was not made, because failoverd's own limit had no room.
pub(crate) const OWN_LIMIT: &str = "ThrottledByFailoverd";
/// The scheduled probes of all members together get one call in this many. That leaves readiness the rest of a fifth.
#[doc(hidden)]
pub const PROBE_SHARE: u32 = 6;
/// The default interval of a cloud API's probes. Their share can be saved up for this long.
#[doc(hidden)]
pub const ROUTINE_INTERVAL: Duration = Duration::from_secs(10);
/// Cloudflare blocks all of a user's calls for five minutes once there were more than 1,200 within that time. This stays
/// a little below.
/// <https://developers.cloudflare.com/fundamentals/api/reference/limits/>
const CLOUDFLARE_CALLS: u32 = 1160;
const CLOUDFLARE_WINDOW: Duration = Duration::from_mins(5);

/// An API that counts its calls by itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[doc(hidden)]
pub struct LimitedApi {
    service: String,
    /// Its region or cluster; empty if there is only one.
    place: String,
}

#[doc(hidden)]
impl LimitedApi {
    /// Names a service of AWS as IAM does, and the region that is called.
    pub fn aws(service: &str, region: &str) -> Self {
        let place = if matches!(service, "route53" | "iam") { "" } else { region };
        Self { service: service.to_owned(), place: place.to_owned() }
    }

    pub(crate) fn global(service: &str) -> Self {
        Self { service: service.to_owned(), place: String::new() }
    }

    pub(crate) fn kubernetes(cluster: &KubernetesCluster) -> Self {
        Self { service: "kubernetes".to_owned(), place: format!("{cluster:?}") }
    }

    /// Returns the name of the service, such as `rds`.
    pub fn service(&self) -> &str {
        &self.service
    }

    /// Returns the calls a second that it may get. Zero would block every call, and counts as 1.
    pub fn rate(&self, limits: &Limits) -> u32 {
        let rate = match self.service() {
            "rds" => limits.rds.unwrap_or(10),
            "route53" => limits.route53.unwrap_or(4),
            "sns" => limits.sns.unwrap_or(10),
            "kubernetes" => limits.kubernetes.unwrap_or(20),
            "cloudflare" => 2,
            _ => limits.aws.unwrap_or(10),
        };
        rate.max(1)
    }

    /// Returns the time in which runs make so many calls, beside the reads that they share with the probes.
    pub fn time_for(&self, calls: u32, limits: &Limits) -> Duration {
        call_period(self.rate(limits)) * calls * PROBE_SHARE / (PROBE_SHARE - 1)
    }
}

/// The calls that this process may make to one API in one account.
pub(crate) struct Budget {
    service: String,
    rate: u32,
    calls: PriorityLimiter,
    probe_share: PriorityLimiter,
    /// For the other calls that every member makes. `None` for a daemon that is alone.
    member_share: Option<PriorityLimiter>,
}

impl Budget {
    /// Only the leader has runs, so those get the whole rate. For all other calls, each of the `members` gets a part.
    pub(super) fn new(api: &LimitedApi, limits: &Limits, members: u32) -> Self {
        let rate = api.rate(limits);
        let period = call_period(rate);
        let probe_period = period * PROBE_SHARE * members.max(1);
        Self {
            service: api.service.clone(),
            rate,
            calls: limiter(
                period,
                if api.service() == "cloudflare" { cloudflare_burst(period, members) } else { rate },
            ),
            probe_share: limiter(probe_period, ROUTINE_INTERVAL.div_duration_f64(probe_period).ceil() as u32),
            member_share: (members > 1).then(|| limiter(probe_period / (PROBE_SHARE - 1), rate / members)),
        }
    }

    /// Returns a budget in which the share of probes has one call for a whole test.
    #[cfg(test)]
    pub(super) fn with_small_probe_share(self) -> Self {
        Self { probe_share: limiter(Duration::from_hours(1), 1), ..self }
    }

    /// Waits until the limit allows this task one call. Fails if `deadline` passes first.
    pub(crate) async fn wait(&self, deadline: Instant) -> Result<(), Failure> {
        self.wait_as(Demand::current().priority(), deadline).await
    }

    pub(super) async fn wait_as(&self, priority: Priority, deadline: Instant) -> Result<(), Failure> {
        // Without this check an expired request would still be started, and its outcome would be unknown.
        if Instant::now() >= deadline {
            return Err(Failure::retryable(format!("{} not called: no time is left", self.service)));
        }
        let slot = self.acquire(priority, priority.is_for_probe());
        tokio::time::timeout_at(deadline.into(), slot).await.map(drop).map_err(|_| self.no_room())
    }

    /// Waits for one call, and returns the priority that has got it. If it `serves_probe`, it may use their share.
    pub(super) async fn acquire(&self, priority: Priority, serves_probe: bool) -> Priority {
        let free_slot = async {
            if let (Some(share), Priority::Probe | Priority::Background) = (&self.member_share, priority) {
                share.acquire(priority).await;
            }
            self.calls.acquire(priority).await;
        };
        tokio::select! {
            biased;
            () = free_slot, if priority != Priority::Renewal => return priority,
            () = self.probe_share.acquire(priority), if serves_probe || priority == Priority::Renewal => {}
        }
        self.calls.acquire(Priority::Reserved).await;
        Priority::Reserved
    }

    /// True if calls are queued for more than a second.
    pub(super) fn is_backed_up(&self) -> bool {
        self.calls.waiting() > self.rate as usize
    }

    /// Returns the time between two calls at the full rate.
    pub(super) fn period(&self) -> Duration {
        Duration::from_secs(1) / self.rate
    }

    pub(super) fn no_room(&self) -> Failure {
        let Self { rate, service, .. } = self;
        let reason = format!("not called: the limit of {rate} calls a second for {service} left no room in time");
        Failure::retryable(reason).with_code(Some(OWN_LIMIT))
    }
}

/// Stays slightly under the limit: requests can arrive closer together than they were sent, and a throttled one wastes
/// a slot.
fn call_period(rate: u32) -> Duration {
    (Duration::from_millis(1040) / rate).max(Duration::from_micros(1))
}

/// Returns the calls that a failover may make at once: what the window has left beside this member's steady rate, and
/// the parts of the other members.
fn cloudflare_burst(period: Duration, members: u32) -> u32 {
    let (steady, members) = (CLOUDFLARE_WINDOW.div_duration_f64(period).ceil() as u32, members.max(1));
    CLOUDFLARE_CALLS.saturating_sub(steady + steady * (members - 1) / members)
}

fn limiter(period: Duration, burst: u32) -> PriorityLimiter {
    let burst = NonZeroU32::new(burst).unwrap_or(NonZeroU32::MIN);
    PriorityLimiter::new(Quota::with_period(period).unwrap_or(Quota::per_second(burst)).allow_burst(burst))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use model::Urgency;

    #[tokio::test]
    async fn all_members_together_stay_within_cloudflares_limit() {
        for members in [1, 2, 3, 5] {
            let budget = || Budget::new(&LimitedApi::global("cloudflare"), &Limits::default(), members);
            let at_once = |budget: Budget, priority| {
                (0..2000).take_while(|_| budget.acquire(priority, true).now_or_never().is_some()).count() as f64
            };
            let steady = CLOUDFLARE_WINDOW.div_duration_f64(call_period(budget().rate));
            let burst = at_once(budget(), Priority::Run(Urgency::default()));
            let follower = at_once(budget(), Priority::Probe) + steady / f64::from(members);
            let total = burst + steady + follower * f64::from(members - 1);
            assert!(burst >= 100.0 && total <= 1200.0, "{members} members: {burst} at once, {total} in all");
        }
    }

    #[tokio::test]
    async fn only_runs_get_more_than_a_members_part() {
        let calls_at_once = |priority| {
            let budget = Budget::new(&LimitedApi::aws("route53", ""), &Limits::default(), 3);
            (0..4).filter(|_| budget.acquire(priority, false).now_or_never().is_some()).count()
        };
        assert_eq!(
            [Priority::Background, Priority::Probe, Priority::Run(Urgency::default())].map(calls_at_once),
            [1, 1, 4]
        );
    }
}
