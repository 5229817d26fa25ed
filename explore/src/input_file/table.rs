//! Reads a table as spreadsheets and people save it.

use std::collections::BTreeSet;

use csv::StringRecord;
use scenarios::file::printable;
use scenarios::output::listed;
use serde_json::Value;

use super::Values;

/// If none gives a table, the last one wins.
const SEPARATORS: [char; 4] = ['|', '\t', ';', ','];
/// The separator and the header are chosen from this many rows.
const SAMPLE_ROWS: usize = 20;
const MAX_TITLE_ROWS: usize = 5;

fn is_blank(cell: &str) -> bool {
    cell.trim().is_empty()
}

/// The number of cells up to the last one that is not blank.
fn width(row: &StringRecord) -> usize {
    row.len() - row.iter().rev().take_while(|cell| is_blank(cell)).count()
}

/// Blank cells at the end of a line do not count.
fn fits(row: &StringRecord, header: &StringRecord) -> bool {
    row.len() >= width(header) && width(row) <= header.len()
}

fn line_of(row: &StringRecord) -> u64 {
    row.position().map_or(0, csv::Position::line)
}

/// Removes the spaces around each quoted cell, which the parser would keep with its quotes. Fails at
/// a quote that is never closed, which the parser would let run to the end of the file.
fn trim_quoted_cells(text: &str, separator: char) -> Result<String, String> {
    let (mut trimmed, mut rest, ends) =
        (String::with_capacity(text.len()), text, [separator, '\n']);
    while !rest.is_empty() {
        let cell = rest.trim_start_matches(' ');
        let mut quoted = 0;
        // A doubled quote ends one quoted part and starts the next.
        while cell[quoted..].starts_with('"') {
            quoted += 2 + cell[quoted + 1..].find('"').ok_or_else(|| {
                format!(
                    "line {} opens a quote that is never closed",
                    trimmed.matches('\n').count() + 1
                )
            })?;
        }
        let end = cell[quoted..].find(ends).map_or(cell.len(), |end| quoted + end);
        let (padding, is_quoted) =
            (rest.len() - cell.len(), quoted > 0 && is_blank(&cell[quoted..end]));
        trimmed += if is_quoted { &cell[..quoted] } else { &rest[..padding + end] };
        let mut after = cell[end..].chars();
        trimmed.extend(after.next());
        rest = after.as_str();
    }
    Ok(trimmed)
}

/// The rows that are not blank.
fn rows(text: impl AsRef<[u8]>, separator: char) -> impl Iterator<Item = StringRecord> {
    let mut builder = csv::ReaderBuilder::new();
    builder.delimiter(separator as u8).flexible(true).has_headers(false);
    // Reading UTF-8 from memory cannot fail.
    builder
        .from_reader(std::io::Cursor::new(text))
        .into_records()
        .flatten()
        .filter(|row| width(row) > 0)
}

/// How well a separator explains a file. Greater is better.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Layout {
    /// Whether the first row is a header that the second fits.
    is_plain: bool,
    /// The number of rows from the header on that fit it.
    fitting_rows: usize,
    /// The wrong separator splits a quoted cell, which leaves a lone quote in its parts.
    has_paired_quotes: bool,
    columns: usize,
    /// The number of rows above the header, which have only a first cell.
    title_rows: usize,
}

/// It is `None` if the separator gives no table with several columns.
fn layout(text: &str, separator: char) -> Option<Layout> {
    let text = trim_quoted_cells(text, separator).unwrap_or_else(|_| text.to_owned());
    let sample = Vec::from_iter(rows(text, separator).take(SAMPLE_ROWS));
    let title_rows = sample.iter().take(MAX_TITLE_ROWS + 1).position(|row| width(row) > 1)?;
    let header = &sample[title_rows];
    let fitting_rows = sample[title_rows..].iter().take_while(|row| fits(row, header)).count();
    // Otherwise it is a single column, in which some values have the separator or a decimal comma.
    let wide_rows = sample.iter().filter(|row| width(row) > 1).count();
    let has_names = header.iter().any(|name| name.contains(char::is_alphabetic));
    let is_table = title_rows == 0
        || (has_names && 2 * wide_rows > sample.len() - title_rows && wide_rows > 1);
    is_table.then_some(Layout {
        is_plain: title_rows == 0 && fitting_rows > 1,
        fitting_rows,
        has_paired_quotes: sample.iter().flatten().all(|cell| cell.matches('"').count() % 2 == 0),
        columns: width(header),
        title_rows,
    })
}

