//! Text output in the layout of Kafka's tools.

use std::fmt::Display;
use std::io::{self, Write};

/// A column's heading and width.
#[derive(Clone, Copy)]
pub(crate) enum Column {
    /// Padded to this width; a longer cell shifts the rest of its row.
    Fixed(&'static str, usize),
    /// Padded to its longest cell, and at least to this width.
    Growing(&'static str, usize),
}

/// Prints the headings and rows, with one space between columns.
pub(crate) fn print(
    out: &mut dyn Write,
    columns: &[Column],
    rows: &[Vec<String>],
) -> io::Result<()> {
    pad(columns, rows).iter().try_for_each(|cells| writeln!(out, "{}", cells.join(" ")))
}

/// The headings and rows, with each cell padded to the width of its column.
pub(crate) fn pad(columns: &[Column], rows: &[Vec<String>]) -> Vec<Vec<String>> {
    let (mut headings, mut widths) = (Vec::new(), Vec::new());
    for (index, column) in columns.iter().enumerate() {
        let (heading, width) = match *column {
            Column::Fixed(heading, width) => (heading, width),
            Column::Growing(heading, width) => {
                (heading, rows.iter().map(|row| row[index].chars().count()).fold(width, usize::max))
            }
        };
        headings.push(heading.to_owned());
        widths.push(width);
    }
    let padded = [&headings].into_iter().chain(rows).map(|row| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| {
            printable(cell) + &" ".repeat(width.saturating_sub(cell.chars().count()))
        });
        cells.collect()
    });
    padded.collect()
}

/// Escapes control characters, so that a name chosen by a client cannot drive the terminal.
pub(crate) fn printable(text: &str) -> String {
    let escape = |c: char| if c.is_control() { c.escape_default().to_string() } else { c.into() };
    text.chars().map(escape).collect()
}

pub(crate) fn join(items: impl IntoIterator<Item = impl Display>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}

/// The value, or Kafka's placeholder for a missing one.
pub(crate) fn or_dash(value: Option<impl Display>) -> String {
    let text = value.map(|value| value.to_string()).filter(|text| !text.is_empty());
    text.unwrap_or_else(|| "-".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_grow_and_control_characters_are_escaped() {
        let columns = [Column::Growing("A", 2), Column::Fixed("B", 2), Column::Fixed("C", 0)];
        let mut out = Vec::new();
        print(&mut out, &columns, &[["long", "wide", "\x1b[2J"].map(str::to_owned).to_vec()])
            .unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "A    B  C\nlong wide \\u{1b}[2J\n");
    }
}
