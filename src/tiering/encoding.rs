//! What the formats share: big-endian numbers, counted lists, and a frame with a magic number and a checksum.

use bytes::{Buf, BufMut};
use coreline_formats::sealed::{self, TRUNCATED};
pub(crate) use coreline_formats::sealed::{Malformed, seal};

/// Checks a frame, and returns a reader of its body.
pub(crate) fn unseal<'a>(magic: &[u8; 4], bytes: &'a [u8]) -> Result<Fields<'a>, Malformed> {
    sealed::unseal(magic, bytes).map(Fields)
}

pub(crate) fn put_list<T>(out: &mut Vec<u8>, items: &[T], put: impl Fn(&T, &mut Vec<u8>)) {
    out.put_u32(items.len() as u32);
    items.iter().for_each(|item| put(item, out));
}

/// The bytes that are left to decode.
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl Fields<'_> {
    pub(crate) fn u8(&mut self) -> Result<u8, Malformed> {
        self.0.try_get_u8().map_err(|_| TRUNCATED)
    }

    pub(crate) fn u32(&mut self) -> Result<u32, Malformed> {
        self.0.try_get_u32().map_err(|_| TRUNCATED)
    }

    pub(crate) fn u64(&mut self) -> Result<u64, Malformed> {
        self.0.try_get_u64().map_err(|_| TRUNCATED)
    }

    pub(crate) fn i64(&mut self) -> Result<i64, Malformed> {
        self.0.try_get_i64().map_err(|_| TRUNCATED)
    }

    /// Reads a list. Its memory grows with the items that are really there, whatever the count says.
    pub(crate) fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T, Malformed>) -> Result<Vec<T>, Malformed> {
        (0..self.u32()?).map(|_| item(self)).collect()
    }
}
