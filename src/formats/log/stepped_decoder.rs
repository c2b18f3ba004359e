//! Decompresses a batch in short steps, straight into the caller's buffer, and with decoders that the next batch uses again.
//!
//! The readers of the gzip and LZ4 libraries allocate and clear their state for each stream. So the framing that Kafka's producer
//! writes is read here, and only another one, such as LZ4 with checksums, by a [`Decompressor`].

use super::batch::Compression;
use super::compression::{Decompressor, SnappyBlocks, space};
use flate2::{Crc, Decompress, FlushDecompress, Status};
use std::io::Read;
use zstd::zstd_safe::{DCtx, ResetDirective};

/// The most bytes that one step asks a decoder for. That is also the size of an LZ4 block.
pub(super) const STEP_BYTES: usize = 64 << 10;
/// The largest snappy block that counts as a short step. The batches of librdkafka are one block of up to 1 MB by default.
const SNAPPY_STEP_MAX: usize = 1 << 20;
/// The bit of an LZ4 block's length which says that the block is not compressed.
const LZ4_STORED: u32 = 1 << 31;

/// The states of decoders, which cost more to create than a small batch to decode.
#[derive(Default)]
pub(super) struct Contexts {
    gzip: Option<Decompress>,
    zstd: Option<DCtx<'static>>,
}

impl Contexts {
    /// Frees a Zstandard window that is larger than those of the usual compression levels.
    pub(super) fn shrink(&mut self) {
        self.zstd.take_if(|context| context.sizeof() > 4 << 20);
    }
}

impl std::fmt::Debug for Contexts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Contexts")
    }
}

/// A compressed stream that is being read.
pub(super) struct SteppedDecoder<'a> {
    source: Source<'a>,
    /// How many more bytes it may yield.
    left: usize,
    has_ended: bool,
}

enum Source<'a> {
    Gzip(GzipMember<'a>),
    /// The remaining blocks of a frame.
    Lz4(&'a [u8]),
    Snappy(SnappyBlocks<'a>),
    Zstd(zstd::stream::read::Decoder<'a, &'a [u8]>),
    Other(Decompressor<'a>),
}

/// The result of a step.
struct Piece {
    len: usize,
    is_last: bool,
}

impl<'a> SteppedDecoder<'a> {
    /// Begins a stream that may yield `max` bytes. Returns `None` if its header is invalid.
    pub(super) fn new(codec: Compression, bytes: &'a [u8], max: usize, contexts: &'a mut Contexts) -> Option<Self> {
        let source = match (codec, bytes) {
            // Magic, deflate, no optional fields, and 6 bytes that only describe the origin.
            (Compression::Gzip, [0x1f, 0x8b, 8, 0, _, _, _, _, _, _, rest @ ..]) => {
                let inflater = contexts.gzip.get_or_insert_with(|| Decompress::new(false));
                inflater.reset(false);
                Source::Gzip(GzipMember { rest, inflater, crc: Crc::new() })
            }
            // Magic, independent blocks without checksums, of 64 KiB, and the checksum of these two bytes.
            (Compression::Lz4, [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82, rest @ ..]) => Source::Lz4(rest),
            (Compression::Snappy, _) => Source::Snappy(SnappyBlocks::new(bytes).ok()?),
            (Compression::Zstd, _) => {
                let context = contexts.zstd.get_or_insert_with(DCtx::create);
                context.reset(ResetDirective::SessionOnly).ok()?;
                Source::Zstd(zstd::stream::read::Decoder::with_context(bytes, context))
            }
            _ => Source::Other(Decompressor::new(codec, bytes, max).ok()?),
        };
        Some(Self { source, left: max, has_ended: false })
    }

    /// Returns true once the whole stream has been read and verified.
    pub(super) fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Writes the next piece to `buffer` from `start` on, and returns its size, which may be 0. Returns `None` if the stream is
    /// invalid or too long, or cannot be read in short steps.
    pub(super) fn step(&mut self, buffer: &mut Vec<u8>, start: usize) -> Option<usize> {
        // One byte more than is allowed shows that the stream is too long.
        let wanted = STEP_BYTES.min(self.left + 1);
        let piece = match &mut self.source {
            Source::Gzip(member) => member.inflate(space(buffer, start, wanted))?,
            Source::Lz4(blocks) => lz4_block(blocks, space(buffer, start, STEP_BYTES))?,
            Source::Snappy(blocks) => {
                let len = blocks.decompress_next(SNAPPY_STEP_MAX.min(self.left), buffer, start).ok()?;
                Piece { len, is_last: blocks.is_empty() }
            }
            Source::Zstd(reader) => read_piece(reader, space(buffer, start, wanted))?,
            Source::Other(reader) => read_piece(reader, space(buffer, start, wanted))?,
        };
        self.left = self.left.checked_sub(piece.len)?;
        self.has_ended = piece.is_last;
        Some(piece.len)
    }
}

impl std::fmt::Debug for SteppedDecoder<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SteppedDecoder")
    }
}

fn read_piece(reader: &mut impl Read, out: &mut [u8]) -> Option<Piece> {
    let len = reader.read(out).ok()?;
    Some(Piece { len, is_last: len == 0 })
}

/// What follows a gzip header: deflate data, and the checksum and the size of the plain bytes (RFC 1952).
struct GzipMember<'a> {
    rest: &'a [u8],
    inflater: &'a mut Decompress,
    crc: Crc,
}

