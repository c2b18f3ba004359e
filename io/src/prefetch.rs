//! Asks the processor to bring memory into its cache, without waiting for it.

const CACHE_LINE: usize = 64;

/// Begins to load the memory of a value. The address need not be valid. Does nothing on processors other than x86-64.
#[inline]
pub fn prefetch<T>(value: *const T) {
    let start = value.cast::<u8>();
    for at in (0..size_of::<T>()).step_by(CACHE_LINE) {
        line(start.wrapping_add(at));
    }
    // A value that begins within a line may reach into one more.
    line(start.wrapping_add(size_of::<T>().saturating_sub(1)));
}

#[cfg(target_arch = "x86_64")]
#[inline]
fn line(address: *const u8) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: every x86-64 processor has the instruction. It is only a hint, and does not fail at any address.
    #[allow(unsafe_code, unused_unsafe)]
    unsafe {
        _mm_prefetch::<_MM_HINT_T0>(address.cast());
    }
}

#[cfg(not(target_arch = "x86_64"))]
fn line(_address: *const u8) {}
