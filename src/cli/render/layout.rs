//! Fits text and tables into the width of a terminal without cutting a word in two.

/// A column of sentences wraps, but only down to this width.
const MIN_PROSE_WIDTH: usize = 24;
/// Spare columns are dropped to give a column of sentences this width.
const PREFERRED_PROSE_WIDTH: usize = 40;
/// The space between two columns.
const GAP: &str = "  ";
/// The indentation of the cells that are stacked below their row.
const STACK_INDENT: &str = "     ";
/// The longest label below whose value a wrapped line continues.
const MAX_LABEL_WIDTH: usize = 24;

/// Returns the length of `text` without ANSI colour codes.
pub(super) fn visible_len(text: &str) -> usize {
    let mut parts = text.split('\x1b');
    let first = parts.next();
    first
        .into_iter()
        .chain(parts.filter_map(|part| Some(part.split_once('m')?.1)))
        .map(|part| part.chars().count())
        .sum()
}

/// Splits `text` after each space, except within a command in backticks. A command or a list that is longer than
/// `width` is split after its spaces and commas.
fn words(text: &str, width: usize) -> Vec<&str> {
    let (mut words, mut is_quoted) = (Vec::new(), false);
    for word in text.split_inclusive(|c| {
        is_quoted ^= c == '`';
        c == ' ' && !is_quoted
    }) {
        if visible_len(word.trim_end()) > width {
            words.extend(word.split_inclusive([' ', ',']));
        } else {
            words.push(word);
        }
    }
    words
}

/// Breaks one line between words. The further lines are indented by `indent`.
pub(super) fn break_line(line: &str, width: usize, indent: usize) -> Vec<String> {
    let (mut lines, mut current) = (Vec::new(), String::new());
    for word in words(line, width.saturating_sub(indent)) {
        let length = visible_len(word.trim_end());
        if length > 0 && !current.trim().is_empty() && visible_len(&current) + length > width {
            lines.push(current.trim_end().to_owned());
            current = " ".repeat(indent.min(width.saturating_sub(length)));
        }
        current.push_str(word);
    }
    lines.push(current.trim_end().to_owned());
    lines
}

/// Wraps the long lines of `text`. A quoted line of a file stays as it is, because markers point into it.
pub(super) fn wrap(text: &str, width: usize) -> String {
    let wrap_line = |line: &str| {
        if visible_len(line) <= width || line.contains(['│', '─']) {
            line.to_owned()
        } else {
            break_line(line, width, hanging_indent(line)).join("\n")
        }
    };
    text.split('\n').map(wrap_line).collect::<Vec<_>>().join("\n")
}

/// Returns the column of the value in an indented `label  value` line, and otherwise a little more than the line's
/// own indentation.
fn hanging_indent(line: &str) -> usize {
    let content = line.trim_start_matches(' ');
    let indent = line.len() - content.len();
    let value = if indent > 0 { content.split_once(GAP).map(|(_, value)| value.trim_start_matches(' ')) } else { None };
    let column = value.map(|value| visible_len(line).saturating_sub(visible_len(value)));
    column.filter(|column| *column <= MAX_LABEL_WIDTH).unwrap_or(indent.min(MAX_LABEL_WIDTH) + 2)
}

/// A table cell.
#[derive(Clone, Default)]
pub(super) struct Text {
    pub(super) content: String,
    /// The ANSI code of its colour.
    pub(super) colour: Option<&'static str>,
}

impl Text {
    fn paint(&self, part: &str) -> String {
        match self.colour {
            Some(code) if !part.is_empty() => paint(code, part),
            _ => part.to_owned(),
        }
    }
}

/// Returns `text` in the colour of an ANSI code.
pub(super) fn paint(code: &str, text: &str) -> String {
    format!("\x1b[{code}m{text}\x1b[0m")
}

/// The widths that a column can have.
#[derive(Clone, Copy)]
struct Column {
    index: usize,
    /// No cell wraps at this width.
    full: usize,
    /// No word and no heading is cut at this width.
    least: usize,
}

impl Column {
    fn preferred(&self) -> usize {
        self.full.min(self.least.max(PREFERRED_PROSE_WIDTH))
    }
}

fn total_width(columns: &[Column], width_of: fn(&Column) -> usize) -> usize {
    columns.iter().map(|column| width_of(column) + GAP.len()).sum::<usize>().saturating_sub(1)
}

