//! Tables for a terminal.

/// Returns a text that cannot control a terminal: clients choose their ids, and users their names.
pub(super) fn printable(text: &str) -> String {
    // The second kind reverses the direction of the text that follows.
    let is_unsafe = |c: char| c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    text.chars().map(|c| if is_unsafe(c) { c.escape_default().to_string() } else { c.to_string() }).collect()
}

/// Formats rows below their headings. The columns in `numbers` are aligned to the right.
pub(super) fn table(headings: &[&str], numbers: impl std::ops::RangeBounds<usize>, rows: &[Vec<String>]) -> String {
    let mut lines = vec![headings.iter().map(|heading| heading.to_uppercase().replace("/S", "/s")).collect::<Vec<_>>()];
    lines.extend(rows.iter().map(|row| row.iter().map(|cell| printable(cell)).collect()));
    let width = |column: usize| lines.iter().map(|cells| cells[column].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..headings.len()).map(width).collect();
    let line = |cells: &Vec<String>| {
        let padded = cells.iter().zip(&widths).enumerate().map(|(column, (cell, width))| {
            let padding = " ".repeat(width - cell.chars().count());
            if numbers.contains(&column) { padding + cell } else { format!("{cell}{padding}") }
        });
        format!("{}\n", padded.collect::<Vec<_>>().join("  ").trim_end())
    };
    lines.iter().map(line).collect()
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
}
