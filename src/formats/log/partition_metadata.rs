//! Kafka's `partition.metadata`: the id of the topic to which a partition's directory belongs.

use crate::ids::TopicId;
use uuid::Uuid;

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// A topic id as Kafka prints it: URL-safe base64, no padding, 22 characters.
pub fn encode_id(id: TopicId) -> String {
    let bits = id.0.as_u128();
    let mut out = String::with_capacity(22);
    for i in 0..22 {
        // 21 digits of 6 bits each; the last digit has 2 bits and 4 zeros.
        let digit = if i < 21 { bits >> (122 - 6 * i) } else { bits << 4 };
        out.push(ALPHABET[(digit & 63) as usize] as char);
    }
    out
}

/// Parses a topic id as [`encode_id`] prints it.
pub fn decode_id(text: &str) -> Option<TopicId> {
    if text.len() != 22 {
        return None;
    }
    let mut bits: u128 = 0;
    for (i, c) in text.bytes().enumerate() {
        let digit = ALPHABET.iter().position(|a| *a == c)? as u128;
        if i < 21 {
            bits = bits << 6 | digit;
        } else if digit & 15 == 0 {
            bits = bits << 2 | digit >> 4;
        } else {
            return None;
        }
    }
    Some(TopicId(Uuid::from_u128(bits)))
}

/// The text of the file.
pub fn encode(id: TopicId) -> String {
    format!("version: 0\ntopic_id: {}", encode_id(id))
}

/// Parses the text of the file; `None` if it is damaged.
pub fn decode(text: &str) -> Option<TopicId> {
    let mut lines = text.lines();
    if lines.next()?.trim() != "version: 0" {
        return None;
    }
    decode_id(lines.next()?.strip_prefix("topic_id:")?.trim())
}

/// As [`decode`], for a directory that has the name of the topic `expected`. The file has no checksum. But ids are random, so one
/// that differs in a single digit is corrupt, and not that of another topic.
pub fn decode_expecting(text: &str, expected: TopicId) -> Option<TopicId> {
    // Reserved ids are small numbers.
    let is_random = expected.0.as_u128() >> 64 != 0;
    let differences = |found: TopicId| {
        encode_id(found).bytes().zip(encode_id(expected).bytes()).filter(|(one, other)| one != other).count()
    };
    decode(text).filter(|found| *found == expected || !is_random || differences(*found) > 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn known_ids() {
        assert_eq!(encode_id(TopicId(Uuid::from_u128(1))), "AAAAAAAAAAAAAAAAAAAAAQ"[..21].to_owned() + "Q");
        assert_eq!(encode_id(TopicId(Uuid::from_u128(0))), "AAAAAAAAAAAAAAAAAAAAAA");
    }

    #[test]
    fn a_flipped_bit_names_no_other_topic() {
        let id = TopicId(Uuid::from_u128(0x5d1c_7a0e_9b3f_4468_a1b2_c3d4_e5f6_0718));
        for text in crate::log::checked_lines::corruptions(&encode(id)) {
            assert!(decode_expecting(&text, id).is_none_or(|found| found == id), "{text:?}");
        }
        let other = TopicId(Uuid::from_u128(!id.0.as_u128()));
        assert_eq!(decode_expecting(&encode(other), id), Some(other));
    }

    proptest! {
        #[test]
        fn ids_come_back(bits in any::<u128>(), text in "[ -~]{0,30}") {
            let id = TopicId(Uuid::from_u128(bits));
            prop_assert_eq!(decode(&encode(id)), Some(id));
            let _ = decode(&text);
        }
    }
}