/// Excel's `sep=;` in the first line, and the text without it.
fn declared_separator(text: &str) -> Option<(char, &str)> {
    let line = text.lines().next()?;
    let (name, value) = line.trim_matches(['"', ' ']).split_once('=')?;
    let separator = value.chars().next().filter(char::is_ascii)?;
    let is_alone = value.chars().all(|c| c == '"' || c == separator || SEPARATORS.contains(&c));
    (name.eq_ignore_ascii_case("sep") && is_alone).then_some((separator, &text[line.len()..]))
}

fn shown(separator: char) -> String {
    separator.to_string().replace('\t', "<tab>")
}

/// The separator that explains the file best. Fails if another one explains it equally well.
fn choose(text: &str, separators: Vec<char>) -> Result<(Option<Layout>, char), String> {
    let mut candidates = Vec::from_iter(separators.into_iter().map(|separator| {
        // A single column can still be followed by empty ones.
        let cells = rows(text, separator).next().map_or(0, |row| row.len());
        (layout(text, separator), cells, separator)
    }));
    candidates.sort_by(|a, b| (&a.0, a.1).cmp(&(&b.0, b.1)));
    let (best, _, separator) = candidates.pop().unwrap_or((None, 1, ','));
    let fit = |layout: &Layout| (layout.is_plain, layout.fitting_rows, layout.has_paired_quotes);
    if let (Some(best), Some((Some(second), _, other))) = (&best, candidates.pop())
        && fit(best) == fit(&second)
        && best.fitting_rows > 1
        // Names and numbers often have commas, so those may add columns to any table.
        && (separator == ',' || best.columns == second.columns)
    {
        let (separator, other) = (shown(separator), shown(other));
        return Err(format!(
            "both `{other}` and `{separator}` could separate its columns; add the first line \
             `sep={other}` or `sep={separator}`"
        ));
    }
    Ok((best, separator))
}

/// Each row as a JSON object of strings, and a phrase for such a row. Spreadsheets separate the
/// columns as their locale does.
pub(super) fn values(
    text: &str,
    has_tabs: bool,
    notices: &mut Vec<String>,
) -> Result<(Values<'static>, String), String> {
    // Without a tab, a TSV file has a single column, unless its first line shows another separator.
    let lacks_tabs =
        !text.contains('\t') && text.lines().next().is_some_and(|line| line.contains(SEPARATORS));
    let (text, separators) = match declared_separator(text) {
        Some((separator, rest)) => (rest, vec![separator]),
        None if has_tabs && !lacks_tabs => (text, vec!['\t']),
        None => (text, SEPARATORS.into()),
    };
    let (layout, separator) = choose(text, separators)?;
    let title_rows = layout.map_or(0, |layout| layout.title_rows);
    // Spaces around the names, quoted or not, show that the file has them around its separators.
    let untrimmed = rows(text, separator).nth(title_rows).unwrap_or_default();
    let is_padded = untrimmed.iter().any(|name| name.trim() != name && !is_blank(name));
    let mut rows = rows(trim_quoted_cells(text, separator)?, separator);
    for title in rows.by_ref().take(title_rows) {
        notices.push(format!("line {} is taken for a title, and skipped", line_of(&title)));
    }
    let header = rows.next().unwrap_or_default();
    let names = Vec::from_iter(header.iter().map(|name| name.trim().to_owned()));
    let mut seen = BTreeSet::new();
    if let Some(name) = names.iter().find(|name| !name.is_empty() && !seen.insert(*name)) {
        return Err(format!(
            "line {} names the column `{}` twice",
            line_of(&header),
            printable(name)
        ));
    }
    let columns = listed(names[..width(&header)].iter().map(|name| format!("`{name}`")));
    let unit = format!(
        "row of a table with the separator `{}` and the header {columns}",
        shown(separator)
    );
    let values = rows.map(move |row| {
        let (line, first) = (line_of(&row), line_of(&header));
        if !fits(&row, &header) {
            return Err(format!(
                "line {line} has {} columns, but line {first} names {}; that line must be the header",
                row.len(),
                width(&header)
            ));
        }
        let cells = row.iter().map(|cell| if is_padded { cell.trim() } else { cell });
        let fields = names.iter().map(String::as_str).zip(cells);
        let fields = Vec::from_iter(fields.filter(|(name, cell)| !name.is_empty() || !is_blank(cell)));
        // Data frames leave their first column, the index, without a name.
        if fields.iter().skip(1).any(|(name, _)| name.is_empty()) {
            return Err(format!("line {line} has values in columns that line {first} does not name"));
        }
        Ok((line, Value::from_iter(fields).to_string()))
    });
    Ok((Box::new(values), unit))
}
