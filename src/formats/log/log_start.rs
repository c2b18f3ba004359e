//! A partition's `log-start-offset-checkpoint`: Kafka's format of offset checkpoints, with one entry.

/// Returns the text of the file.
pub fn encode(topic: &str, partition: i32, start: i64) -> String {
    format!("0\n1\n{topic} {partition} {start}\n")
}

/// Returns the offset in the text of the file; `None` if it is corrupt.
pub fn decode(text: &str) -> Option<i64> {
    text.lines().nth(2)?.rsplit(' ').next()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_offset_ends_the_third_line() {
        assert_eq!(encode("orders", 3, 14), "0\n1\norders 3 14\n");
        assert_eq!(["", "0\n1\n", "0\n1\norders 3 x\n"].map(decode), [None; 3]);
    }

    proptest! {
        #[test]
        fn what_is_encoded_is_decoded(topic in "[a-zA-Z0-9._-]{1,249}", partition: i32, start: i64) {
            prop_assert_eq!(decode(&encode(&topic, partition, start)), Some(start));
        }
    }
}
