//! The four codecs of record batches, with a limit on the size of the decompressed data.
//!
//! The broker stores batches as they arrive, once it has checked their records. It compresses only where `compression.type` asks for
//! another codec, and for compaction. Output uses the framing that Kafka writes, which every client can read.

use super::batch::Compression;
use std::io::{self, Read, Write};
use std::ops::Range;

/// Limit on the decompressed records of one batch.
pub const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// Start of the framing of Java's snappy library. Blocks follow, each a length and raw snappy data.
const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";
const XERIAL_HEADER: usize = 16;
/// A snappy block grows at most by this factor: its longest copy element makes 64 bytes from 3.
const SNAPPY_RATIO_MAX: usize = 64 / 3 + 1;

/// Decompresses `bytes`.
///
/// # Errors
/// Damaged input, or more than `max` bytes of output ([`io::ErrorKind::FileTooLarge`]).
pub fn decompress(codec: Compression, bytes: &[u8], max: usize) -> io::Result<Vec<u8>> {
    let mut out = Vec::new();
    Decompressor::new(codec, bytes, max)?.read_to_end(&mut out)?;
    Ok(out)
}

/// Decompresses a stream in pieces. Snappy without framing comes in one piece: its format allows no other way.
pub(crate) struct Decompressor<'a>(Box<dyn Read + 'a>);

impl std::fmt::Debug for Decompressor<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Decompressor")
    }
}

impl<'a> Decompressor<'a> {
    /// Decompresses `bytes`; reading more than `max` bytes is an error.
    ///
    /// # Errors
    /// An invalid header.
    pub(crate) fn new(codec: Compression, bytes: &'a [u8], max: usize) -> io::Result<Self> {
        let reader: Box<dyn Read + 'a> = match codec {
            Compression::None => Box::new(bytes),
            Compression::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(bytes)),
            Compression::Lz4 => Box::new(Lz4Frame(Some(lz4::Decoder::new(bytes)?))),
            Compression::Zstd => Box::new(zstd::stream::read::Decoder::with_buffer(bytes)?),
            Compression::Snappy => {
                Box::new(SnappyReader { blocks: SnappyBlocks::new(bytes)?, block: Vec::new(), unread: 0..0, max })
            }
        };
        Ok(Self(Box::new(Bounded { reader, left: max, max })))
    }
}

/// Returns true for an LZ4 frame whose blocks may refer to earlier ones. That is the default of the LZ4 library, but Java's reader
/// refuses it.
pub(super) fn has_dependent_blocks(codec: Compression, bytes: &[u8]) -> bool {
    const INDEPENDENT: u8 = 0x20;
    codec == Compression::Lz4 && matches!(bytes, [0x04, 0x22, 0x4d, 0x18, flags, ..] if *flags & INDEPENDENT == 0)
}

/// An LZ4 frame, which must have its end mark: the library takes the end of the input for it, but clients do not.
struct Lz4Frame<'a>(Option<lz4::Decoder<&'a [u8]>>);

impl Read for Lz4Frame<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let read = self.0.as_mut().map_or(Ok(0), |decoder| decoder.read(buf))?;
        if let Some(decoder) = self.0.take_if(|_| read == 0 && !buf.is_empty()) {
            decoder
                .finish()
                .1
                .map_err(|_| io::Error::new(io::ErrorKind::UnexpectedEof, "an lz4 frame is truncated"))?;
        }
        Ok(read)
    }
}

impl Read for Decompressor<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.0.read(buf)
    }
}

struct Bounded<'a> {
    reader: Box<dyn Read + 'a>,
    left: usize,
    max: usize,
}

impl Read for Bounded<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let read = self.reader.read(buf)?;
        self.left = self.left.checked_sub(read).ok_or_else(|| too_large(self.max))?;
        Ok(read)
    }
}

/// Returns `len` bytes of a buffer from `start` on. The buffer never shrinks, so that each of its bytes is cleared only once.
pub(super) fn space(buffer: &mut Vec<u8>, start: usize, len: usize) -> &mut [u8] {
    let end = start + len;
    if buffer.len() < end {
        buffer.resize(end, 0);
    }
    &mut buffer[start..end]
}

