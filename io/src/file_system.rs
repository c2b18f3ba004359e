//! Knows which file systems keep synced data after a power loss, on which kernels, and finds the file system of a
//! directory. `src/docs/platforms.md` has the same table in words.

use std::io;
use std::path::{Path, PathBuf};

/// A mounted file system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mounted {
    /// The type: `ext4`, `xfs`, …
    pub kind: String,
    /// The mount options, separated by commas. For an ext4 without a journal they include [`NO_JOURNAL`], which the
    /// kernel does not list.
    pub options: String,
}

/// The mount option that marks an ext4 without a journal.
pub const NO_JOURNAL: &str = "no-journal";

/// The guarantee of a successful sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promise {
    /// Synced data survives a power loss, and a failed sync reports an error.
    Kept,
    /// No problem is known, but the file system was not examined.
    Unknown,
    /// Synced data may be lost. The text explains why and names the remedy.
    Broken(&'static str),
}

const NEVER_FLUSHED: &str = "its mount options disable write barriers, so a power loss can destroy acknowledged data. \
     Mount it without `nobarrier`, `barrier=0` or `volatile`";
const IN_MEMORY: &str = "it is held in memory, so all data is lost on reboot. Use a directory on ext4 or xfs";
const SIZE_NOT_SYNCED: &str = "it has no journal, and on this kernel a sync does not persist the new size of a file, \
     so a power loss can destroy acknowledged data. Add a journal (`tune2fs -O has_journal`, unmounted), or run Linux \
     7.0, 6.19.11, 6.18.21, 6.12.80, 6.6.131 or later of the same series";
const FAILED_FLUSH_HIDDEN: &str = "XFS on this kernel does not report a failed flush of the device cache, so \
     acknowledged data may be lost. Run Linux 6.0 or later (later releases of 5.15, and some distributions' kernels, \
     have the fix)";

/// Returns what a sync guarantees on a file system of type `kind`, mounted with `options`, on the kernel `release`.
pub fn promise(kind: &str, options: &str, release: &str) -> Promise {
    let has = |wanted: &[&str]| options.split(',').any(|option| wanted.contains(&option));
    if has(&["nobarrier", "barrier=0", "volatile", "fsync=volatile", "fsync_mode=nobarrier"]) {
        return Promise::Broken(NEVER_FLUSHED);
    }
    match kind {
        "tmpfs" | "ramfs" => Promise::Broken(IN_MEMORY),
        "ext2" | "ext4" if kind == "ext2" || has(&[NO_JOURNAL]) => {
            let fixed = is_since(release, (7, 0), &[(6, 6, 131), (6, 12, 80), (6, 18, 21), (6, 19, 11)]);
            if fixed { Promise::Kept } else { Promise::Broken(SIZE_NOT_SYNCED) }
        }
        "ext3" | "ext4" => Promise::Kept,
        "xfs" if is_since(release, (6, 0), &[]) => Promise::Kept,
        "xfs" => Promise::Broken(FAILED_FLUSH_HIDDEN),
        _ => Promise::Unknown,
    }
}

/// Returns true for kernels from series `first` on, and for releases of older series that have the backport.
fn is_since(release: &str, first: (u32, u32), backports: &[(u32, u32, u32)]) -> bool {
    let digits = release.split(|c: char| !c.is_ascii_digit() && c != '.').next().unwrap_or_default();
    let mut numbers = digits.split('.').map(|number| number.parse::<u32>().unwrap_or(0));
    let mut next = || numbers.next().unwrap_or(0);
    let (major, minor, patch) = (next(), next(), next());
    let backported = backports.iter().any(|&(a, b, c)| (a, b) == (major, minor) && patch >= c);
    (major, minor) >= first || backported
}

/// Finds the mount that holds `path` in the text of `/proc/self/mountinfo`: its device number, type and options.
fn find(mounts: &str, path: &Path) -> Option<(String, Mounted)> {
    let parsed = mounts.lines().filter_map(|line| {
        let (place, what) = line.split_once(" - ")?;
        let (mut place, mut what) = (place.split(' '), what.split(' '));
        let (device, point) = (place.nth(2)?, unescape(place.nth(1)?));
        let (kind, _source, options) = (what.next()?, what.next()?, what.next()?);
        let mounted = Mounted { kind: kind.to_owned(), options: options.to_owned() };
        path.starts_with(&point).then(|| (point.components().count(), device.to_owned(), mounted))
    });
    // If several mounts have the same mount point, the last one is visible.
    parsed.max_by_key(|(depth, ..)| *depth).map(|(_, device, mounted)| (device, mounted))
}

/// Decodes octal escapes: the kernel writes a space as `\040`.
fn unescape(text: &str) -> PathBuf {
    use std::os::unix::ffi::OsStringExt;
    let (mut bytes, mut rest) = (Vec::new(), text.as_bytes());
    while let Some((first, after)) = rest.split_first() {
        let octal = after.get(..3).and_then(|digits| std::str::from_utf8(digits).ok());
        match octal.and_then(|digits| u8::from_str_radix(digits, 8).ok()) {
            Some(byte) if *first == b'\\' => {
                bytes.push(byte);
                rest = &after[3..];
            }
            _ => {
                bytes.push(*first);
                rest = after;
            }
        }
    }
    PathBuf::from(std::ffi::OsString::from_vec(bytes))
}

/// Returns the file system that `directory` is on.
///
/// # Errors
/// If the directory or `/proc/self/mountinfo` cannot be read, or if the latter lists no mount that holds the directory.
pub(crate) fn mounted_at(directory: &Path) -> io::Result<Mounted> {
    let directory = std::fs::canonicalize(directory)?;
    let mounts = std::fs::read_to_string("/proc/self/mountinfo")?;
    let (device, mut mounted) = find(&mounts, &directory).ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
    if mounted.kind == "ext4" && has_no_journal(&device) {
        mounted.options = format!("{},{NO_JOURNAL}", mounted.options);
    }
    Ok(mounted)
}

