//! The frame of the objects that tiered storage and backups keep in an object store.
//!
//! ```text
//! magic number [4 bytes], body, CRC-32C of both [4 bytes, big-endian]
//! ```

use bytes::Bytes;

/// Why bytes could not be decoded.
pub type Malformed = &'static str;

/// The bytes end before the format does.
pub const TRUNCATED: Malformed = "it is truncated";

/// Returns the frame of what `body` writes.
pub fn seal(magic: &[u8; 4], body: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut out = magic.to_vec();
    body(&mut out);
    out.extend(crc32c::crc32c(&out).to_be_bytes());
    out.into()
}

/// Returns bytes without the checksum at their end.
///
/// # Errors
/// They do not end with their checksum.
pub fn checked(bytes: &[u8]) -> Result<&[u8], Malformed> {
    let (framed, checksum) = bytes.split_last_chunk::<4>().ok_or(TRUNCATED)?;
    if crc32c::crc32c(framed) == u32::from_be_bytes(*checksum) {
        Ok(framed)
    } else {
        Err("its checksum does not match")
    }
}

/// Returns the body of a frame.
///
/// # Errors
/// The frame is corrupt, or has another magic number.
pub fn unseal<'a>(magic: &[u8; 4], bytes: &'a [u8]) -> Result<&'a [u8], Malformed> {
    checked(bytes)?.strip_prefix(magic).ok_or("its format is unknown; a later release may have written it")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn only_an_intact_frame_of_its_kind_opens(body: Vec<u8>, at: prop::sample::Index, flipped in 1..=255_u8) {
            let mut frame = seal(b"ABC1", |out| out.extend(&body)).to_vec();
            prop_assert_eq!(unseal(b"ABC1", &frame), Ok(&body[..]));
            prop_assert!(unseal(b"ABC2", &frame).is_err() && unseal(b"ABC1", &frame[..3]).is_err());
            *at.get_mut(&mut frame) ^= flipped;
            prop_assert!(unseal(b"ABC1", &frame).is_err());
        }
    }
}
