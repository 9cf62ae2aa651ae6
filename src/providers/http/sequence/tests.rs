use serde_json::{Value, json};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::sdk::probe::tests::*;

/// Starts a server that passes each request, with its body, to `respond`. Also returns the requests it receives.
async fn start_site(
    respond: impl Fn(&str) -> String + Send + Sync + Clone + 'static,
) -> (Server, UnboundedReceiver<String>) {
    let (request_sender, requests) = unbounded_channel();
    let server = Server::start(move |_, mut stream| {
        let (respond, request_sender) = (respond.clone(), request_sender.clone());
        async move {
            while let Some(mut request) = read_request(&mut stream).await {
                let length = request.to_lowercase().lines().find_map(|line| {
                    line.strip_prefix("content-length: ").and_then(|length| length.trim().parse().ok())
                });
                let mut body = vec![0; length.unwrap_or(0)];
                if stream.read_exact(&mut body).await.is_err() {
                    return;
                }
                request.push_str(&String::from_utf8_lossy(&body));
                let text = respond(&request);
                let _ = request_sender.send(request);
                if stream.write_all(text.as_bytes()).await.is_err() {
                    return;
                }
            }
        }
    })
    .await;
    (server, requests)
}

fn response(status: &str, body: &str) -> String {
    format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

/// A shop with a form login, whose reads need a token and a cookie.
fn shop(request: &str) -> String {
    if request.starts_with("POST /login ") {
        if request.ends_with("\r\n\r\npassword=canary+pass%26word&user=probe") {
            let body = r#"{"access_token":"canary-token","n":7,"user":{"id":"canary-id"}}"#;
            return format!(
                "HTTP/1.1 200 OK\r\nset-cookie: session=canary-cookie; HttpOnly\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
        }
        return response("401 Unauthorized", "wrong: canary-pass");
    }
    let lower = request.to_lowercase();
    let is_authenticated =
        lower.contains("authorization: bearer canary-token\r\n") && lower.contains("cookie: session=canary-cookie\r\n");
    if is_authenticated {
        response("200 OK", r#"{"status":"ok"}"#)
    } else {
        response("403 Forbidden", "no: canary-token")
    }
}

fn steps(server: &Server, password: &std::path::Path, second: Value) -> Value {
    let mut read = json!({
        "url": format!("http://{}/orders?canary-query", server.address),
        "headers": { "authorization": { "join": ["Bearer ", { "taken": "token" }] } },
        "json": { "/status": "ok" },
    });
    read.as_object_mut().unwrap().extend(second.as_object().unwrap().clone());
    json!([
        {
            "url": format!("http://{}/login", server.address),
            "send": { "form": { "user": "probe", "password": { "file": password } } },
            "take": { "token": "/access_token", "number": "/n", "id": "/user/id" },
        },
        read,
    ])
}

fn sequence(steps: Value) -> Box<dyn AnyProbe> {
    probe(json!({ "http_sequence": { "steps": steps } }))
}

fn password_file(text: &str) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    file
}

#[tokio::test]
async fn captured_values_and_cookies_reach_next_step() {
    let (server, mut requests) = start_site(shop).await;
    let file = password_file("canary pass&word");
    let probe = sequence(steps(&server, file.path(), json!({})));
    for _ in 0..2 {
        let observation = run_attempt(&*probe, LONG_TIMEOUT).await;
        assert_eq!((observation.health(), observation.cause()), (Health::Up, None), "{observation:?}");
        let login = requests.recv().await.unwrap();
        assert!(login.contains("content-type: application/x-www-form-urlencoded\r\n"), "{login}");
        assert!(!login.to_lowercase().contains("cookie:"), "cookies live for one attempt: {login}");
        assert!(requests.recv().await.unwrap().starts_with("GET /orders?canary-query HTTP/1.1\r\n"));
    }
    // Captured values also work in a body, and a reference key next to other keys is literal.
    let other = json!({
        "send": { "json": { "who": { "taken": "id" }, "list": [1, { "join": ["n", { "taken": "number" }] }], "env": 1, "x": null } },
    });
    assert_eq!(run_attempt(&*sequence(steps(&server, file.path(), other)), LONG_TIMEOUT).await.health(), Health::Up);
    requests.recv().await.unwrap();
    let second = requests.recv().await.unwrap();
    assert!(second.starts_with("POST /orders") && second.contains("content-type: application/json\r\n"), "{second}");
    let sent: Value = serde_json::from_str(second.split("\r\n\r\n").nth(1).unwrap()).unwrap();
    assert_eq!(sent, json!({ "who": "canary-id", "list": [1, "n7"], "env": 1, "x": null }));
}

#[tokio::test]
async fn error_names_step_and_redacts_captured_values() {
    let (server, _requests) = start_site(shop).await;
    let file = password_file("canary pass&word");
    for (second, kind, expected) in [
        (json!({ "headers": {} }), CauseKind::HttpStatus, "step 2 of 2: the status is 403"),
        (json!({ "json": { "/status": "fine" } }), CauseKind::HttpBody, "step 2 of 2: /status is \"ok\""),
        (json!({ "status": [204] }), CauseKind::HttpStatus, "step 2 of 2: the status is 200"),
        (json!({ "take": { "none": "/none" } }), CauseKind::HttpBody, "step 2 of 2: there is no /none"),
        (
            json!({ "url": format!("http://{}/canary", closed_port().await) }),
            CauseKind::ConnectionRefused,
            "step 2 of 2: ",
        ),
    ] {
        let observation = run_attempt(&*sequence(steps(&server, file.path(), second)), LONG_TIMEOUT).await;
        assert_observed(&observation, Health::Down, kind);
        assert!(observation.cause().unwrap().detail.starts_with(expected), "{observation:?}");
        assert!(!format!("{observation:?}").contains("canary"), "{observation:?}");
    }
    // A captured value is redacted even if the server echoes it.
    let (echo, _requests) = start_site(|_| response("200 OK", r#"{"access_token":"canary-token"}"#)).await;
    let step = json!([{
        "url": format!("http://{}/", echo.address),
        "take": { "token": "/access_token" },
        "json": { "/access_token": "another" },
    }]);
    let observation = run_attempt(&*sequence(step), LONG_TIMEOUT).await;
    assert_observed(&observation, Health::Down, CauseKind::HttpBody);
    assert!(!format!("{observation:?}").contains("canary"), "{observation:?}");
}

#[tokio::test]
async fn rejected_login_is_unknown() {
    let file = password_file("canary wrong");
    for status in ["400 Bad Request", "401 Unauthorized", "403 Forbidden", "422 Unprocessable Content"] {
        let (server, _requests) = start_site(move |_| response(status, "canary")).await;
        let observation = run_attempt(&*sequence(steps(&server, file.path(), json!({}))), LONG_TIMEOUT).await;
        assert_observed(&observation, Health::Unknown, CauseKind::AuthenticationFailed);
        assert!(observation.cause().unwrap().detail.starts_with("step 1 of 2: "), "{observation:?}");
    }
    for (status, health, kind) in [
        ("500 Internal Server Error", Health::Down, CauseKind::HttpStatus),
        ("302 Found", Health::Down, CauseKind::HttpStatus),
        ("429 Too Many Requests", Health::Unknown, CauseKind::LocalThrottled),
    ] {
        let (server, _requests) = start_site(move |_| response(status, "")).await;
        assert_observed(
            &run_attempt(&*sequence(steps(&server, file.path(), json!({}))), LONG_TIMEOUT).await,
            health,
            kind,
        );
    }
    let missing = std::path::Path::new("/nonexistent/password");
    let (server, _requests) = start_site(shop).await;
    let observation = run_attempt(&*sequence(steps(&server, missing, json!({}))), LONG_TIMEOUT).await;
    assert_observed(&observation, Health::Unknown, CauseKind::LocalCredentials);
    assert_eq!(server.connections(), 0);
}

#[tokio::test]
async fn timeout_covers_all_steps_and_names_current_one() {
    let slow = Server::start(|_, mut stream| async move {
        let _ = read_request(&mut stream).await;
        tokio::time::sleep(SHORT_TIMEOUT * 3).await;
        let _ = stream.write_all(response("200 OK", "").as_bytes()).await;
    })
    .await;
    let url = json!({ "url": format!("http://{}/", slow.address) });
    let observation = run_attempt(&*sequence(json!([url, url, url, url])), SHORT_TIMEOUT * 5).await;
    assert_observed(&observation, Health::Down, CauseKind::Timeout);
    assert!(observation.cause().unwrap().detail.starts_with("step 2 of 4: no complete answer"), "{observation:?}");
    let late = probe(json!({ "http_sequence": { "steps": [url, url], "max_latency": "150ms" } }));
    assert_observed(&run_attempt(&*late, LONG_TIMEOUT).await, Health::Down, CauseKind::Slow);
}

#[tokio::test]
async fn invalid_or_oversized_value_is_not_captured() {
    let long = format!(r#"{{"v":"{}"}}"#, "x".repeat(17_000));
    for (body, expected) in [
        (r#"{"v":[1]}"#.to_owned(), "is not a string"),
        ("nothing".to_owned(), "is not JSON"),
        (r#"{"w":1}"#.to_owned(), "there is no /v"),
        (long, "longer than 16 KiB"),
    ] {
        let (server, _requests) = start_site(move |_| response("200 OK", &body)).await;
        let step = json!([{ "url": format!("http://{}/", server.address), "take": { "v": "/v" } }]);
        let observation = run_attempt(&*sequence(step), LONG_TIMEOUT).await;
        assert_observed(&observation, Health::Down, CauseKind::HttpBody);
        assert!(observation.cause().unwrap().detail.contains(expected), "{observation:?}");
    }
    // A value that is invalid in a header is not sent.
    let (server, mut requests) = start_site(|_| response("200 OK", r#"{"v":"a\r\nx: y"}"#)).await;
    let url = format!("http://{}/", server.address);
    let two = json!([{ "url": url, "take": { "v": "/v" } }, { "url": url, "headers": { "x-v": { "taken": "v" } } }]);
    let observation = run_attempt(&*sequence(two), LONG_TIMEOUT).await;
    assert_eq!(observation.health(), Health::Down, "{observation:?}");
    requests.recv().await.unwrap();
    assert!(requests.try_recv().is_err(), "the second request was sent");
}

#[test]
fn build_error_names_invalid_parameter() {
    let step = |step: Value| build_error(json!({ "http_sequence": { "steps": [{ "url": "http://h/" }, step] } }));
    assert!(step(json!({ "url": "ftp://u:hunter2@h/" })).starts_with("steps[1].url: must begin"));
    assert!(step(json!({ "url": "http://h/", "method": "G T" })).starts_with("steps[1].method:"));
    assert!(step(json!({ "url": "http://h/", "headers": { "a b": "x" } })).starts_with("steps[1].headers.a b:"));
    assert!(step(json!({ "url": "http://h/", "matches": "(" })).starts_with("steps[1].matches:"));
    assert!(
        step(json!({ "url": "http://h/", "send": { "json": { "a": { "env": 3 } } } })).starts_with("steps[1].send:")
    );
    assert!(build_error(json!({ "http_sequence": { "steps": [] } })).starts_with("steps:"));
    let nine: Vec<Value> = (0..9).map(|_| json!({ "url": "http://h/" })).collect();
    assert!(build_error(json!({ "http_sequence": { "steps": nine } })).starts_with("steps:"));
}