/// The blocks of a snappy stream that are still to be decompressed.
pub(super) enum SnappyBlocks<'a> {
    /// One block without framing.
    Raw(&'a [u8]),
    /// Blocks in Java's framing.
    Framed(&'a [u8]),
}

impl<'a> SnappyBlocks<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> io::Result<Self> {
        if bytes.starts_with(XERIAL_MAGIC) {
            bytes.get(XERIAL_HEADER..).map(Self::Framed).ok_or_else(snappy_cut)
        } else {
            Ok(Self::Raw(bytes))
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Self::Framed([]))
    }

    /// Writes the next block, of at most `max` bytes, to `out` from `start` on, and returns its size.
    pub(super) fn decompress_next(&mut self, max: usize, out: &mut Vec<u8>, start: usize) -> io::Result<usize> {
        let (block, rest) = match *self {
            Self::Raw(block) => block.split_at(block.len()),
            Self::Framed(blocks) => next_snappy_block(blocks)?,
        };
        let length = snappy_block(block, max, out, start)?;
        *self = Self::Framed(rest);
        Ok(length)
    }
}

struct SnappyReader<'a> {
    blocks: SnappyBlocks<'a>,
    block: Vec<u8>,
    /// A part of `block`.
    unread: Range<usize>,
    max: usize,
}

impl Read for SnappyReader<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() && !self.blocks.is_empty() {
            self.unread = 0..self.blocks.decompress_next(self.max, &mut self.block, 0)?;
        }
        let count = buf.len().min(self.unread.len());
        buf[..count].copy_from_slice(&self.block[self.unread.start..self.unread.start + count]);
        self.unread.start += count;
        Ok(count)
    }
}

/// Compresses a stream in pieces into memory.
pub struct Compressor(Sink);

enum Sink {
    Plain(Vec<u8>),
    Gzip(Box<flate2::write::GzEncoder<Vec<u8>>>),
    Snappy { pending: Vec<u8>, out: Vec<u8> },
    Lz4(Box<lz4::Encoder<Vec<u8>>>),
    Zstd(Box<zstd::stream::write::Encoder<'static, Vec<u8>>>),
}

/// Kafka's default for `compression.lz4.level`; Kafka uses the fast encoder for it.
const LZ4_FAST: i32 = 9;

/// Kafka's level as a level of the `lz4` library; `None` for the fast encoder.
fn lz4_level(level: i32) -> Option<u32> {
    if level == LZ4_FAST { None } else { u32::try_from(level).ok() }
}

/// Uncompressed bytes of one block in Java's snappy framing.
const SNAPPY_BLOCK: usize = 32 << 10;

impl std::fmt::Debug for Compressor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Compressor")
    }
}

impl Compressor {
    /// Appends the compressed data to `out`, at the codec's default level.
    ///
    /// # Errors
    /// The codec could not allocate memory.
    pub fn new(codec: Compression, out: Vec<u8>) -> io::Result<Self> {
        Self::with_level(codec, None, out)
    }

    /// As [`Compressor::new`], with a level in Kafka's numbers; `None` is the codec's default.
    ///
    /// # Errors
    /// As [`Compressor::new`].
    pub(crate) fn with_level(codec: Compression, level: Option<i32>, mut out: Vec<u8>) -> io::Result<Self> {
        Ok(Self(match codec {
            Compression::None => Sink::Plain(out),
            Compression::Gzip => {
                let level = level.and_then(|n| u32::try_from(n).ok()).map(|n| flate2::Compression::new(n.min(9)));
                Sink::Gzip(Box::new(flate2::write::GzEncoder::new(out, level.unwrap_or_default())))
            }
            Compression::Snappy => {
                out.extend_from_slice(XERIAL_MAGIC);
                out.extend_from_slice(&[0, 0, 0, 1, 0, 0, 0, 1]);
                Sink::Snappy { pending: Vec::new(), out }
            }
            Compression::Lz4 => {
                // Java's LZ4 reader supports only independent blocks.
                let mut builder = lz4::EncoderBuilder::new();
                builder.level(level.and_then(lz4_level).unwrap_or(0));
                builder.block_mode(lz4::BlockMode::Independent).block_size(lz4::BlockSize::Max64KB);
                builder.block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum);
                Sink::Lz4(Box::new(builder.checksum(lz4::ContentChecksum::NoChecksum).build(out)?))
            }
            Compression::Zstd => Sink::Zstd(Box::new(zstd::stream::write::Encoder::new(out, level.unwrap_or(0))?)),
        }))
    }

    /// Says how many bytes will be written, which must be right. Zstandard then takes only as much memory as these need,
    /// also where they are read. For a size that it does not know, it takes 800 MB at the highest level.
    ///
    /// # Errors
    /// Some bytes have been written already.
    pub(crate) fn expect_bytes(&mut self, bytes: usize) -> io::Result<()> {
        if let Sink::Zstd(encoder) = &mut self.0 {
            encoder.set_pledged_src_size(Some(bytes as u64))?;
        }
        Ok(())
    }

    /// Ends the stream and returns all of the output.
    ///
    /// # Errors
    /// An error of the codec.
    pub fn finish(self) -> io::Result<Vec<u8>> {
        match self.0 {
            Sink::Plain(out) => Ok(out),
            Sink::Gzip(encoder) => encoder.finish(),
            Sink::Snappy { pending, mut out } => {
                put_snappy_block(&pending, &mut out)?;
                Ok(out)
            }
            Sink::Lz4(encoder) => {
                let (out, result) = encoder.finish();
                result.map(|()| out)
            }
            Sink::Zstd(encoder) => encoder.finish(),
        }
    }
}

