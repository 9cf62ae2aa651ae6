//! The manual's page for those who were paged. It holds nothing of this installation, so it needs no sign-in.

use std::sync::LazyLock;

use axum::response::Response;
use pulldown_cmark::{Event, Options, Parser, Tag, html};

use crate::console::render;
use crate::report::page::STYLE;

/// The folder of the manual: where the package's builder has published it, or else where the package installs it.
pub(crate) const MANUAL_URL: &str = match option_env!("FAILOVERD_MANUAL_URL") {
    Some(url) if !url.is_empty() => url,
    _ => "file:///usr/share/doc/failoverd",
};

static PAGE: LazyLock<String> = LazyLock::new(|| {
    let mut events: Vec<Event<'_>> =
        Parser::new_ext(include_str!("../../../docs/on-call.md"), Options::ENABLE_TABLES).collect();
    for index in 1..events.len() {
        match &mut events[index - 1..=index] {
            [Event::Start(Tag::Heading { id, .. }), Event::Text(title)] => *id = Some(anchor(title).into()),
            [Event::Start(Tag::Link { dest_url, .. }), _]
                if !dest_url.starts_with('#') && !dest_url.contains("://") =>
            {
                *dest_url = format!("{MANUAL_URL}/{dest_url}").into();
            }
            _ => {}
        }
    }
    let mut page = format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width\">\n<title>You were paged</title>\n<style>\n{STYLE}</style>\n"
    );
    html::push_html(&mut page, events.into_iter());
    page
});

/// Returns the anchor that the repository's site gives a heading.
fn anchor(title: &str) -> String {
    title
        .to_lowercase()
        .replace(' ', "-")
        .replace(|character: char| !character.is_alphanumeric() && character != '-', "")
}

pub(in crate::console) async fn show() -> Response {
    render::document(&PAGE)
}
