//! Notification faults: a failing receiver delays neither the run nor other receivers, and later gets the notices that
//! it missed.

use kernel::model::RunResult;

use crate::durability::undelivered_subjects;
use crate::fixture::DaemonFixture;
use fleet::daemon::WAIT_TIMEOUT;
use fleet::servers::http_app::MockResponse;
use fleet::wait_until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failing_receiver_delays_nothing_and_gets_missed_notices() {
    let mut rig = DaemonFixture::start(&[]).await.unwrap();
    rig.world.chat.set(Some(MockResponse::status(503)));
    let mut daemon = rig.start_outage().await.unwrap();
    // On a loaded machine a run may abort before its first change. Another run then follows.
    let run = daemon.wait_for_run("the run to be done", |run| run.result == Some(RunResult::Done)).await.unwrap();
    // The other receiver has all notices.
    let inbox = rig.world.inbox().await.unwrap();
    inbox.wait_for(WAIT_TIMEOUT, run.id.as_str()).await.unwrap();
    daemon.shut_down().await.unwrap();
    let missed = undelivered_subjects(&rig.state_path()).unwrap();
    assert!(!missed.is_empty() && missed.iter().all(|unsent| unsent.starts_with("chat: ")), "{missed:#?}");
    rig.world.chat.clear_requests();
    rig.world.chat.set(None);
    let mut daemon = rig.start_daemon(None).unwrap();
    wait_until(WAIT_TIMEOUT, "what the chat has missed", async || {
        let notices = rig.chat_notices();
        ["incident_opened", "run_started", "run_ended"]
            .iter()
            .all(|kind| notices.iter().any(|notice| notice["kind"] == *kind))
    })
    .await
    .unwrap();
    daemon.shut_down().await.unwrap();
    let unsent = undelivered_subjects(&rig.state_path()).unwrap();
    assert!(unsent.is_empty(), "{unsent:#?}");
}
