//! The memory of encrypted bytes on their way to the network.

use bytes::{Bytes, BytesMut};
use std::cell::Cell;

/// From this size on, bytes are in memory that the core uses again. It stays in the processor's cache then.
const LARGE: usize = 16 << 10;

thread_local! {
    /// An empty part, at the beginning, of the memory for large bytes that the core has used last. It takes the whole
    /// memory back once all bytes in it were sent.
    static LAST: Cell<BytesMut> = Cell::default();
}

/// Returns the bytes that `append` appends to empty memory, which has room for `len` of them.
///
/// A peer that reads slowly lets them wait. It keeps that memory meanwhile, and the core takes new one; few bytes have
/// memory of their own size, so that they do not keep much.
pub(super) fn write(len: usize, append: impl FnOnce(&mut BytesMut)) -> Bytes {
    if len < LARGE {
        let mut memory = BytesMut::with_capacity(len);
        append(&mut memory);
        return memory.freeze();
    }
    let mut memory = LAST.take();
    if !memory.try_reclaim(len) {
        memory = BytesMut::with_capacity(len);
    }
    append(&mut memory);
    let bytes = memory.split_off(0);
    LAST.set(memory);
    bytes.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(len: usize, byte: u8) -> Bytes {
        write(len, |memory| memory.resize(len, byte))
    }

    #[test]
    fn memory_is_used_again_once_all_of_it_was_sent() {
        let mut first = filled(LARGE, 1);
        let unsent = first.split_off(LARGE - 1);
        drop(first);
        let second = filled(LARGE, 2);
        assert!(unsent == [1_u8][..] && second == [2_u8; LARGE][..]);
        let address = second.as_ptr();
        drop(second);
        // It would get the memory if that were free.
        let _other = BytesMut::with_capacity(LARGE);
        let third = filled(LARGE, 3);
        assert!(third.as_ptr() == address && third == [3_u8; LARGE][..]);
    }

    #[test]
    fn few_bytes_that_wait_keep_little_memory() {
        drop(filled(10 * LARGE, 1));
        let few = filled(100, 2).try_into_mut().expect("nobody else has them");
        assert!(few.capacity() < 200 && few == [2_u8; 100][..]);
    }
}