/// Returns true if ext4 reports no journal task for the device `major:minor`.
fn has_no_journal(device: &str) -> bool {
    let named = std::fs::canonicalize(format!("/sys/dev/block/{device}")).ok();
    let task = named.as_deref().and_then(Path::file_name).map(|name| {
        let file = Path::new("/sys/fs/ext4").join(name).join("journal_task");
        std::fs::read_to_string(file).unwrap_or_default()
    });
    task.is_some_and(|task| task.trim() == "<none>")
}

/// Logs known problems of the file system that holds `directory`.
pub fn warn_of(directory: &Path) {
    let mounted = match mounted_at(directory) {
        Ok(mounted) => mounted,
        Err(error) => {
            let directory = directory.display();
            return tracing::info!(
                %directory,
                %error,
                "failed to determine the file system type; cannot check whether synced data survives a power loss"
            );
        }
    };
    let (directory, kind, release) = (directory.display(), &mounted.kind, crate::kernel::release());
    match promise(kind, &mounted.options, &release) {
        Promise::Kept => {}
        Promise::Unknown => {
            tracing::info!(
                %directory,
                "the durability of file system type {kind} has not been verified; ext4 and xfs are recommended"
            );
        }
        Promise::Broken(why) => tracing::warn!(%directory, kernel = release, "{kind} at the data directory: {why}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_system_has_its_known_guarantee() {
        use Promise::{Broken, Kept, Unknown};
        for (kind, options, release, expected) in [
            ("ext4", "rw,errors=remount-ro", "5.10.0-30-amd64", Kept),
            ("ext4", "rw", "", Kept),
            ("ext4", "rw,nobarrier", "7.1.0", Broken(NEVER_FLUSHED)),
            ("ext4", "rw,barrier=0,data=ordered", "7.1.0", Broken(NEVER_FLUSHED)),
            ("ext4", "rw,no-journal", "6.8.0-45-generic", Broken(SIZE_NOT_SYNCED)),
            ("ext4", "rw,no-journal", "6.6.130", Broken(SIZE_NOT_SYNCED)),
            ("ext4", "rw,no-journal", "6.6.131-1.el9", Kept),
            ("ext4", "rw,no-journal", "6.12.79+deb13-amd64", Broken(SIZE_NOT_SYNCED)),
            ("ext4", "rw,no-journal", "6.12.80+deb13-amd64", Kept),
            ("ext4", "rw,no-journal", "6.17.131", Broken(SIZE_NOT_SYNCED)),
            ("ext4", "rw,no-journal", "6.18.20", Broken(SIZE_NOT_SYNCED)),
            ("ext4", "rw,no-journal", "6.18.44-fc", Kept),
            ("ext4", "rw,no-journal", "6.19.11", Kept),
            ("ext4", "rw,no-journal", "7.0.0-rc7", Kept),
            ("ext2", "rw", "6.1.0", Broken(SIZE_NOT_SYNCED)),
            ("ext3", "rw", "6.1.0", Kept),
            ("xfs", "rw,attr2,inode64,noquota", "5.14.0-503.el9.x86_64", Broken(FAILED_FLUSH_HIDDEN)),
            ("xfs", "rw", "5.19.17", Broken(FAILED_FLUSH_HIDDEN)),
            ("xfs", "rw", "6.0.0", Kept),
            ("xfs", "rw,nobarrier", "4.18.0", Broken(NEVER_FLUSHED)),
            ("tmpfs", "rw,size=1g", "6.18.44", Broken(IN_MEMORY)),
            ("overlay", "rw,lowerdir=a,volatile", "6.18.44", Broken(NEVER_FLUSHED)),
            ("overlay", "rw,lowerdir=a", "6.18.44", Unknown),
            ("btrfs", "rw,ssd", "6.18.44", Unknown),
        ] {
            assert_eq!(promise(kind, options, release), expected, "{kind} {options} on {release}");
        }
    }

    #[test]
    fn find_returns_the_innermost_mount_of_a_path() {
        let mounts = "28 1 254:0 / / rw,relatime - ext4 /dev/vda rw,discard\n\
             29 28 0:26 / /data rw shared:7 - tmpfs none rw\n\
             30 28 8:1 /sub /data rw,noatime shared:1 master:2 - xfs /dev/sda1 rw,attr2\n\
             31 30 8:2 / /data/with\\040space rw - ext4 /dev/sda2 rw,nobarrier\n\
             no mount at all\n";
        for (path, device, kind, options) in [
            ("/var/lib", "254:0", "ext4", "rw,discard"),
            ("/data", "8:1", "xfs", "rw,attr2"),
            ("/data/topic-0", "8:1", "xfs", "rw,attr2"),
            ("/database", "254:0", "ext4", "rw,discard"),
            ("/data/with space/a", "8:2", "ext4", "rw,nobarrier"),
        ] {
            let expected = Mounted { kind: kind.to_owned(), options: options.to_owned() };
            assert_eq!(find(mounts, Path::new(path)), Some((device.to_owned(), expected)), "{path}");
        }
        assert_eq!(find("", Path::new("/data")), None);
    }

    #[test]
    fn a_file_system_in_memory_is_recognised() {
        let Ok(dir) = tempfile::tempdir_in("/dev/shm") else { return };
        let mounted = mounted_at(dir.path()).expect("mounted");
        assert_eq!(promise(&mounted.kind, &mounted.options, "7.0.0"), Promise::Broken(IN_MEMORY), "{mounted:?}");
    }
}
