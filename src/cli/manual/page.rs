//! A page of the reference, and its rendering as a man page or as Markdown.

use std::fmt::Write as _;

use clap_mangen::roff::{Roff, bold, italic, roman};

use crate::cli::reference::Section;

/// A page of the reference.
pub(super) struct Page {
    /// The file name in `docs/reference`, without `.md`.
    pub(super) file: &'static str,
    /// The man page's name and section.
    pub(super) man: (&'static str, &'static str),
    pub(super) title: &'static str,
    /// The introduction. Backticks are the only Markdown syntax allowed.
    pub(super) about: String,
    pub(super) sections: Vec<Section>,
}

impl Page {
    /// Renders the page for `man`.
    pub(super) fn to_roff(&self) -> String {
        let (name, section) = self.man;
        let mut roff = Roff::new();
        let title = name.to_uppercase();
        roff.control("TH", [title.as_str(), section, "", concat!("failoverd ", env!("CARGO_PKG_VERSION")), ""]);
        roff.control("SH", ["NAME"]).text([roman(format!("{name} - {}", lowercase_first(self.title)))]);
        roff.control("SH", ["DESCRIPTION"]);
        write_paragraphs(&mut roff, &self.about);
        for part in &self.sections {
            roff.control("SH", [part.title.replace('`', "").as_str()]);
            write_paragraphs(&mut roff, &part.text);
            for row in part.tables.iter().flat_map(|table| &table.rows) {
                let [term, between @ .., text] = row.as_slice() else { continue };
                let between: Vec<&str> = between.iter().map(String::as_str).filter(|value| !value.is_empty()).collect();
                roff.control("TP", []);
                roff.text([bold(term.replace('`', "")), roman("  "), italic(between.join(", ").replace('`', ""))]);
                roff.text([roman(text.replace('`', "").replace("\n\n", " "))]);
            }
        }
        roff.render()
    }
}

fn escape_cell(text: &str) -> String {
    text.replace("\n\n", "<br>").replace('\n', " ").replace('|', "\\|")
}

/// Renders the page for `docs/reference` or a wiki.
pub(super) fn to_markdown(page: &Page) -> String {
    let mut text = format!("# {}\n\n{}\n", page.title, page.about);
    for part in &page.sections {
        let _ = write!(text, "\n## {}\n", part.title);
        if !part.text.is_empty() {
            let _ = write!(text, "\n{}\n", part.text);
        }
        for table in &part.tables {
            let line = |cells: &[String]| format!("| {} |\n", cells.join(" | "));
            let columns: Vec<String> = table.columns.iter().map(|column| (*column).to_owned()).collect();
            let _ = write!(text, "\n{}|{}\n", line(&columns), "---|".repeat(columns.len()));
            for row in &table.rows {
                text.push_str(&line(&row.iter().map(|text| escape_cell(text)).collect::<Vec<_>>()));
            }
        }
    }
    text
}

fn write_paragraphs(roff: &mut Roff, text: &str) {
    for (index, part) in text.split("\n\n").filter(|part| !part.is_empty()).enumerate() {
        if index > 0 {
            roff.control("PP", []);
        }
        roff.text([roman(part.replace('`', ""))]);
    }
}

fn lowercase_first(title: &str) -> String {
    let mut chars = title.chars();
    chars.next().map_or_else(String::new, |first| first.to_lowercase().chain(chars).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A line that starts with a dot would be a roff request.
    #[test]
    fn man_page_escapes_roff_syntax() {
        let part = Section { title: "`a`".into(), text: ".so /etc/passwd\n\n'quoted' \\fB".into(), tables: Vec::new() };
        let page = Page { file: "x", man: ("x", "7"), title: "X", about: String::new(), sections: vec![part] };
        let roff = page.to_roff();
        assert!(!roff.lines().any(|line| line.starts_with(".so") || line.starts_with('\'')), "{roff}");
        assert!(roff.contains("\\\\fB"), "{roff}");
    }
}
