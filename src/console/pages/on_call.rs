//! The manual's page for those who were paged. It holds nothing of this installation, so it needs no sign-in.

use std::sync::LazyLock;

use axum::response::Response;
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd, html};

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
    html::push_html(&mut page, spell_out_files(events));
    page
});

/// A browser does not follow a link from a server's page to a file, so the file is named after the text of the link.
fn spell_out_files(events: Vec<Event<'_>>) -> impl Iterator<Item = Event<'_>> {
    let mut file = None;
    events.into_iter().filter_map(move |event| match &event {
        Event::Start(Tag::Link { dest_url, .. }) => {
            file = dest_url.strip_prefix("file://").map(|path| format!(" ({path})"));
            file.is_none().then_some(event)
        }
        Event::End(TagEnd::Link) => Some(file.take().map_or(event, |path| Event::Text(path.into()))),
        _ => Some(event),
    })
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn installed_manual_is_named_and_not_linked() {
        let mut page = String::new();
        html::push_html(&mut page, spell_out_files(Parser::new("[a](file:///doc/a.md) [b](#b)").collect()));
        assert_eq!(page, "<p>a (/doc/a.md) <a href=\"#b\">b</a></p>\n");
        assert!(!PAGE.contains("file:"));
    }
}
