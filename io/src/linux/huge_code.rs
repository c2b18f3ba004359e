//! Moves the program's code to huge pages.
//!
//! A request runs through much of the broker's ten MiB of code. On pages of 4 KiB, the processor then looks up hundreds of
//! addresses in the page tables, and on a virtual machine each lookup takes twice the steps: a tenth of the time of a
//! small request. The kernel gives huge pages only to memory that belongs to no file, so the code is copied there, and
//! the copy takes the place of the original.
//!
//! Tools that look for the name of a file behind an address, such as `perf`, then find none: `coreline.huge.code=off`.

use std::io::{self, Error, ErrorKind};
use std::ops::Range;

/// The size of a huge page. Machines with larger pages may have huge pages of up to 512 MiB, which this cannot use.
pub(super) const HUGE: usize = 2 << 20;

/// Moves this program's code to huge pages. Call it before other threads start: they wait meanwhile. Returns the number
/// of bytes moved.
///
/// # Errors
/// The kernel has no huge pages of 2 MiB, or the process may not make memory executable. Then nothing has changed.
pub fn put_code_on_huge_pages() -> io::Result<usize> {
    let unsupported = |why: &str| Error::new(ErrorKind::Unsupported, why.to_owned());
    let setting = |name| std::fs::read_to_string(format!("/sys/kernel/mm/transparent_hugepage/{name}"));
    if let Some(why) = why_not(&setting("enabled")?, &setting("hpage_pmd_size")?) {
        return Err(unsupported(&why));
    }
    let maps = std::fs::read_to_string("/proc/self/maps")?;
    let here = put_code_on_huge_pages as *const () as usize;
    let code = mapping_of(&maps, here).ok_or_else(|| unsupported("the code is not in a mapping of its own"))?;
    if code.len() < HUGE {
        return Err(unsupported("the code is smaller than a huge page"));
    }
    replace(&code)?;
    Ok(code.len())
}

/// Returns why the kernel's huge pages cannot be used, if so: they are switched off or have another size.
fn why_not(enabled: &str, size: &str) -> Option<String> {
    if enabled.contains("[never]") {
        return Some("transparent huge pages are disabled on this machine".to_owned());
    }
    let size = size.trim();
    (size != HUGE.to_string()).then(|| format!("a huge page of this machine has {size} bytes, expected {HUGE}"))
}

/// Finds the mapping in `/proc/self/maps` that holds `address`, if it is code from a file.
fn mapping_of(maps: &str, address: usize) -> Option<Range<usize>> {
    maps.lines().find_map(|line| {
        let mut fields = line.split_ascii_whitespace();
        let (from, to) = fields.next()?.split_once('-')?;
        let number = |text| usize::from_str_radix(text, 16).ok();
        let range = number(from)?..number(to)?;
        let (rights, file) = (fields.next()?, fields.nth(3)?);
        (range.contains(&address) && rights == "r-xp" && file.starts_with('/')).then_some(range)
    })
}

/// Replaces the pages of `code` by a copy of them on huge pages.
fn replace(code: &Range<usize>) -> io::Result<()> {
    let length = code.len() + 2 * HUGE;
    // SAFETY: each call is checked before the next. The new mapping is used by nobody else; it is as large as the code and
    // two huge pages, so a copy at the same distance from a huge page's border fits. `code` is a readable mapping of this
    // process. `mremap` swaps its pages in one step for pages with the same bytes and rights, so that running code does
    // not see a difference. Only the parts of the new mapping that are left are unmapped at the end: another thread may
    // already have got the addresses of the part that moved.
    #[allow(unsafe_code)]
    unsafe {
        let (rights, kind) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
        let memory = libc::mmap(std::ptr::null_mut(), length, rights, kind, -1, 0);
        if memory == libc::MAP_FAILED {
            return Err(Error::last_os_error());
        }
        let begin = memory.addr().next_multiple_of(HUGE);
        let copy = memory.with_addr(begin + code.start % HUGE);
        let original = std::ptr::with_exposed_provenance::<u8>(code.start);
        libc::madvise(memory.with_addr(begin), length - (begin - memory.addr()), libc::MADV_HUGEPAGE);
        std::ptr::copy_nonoverlapping(original, copy.cast::<u8>(), code.len());
        let flags = libc::MREMAP_MAYMOVE | libc::MREMAP_FIXED;
        let moved = libc::mprotect(copy, code.len(), libc::PROT_READ | libc::PROT_EXEC) == 0
            && libc::mremap(copy, code.len(), code.len(), flags, original) != libc::MAP_FAILED;
        if !moved {
            let error = Error::last_os_error();
            libc::munmap(memory, length);
            return Err(error);
        }
        let (before, end) = (copy.addr() - memory.addr(), copy.addr() + code.len());
        if before > 0 {
            libc::munmap(memory, before);
        }
        libc::munmap(memory.with_addr(end), memory.addr() + length - end);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_huge_pages_of_two_mib_are_used() {
        assert_eq!(why_not("always [madvise] never\n", "2097152\n"), None);
        assert!(why_not("always madvise [never]\n", "2097152\n").is_some_and(|why| why.contains("are disabled")));
        // With pages of 64 KiB, as some kernels for aarch64 have them.
        assert!(why_not("[always] madvise never\n", "536870912\n").is_some_and(|why| why.contains("536870912")));
    }

    #[test]
    fn only_code_from_a_file_is_found() {
        let maps = "\
55d0a0000000-55d0a0400000 r--p 00000000 fe:00 123 /usr/bin/coreline
55d0a0400000-55d0a1000000 r-xp 00400000 fe:00 123 /usr/bin/coreline
7f0000000000-7f0000100000 r-xp 00000000 00:00 0
7fff00000000-7fff00001000 r-xp 00000000 00:00 0 [vdso]
";
        assert_eq!(mapping_of(maps, 0x55d0_a040_0000), Some(0x55d0_a040_0000..0x55d0_a100_0000));
        for other in [0x55d0_a03f_ffff, 0x55d0_a100_0000, 0x7f00_0000_0010, 0x7fff_0000_0010, 0] {
            assert_eq!(mapping_of(maps, other), None, "{other:x}");
        }
        assert_eq!(mapping_of("nonsense\n\n1-2\nx-y r-xp 0 0 0 /a", 1), None);
    }

    #[test]
    fn the_program_runs_on_after_its_code_has_moved() {
        let sum = || (0..1000_u64).map(|n| n * n % 7).sum::<u64>();
        let before = sum();
        match put_code_on_huge_pages() {
            Ok(bytes) => {
                assert!(bytes >= HUGE, "{bytes}");
                let again = put_code_on_huge_pages().expect_err("the code has no file behind it after the move");
                assert_eq!(again.kind(), ErrorKind::Unsupported);
            }
            // Machines without huge pages, and programs below their size.
            Err(reason) => assert!(!reason.to_string().is_empty()),
        }
        assert_eq!(sum(), before);
    }
}
