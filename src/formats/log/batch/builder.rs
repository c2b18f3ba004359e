//! Builds batches from records.

use super::{Compression, HEADER_LEN, LENGTH_END, RecordHeader, write_crc};
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use crate::log::compression;
use bytes::BufMut;
use std::io;

/// Builds batches, for the broker and for its clients. Without compression, it copies each key and value once.
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    /// Room for the header, followed by the records.
    bytes: Vec<u8>,
    count: i32,
    base_timestamp: i64,
    max_timestamp: i64,
    attributes: i16,
    compression: Compression,
    producer: (ProducerId, ProducerEpoch, i32),
}

impl Default for BatchBuilder {
    fn default() -> Self {
        Self::with_capacity(0)
    }
}

pub(in crate::log) fn put_varint(out: &mut Vec<u8>, value: i64) {
    let mut zigzag = ((value << 1) ^ (value >> 63)) as u64;
    while zigzag >= 0x80 {
        out.push((zigzag as u8) | 0x80);
        zigzag >>= 7;
    }
    out.push(zigzag as u8);
}

fn varint_len(value: i64) -> usize {
    (((value << 1) ^ (value >> 63)) as u64 | 1).ilog2() as usize / 7 + 1
}

fn field_len(field: Option<&[u8]>) -> usize {
    field.map_or(1, |bytes| varint_len(bytes.len() as i64) + bytes.len())
}

fn put_field(out: &mut Vec<u8>, field: Option<&[u8]>) {
    match field {
        None => put_varint(out, -1),
        Some(bytes) => {
            put_varint(out, bytes.len() as i64);
            out.extend_from_slice(bytes);
        }
    }
}

impl BatchBuilder {
    /// Creates a builder with room for `bytes` of encoded records.
    pub fn with_capacity(bytes: usize) -> Self {
        let mut bytes = Vec::with_capacity(HEADER_LEN + bytes);
        bytes.resize(HEADER_LEN, 0);
        Self {
            bytes,
            count: 0,
            base_timestamp: -1,
            max_timestamp: -1,
            attributes: 0,
            compression: Compression::None,
            producer: (ProducerId(-1), ProducerEpoch(-1), -1),
        }
    }

    /// Sets the producer of the batch.
    #[must_use]
    pub const fn producer(mut self, id: ProducerId, epoch: ProducerEpoch, base_sequence: i32) -> Self {
        self.producer = (id, epoch, base_sequence);
        self
    }

    /// Sets the attributes.
    #[must_use]
    pub const fn attributes(mut self, attributes: i16) -> Self {
        self.attributes = attributes;
        self
    }

    /// Compresses the records.
    #[must_use]
    pub const fn compression(mut self, compression: Compression) -> Self {
        self.compression = compression;
        self
    }

    /// Adds a record.
    pub fn push(&mut self, timestamp: i64, key: Option<&[u8]>, value: Option<&[u8]>) -> &mut Self {
        self.push_with_headers(timestamp, key, value, &[])
    }

    /// Adds a record with headers.
    pub fn push_with_headers(
        &mut self,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[RecordHeader<'_>],
    ) -> &mut Self {
        if self.count == 0 {
            (self.base_timestamp, self.max_timestamp) = (timestamp, timestamp);
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
        let (time, offset) = (timestamp.wrapping_sub(self.base_timestamp), i64::from(self.count));
        let numbers = varint_len(time) + varint_len(offset) + varint_len(headers.len() as i64);
        let of_headers: usize = headers.iter().map(|(name, value)| field_len(Some(name)) + field_len(*value)).sum();
        let length = 1 + numbers + field_len(key) + field_len(value) + of_headers;
        let out = &mut self.bytes;
        out.reserve(varint_len(length as i64) + length);
        put_varint(out, length as i64);
        out.push(0); // attributes
        put_varint(out, time);
        put_varint(out, offset);
        put_field(out, key);
        put_field(out, value);
        put_varint(out, headers.len() as i64);
        for (name, value) in headers {
            put_field(out, Some(name));
            put_field(out, *value);
        }
        self.count += 1;
        self
    }

    /// Returns the batch as [`Self::finish`] does, in a buffer of its own.
    pub fn build(&self, base_offset: Offset, leader_epoch: LeaderEpoch) -> Vec<u8> {
        self.clone().finish(base_offset, leader_epoch)
    }

    /// Returns the finished batch at `base_offset`. Panics without a record.
    pub fn finish(self, base_offset: Offset, leader_epoch: LeaderEpoch) -> Vec<u8> {
        assert!(self.count > 0, "a batch needs a record");
        let mut out = self.bytes;
        if self.compression != Compression::None {
            let compressed = compression::Compressor::new(self.compression, vec![0; HEADER_LEN]).and_then(|mut to| {
                io::Write::write_all(&mut to, &out[HEADER_LEN..])?;
                to.finish()
            });
            out = compressed.expect("compression to memory needs only memory");
        }
        let length = (out.len() - LENGTH_END) as i32;
        let mut header = &mut out[..HEADER_LEN];
        header.put_i64(base_offset.0);
        header.put_i32(length);
        header.put_i32(leader_epoch.0);
        header.put_u8(2); // magic
        header.put_u32(0); // CRC, set below
        header.put_i16(self.attributes | self.compression.bits());
        header.put_i32(self.count - 1);
        header.put_i64(self.base_timestamp);
        header.put_i64(self.max_timestamp);
        header.put_i64(self.producer.0.0);
        header.put_i16(self.producer.1.0);
        header.put_i32(self.producer.2);
        header.put_i32(self.count);
        write_crc(&mut out);
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_of_a_number_is_known_in_advance() {
        for value in (0..63).flat_map(|bit| [(1 << bit) - 1, 1 << bit, -(1 << bit), -(1 << bit) - 1]).chain([i64::MIN])
        {
            let mut out = Vec::new();
            put_varint(&mut out, value);
            assert_eq!(varint_len(value), out.len(), "{value}");
        }
    }
}