/// Lays out a table whose rows have as many cells as there are headings. If it is too wide, the `spare` columns are
/// dropped in the given order, then sentences wrap, and then columns are stacked below their row.
pub(super) fn table(headings: &[Text], rows: &[Vec<Text>], width: usize, spare: &[usize]) -> String {
    let measure = |(index, heading): (usize, &Text)| {
        let cells = || rows.iter().map(|row| row[index].content.as_str());
        let heading = visible_len(&heading.content);
        let full = cells().map(visible_len).fold(heading, usize::max);
        let lengths = cells().flat_map(|cell| words(cell, width / 2)).map(|word| visible_len(word.trim_end()));
        Column { index, full, least: full.min(lengths.fold(heading.max(MIN_PROSE_WIDTH), usize::max)) }
    };
    let mut shown: Vec<Column> = headings.iter().enumerate().map(measure).filter(|column| column.full > 0).collect();
    drop_spare(&mut shown, width, spare);
    let mut stacked = Vec::new();
    while shown.len() > 1 && total_width(&shown, |column| column.least) > width {
        let prose = shown.iter().rposition(|column| column.full > column.least).filter(|at| *at > 0);
        stacked.push(shown.remove(prose.unwrap_or(shown.len() - 1)).index);
    }
    stacked.sort_unstable();
    let mut room = width.saturating_sub(total_width(&shown, |column| column.least));
    while room > 0
        && let Some(column) =
            shown.iter_mut().filter(|column| column.least < column.full).min_by_key(|column| column.least)
    {
        column.least += 1;
        room -= 1;
    }
    let mut lines = row_lines(headings, &shown);
    lines.retain(|line| !line.is_empty());
    for row in rows {
        lines.extend(row_lines(row, &shown));
        lines.extend(stacked_lines(headings, row, &stacked, width));
    }
    lines.into_iter().map(|line| line + "\n").collect()
}

/// Drops spare columns until the others have their preferred width, and puts back those that still fit.
fn drop_spare(shown: &mut Vec<Column>, width: usize, spare: &[usize]) {
    let mut dropped = Vec::new();
    for index in spare {
        let position = shown.iter().position(|column| column.index == *index);
        if let Some(at) = position
            && total_width(shown, Column::preferred) > width
        {
            dropped.push(shown.remove(at));
        }
    }
    for column in dropped.into_iter().rev() {
        if total_width(shown, Column::preferred) + column.preferred() + GAP.len() <= width {
            shown.push(column);
        }
    }
    shown.sort_by_key(|column| column.index);
}

fn row_lines(row: &[Text], columns: &[Column]) -> Vec<String> {
    let cells: Vec<Vec<String>> =
        columns.iter().map(|column| break_line(&row[column.index].content, column.least, 0)).collect();
    let line = |number: usize| {
        let parts = columns.iter().zip(&cells).map(|(column, cell)| {
            let part = cell.get(number).map_or("", String::as_str);
            row[column.index].paint(part) + &" ".repeat(column.least.saturating_sub(visible_len(part)))
        });
        format!(" {}", parts.collect::<Vec<_>>().join(GAP)).trim_end().to_owned()
    };
    (0..cells.iter().map(Vec::len).max().unwrap_or(0)).map(line).collect()
}

fn stacked_lines(headings: &[Text], row: &[Text], stacked: &[usize], width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for (heading, cell) in stacked.iter().map(|index| (&headings[*index], &row[*index])) {
        if matches!(cell.content.trim(), "" | "-") {
            continue;
        }
        let label = if heading.content.is_empty() { String::new() } else { heading.paint(&heading.content) + ": " };
        let item = label + &cell.paint(&cell.content);
        match lines.last_mut() {
            Some(last) if visible_len(last) + GAP.len() + visible_len(&item) <= width => {
                last.push_str(GAP);
                last.push_str(&item);
            }
            _ => lines.push(format!("{STACK_INDENT}{item}")),
        }
    }
    lines.iter().flat_map(|line| break_line(line, width, STACK_INDENT.len() + 2)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(cells: &[&str]) -> Vec<Text> {
        cells.iter().map(|cell| Text { content: (*cell).to_owned(), colour: None }).collect()
    }

    #[test]
    fn table_drops_then_wraps_then_stacks() {
        let headings = row(&["RUN", "USED BY", "DETAIL"]);
        let rows = [row(&["RUN-20260730-001", "payments-database", "the replica lags by 12 s, and the RPO is 10 s"])];
        let lines = |width, spare: &[usize]| table(&headings, &rows, width, spare);
        assert_eq!(
            lines(70, &[1]),
            " RUN               DETAIL\n RUN-20260730-001  the replica lags by 12 s, and the RPO is 10 s\n"
        );
        assert!(lines(70, &[]).ends_with(&format!("the replica lags by 12 s, and\n{:38}the RPO is 10 s\n", "")));
        assert_eq!(
            lines(60, &[]),
            " RUN               USED BY\n RUN-20260730-001  payments-database\n     \
             DETAIL: the replica lags by 12 s, and the RPO is 10 s\n"
        );
    }

    #[test]
    fn wrap_keeps_commands_whole_and_aligns_values() {
        assert_eq!(wrap("run it with `failoverd runs`\n", 20), "run it with\n  `failoverd runs`\n");
        assert_eq!(wrap("  undo   it is still possible", 22), "  undo   it is still\n         possible");
        assert_eq!(wrap("`failoverd step retry promote`", 20), "`failoverd step\n  retry promote`");
    }
}
