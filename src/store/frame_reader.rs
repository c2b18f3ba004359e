//! Reads frames in the journal's format from a file, and writes data again that the last sync may have lost.

use crate::types::StoreError;
use bytes::Bytes;
use coreline_formats::log::journal::{Entry, FRAME_HEADER_LEN, FrameHeader, Lap, decode_frame, unknown_kind};
use coreline_io::{BLOCK, File, IoResult, Runtime};

pub(crate) const READ_BYTES: usize = 4 << 20;
static ZEROS: [u8; BLOCK] = [0; BLOCK];

/// Writes the readable bytes in `from..to` again, the same bytes at the same place, so that the next sync covers them.
/// The sync of the earlier writes may have failed; then nothing is known about those bytes. Pads the end of the file
/// with zeros to a whole block.
pub(crate) async fn write_again(rt: &Runtime, file: &File, from: u64, to: u64) -> IoResult<()> {
    let mut at = from / BLOCK as u64 * BLOCK as u64;
    while at < to {
        let len = (to - at).min(READ_BYTES as u64) as usize;
        let bytes = file.read_at(at, len).await?;
        if bytes.is_empty() {
            break;
        }
        let len = bytes.len();
        let padding = Bytes::from_static(&ZEROS[..len.next_multiple_of(BLOCK) - len]);
        file.write_at(at, &[bytes, padding]).await?;
        // The padding was written, too: if a crash had cut the file within its last block, the block is complete again.
        at += len.next_multiple_of(BLOCK) as u64;
        rt.yield_if_due().await;
    }
    Ok(())
}

/// A reader for the frames of a file, from first to last. It reads the file in large pieces.
pub(crate) struct FrameReader<'a> {
    file: &'a File,
    /// The position of `buffer` in the file.
    position: u64,
    buffer: Bytes,
}

impl<'a> FrameReader<'a> {
    pub(crate) fn new(file: &'a File) -> Self {
        Self::at(file, 0)
    }

    /// Creates a reader that begins at `position`.
    pub(crate) fn at(file: &'a File, position: u64) -> Self {
        Self { file, position, buffer: Bytes::new() }
    }

    /// Returns the position of the next frame.
    pub(crate) const fn position(&self) -> u64 {
        self.position
    }

    /// Returns the next frame. `None` if it is invalid, or if its lap and number differ from `expected`.
    ///
    /// # Errors
    /// The file cannot be read, or a newer version has written the frame.
    pub(crate) async fn next(
        &mut self,
        expected: Option<(Lap, u64)>,
    ) -> Result<Option<(FrameHeader, Vec<Entry>)>, StoreError> {
        self.fill(BLOCK).await?;
        let Some(header) = FrameHeader::parse(&self.buffer) else { return Ok(None) };
        if expected.is_some_and(|e| e != (header.lap, header.sequence)) {
            return Ok(None);
        }
        self.fill(header.encoded_len()).await?;
        // If a crash cut the file, the padding of the last frame may be missing.
        let needed = FRAME_HEADER_LEN + header.length as usize;
        if self.buffer.len() < needed {
            return Ok(None);
        }
        let frame = self.buffer.split_to(header.encoded_len().min(self.buffer.len()));
        let at = self.position;
        self.position += frame.len() as u64;
        let decoded = decode_frame(&frame);
        if decoded.is_none()
            && let Some(kind) = unknown_kind(&frame)
        {
            return Err(StoreError::Corrupt(format!(
                "journal: the frame at byte {at} has an entry of kind {kind}, which this version does not know. A newer \
                 Coreline has written it: start that version, or a later one"
            )));
        }
        Ok(decoded)
    }

    async fn fill(&mut self, len: usize) -> Result<(), StoreError> {
        if self.buffer.len() >= len {
            return Ok(());
        }
        // Reads the start of the frame a second time: a copy, and the memory for it, would cost more.
        let read = self.file.read_at(self.position, len.max(READ_BYTES)).await;
        self.buffer = read.map_err(StoreError::io("read the journal"))?;
        Ok(())
    }
}