impl GzipMember<'_> {
    fn inflate(&mut self, out: &mut [u8]) -> Option<Piece> {
        let read_before = self.inflater.total_in();
        let written_before = self.inflater.total_out();
        // Empty blocks take time without filling `out`, so the input is limited, too.
        let input = &self.rest[..self.rest.len().min(STEP_BYTES)];
        let status = self.inflater.decompress(input, out, FlushDecompress::None).ok()?;
        self.rest = &self.rest[(self.inflater.total_in() - read_before) as usize..];
        let len = (self.inflater.total_out() - written_before) as usize;
        self.crc.update(&out[..len]);
        match status {
            Status::Ok => Some(Piece { len, is_last: false }),
            Status::BufError => None,
            Status::StreamEnd => {
                let trailer = [self.crc.sum().to_le_bytes(), self.crc.amount().to_le_bytes()];
                (self.rest == trailer.as_flattened()).then_some(Piece { len, is_last: true })
            }
        }
    }
}

/// Decodes the first of `blocks`, and skips it. Each begins with its length, and a length of 0 ends the frame.
fn lz4_block(blocks: &mut &[u8], out: &mut [u8]) -> Option<Piece> {
    let (header, rest) = blocks.split_first_chunk::<4>()?;
    let header = u32::from_le_bytes(*header);
    let (block, rest) = rest.split_at_checked((header & !LZ4_STORED) as usize)?;
    *blocks = rest;
    if block.len() > out.len() {
        return None;
    }
    let len = if header == 0 || header & LZ4_STORED != 0 {
        out[..block.len()].copy_from_slice(block);
        block.len()
    } else {
        let capacity = i32::try_from(out.len()).ok()?;
        lz4::block::decompress_to_buffer(block, Some(capacity), out).ok()?
    };
    Some(Piece { len, is_last: header == 0 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::compression::Compressor;
    use std::io::Write;

    const CODECS: [Compression; 4] = [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

    /// Several steps of bytes that do not compress, and then several of bytes that do.
    fn plain() -> Vec<u8> {
        let mut state = 1_u64;
        let noise = std::iter::repeat_with(move || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 56) as u8
        });
        noise.take(150_000).chain(std::iter::repeat_n(7, 150_000)).collect()
    }

    fn compressed(codec: Compression, plain: &[u8]) -> Vec<u8> {
        let mut compressor = Compressor::new(codec, Vec::new()).expect("an encoder");
        compressor.write_all(plain).expect("to memory");
        compressor.finish().expect("to memory")
    }

    fn read_all(mut decoder: SteppedDecoder<'_>) -> Option<Vec<u8>> {
        let mut buffer = Vec::new();
        let mut len = 0;
        while !decoder.has_ended() {
            len += decoder.step(&mut buffer, len)?;
        }
        buffer.truncate(len);
        Some(buffer)
    }

    #[test]
    fn the_usual_framing_needs_no_new_decoder() {
        let plain = plain();
        let mut contexts = Contexts::default();
        for codec in CODECS {
            let bytes = compressed(codec, &plain);
            // The first stream is abandoned at its limit, which must leave nothing behind for the second.
            for (max, expected) in [(plain.len() - 1, None), (plain.len(), Some(true))] {
                let decoder = SteppedDecoder::new(codec, &bytes, max, &mut contexts).expect("a header");
                assert!(!matches!(decoder.source, Source::Other(_)), "{codec:?}");
                assert_eq!(read_all(decoder).map(|read| read == plain), expected, "{codec:?}");
            }
        }
    }

    #[test]
    fn other_framings_are_read() {
        let plain = plain();
        let mut named = flate2::GzBuilder::new().filename("records").write(Vec::new(), flate2::Compression::default());
        named.write_all(&plain).expect("to memory");
        let mut checked =
            lz4::EncoderBuilder::new().block_size(lz4::BlockSize::Max4MB).build(Vec::new()).expect("an encoder");
        checked.write_all(&plain).expect("to memory");
        let mut contexts = Contexts::default();
        for (codec, bytes) in [
            (Compression::Gzip, named.finish().expect("to memory")),
            (Compression::Lz4, checked.finish().0),
            (Compression::Snappy, snap::raw::Encoder::new().compress_vec(&plain).expect("to memory")),
        ] {
            let decoder = SteppedDecoder::new(codec, &bytes, plain.len(), &mut contexts).expect("a header");
            assert!(read_all(decoder).is_some_and(|read| read == plain), "{codec:?}");
        }
    }

    #[test]
    fn gzip_must_end_with_its_checksum_and_size() {
        let good = compressed(Compression::Gzip, b"records");
        let read = |bytes: &[u8]| {
            SteppedDecoder::new(Compression::Gzip, bytes, 100, &mut Contexts::default()).and_then(read_all)
        };
        for at in good.len() - 8..good.len() {
            let mut changed = good.clone();
            changed[at] ^= 1;
            assert_eq!(read(&changed), None, "byte {at}");
        }
        assert_eq!(read(&[good.clone(), vec![0]].concat()), None);
        assert_eq!(read(&good), Some(b"records".to_vec()));
    }
}
