//! Offsets as lines of comma-separated values, as `kafka-consumer-groups` exports and imports them.

use super::in_words::printable;
use super::offset_reset::Offsets;
use coreline_formats::{Error, failure};
use std::fmt::Write as _;

/// Longer cells are always in quotes, as in Kafka's tool.
const PLAIN_CHARS_MAX: usize = 24;

/// Returns what separates the cells of a line: a comma, if there is one. Spreadsheets write semicolons in many countries, and
/// tabs into the clipboard.
fn separator(line: &str) -> char {
    [',', ';', '\t'].into_iter().find(|separator| line.contains(*separator)).unwrap_or(',')
}

/// Splits a line into its cells. Quotes around a cell are no part of it; two quotes in it stand for one. Spaces around
/// cells, and a separator at the end of the line, are ignored.
fn parse_line(line: &str, separator: char) -> Result<Vec<String>, Error> {
    let mut cells = Vec::new();
    let mut rest = line.trim();
    while !rest.is_empty() {
        let (cell, after) = match rest.strip_prefix('"') {
            Some(quoted) => quoted_cell(quoted)?,
            None => {
                let end = rest.find(separator).unwrap_or(rest.len());
                (rest[..end].trim_end().to_owned(), &rest[end..])
            }
        };
        cells.push(cell);
        // A tab is a blank, too.
        let is_blank = |c: char| c.is_whitespace() && c != separator;
        let after = after.trim_start_matches(is_blank);
        rest = match after.strip_prefix(separator) {
            Some(next) => next.trim_start_matches(is_blank),
            None if after.is_empty() => after,
            None => return Err(failure!("expected {separator:?} after the quote, found {after:?}")),
        };
    }
    Ok(cells)
}

/// Reads a cell behind its first quote. Returns it, and the text after its last quote.
fn quoted_cell(text: &str) -> Result<(String, &str), Error> {
    let mut cell = String::new();
    let mut rest = text;
    loop {
        let end = rest.find('"').ok_or("expected a quote at the end of a cell")?;
        cell.push_str(&rest[..end]);
        rest = &rest[end + 1..];
        match rest.strip_prefix('"') {
            Some(next) => {
                cell.push('"');
                rest = next;
            }
            None => return Ok((cell, rest)),
        }
    }
}

/// Formats cells as a line without its end. Puts those in quotes that need it or, like Kafka's tool, may need it.
pub fn format_line(cells: &[&str]) -> String {
    let mut line = String::new();
    for (index, cell) in cells.iter().enumerate() {
        let comma = if index > 0 { "," } else { "" };
        let is_plain = cell.chars().count() <= PLAIN_CHARS_MAX && cell.chars().all(|c| c >= '-');
        let _ = if is_plain {
            write!(line, "{comma}{cell}")
        } else {
            write!(line, "{comma}\"{}\"", cell.replace('"', "\"\""))
        };
    }
    line
}

/// Parses lines of `[group,]topic,partition,offset`, and skips those of other groups.
pub fn parse_csv(file: &str, group: &str, only: bool) -> Result<Offsets, Error> {
    let (mut found, file) = (Offsets::new(), file.replace("\r\n", "\n").replace('\r', "\n"));
    // Spreadsheets save empty rows as separators.
    let is_blank = |line: &str| line.chars().all(|c| c.is_whitespace() || [',', ';'].contains(&c));
    for (index, line) in file.lines().enumerate().filter(|(_, line)| !is_blank(line)) {
        let wrong = || failure!("line {}: {line:?}: expected [group,]topic,partition,offset", index + 1);
        let cells = parse_line(line, separator(line)).map_err(|why| why.about(wrong()))?;
        let cells: Vec<&str> = cells.iter().map(String::as_str).collect();
        let (topic, partition, offset) = match cells[..] {
            [topic, partition, offset] if only => (topic, partition, offset),
            [of, topic, partition, offset] if of == group || of == printable(group) => (topic, partition, offset),
            [_, _, _, _] => continue,
            _ => return Err(wrong()),
        };
        let partition = partition.parse().map_err(|_| wrong())?;
        found.insert((topic.to_owned(), partition), offset.parse().map_err(|_| wrong())?);
    }
    // With several groups, the file need not have offsets of each.
    if found.is_empty() && only { Err(failure!("No reset plan for group {group} found")) } else { Ok(found) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn cells_are_split() {
        let table: [(&str, &[&str]); 9] = [
            ("", &[]),
            ("a,0,20", &["a", "0", "20"]),
            (" a , 0 , 20 ", &["a", "0", "20"]),
            ("a,0,20,", &["a", "0", "20"]),
            ("\"a\",0,\"20\"", &["a", "0", "20"]),
            ("\"a,b\" , \"say \"\"c\"\"\"", &["a,b", "say \"c\""]),
            ("a,,c", &["a", "", "c"]),
            (",b", &["", "b"]),
            ("\"\",b", &["", "b"]),
        ];
        for (line, cells) in table {
            assert_eq!(parse_line(line, ',').expect("valid"), cells, "{line}");
        }
        for wrong in ["\"a", "\"a\"b,c"] {
            assert!(parse_line(wrong, ',').is_err(), "{wrong}");
        }
    }

    #[test]
    fn without_a_comma_something_else_separates_the_cells() {
        let cells = |line: &str| parse_line(line, separator(line)).expect("valid");
        assert_eq!(cells("\"a\"; 0;20;"), ["a", "0", "20"]);
        assert_eq!(cells("a;b,0,20"), ["a;b", "0", "20"]);
        assert_eq!(cells("a\t\t20"), ["a", "", "20"]);
    }

    #[test]
    fn cells_are_quoted_like_kafkas() {
        assert_eq!(format_line(&["a.b_c-D9", "0"]), "a.b_c-D9,0");
        assert_eq!(format_line(&["a-topic-with-24-letters-", "x y"]), "a-topic-with-24-letters-,\"x y\"");
        assert_eq!(format_line(&["a-topic-with-25-letters--"]), "\"a-topic-with-25-letters--\"");
    }

    proptest! {
        #[test]
        fn lines_survive_a_round_trip(cells in prop::collection::vec("[ -~ä]{1,30}", 1..5)) {
            let cells: Vec<&str> = cells.iter().map(String::as_str).collect();
            prop_assert_eq!(parse_line(&format_line(&cells), ',').expect("our own line"), cells);
        }

        #[test]
        fn any_line_is_parsed_or_refused(line in "[a\", ]{0,12}") {
            let _ = parse_line(&line, ',');
        }
    }
}
