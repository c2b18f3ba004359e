//! The id of a server-sent event lists the next offset of each partition, as in `0:12,1:7`.

/// Returns the id for partitions with their offsets.
pub fn format(positions: impl Iterator<Item = (i32, i64)>) -> String {
    positions.map(|(partition, offset)| format!("{partition}:{offset}")).collect::<Vec<_>>().join(",")
}

/// Returns the partitions of an id with their offsets; `None` if the text is no id.
pub fn parse(text: &str) -> Option<Vec<(i32, i64)>> {
    let pair = |pair: &str| {
        let (partition, offset) = pair.split_once(':')?;
        Some((partition.parse().ok()?, offset.parse().ok()?))
            .filter(|(partition, offset)| *partition >= 0 && *offset >= 0)
    };
    text.split(',').map(pair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn other_texts_are_rejected() {
        assert_eq!(["", "12", "0:-1", "-1:0", "0:1,", "a:1"].map(parse), [const { None }; 6]);
    }

    proptest! {
        #[test]
        fn an_id_has_its_positions(positions in prop::collection::vec((0..=i32::MAX, 0..=i64::MAX), 1..9)) {
            prop_assert_eq!(parse(&format(positions.iter().copied())), Some(positions));
        }
    }
}
