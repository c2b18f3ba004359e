//! Which partition of an internal topic holds a group or a transactional id. The rule is Kafka's, so that groups in a copy of
//! Kafka's data, and clients that compute the partition themselves, find the same partition.

/// Computes Java's `String.hashCode`: over UTF-16 units, with wrapping arithmetic.
fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// Returns the partition that holds `id` in a topic with `partitions` partitions.
///
/// # Panics
/// If `partitions` is not positive.
pub fn partition_of(id: &str, partitions: i32) -> i32 {
    assert!(partitions > 0, "a topic has partitions");
    // As Kafka's `Utils.abs`: the smallest integer has no positive counterpart and becomes 0.
    java_hash(id).checked_abs().unwrap_or(0) % partitions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_in_the_same_partitions_as_in_kafka() {
        // Results of Java's `hashCode`.
        let hashes = [
            ("", 0),
            ("a", 97),
            ("console-consumer-12345", 158_455_506),
            ("größe", 98_762_257),
            ("\u{1F600}", 1_772_899),
            ("polygenelubricants", i32::MIN),
        ];
        for (text, hash) in hashes {
            assert_eq!(java_hash(text), hash, "{text:?}");
        }
        assert_eq!(partition_of("polygenelubricants", 50), 0);
        assert_eq!(partition_of("a", 50), 47);
        assert_eq!(partition_of("console-consumer-12345", 50), 6);
        assert_eq!(partition_of("x", 1), 0);
    }
}
