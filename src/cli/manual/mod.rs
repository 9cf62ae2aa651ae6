//! The reference manual, generated from the code as man pages (`failoverd man`) and as the pages in `docs/reference`. A
//! test keeps the checked-in pages up to date.

mod api;
mod commands;
mod configuration;
#[cfg(test)]
mod doc_tests;
mod kinds;
mod metrics;

use std::fmt::Write as _;
use std::path::Path;

use clap::CommandFactory;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, italic, roman};

use super::args::{Cli, ManArgs};
use super::exit::{Exit, Failure, print};
use super::reference::Section;

/// A page of the reference.
pub(crate) struct Page {
    /// The file name in `docs/reference`, without `.md`.
    pub(crate) file: &'static str,
    /// The man page's name and section.
    pub(crate) man: (&'static str, &'static str),
    pub(crate) title: &'static str,
    /// The introduction. Backticks are the only Markdown syntax allowed.
    pub(crate) about: String,
    pub(crate) sections: Vec<Section>,
}

fn pages() -> Result<Vec<Page>, Failure> {
    let metrics = metrics::page().map_err(|error| Failure::new(Exit::Failed, "internal", error.to_string()))?;
    Ok(vec![commands::page(), configuration::page(), kinds::actions(), kinds::probes(), metrics, api::page()])
}

/// Runs `failoverd man`.
///
/// # Errors
/// Returns a [`Failure`] if there is no such page or it cannot be written.
pub(crate) fn run(args: &ManArgs) -> Result<(), Failure> {
    let files = if args.markdown {
        pages()?.iter().map(|page| (format!("{}.md", page.file), to_markdown(page))).collect()
    } else {
        man_pages()?
    };
    if let Some(dir) = &args.out {
        let failed = |target: &Path, error: std::io::Error| {
            Failure::new(Exit::Failed, "write", format!("cannot write {}: {error}", target.display()))
        };
        std::fs::create_dir_all(dir).map_err(|error| failed(dir, error))?;
        for (file, text) in &files {
            let path = dir.join(file);
            std::fs::write(&path, text).map_err(|error| failed(&path, error))?;
        }
        return print(&format!("{} pages in {}\n", files.len(), dir.display()));
    }
    let requested = args.page.as_deref().unwrap_or(if args.markdown { "commands" } else { "failoverd" });
    let is_requested =
        |file: &str| file == requested || file.rsplit_once('.').is_some_and(|(name, _)| name == requested);
    match files.iter().find(|(file, _)| is_requested(file)) {
        Some((_, text)) => print(text),
        None => Err(super::commands::operate::show::not_found(
            "page",
            requested,
            files.iter().map(|(file, _)| file.as_str()),
        )),
    }
}

/// Returns the file name and text of each man page: one per subcommand, plus the reference.
fn man_pages() -> Result<Vec<(String, String)>, Failure> {
    let failed = |error: std::io::Error| Failure::new(Exit::Failed, "internal", error.to_string());
    let mut files = Vec::new();
    let mut cli = Cli::command().disable_help_subcommand(true);
    cli.build();
    let mut pending = vec![cli];
    while let Some(command) = pending.pop() {
        let man = Man::new(command.clone());
        let mut text = Vec::new();
        man.render(&mut text).map_err(failed)?;
        files.push((man.get_filename(), String::from_utf8_lossy(&text).into_owned()));
        pending.extend(command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()).cloned());
    }
    // Skip the commands page, because each subcommand has its own man page.
    let reference = pages()?.into_iter().filter(|page| page.man.1 != "1");
    files.extend(reference.map(|page| (format!("{}.{}", page.man.0, page.man.1), page.to_roff())));
    files.sort();
    Ok(files)
}

impl Page {
    /// Renders the page for `man`.
    fn to_roff(&self) -> String {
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
fn to_markdown(page: &Page) -> String {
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
    use std::path::PathBuf;

    use super::*;

    #[test]
    fn checked_in_reference_is_current() {
        let dir = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference"));
        for page in pages().unwrap() {
            assert!(page.sections.len() > 1, "{} is empty", page.file);
            let (path, text) = (dir.join(format!("{}.md", page.file)), to_markdown(&page));
            if std::env::var_os("UPDATE_REFERENCE").is_some() {
                std::fs::create_dir_all(&dir).unwrap();
                std::fs::write(&path, &text).unwrap();
            }
            let checked_in = std::fs::read_to_string(&path).unwrap_or_default();
            assert!(checked_in == text, "{} is stale; run: UPDATE_REFERENCE=1 cargo test --lib manual", path.display());
        }
    }

    #[test]
    fn every_subcommand_and_reference_page_has_a_man_page() {
        let files = man_pages().unwrap();
        let text_of = |name: &str| files.iter().find(|(file, _)| file == name).map_or("", |(_, text)| text);
        assert!(text_of("failoverd-step-retry.1").contains("Try a step again"), "{:?}", files.len());
        assert!(text_of("failoverd.toml.5").contains("startup_grace"));
        assert!(text_of("failoverd-metrics.7").contains("failoverd_probe_health"));
        assert!(text_of("failoverd.1").contains("alert"));
    }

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
