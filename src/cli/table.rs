//! The one table printer, for Coreline's commands and for Kafka's tools. It escapes every cell: clients choose their ids,
//! and must not be able to add rows or to control the terminal.

use coreline_client::in_words::printable;
use std::ops::RangeBounds;

/// A column of a table.
#[derive(Clone, Copy, Debug)]
pub(super) struct Column<'a> {
    title: &'a str,
    width: usize,
    /// False if a longer cell shifts the rest of its row, as in some tables of Kafka's tools.
    grows: bool,
    is_right: bool,
    is_shown: bool,
}

/// Returns a column that is as wide as its widest cell, and at least `width` characters.
pub(super) const fn fit(title: &str, width: usize) -> Column<'_> {
    Column { title, width, grows: true, is_right: false, is_shown: true }
}

/// Returns a column whose cells are padded to `width` characters.
pub(super) const fn fixed(title: &str, width: usize) -> Column<'_> {
    Column { grows: false, ..fit(title, width) }
}

impl Column<'_> {
    pub(super) const fn right_aligned(self) -> Self {
        Self { is_right: true, ..self }
    }

    pub(super) const fn shown_if(self, is_shown: bool) -> Self {
        Self { is_shown, ..self }
    }
}

/// What separates the cells of a row, and how the row ends. Scripts depend on the layouts of Kafka's tools.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// Two blanks, and none at the end.
    Wide,
    /// One blank, and none at the end.
    Trimmed,
    /// One blank, and the last cell is padded, too.
    Padded,
    /// A tab follows each cell.
    Tabs,
}

impl Layout {
    /// Formats rows below the titles of their columns. Each row has a cell for each column, shown or not.
    pub(super) fn table(self, columns: &[Column<'_>], rows: impl IntoIterator<Item: AsRef<[String]>>) -> String {
        let titles = columns.iter().map(|column| column.title.to_owned()).collect();
        let rows = rows.into_iter().map(|row| row.as_ref().iter().map(|cell| printable(cell)).collect());
        self.align(columns, &std::iter::once(titles).chain(rows).collect::<Vec<_>>())
    }

    fn align(self, columns: &[Column<'_>], rows: &[Vec<String>]) -> String {
        let widest = |at: usize| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0);
        let shown = columns.iter().enumerate().filter(|(_, column)| column.is_shown);
        let shown: Vec<_> = shown
            .map(|(at, column)| (at, column.width.max(if column.grows { widest(at) } else { 0 }), column.is_right))
            .collect();
        let line = |row: &Vec<String>| {
            let cells = shown.iter().map(|&(at, width, is_right)| {
                // `format!` panics at widths above 65,535, which an escaped name can reach.
                let padding = " ".repeat(width.saturating_sub(row[at].chars().count()));
                if is_right { padding + &row[at] } else { row[at].clone() + &padding }
            });
            let cells: Vec<String> = cells.collect();
            match self {
                Self::Wide => cells.join("  ").trim_end().to_owned() + "\n",
                Self::Trimmed => cells.join(" ").trim_end().to_owned() + "\n",
                Self::Padded => cells.join(" ") + "\n",
                Self::Tabs => cells.join("\t") + "\t\n",
            }
        };
        rows.iter().map(line).collect()
    }
}

/// Formats a table of Coreline's own commands. The columns in `numbers` are aligned to the right.
pub(super) fn table(headings: &[&str], numbers: impl RangeBounds<usize>, rows: &[Vec<String>]) -> String {
    let titles: Vec<String> = headings.iter().map(|heading| heading.to_uppercase().replace("/S", "/s")).collect();
    let columns =
        titles.iter().enumerate().map(|(at, title)| Column { is_right: numbers.contains(&at), ..fit(title, 0) });
    Layout::Wide.table(&columns.collect::<Vec<_>>(), rows)
}

/// Formats a table as `kafka-transactions` does.
pub(super) fn tabbed<const N: usize>(headings: &[&str; N], rows: &[[String; N]]) -> String {
    Layout::Tabs.table(&headings.map(|title| fit(title, 0)), rows)
}

/// Formats each text as one line.
pub(super) fn lines(texts: impl IntoIterator<Item: AsRef<str>>) -> String {
    texts.into_iter().map(|text| printable(text.as_ref()) + "\n").collect()
}

/// Formats items with a separator between them.
pub(super) fn joined(items: impl IntoIterator<Item: ToString>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}

/// Quotes a name that somebody else has chosen, for a command that an operator pastes into a shell.
pub(super) fn shell_word(text: &str) -> String {
    let is_plain = text.chars().all(|each| each.is_ascii_alphanumeric() || "._-".contains(each));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_aligned_and_cannot_control_the_terminal() {
        let rows = [["é\x1b[2J\n", "5"], ["b", "1234567"]].map(|row| row.map(str::to_owned).to_vec());
        let expected = "CLIENT           IN/s\né\\u{1b}[2J\\n        5\nb             1234567\n";
        assert_eq!(table(&["Client", "In/s"], 1.., &rows), expected);
    }

    #[test]
    fn the_layouts_of_kafkas_tools_differ_in_their_blanks() {
        let columns = [fit("A", 2), fit("B", 0).shown_if(false), fixed("C", 2), fixed("D", 3)];
        let table = |layout: Layout| layout.table(&columns, [["a\n", "b", "ccc", "d"].map(str::to_owned)]);
        assert_eq!(table(Layout::Trimmed), "A   C  D\na\\n ccc d\n");
        assert_eq!(table(Layout::Padded), "A   C  D  \na\\n ccc d  \n");
        assert_eq!(table(Layout::Tabs), "A  \tC \tD  \t\na\\n\tccc\td  \t\n");
    }

    #[test]
    fn the_longest_name_fits() {
        let name = "\x1b".repeat(32_767);
        assert_eq!(table(&["Group"], 0..0, &[vec![name]]).lines().count(), 2);
    }
}