impl Write for Compressor {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.0 {
            Sink::Plain(out) => out.extend_from_slice(bytes),
            Sink::Gzip(encoder) => encoder.write_all(bytes)?,
            Sink::Snappy { pending, out } => {
                pending.extend_from_slice(bytes);
                let whole = pending.len() / SNAPPY_BLOCK * SNAPPY_BLOCK;
                for block in pending[..whole].chunks(SNAPPY_BLOCK) {
                    put_snappy_block(block, out)?;
                }
                pending.drain(..whole);
            }
            Sink::Lz4(encoder) => encoder.write_all(bytes)?,
            Sink::Zstd(encoder) => encoder.write_all(bytes)?,
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn put_snappy_block(block: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    if block.is_empty() {
        return Ok(());
    }
    let compressed = snap::raw::Encoder::new().compress_vec(block).map_err(io::Error::other)?;
    out.extend_from_slice(&(compressed.len() as u32).to_be_bytes());
    out.extend_from_slice(&compressed);
    Ok(())
}

fn snappy_cut() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "a snappy block is truncated")
}

fn next_snappy_block(bytes: &[u8]) -> io::Result<(&[u8], &[u8])> {
    let (length, after) = bytes.split_first_chunk::<4>().ok_or_else(snappy_cut)?;
    after.split_at_checked(u32::from_be_bytes(*length) as usize).ok_or_else(snappy_cut)
}

fn too_large(max: usize) -> io::Error {
    io::Error::new(io::ErrorKind::FileTooLarge, format!("records take more than {max} bytes uncompressed"))
}

