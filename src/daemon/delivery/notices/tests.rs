//! Tests of the delivery workers on a real outbox, with receivers that reject notices.

use tokio::time::timeout;

use super::*;
use crate::daemon::delivery::fallback::Fallback;
use crate::daemon::delivery::route::ReceiverKind;
use crate::daemon::delivery::worker::FETCH_LIMIT;
use crate::store::SqliteState;
use kernel::model::{Audience, NoticeKind, Situation, Stage, WallTime};
use providers::notify::NotifyFrom;
use providers::sdk::traits::{AnyNotifier, Notifier};

/// A notifier that records accepted subjects and rejects those containing a given string.
struct FakeNotifier {
    reject_pattern: &'static str,
    delivered: Mutex<Vec<String>>,
    on_delivery: Notify,
}

impl FakeNotifier {
    fn rejecting(reject_pattern: &'static str) -> Arc<Self> {
        Arc::new(Self { reject_pattern, delivered: Mutex::default(), on_delivery: Notify::new() })
    }

    async fn wait_for(&self, subject: &str) {
        let arrived = async {
            while !lock(&self.delivered).iter().any(|delivered| delivered == subject) {
                self.on_delivery.notified().await;
            }
        };
        timeout(Duration::from_secs(30), arrived).await.unwrap_or_else(|_| panic!("{subject} never came"));
    }
}

impl Notifier for FakeNotifier {
    async fn deliver(&self, notice: &Notice) -> Result<(), String> {
        if notice.subject.contains(self.reject_pattern) {
            return Err("400 Bad Request".to_owned());
        }
        lock(&self.delivered).push(notice.subject.clone());
        self.on_delivery.notify_one();
        Ok(())
    }
}

fn notice(subject: &str) -> Notice {
    Notice::for_daemon(WallTime(0), NoticeKind::Daemon, Importance::Page, subject.to_owned())
}

fn route(name: &str, notifier: &Arc<FakeNotifier>) -> Route {
    let notifier = Arc::clone(notifier) as Arc<dyn AnyNotifier>;
    let (from, audience) = (NotifyFrom::Info, Audience::Internal);
    Route {
        name: name.to_owned(),
        min_importance: from,
        audience,
        fallback: None,
        destination: String::new(),
        console: None,
        kind: ReceiverKind::Channel,
        notifier,
    }
}

/// An outbox on disk, which must outlive its workers.
struct Fixture {
    outbox: Arc<Mutex<dyn Outbox>>,
    socket: std::path::PathBuf,
    _resources: Box<dyn std::any::Any>,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (journal, outbox, authority) = SqliteState::open(&dir.path().join("state.db")).unwrap().split();
        Self {
            outbox: Arc::new(Mutex::new(outbox)),
            socket: dir.path().join("socket"),
            _resources: Box::new((dir, journal, authority)),
        }
    }

    fn put(&self, routes: &[&str], subject: &str) {
        let routes: Vec<String> = routes.iter().map(|route| (*route).to_owned()).collect();
        lock(&self.outbox).put(&routes, &notice(subject)).unwrap();
    }

    fn start(&self, routes: Vec<Route>) -> NoticeDispatcher {
        NoticeDispatcher::start(
            Arc::clone(&self.outbox),
            AlertCopies::beside(&self.socket),
            routes,
            &Metrics::new().unwrap(),
        )
    }
}

#[tokio::test]
async fn open_alerts_outlast_the_state() {
    use kernel::model::AlertCause::{Paused, Takeover};

    let (fixture, notifier) = (Fixture::new(), FakeNotifier::rejecting("nothing"));
    let pager = Route { kind: ReceiverKind::Pager, ..route("pager", &notifier) };
    for alert in [Alert::firing(Paused), Alert::firing(Takeover), Alert::resolved(Takeover)] {
        lock(&fixture.outbox).put(&["pager".to_owned()], &notice("a page").with_alert(alert)).unwrap();
    }
    fixture.start(vec![pager.clone()]).finish(Duration::from_secs(30)).await;
    std::fs::write(fixture.socket.with_extension("alerts").join("damaged"), "{").unwrap();

    let without_state = Fixture { socket: fixture.socket.clone(), ..Fixture::new() };
    let open = without_state.start(vec![pager]).alerts_after_delivery().unwrap();
    assert_eq!(open.iter().map(|(_, notice)| notice.alert().key).collect::<Vec<_>>(), [Paused.into()]);
}

