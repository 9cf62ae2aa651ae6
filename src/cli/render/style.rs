//! Colour and width settings, detected once and passed to every renderer.

use std::io::IsTerminal;

use comfy_table::{Attribute, Cell, Color, ColumnConstraint, ContentArrangement, Table, presets};

#[doc(hidden)]
pub use crate::compat::cli::render::style::*;

/// Minimum output width. Some terminals report a width of zero.
const MIN_WIDTH: u16 = 60;

/// The settings for text output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Style {
    /// True if colours may be used.
    pub colour: bool,
    /// The terminal's width. `None` if the output is not a terminal and is not wrapped.
    pub width: Option<u16>,
}

/// The meaning of a piece of text, which determines its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// A healthy state.
    Good,
    /// A state that may need attention.
    Warn,
    /// A failure.
    Bad,
    /// Secondary information.
    Dim,
    /// A heading.
    Head,
    /// Ordinary text.
    Plain,
}

impl Style {
    /// Detects the style for standard output. Colours are used only on a terminal, and not if `NO_COLOR` is set
    /// (<https://no-color.org>).
    pub fn detect() -> Self {
        let terminal = std::io::stdout().is_terminal();
        let colour_allowed = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
            && std::env::var_os("TERM").is_none_or(|term| term != "dumb");
        Self { colour: terminal && colour_allowed, width: if terminal { Table::new().width() } else { None } }
    }

    /// Returns `text` coloured for `tone`.
    pub fn paint(&self, tone: Tone, text: &str) -> String {
        let code = match tone {
            Tone::Good => "32",
            Tone::Warn => "33",
            Tone::Bad => "1;31",
            Tone::Dim => "2",
            Tone::Head => "1",
            Tone::Plain => return text.to_owned(),
        };
        if self.colour { format!("\x1b[{code}m{text}\x1b[0m") } else { text.to_owned() }
    }

    /// Returns a table cell coloured for `tone`.
    pub fn cell(&self, tone: Tone, text: impl Into<String>) -> Cell {
        let cell = Cell::new(sanitize(&text.into()));
        if !self.colour {
            return cell;
        }
        match tone {
            Tone::Good => cell.fg(Color::Green),
            Tone::Warn => cell.fg(Color::Yellow),
            Tone::Bad => cell.fg(Color::Red).add_attribute(Attribute::Bold),
            Tone::Dim => cell.add_attribute(Attribute::Dim),
            Tone::Head => cell.add_attribute(Attribute::Bold),
            Tone::Plain => cell,
        }
    }

    /// Renders a table without breaking names. On a narrow terminal, the `spare` columns are hidden in the given order.
    pub fn fit(&self, mut table: Table, spare: &[usize]) -> String {
        /// Minimum width of a prose column, which can wrap.
        const PROSE_WIDTH: u16 = 28;
        let Some(width) = self.width.map(|width| width.max(MIN_WIDTH)) else { return render_table(&table) };
        let widths = table.column_max_content_widths();
        let is_prose = |index: usize| index > 0 && widths[index] > PROSE_WIDTH;
        let required_width = |index: usize| usize::from(if is_prose(index) { PROSE_WIDTH } else { widths[index] }) + 2;
        let mut shown: Vec<usize> = (0..widths.len()).collect();
        for column in spare {
            if shown.iter().copied().map(required_width).sum::<usize>() > usize::from(width) {
                shown.retain(|index| index != column);
            }
        }
        for (index, column) in table.column_iter_mut().enumerate() {
            if !shown.contains(&index) {
                column.set_constraint(ColumnConstraint::Hidden);
            } else if !is_prose(index) {
                column.set_constraint(ColumnConstraint::ContentWidth);
            }
        }
        render_table(&table)
    }

    /// Wraps long lines between words, but never inside a command in backticks.
    pub fn wrap(&self, text: &str) -> String {
        let Some(width) = self.width.map(|width| width.max(MIN_WIDTH)) else { return text.to_owned() };
        let mut wrapped = String::new();
        for line in text.lines() {
            let (mut used, mut is_quoted) = (0, false);
            for word in line.split_inclusive(|c| {
                is_quoted ^= c == '`';
                c == ' ' && !is_quoted
            }) {
                let word_len = visible_len(word.trim_end());
                if word_len > 0 && used > 2 && used + word_len > usize::from(width) {
                    wrapped.truncate(wrapped.trim_end().len());
                    wrapped.push_str("\n  ");
                    used = 2;
                }
                wrapped.push_str(word);
                used += visible_len(word);
            }
            wrapped.push('\n');
        }
        wrapped
    }

    /// Creates an empty table with these headings.
    pub fn table(&self, headings: &[&str]) -> Table {
        let mut table = Table::new();
        table.load_style(presets::NOTHING).set_header(headings.iter().map(|heading| self.cell(Tone::Dim, *heading)));
        // Disable the table's own terminal detection, so that renderers stay pure.
        table.force_no_tty();
        if self.colour {
            table.enforce_styling();
        }
        match self.width {
            Some(width) => table.set_content_arrangement(ContentArrangement::Dynamic).set_width(width.max(MIN_WIDTH)),
            None => table.set_content_arrangement(ContentArrangement::Disabled),
        };
        table
    }
}

/// Returns the length of `text` without ANSI colour codes.
fn visible_len(text: &str) -> usize {
    let mut parts = text.split('\x1b');
    let first = parts.next();
    first
        .into_iter()
        .chain(parts.filter_map(|part| Some(part.split_once('m')?.1)))
        .map(|part| part.chars().count())
        .sum()
}

/// Renders a table without trailing whitespace.
pub fn render_table(table: &Table) -> String {
    let mut text = String::new();
    for line in table.lines() {
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

/// Escapes line breaks and terminal control characters in external text, such as a server's error or a note.
pub fn sanitize(text: &str) -> String {
    kernel::model::text::escape_line(text).into_owned()
}

/// Returns the note to print below a truncated table.
pub(crate) fn truncation_note(shown: usize, max_rows: usize, limit: Option<usize>) -> String {
    let is_truncated = limit.is_none() && shown == max_rows;
    if is_truncated { format!("These are the newest {max_rows}. More: --limit N\n") } else { String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_only_when_enabled() {
        let plain = Style::default();
        assert_eq!(plain.paint(Tone::Bad, "down"), "down");
        let coloured = Style { colour: true, width: None };
        assert_eq!(coloured.paint(Tone::Bad, "down"), "\x1b[1;31mdown\x1b[0m");
        let mut table = plain.table(&["a"]);
        table.add_row([plain.cell(Tone::Bad, "x")]);
        assert!(!render_table(&table).contains('\x1b'));
        let mut table = coloured.table(&["a"]);
        table.add_row([coloured.cell(Tone::Bad, "x")]);
        assert!(render_table(&table).contains('\x1b'));
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(sanitize("a\x1b[2Jb\rc\nd\u{202e}"), "a\\u{1b}[2Jb\\rc\\nd\\u{202e}");
    }
}