fn snappy_block(block: &[u8], max: usize, out: &mut Vec<u8>, start: usize) -> io::Result<usize> {
    let invalid = |e: snap::Error| io::Error::new(io::ErrorKind::InvalidData, e);
    let length = snap::raw::decompress_len(block).map_err(invalid)?;
    if length > max {
        return Err(too_large(max));
    }
    // Three bytes expand to 64 at most. Refuse a larger claimed length before memory is allocated for it.
    if length / SNAPPY_RATIO_MAX > block.len() {
        let claim = format!("a snappy block of {} bytes claims {length}", block.len());
        return Err(io::Error::new(io::ErrorKind::InvalidData, claim));
    }
    snap::raw::Decoder::new().decompress(block, space(out, start, length)).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::io::Write;

    const CODECS: [Compression; 4] = [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

    fn compress(codec: Compression, bytes: &[u8]) -> Vec<u8> {
        match codec {
            Compression::None => bytes.to_vec(),
            Compression::Gzip => {
                let mut w = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
                w.write_all(bytes).expect("to memory");
                w.finish().expect("to memory")
            }
            Compression::Snappy => snap::raw::Encoder::new().compress_vec(bytes).expect("compresses"),
            Compression::Lz4 => {
                let mut w = lz4::EncoderBuilder::new().build(Vec::new()).expect("an encoder");
                w.write_all(bytes).expect("to memory");
                w.finish().0
            }
            Compression::Zstd => zstd::encode_all(bytes, 1).expect("compresses"),
        }
    }

    proptest! {
        #[test]
        fn compressed_data_survives_a_round_trip(bytes in prop::collection::vec(any::<u8>(), 0..3000)) {
            for codec in CODECS {
                prop_assert_eq!(decompress(codec, &compress(codec, &bytes), 1 << 20).expect("ours"), bytes.clone());
            }
        }

        #[test]
        fn data_compressed_in_pieces_survives_a_round_trip(bytes in prop::collection::vec(0..4_u8, 0..100_000), piece in 1..40_000_usize) {
            for codec in CODECS.into_iter().chain([Compression::None]) {
                let mut compressor = Compressor::new(codec, b"head".to_vec()).expect("an encoder");
                for piece in bytes.chunks(piece) {
                    compressor.write_all(piece).expect("to memory");
                }
                let compressed = compressor.finish().expect("to memory");
                let body = compressed.strip_prefix(b"head").expect("what was there stays");
                prop_assert_eq!(&decompress(codec, body, bytes.len()).expect("comes back"), &bytes);
                prop_assert!(bytes.is_empty() || decompress(codec, body, bytes.len() - 1).is_err());
            }
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            for codec in CODECS {
                let _ = decompress(codec, &bytes, 1 << 16);
            }
        }
    }

    #[test]
    fn levels_are_obeyed() {
        let text: Vec<u8> = (0..60_000_u32).flat_map(|n| (n.wrapping_mul(2_654_435_761) >> 22).to_le_bytes()).collect();
        let size = |codec, level| {
            let mut compressor = Compressor::with_level(codec, level, Vec::new()).expect("an encoder");
            compressor.write_all(&text).expect("to memory");
            let out = compressor.finish().expect("to memory");
            assert_eq!(decompress(codec, &out, text.len()).expect("comes back"), text);
            out.len()
        };
        for (codec, fast, thorough) in
            [(Compression::Gzip, 1, 9), (Compression::Zstd, -50, 19), (Compression::Lz4, 9, 12)]
        {
            let (fast, thorough) = (size(codec, Some(fast)), size(codec, Some(thorough)));
            assert!(fast > thorough, "{codec:?}: {fast} bytes and {thorough}");
        }
        assert_eq!(size(Compression::Gzip, Some(-1)), size(Compression::Gzip, None));
        assert_eq!(size(Compression::Lz4, Some(9)), size(Compression::Lz4, None));
        for (codec, level) in
            [(Compression::Lz4, 1), (Compression::Lz4, 17), (Compression::Zstd, -131_072), (Compression::Zstd, 22)]
        {
            size(codec, Some(level));
        }
    }

    #[test]
    fn a_bomb_is_refused() {
        for codec in CODECS {
            let bomb = compress(codec, &vec![0; 1 << 20]);
            assert!(decompress(codec, &bomb, 1 << 16).is_err(), "{codec:?}");
            assert_eq!(decompress(codec, &bomb, 1 << 20).expect("fits").len(), 1 << 20);
        }
    }

    #[test]
    fn a_false_block_length_is_refused_before_memory_is_allocated() {
        // A claimed length of 56 MiB before twenty bytes of data; found by fuzzing.
        let claim = [&[0xff, 0xff, 0xff, 0x1a][..], &[0; 20]].concat();
        let error = decompress(Compression::Snappy, &claim, 64 << 20).expect_err("refused");
        assert!(error.to_string().contains("claims 56623103"), "{error}");
    }

    #[test]
    fn lz4_frames_begin_as_kafkas() {
        let frame = Compressor::new(Compression::Lz4, Vec::new()).and_then(Compressor::finish).expect("to memory");
        // Magic; version 1, independent blocks, no checksums; blocks of 64 KiB.
        assert_eq!(frame[..6], [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40]);
    }

    #[test]
    fn javas_framing_of_snappy_is_read() {
        let mut framed = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01".to_vec();
        for part in [&b"hello "[..], b"world"] {
            let block = compress(Compression::Snappy, part);
            framed.extend((block.len() as u32).to_be_bytes());
            framed.extend(block);
        }
        assert_eq!(decompress(Compression::Snappy, &framed, 100).expect("framed"), b"hello world");
        assert!(decompress(Compression::Snappy, &framed[..20], 100).is_err());
    }
}
