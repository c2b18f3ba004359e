//! Decides whether a producer's batch is compressed anew because `compression.type` names another codec, and does it.
//!
//! ```text
//! compression.type   the batch has        what is stored
//! producer           any codec            the batch, unchanged
//! gzip               gzip                 the batch, unchanged, whatever its level
//! gzip               any other codec      its records, compressed by gzip at compression.gzip.level
//! uncompressed       zstd                 its records, uncompressed
//! ```

use super::append_validation::{Intake, Refused};
use super::batch::{self, RecordBatchHeader};
use super::compression::Compressor;
use super::log_config::Encoding;
use crate::error_code::ErrorCode;
use bytes::{Bytes, BytesMut};
use std::io::Write;

impl Intake<'_> {
    /// The encoding to which the batch must be recompressed, if any. Markers are stored unchanged, as in Kafka.
    pub(super) fn target_encoding(&self, header: &RecordBatchHeader) -> Option<Encoding> {
        let wanted = self.config.compression.filter(|_| !self.own && !header.is_control())?;
        header.compression().is_ok_and(|codec| codec != wanted.codec).then_some(wanted)
    }
}

/// Recompresses the records of a batch. Of the header, only codec, length and CRC change.
pub(super) fn recompress(
    header: &RecordBatchHeader,
    batch: &[u8],
    plain: Option<&[u8]>,
    encoding: Encoding,
) -> Result<BytesMut, Refused> {
    let body = plain.unwrap_or_else(|| &batch[batch::HEADER_LEN..]);
    let mut compressed = Vec::with_capacity(batch::HEADER_LEN + batch.len().min(body.len()));
    compressed.extend_from_slice(&batch[..batch::HEADER_LEN]);
    let failed =
        |e: std::io::Error| Refused::new(ErrorCode::UnknownServerError, format!("failed to compress records: {e}"));
    let mut compressor = Compressor::with_level(encoding.codec, encoding.level, compressed).map_err(failed)?;
    compressor.expect_bytes(body.len()).map_err(failed)?;
    compressor.write_all(body).map_err(failed)?;
    let mut compressed = compressor.finish().map_err(failed)?;
    batch::finish(&mut compressed, encoding.codec, header)?;
    // Readers keep these bytes in memory: free what the encoder reserved but did not use.
    compressed.shrink_to_fit();
    Ok(BytesMut::from(Bytes::from(compressed)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
    use crate::log::batch::{BatchBuilder, Compression};
    use crate::log::log_config::LogConfig;
    use proptest::prelude::*;

    const CODECS: [Compression; 5] =
        [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

    /// Offset, timestamp, key, value.
    type Stored = (i64, i64, Option<Vec<u8>>, Option<Vec<u8>>);

    fn read(header: &RecordBatchHeader, batch: &[u8]) -> Vec<Stored> {
        let mut found = Vec::new();
        batch::check_crc(header, batch).expect("its CRC is right");
        batch::for_each_as_stored(header, batch, 1 << 20, |r| {
            found.push((r.offset.0, r.timestamp, r.key.map(<[u8]>::to_vec), r.value.map(<[u8]>::to_vec)));
        })
        .expect("records");
        found
    }

    /// Otherwise each batch takes as much memory as the level allows for records of any size.
    #[test]
    fn zstd_is_told_the_size_of_the_records() {
        let sent = BatchBuilder::default().push(5, None, Some(&[7; 5000])).build(Offset(0), LeaderEpoch(-1));
        let header = batch::parse_header(&sent).expect("a header");
        let encoding = Encoding { codec: Compression::Zstd, level: Some(22) };
        let stored = recompress(&header, &sent, None, encoding).expect("compressed");
        let told = zstd::zstd_safe::get_frame_content_size(&stored[batch::HEADER_LEN..]).expect("a frame");
        assert_eq!(told, Some((sent.len() - batch::HEADER_LEN) as u64));
    }

    proptest! {
        #[test]
        fn only_the_codec_changes_when_a_batch_is_recompressed(
            records in prop::collection::vec((prop::option::of("[a-z]{0,9}"), "[a-c]{0,200}", 0..50_000_i64), 1..30),
            from in 0..5_usize,
            to in 0..5_usize,
        ) {
            let now_ms = 1_700_000_000_000_i64;
            let mut builder =
                BatchBuilder::default().compression(CODECS[from]).producer(ProducerId(7), ProducerEpoch(1), 40);
            for (key, value, age_ms) in &records {
                builder.push(now_ms - age_ms, key.as_ref().map(String::as_bytes), Some(value.as_bytes()));
            }
            let sent = BytesMut::from(&builder.build(Offset(0), LeaderEpoch(-1))[..]);
            let before = batch::parse_header(&sent).expect("a header");
            let compression = Some(Encoding { codec: CODECS[to], level: None });
            let config = LogConfig { compression, ..LogConfig::default() };
            let intake = Intake { config: &config, topic: "t", partition: 3, now_ms, own: false, schemas: None };
            prop_assert_eq!(intake.is_heavy(&sent), from != 0 || to != 0);
            let accepted = intake.accept(sent.clone()).expect("taken");
            let header = &accepted.header;
            prop_assert_eq!(header.size_in_bytes(), accepted.batch.len());
            prop_assert_eq!(header, &batch::parse_header(&accepted.batch).expect("a header"));
            prop_assert_eq!(header.compression().expect("known"), CODECS[to]);
            let rest = |h: &RecordBatchHeader| RecordBatchHeader { batch_length: 0, crc: 0, attributes: 0, ..*h };
            prop_assert_eq!(rest(header), rest(&before));
            prop_assert_eq!(read(header, &accepted.batch), read(&before, &sent));
            if from == to {
                prop_assert_eq!(&accepted.batch, &sent, "as it came");
            }
        }
    }
}
