//! Builds batches from records.

use super::{Compression, HEADER_LEN, LENGTH_END, RecordHeader, write_crc};
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use crate::log::compression;
use std::io;

/// Builds batches for tests, transaction markers and internal topics.
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    records: Vec<u8>,
    count: i32,
    base_timestamp: i64,
    max_timestamp: i64,
    attributes: i16,
    compression: Compression,
    producer: (ProducerId, ProducerEpoch, i32),
}

impl Default for BatchBuilder {
    fn default() -> Self {
        Self {
            records: Vec::new(),
            count: 0,
            base_timestamp: -1,
            max_timestamp: -1,
            attributes: 0,
            compression: Compression::None,
            producer: (ProducerId(-1), ProducerEpoch(-1), -1),
        }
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
            self.base_timestamp = timestamp;
        }
        self.max_timestamp = self.max_timestamp.max(timestamp);
        let mut body = vec![0];
        put_varint(&mut body, timestamp - self.base_timestamp);
        put_varint(&mut body, i64::from(self.count));
        put_field(&mut body, key);
        put_field(&mut body, value);
        put_varint(&mut body, headers.len() as i64);
        for (name, value) in headers {
            put_field(&mut body, Some(name));
            put_field(&mut body, *value);
        }
        put_varint(&mut self.records, body.len() as i64);
        self.records.extend_from_slice(&body);
        self.count += 1;
        self
    }

    /// The finished batch at `base_offset`. Panics without a record.
    #[must_use]
    pub fn build(&self, base_offset: Offset, leader_epoch: LeaderEpoch) -> Vec<u8> {
        assert!(self.count > 0, "a batch needs a record");
        let bits = self.compression.bits();
        let mut out = Vec::with_capacity(HEADER_LEN + self.records.len());
        out.extend_from_slice(&base_offset.0.to_be_bytes());
        out.extend_from_slice(&[0; 4]);
        out.extend_from_slice(&leader_epoch.0.to_be_bytes());
        out.push(2);
        out.extend_from_slice(&[0; 4]);
        out.extend_from_slice(&(self.attributes | bits).to_be_bytes());
        out.extend_from_slice(&(self.count - 1).to_be_bytes());
        out.extend_from_slice(&self.base_timestamp.to_be_bytes());
        out.extend_from_slice(&self.max_timestamp.to_be_bytes());
        out.extend_from_slice(&self.producer.0.0.to_be_bytes());
        out.extend_from_slice(&self.producer.1.0.to_be_bytes());
        out.extend_from_slice(&self.producer.2.to_be_bytes());
        out.extend_from_slice(&self.count.to_be_bytes());
        let compressed = compression::Compressor::new(self.compression, out).and_then(|mut compressor| {
            io::Write::write_all(&mut compressor, &self.records)?;
            compressor.finish()
        });
        let mut out = compressed.expect("compression to memory needs only memory");
        let length = (out.len() - LENGTH_END) as i32;
        out[8..12].copy_from_slice(&length.to_be_bytes());
        write_crc(&mut out);
        out
    }
}
