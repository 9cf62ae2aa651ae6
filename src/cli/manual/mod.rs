//! The reference manual, generated from the code as man pages (`failoverd man`) and as the pages in `docs/reference`. A
//! test keeps the checked-in pages up to date.

mod api;
mod commands;
mod configuration;
#[cfg(test)]
mod doc_tests;
mod kinds;
mod metrics;
mod page;

use std::path::Path;

use clap_mangen::Man;

use self::page::{Page, to_markdown};
use super::args::CommandLine;
use super::commands::setup::man::ManArgs;
use super::exit::{Exit, Failure, not_found, print, print_verbatim};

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
        Some((_, text)) => print_verbatim(text),
        None => Err(not_found("page", requested, files.iter().map(|(file, _)| file.as_str()))),
    }
}

/// Returns the file name and text of each man page: one per subcommand, plus the reference.
fn man_pages() -> Result<Vec<(String, String)>, Failure> {
    let failed = |error: std::io::Error| Failure::new(Exit::Failed, "internal", error.to_string());
    let mut files = Vec::new();
    let mut cli = CommandLine::command().disable_help_subcommand(true);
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
        assert!(text_of("failoverd-step-retry.1").contains("Retry a step"), "{:?}", files.len());
        assert!(text_of("failoverd.toml.5").contains("startup_grace"));
        assert!(text_of("failoverd-metrics.7").contains("failoverd_probe_health"));
        assert!(text_of("failoverd.1").contains("alert"));
    }
}
