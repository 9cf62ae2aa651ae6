//! Renders pages from templates. Every value is escaped.

use std::sync::LazyLock;

use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use minijinja::{AutoEscape, Environment, Value, context};

use super::proxy::base_path;
use crate::report::sentences::without_credentials;
use providers::sdk::sanitize::escape;

static TEMPLATES: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut templates = Environment::new();
    templates.set_formatter(escape::format_value);
    templates.set_auto_escape_callback(|_| AutoEscape::Html);
    // `value | render("name")` renders another template, with the value as its context.
    templates.add_filter("render", |value: Value, name: String| Value::from_safe_string(fragment(&name, value)));
    templates.add_filter("person", |text: String| without_credentials(&text));
    for (name, text) in [
        ("button", include_str!("assets/button.html")),
        ("frame", include_str!("assets/frame.html")),
        ("gantt", include_str!("assets/gantt.html")),
        ("lag", include_str!("assets/lag.html")),
        ("line", include_str!("assets/line.html")),
        ("live", include_str!("assets/live.html")),
        ("login", include_str!("assets/login.html")),
        ("map", include_str!("assets/map.html")),
        ("question", include_str!("assets/question.html")),
        ("services", include_str!("assets/services.html")),
        ("tables", include_str!("assets/tables.html")),
        ("track", include_str!("assets/track.html")),
    ] {
        if let Err(error) = templates.add_template(name, text) {
            tracing::error!("a template of the console is wrong: {error:#}");
        }
    }
    templates
});

/// Renders a page fragment.
pub(super) fn fragment(template: &str, values: Value) -> String {
    TEMPLATES.get_template(template).and_then(|template| template.render(values)).unwrap_or_else(|error| {
        tracing::error!("a page of the console cannot be made: {error:#}");
        "<p>The page cannot be shown: run failoverd status.</p>".to_owned()
    })
}

/// Renders a full page around a fragment from [`fragment`].
pub(super) fn page(status: StatusCode, title: &str, main: String, frame: Value) -> Response {
    let values = context! { title, base => base_path(), main => Value::from_safe_string(main), ..frame };
    (status, Html(fragment("frame", values))).into_response()
}

pub(super) fn message(status: StatusCode, title: &str, text: &str) -> Response {
    page(status, title, fragment("tables", context! { title, text }), context! {})
}

pub(super) fn too_many_requests() -> Response {
    let page = message(StatusCode::TOO_MANY_REQUESTS, "Too many requests", "Wait a second, then try again.");
    ([(header::RETRY_AFTER, "1")], page).into_response()
}

pub(super) fn login(status: StatusCode, oidc: bool, next: &str, said: &str) -> Response {
    page(
        status,
        "Sign in",
        fragment("login", context! { oidc, next, base => base_path() }),
        context! { said, refused => true },
    )
}

/// Serves a standalone document with inline styles and no scripts.
pub(super) fn document(html: &str) -> Response {
    let policy =
        "default-src 'none'; style-src 'unsafe-inline'; form-action 'none'; frame-ancestors 'none'; base-uri 'none'";
    let back = format!("<nav><a href=\"{}/\">Back to the console</a></nav>\n<h1", escape::html(&base_path()));
    let html = html.replacen("<h1", &back, 1);
    ([(header::CONTENT_SECURITY_POLICY, policy)], Html(html)).into_response()
}
