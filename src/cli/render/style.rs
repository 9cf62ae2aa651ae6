//! Colour and width settings, detected once and passed to every renderer.

use std::os::fd::AsFd;

use comfy_table::{Attribute, Cell, Color, Row, Table, presets};

use super::layout::{self, Text};

#[doc(hidden)]
pub use crate::compat::cli::render::style::*;

/// Minimum output width.
const MIN_WIDTH: u16 = 40;
/// Below this width, tables use short forms of times and states.
const WIDE: u16 = 132;
/// The size of a terminal that does not report one, in columns and lines.
const DEFAULT_SIZE: (u16, u16) = (80, 24);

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

impl Tone {
    const COLOURED: [Self; 5] = [Self::Good, Self::Warn, Self::Bad, Self::Dim, Self::Head];

    fn ansi_code(self) -> Option<&'static str> {
        match self {
            Self::Good => Some("32"),
            Self::Warn => Some("33"),
            Self::Bad => Some("1;31"),
            Self::Dim => Some("2"),
            Self::Head => Some("1"),
            Self::Plain => None,
        }
    }
}

/// Returns the columns and lines of a stream, or `None` if it is not a terminal.
pub(crate) fn terminal_size(stream: impl AsFd) -> Option<(u16, u16)> {
    let size = rustix::termios::tcgetwinsize(stream).ok()?;
    let or_default = |value: u16, default: u16| if value == 0 { default } else { value };
    Some((or_default(size.ws_col, DEFAULT_SIZE.0), or_default(size.ws_row, DEFAULT_SIZE.1)))
}

impl Style {
    /// Detects the style for standard output. Colours are used only on a terminal, and not if `NO_COLOR` is set
    /// (<https://no-color.org>).
    pub fn detect() -> Self {
        Self::for_stream(std::io::stdout())
    }

    /// Detects the style for a stream.
    pub(crate) fn for_stream(stream: impl AsFd) -> Self {
        let width = terminal_size(stream).map(|(columns, _)| columns);
        let colour_allowed = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
            && std::env::var_os("TERM").is_none_or(|term| term != "dumb");
        Self { colour: width.is_some() && colour_allowed, width }
    }

    /// True on a terminal that is too narrow for full timestamps and sentences in tables.
    pub(crate) fn is_narrow(self) -> bool {
        self.width.is_some_and(|width| width < WIDE)
    }

    /// Returns `text` coloured for `tone`.
    pub fn paint(&self, tone: Tone, text: &str) -> String {
        match tone.ansi_code() {
            Some(code) if self.colour => layout::paint(code, text),
            _ => text.to_owned(),
        }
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

    /// Renders a table without cutting a name or a heading. On a narrow terminal, the `spare` columns are dropped in
    /// the given order. Other columns that do not fit are stacked below their row.
    pub fn fit(&self, table: Table, spare: &[usize]) -> String {
        fit_table(&table, spare)
    }

    /// Wraps long lines between words, and keeps a command in backticks on one line.
    pub fn wrap(&self, text: &str) -> String {
        self.width.map_or_else(|| text.to_owned(), |width| layout::wrap(text, usize::from(width.max(MIN_WIDTH))))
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
        if let Some(width) = self.width {
            table.set_width(width);
        }
        table
    }
}

/// Renders a table without trailing whitespace, like [`Style::fit`] without spare columns.
pub fn render_table(table: &Table) -> String {
    fit_table(table, &[])
}

fn fit_table(table: &Table, spare: &[usize]) -> String {
    let Some(width) = table.width() else {
        return table.lines().map(|line| format!("{}\n", line.trim_end())).collect();
    };
    let count = table.header().into_iter().chain(table.row_iter()).map(Row::cell_count).max().unwrap_or(0);
    let texts = |row: Option<&Row>| -> Vec<Text> {
        let cells = row.into_iter().flat_map(Row::cell_iter).map(cell_text);
        cells.chain(std::iter::repeat(Text::default())).take(count).collect()
    };
    let rows: Vec<Vec<Text>> = table.row_iter().map(Some).map(texts).collect();
    let width = if width == 0 { DEFAULT_SIZE.0 } else { width.max(MIN_WIDTH) };
    layout::table(&texts(table.header()), &rows, usize::from(width), spare)
}

/// A cell does not expose its colour, so it is compared with a cell of each tone.
fn cell_text(cell: &Cell) -> Text {
    let (content, coloured) = (cell.content(), Style { colour: true, width: None });
    let tone = Tone::COLOURED.into_iter().find(|tone| coloured.cell(*tone, content.as_str()) == *cell);
    Text { content: content.replace('\n', " "), colour: tone.and_then(Tone::ansi_code) }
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
        let terminal = Style { colour: true, width: Some(80) };
        let mut table = terminal.table(&["a"]);
        table.add_row([terminal.cell(Tone::Bad, "x")]);
        assert_eq!(render_table(&table), " \x1b[2ma\x1b[0m\n \x1b[1;31mx\x1b[0m\n");
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(sanitize("a\x1b[2Jb\rc\nd\u{202e}"), "a\\u{1b}[2Jb\\rc\\nd\\u{202e}");
    }
}
