//! Names many partitions in one line of the log.

/// The most partitions that a message names.
const NAMED_MAX: usize = 20;

/// Returns the first names of partitions for a message, and the number of the others.
pub fn in_words(partitions: &[String]) -> String {
    let named = partitions[..partitions.len().min(NAMED_MAX)].join(", ");
    match partitions.len().saturating_sub(NAMED_MAX) {
        0 => named,
        more => format!("{named} and {more} more partitions"),
    }
}
