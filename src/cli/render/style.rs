//! Colour and width, decided once and handed to every renderer.

use std::io::IsTerminal;

use comfy_table::{Attribute, Cell, Color, ColumnConstraint, ContentArrangement, Table, presets};

/// Some terminals say that they have no width at all.
const NARROWEST: u16 = 60;

/// How text is dressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Style {
    /// May colours be used?
    pub colour: bool,
    /// The terminal's width; `None` where the text goes elsewhere and is not wrapped.
    pub width: Option<u16>,
}

/// What a piece of text means; the colour follows from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// As it should be.
    Good,
    /// Somebody may want to look.
    Warn,
    /// As it should not be.
    Bad,
    /// Of less interest.
    Dim,
    /// A heading.
    Head,
    /// Nothing special.
    Plain,
}

impl Style {
    /// For standard output: colours on a terminal only, and not where `NO_COLOR` is set
    /// (<https://no-color.org>).
    pub fn detect() -> Self {
        let terminal = std::io::stdout().is_terminal();
        let wanted = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
            && std::env::var_os("TERM").is_none_or(|term| term != "dumb");
        Self { colour: terminal && wanted, width: if terminal { Table::new().width() } else { None } }
    }

    /// The text in its tone.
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

    /// A cell of a table in its tone.
    pub fn cell(&self, tone: Tone, text: impl Into<String>) -> Cell {
        let cell = Cell::new(clean(&text.into()));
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

    /// A finished table whose names stay whole: on a narrow terminal the `spare` columns give way, in this order.
    pub fn fit(&self, mut table: Table, spare: &[usize]) -> String {
        /// Sentences wrap, and need no more.
        const SENTENCE: u16 = 28;
        let Some(width) = self.width.map(|width| width.max(NARROWEST)) else { return lines(&table) };
        let widths = table.column_max_content_widths();
        let is_sentence = |place: usize| place > 0 && widths[place] > SENTENCE;
        let needs = |place: usize| usize::from(if is_sentence(place) { SENTENCE } else { widths[place] }) + 2;
        let mut shown: Vec<usize> = (0..widths.len()).collect();
        for column in spare {
            if shown.iter().copied().map(needs).sum::<usize>() > usize::from(width) {
                shown.retain(|place| place != column);
            }
        }
        for (place, column) in table.column_iter_mut().enumerate() {
            if !shown.contains(&place) {
                column.set_constraint(ColumnConstraint::Hidden);
            } else if !is_sentence(place) {
                column.set_constraint(ColumnConstraint::ContentWidth);
            }
        }
        lines(&table)
    }

    /// Breaks long lines between words, and never inside a command in backticks.
    pub fn wrap(&self, text: &str) -> String {
        let Some(width) = self.width.map(|width| width.max(NARROWEST)) else { return text.to_owned() };
        let mut wrapped = String::new();
        for line in text.lines() {
            let (mut used, mut is_quoted) = (0, false);
            for word in line.split_inclusive(|c| {
                is_quoted ^= c == '`';
                c == ' ' && !is_quoted
            }) {
                let needs = visible(word.trim_end());
                if needs > 0 && used > 2 && used + needs > usize::from(width) {
                    wrapped.truncate(wrapped.trim_end().len());
                    wrapped.push_str("\n  ");
                    used = 2;
                }
                wrapped.push_str(word);
                used += visible(word);
            }
            wrapped.push('\n');
        }
        wrapped
    }

    /// An empty table with these headings.
    pub fn table(&self, headings: &[&str]) -> Table {
        let mut table = Table::new();
        table.load_style(presets::NOTHING).set_header(headings.iter().map(|heading| self.cell(Tone::Dim, *heading)));
        // What it finds out about the terminal by itself has no say: renderers are pure.
        table.force_no_tty();
        if self.colour {
            table.enforce_styling();
        }
        match self.width {
            Some(width) => table.set_content_arrangement(ContentArrangement::Dynamic).set_width(width.max(NARROWEST)),
            None => table.set_content_arrangement(ContentArrangement::Disabled),
        };
        table
    }
}

/// Its length without the codes of colours.
fn visible(text: &str) -> usize {
    let mut parts = text.split('\x1b');
    let first = parts.next();
    first
        .into_iter()
        .chain(parts.filter_map(|part| Some(part.split_once('m')?.1)))
        .map(|part| part.chars().count())
        .sum()
}

/// A finished table, without the blanks that fill the last column.
pub fn lines(table: &Table) -> String {
    let mut text = String::new();
    for line in table.lines() {
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

/// Text that came from outside (a server's error, a note), on one line and without what a terminal would obey.
pub fn clean(text: &str) -> String {
    kernel::model::text::line(text).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_only_where_they_may_be() {
        let plain = Style::default();
        assert_eq!(plain.paint(Tone::Bad, "down"), "down");
        let coloured = Style { colour: true, width: None };
        assert_eq!(coloured.paint(Tone::Bad, "down"), "\x1b[1;31mdown\x1b[0m");
        let mut table = plain.table(&["a"]);
        table.add_row([plain.cell(Tone::Bad, "x")]);
        assert!(!lines(&table).contains('\x1b'));
        let mut table = coloured.table(&["a"]);
        table.add_row([coloured.cell(Tone::Bad, "x")]);
        assert!(lines(&table).contains('\x1b'));
    }

    #[test]
    fn a_terminal_obeys_nothing_that_came_from_outside() {
        assert_eq!(clean("a\x1b[2Jb\rc\nd\u{202e}"), "a\\u{1b}[2Jb\\rc\\nd\\u{202e}");
    }
}
