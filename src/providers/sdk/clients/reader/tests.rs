//! Shared reads against a double that records its calls.

use futures::future::join_all;

use super::*;
use crate::sdk::clients::LimitedApi;
use crate::sdk::config::Limits;
use model::Urgency;

const LONG: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_millis(300);

/// Answers a hundred keys at a time with the number of the call.
#[derive(Clone, Default)]
struct Double {
    calls: Arc<Mutex<Vec<usize>>>,
    refuses_lists: bool,
    is_silent: bool,
}

impl Double {
    async fn fetch(self, batch: Batch) -> Result<Answers<usize>, Failure> {
        lock(&self.calls).push(batch.first(100).len());
        if self.is_silent {
            std::future::pending::<()>().await;
        }
        if self.refuses_lists && batch.only().is_none() {
            return Err(Failure::new(FailureKind::Denied, "not on all instances"));
        }
        Ok(batch.first(100).iter().map(|key| (key.clone(), Ok(lock(&self.calls).len()))).collect())
    }
}

struct Rig {
    reader: Arc<Reader<usize>>,
    double: Double,
}

impl Rig {
    fn new(rate: u32) -> Self {
        let limits = Limits { rds: Some(rate), ..Limits::default() };
        let budget = Arc::new(Budget::new(&LimitedApi::aws("rds", "us-east-1"), &limits, 1).with_small_probe_share());
        Self {
            reader: Arc::new(Reader::new("list", Batching::IfAllowed { from: 2 }, budget)),
            double: Double::default(),
        }
    }

    async fn get(&self, demand: Demand, key: usize, limit: Duration) -> Result<usize, Failure> {
        let (reader, key) = (Arc::clone(&self.reader), key.to_string());
        demand.scope(reader.get(&key, Instant::now() + limit, self.double.clone(), Double::fetch)).await
    }

    async fn get_all(&self, demand: Demand, keys: std::ops::Range<usize>) {
        assert!(join_all(keys.map(|key| self.get(demand, key, LONG))).await.iter().all(Result::is_ok));
    }

    fn calls(&self) -> Vec<usize> {
        lock(&self.double.calls).clone()
    }
}

fn run() -> Demand {
    Demand::Run(Urgency::default())
}

#[tokio::test]
async fn waiting_keys_share_calls() {
    let rig = Rig::new(100);
    rig.get_all(Demand::Routine, 0..250).await;
    assert_eq!(rig.calls(), [100, 100, 50]);
}

#[tokio::test]
async fn refused_list_falls_back_to_single_reads() {
    let mut rig = Rig::new(100);
    rig.double.refuses_lists = true;
    rig.get_all(run(), 0..3).await;
    rig.get_all(run(), 0..2).await;
    assert_eq!(rig.calls(), [3, 1, 1, 1, 1, 1]);
}

#[tokio::test]
async fn only_a_scheduled_probe_beyond_its_share_gets_the_last_answer() {
    let rig = Rig::new(100);
    assert_eq!(rig.get(Demand::Routine, 0, LONG).await, Ok(1));
    assert_eq!(rig.get(Demand::Routine, 0, LONG).await, Ok(2));
    assert_eq!(rig.get(Demand::Routine, 0, SHORT).await, Ok(2));
    assert_eq!(rig.get(run(), 0, LONG).await, Ok(3));
    assert_eq!(rig.get(Demand::Fresh, 0, LONG).await, Ok(4));
    assert_eq!(rig.get(Demand::Routine, 0, SHORT).await, Ok(4));
}

#[tokio::test]
async fn probe_never_gets_an_answer_from_before_a_step_has_asked() {
    let mut rig = Rig::new(100);
    assert_eq!(rig.get(Demand::Routine, 0, LONG).await, Ok(1));
    rig.double.is_silent = true;
    assert!(rig.get(run(), 0, SHORT).await.is_err());
    assert!(rig.get(Demand::Routine, 0, SHORT).await.is_err());
}

#[tokio::test]
async fn last_answer_does_not_hide_a_silent_api() {
    let mut rig = Rig::new(100);
    assert_eq!(rig.get(Demand::Routine, 0, LONG).await, Ok(1));
    rig.double.is_silent = true;
    assert_eq!(rig.get(Demand::Routine, 0, SLOW_CALL * 5).await, Err(Failure::unknown("list: no answer in time")));
}

#[tokio::test]
async fn readiness_reads_each_key_once_in_a_round() {
    let rig = Rig::new(100);
    for _ in 0..2 {
        let round = Demand::Background { since: Instant::now() };
        for keys in [0..10, 10..20, 0..20] {
            rig.get_all(round, keys).await;
        }
    }
    assert_eq!(rig.calls(), [10, 20, 20]);
}

#[tokio::test]
async fn runs_do_not_starve_a_probe() {
    let rig = Rig::new(1);
    let writes = join_all((0..100).map(|_| run().scope(rig.reader.budget.wait(Instant::now() + LONG * 2))));
    tokio::select! {
        biased;
        _ = writes => panic!("they take longer than the probe waits"),
        answer = rig.get(Demand::Fresh, 0, LONG) => assert_eq!(answer, Ok(1)),
    }
}

#[tokio::test]
async fn probe_waits_for_an_api_that_has_answered_slowly() {
    let reader = Rig::new(100).reader;
    let slowly = |(): (), batch: Batch| async move {
        sleep(SLOW_CALL + SHORT).await;
        Ok(batch.first(100).iter().map(|key| (key.clone(), Ok(7))).collect::<Answers<usize>>())
    };
    let get = |key: &'static str, limit| {
        let read = Arc::clone(&reader).get(key, Instant::now() + limit, (), slowly);
        distance::Allowance::start().scope(run().scope(read))
    };
    assert_eq!(get("first", LONG).await.ok(), Some(7));
    assert_eq!(get("second", SLOW_CALL).await.ok(), Some(7));
}

/// Each step alternates a read and a change, and the limit serves the steps in the order of their urgency.
#[tokio::test]
async fn steps_behind_a_backlog_of_changes_share_their_reads() {
    const STEPS: usize = 60;
    let rig = &Rig::new(20);
    let step = async |number: usize| {
        let demand = Demand::Run(Urgency { severity: number, ..Urgency::default() });
        for _ in 0..2 {
            demand.scope(rig.reader.budget.wait(Instant::now() + LONG)).await.expect("room for a change");
            rig.get(demand, number, LONG).await.expect("an answer");
        }
    };
    join_all((0..STEPS).map(step)).await;
    assert!(rig.calls().len() < STEPS, "{:?}", rig.calls());
}