#[tokio::test]
async fn link_in_place_of_the_alert_copies_is_not_followed() {
    let (fixture, elsewhere) = (Fixture::new(), tempfile::tempdir().unwrap());
    std::fs::write(elsewhere.path().join("notes"), "keep").unwrap();
    std::os::unix::fs::symlink(elsewhere.path(), fixture.socket.with_extension("alerts")).unwrap();
    let pager = Route { kind: ReceiverKind::Pager, ..route("pager", &FakeNotifier::rejecting("nothing")) };
    let page = notice("a page").with_alert(Alert::firing(kernel::model::AlertCause::Paused));
    lock(&fixture.outbox).put(&["pager".to_owned()], &page).unwrap();
    fixture.start(vec![pager]).finish(Duration::from_secs(30)).await;

    let names: Vec<_> = std::fs::read_dir(elsewhere.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(names, ["notes"]);
    assert_eq!(lock(&fixture.outbox).alerts("pager").unwrap().len(), 1);
}

#[tokio::test]
async fn dead_receiver_does_not_block_others() {
    let fixture = Fixture::new();
    (0..=FETCH_LIMIT).for_each(|number| fixture.put(&["dead"], &format!("number {number}")));
    fixture.put(&["chat", "dead"], "the page");
    let (dead, chat) = (FakeNotifier::rejecting(""), FakeNotifier::rejecting("nothing"));
    let notices = fixture.start(vec![route("dead", &dead), route("chat", &chat)]);
    chat.wait_for("the page").await;
    assert!(lock(&dead.delivered).is_empty());
    notices.finish(Duration::from_millis(1)).await;
}

#[tokio::test]
async fn poison_notice_does_not_block_the_queue() {
    let fixture = Fixture::new();
    for subject in ["one", "poison", "two", "three"] {
        fixture.put(&["chat"], subject);
    }
    let chat = FakeNotifier::rejecting("poison");
    let notices = fixture.start(vec![route("chat", &chat)]);
    chat.wait_for("three").await;
    assert_eq!(*lock(&chat.delivered), ["one", "two", "three"]);
    assert_eq!(lock(&fixture.outbox).pending("chat", 10).unwrap().len(), 1, "it is still tried");
    notices.finish(Duration::from_millis(1)).await;
}

#[tokio::test]
async fn notices_of_removed_receiver_are_abandoned() {
    let fixture = Fixture::new();
    fixture.put(&["gone", "chat"], "the page");
    let chat = FakeNotifier::rejecting("nothing");
    let notices = fixture.start(vec![route("chat", &chat)]);
    chat.wait_for("the page").await;
    notices.finish(Duration::from_secs(5)).await;
    assert!(lock(&fixture.outbox).waiting().unwrap().is_empty());
}

#[tokio::test]
async fn rejected_notice_goes_to_fallback() {
    let fixture = Fixture::new();
    fixture.put(&["pager"], "the page");
    let (pager, chat) = (FakeNotifier::rejecting(""), FakeNotifier::rejecting("nothing"));
    let mut routes = vec![route("pager", &pager), route("chat", &chat)];
    routes[0].fallback = Some(Fallback::Named("chat".into()));
    // Each is the other's fallback, but a forwarded notice is not forwarded back.
    routes[1].fallback = Some(Fallback::Named("pager".into()));
    let notices = fixture.start(routes);
    chat.wait_for("the page [for pager, which does not accept it]").await;
    let undelivered = notices.undelivered();
    assert_eq!(undelivered.len(), 1, "{undelivered:?}");
    assert_eq!((undelivered[0].route.as_str(), undelivered[0].state), ("pager", NoticeState::HandedOver));
    assert_eq!(undelivered[0].reason.as_deref(), Some("400 Bad Request"));
    notices.finish(Duration::from_millis(1)).await;
}

#[tokio::test]
async fn next_level_gets_only_the_pages_that_it_lacks() {
    let fixture = Fixture::new();
    for (subject, importance, routes) in [
        ("no page", Importance::Info, &["first"][..]),
        ("for both", Importance::Page, &["first", "second"]),
        ("the page", Importance::Page, &["first"]),
    ] {
        let routes = Some(routes.iter().map(|route| (*route).into()).collect());
        lock(&fixture.outbox).put(&["first".into()], &Notice { importance, routes, ..notice(subject) }).unwrap();
    }
    let (first, second) = (FakeNotifier::rejecting(""), FakeNotifier::rejecting("nothing"));
    let failing = Route { fallback: Some(Fallback::NextLevel("second".into())), ..route("first", &first) };
    let notices = fixture.start(vec![failing, route("second", &second)]);
    second.wait_for("the page [for first, which does not accept it]").await;
    assert_eq!(notices.undelivered().iter().filter(|notice| notice.state == NoticeState::HandedOver).count(), 1);
    notices.finish(Duration::from_millis(1)).await;
}

#[tokio::test]
async fn storm_becomes_a_digest_after_the_page() {
    let fixture = Fixture::new();
    let info_notice = |number: usize| Notice { importance: Importance::Info, ..notice(&format!("number {number}")) };
    (0..200).for_each(|number| lock(&fixture.outbox).put(&["chat".into()], &info_notice(number)).unwrap());
    fixture.put(&["chat"], "the page");
    let chat = FakeNotifier::rejecting("nothing");
    let notices = fixture.start(vec![route("chat", &chat)]);
    chat.wait_for("200 notices, the newest: number 199").await;
    assert_eq!(lock(&chat.delivered)[..], ["the page", "200 notices, the newest: number 199"]);
    notices.finish(Duration::from_secs(5)).await;
    assert!(lock(&fixture.outbox).waiting().unwrap().is_empty());
}

fn receivers_for(notices: &NoticeDispatcher, notice: Notice) -> Vec<String> {
    notices.address(notice).routes
}

#[tokio::test]
async fn notice_goes_to_named_receivers_and_page_always_to_someone() {
    let fixture = Fixture::new();
    let chat = FakeNotifier::rejecting("nothing");
    let mut routes = vec![route("chat", &chat), route("pager", &chat), route("clients", &chat)];
    routes[1].min_importance = NotifyFrom::Page;
    routes[2].audience = Audience::Customers;
    let notices = fixture.start(routes);
    let notice_for = |names: &[&str], importance| Notice {
        routes: Some(names.iter().map(|name| (*name).into()).collect()),
        importance,
        ..notice("x")
    };
    assert_eq!(receivers_for(&notices, notice("x")), ["chat", "pager"]);
    assert_eq!(receivers_for(&notices, notice_for(&["pager"], Importance::Page)), ["pager"]);
    assert_eq!(
        receivers_for(&notices, notice_for(&["gone"], Importance::Page)),
        ["chat", "pager"],
        "rather all than nobody"
    );
    assert!(receivers_for(&notices, notice_for(&["pager"], Importance::Info)).is_empty(), "it takes pages only");
    let incident_notice = |kind, importance| Notice { kind, importance, incident: Some("INC-1".into()), ..notice("x") };
    let reaches_clients =
        |kind, importance| receivers_for(&notices, incident_notice(kind, importance)).contains(&"clients".to_owned());
    assert!(!reaches_clients(NoticeKind::IncidentOpened, Importance::Page), "what is for them is said so");
    let mut public = incident_notice(NoticeKind::IncidentOpened, Importance::Page);
    public.situation = Some(Box::new(Situation {
        stage: Stage::Investigating,
        outage_start: WallTime(0),
        opened: WallTime(0),
        answered_by: None,
        known: String::new(),
        doing: String::new(),
        next_update: None,
        outage: None,
        region: None,
        event: None,
        event_goes_on: false,
        is_internal: false,
        is_for_public: true,
        back: None,
    }));
    assert_eq!(receivers_for(&notices, public), ["clients"], "and nobody else hears it");
    notices.finish(Duration::from_millis(1)).await;
}
