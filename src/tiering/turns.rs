//! Divides the work that a transfer does on the shard into turns, between which producers go first.

use crate::host::LocalLogs;
use coreline_formats::ids::PartitionId;
use coreline_io::Runtime;

/// The bytes that are copied or checked between two checks of the turn.
pub const PIECE_BYTES: usize = 64 << 10;

/// Lets requests run if the task has used up its turn, and then the group commit that they may have begun.
pub async fn end_turn_if_due(rt: &Runtime, logs: &dyn LocalLogs, id: PartitionId) {
    if rt.should_yield() {
        rt.yield_now().await;
        logs.yield_to_producers(id).await;
    }
}

/// Continues a CRC-32C over `bytes`, and calls `pause` after each piece.
pub(crate) async fn checksum_in_pieces(mut checksum: u32, bytes: &[u8], pause: &impl AsyncFn()) -> u32 {
    for piece in bytes.chunks(PIECE_BYTES) {
        checksum = crc32c::crc32c_append(checksum, piece);
        pause().await;
    }
    checksum
}
