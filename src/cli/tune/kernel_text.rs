//! Formats of files in `/sys` and `/proc`.

use coreline_formats::cold::Gather;
use std::collections::BTreeSet;
use std::path::Path;

/// Linux supports at most 8,192 CPUs. The limit bounds the memory for a range.
const CPU_MAX: usize = 1 << 14;
/// The number of CPUs between two commas of a bitmap.
const MASK_GROUP: usize = 32;

/// CPUs by the kernel's numbers.
pub(super) type Cpus = BTreeSet<usize>;

/// Parses a list such as `0-3,8`. Malformed parts are left out.
pub(super) fn parse_cpus(text: &str) -> Cpus {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(first.trim().parse().ok()?..=last.trim().parse::<usize>().ok().filter(|last| *last < CPU_MAX)?)
    };
    text.split(',').filter_map(range).flatten().gather()
}

/// Formats CPUs as the kernel does.
pub(super) fn cpu_list(cpus: &Cpus) -> String {
    let cpus = Vec::from_iter(cpus.iter().copied());
    let range = |run: &[usize]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    cpus.chunk_by(|a, b| a + 1 == *b).map(range).collect::<Vec<_>>().join(",")
}

/// Parses a bitmap such as `00000001,0000000f`: groups of 32 CPUs in hexadecimal, the highest first. Malformed groups are
/// left out.
pub(super) fn parse_mask(text: &str) -> Cpus {
    let cpus_of = |(group, digits): (usize, &str)| {
        let bits = u32::from_str_radix(digits.trim(), 16).unwrap_or(0);
        (0..MASK_GROUP).filter(move |bit| (bits >> bit) & 1 == 1).map(move |bit| group * MASK_GROUP + bit)
    };
    text.rsplit(',').take(CPU_MAX / MASK_GROUP).enumerate().flat_map(cpus_of).gather()
}

/// Formats CPUs as a bitmap that the kernel reads.
pub(super) fn cpu_mask(cpus: &Cpus) -> String {
    // `coreline.cores` may name any number.
    let possible = cpus.range(..CPU_MAX);
    let mut groups = vec![0_u32; possible.clone().next_back().map_or(0, |last| last / MASK_GROUP) + 1];
    possible.for_each(|cpu| groups[cpu / MASK_GROUP] |= 1 << (cpu % MASK_GROUP));
    groups.iter().rev().map(|bits| format!("{bits:x}")).collect::<Vec<_>>().join(",")
}

/// Returns `kyber` of `none [kyber] bfq`, and all of a text without brackets.
pub(super) fn selected(text: &str) -> &str {
    text.split_once('[').and_then(|(_, rest)| rest.split_once(']')).map_or(text, |(selected, _)| selected)
}

/// Returns the words after `name` in the line that begins with it, as in `status` and `limits` of a process.
pub(super) fn words_after<'a>(text: &'a str, name: &str) -> Vec<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default().split_whitespace().collect()
}

/// A line of `mountinfo`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mount {
    pub(crate) point: String,
    /// The directory of the file system that is mounted, as the kernel prints it.
    pub(crate) root: String,
    /// `major:minor`.
    pub(super) device: String,
    pub(crate) kind: String,
    /// Those of the mount and of its file system, separated by commas.
    pub(super) options: String,
}

/// Returns all mounts.
pub(crate) fn mounts(mountinfo: &str) -> impl Iterator<Item = Mount> {
    mountinfo.lines().filter_map(|line| {
        let (place, what) = line.split_once(" - ")?;
        let (place, what): (Vec<&str>, Vec<&str>) = (place.split(' ').collect(), what.split(' ').collect());
        let ([_, _, device, root, point, own, ..], [kind, _, shared, ..]) = (&place[..], &what[..]) else {
            return None;
        };
        // The kernel escapes exactly these characters.
        let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
        let point = escapes.iter().fold((*point).to_owned(), |point, (escape, plain)| point.replace(escape, plain));
        Some(Mount {
            point,
            root: (*root).to_owned(),
            device: (*device).to_owned(),
            kind: (*kind).to_owned(),
            options: format!("{own},{shared}"),
        })
    })
}

/// Returns the mount that holds `path`.
pub(crate) fn mount_of(mountinfo: &str, path: &str) -> Option<Mount> {
    // Of several mounts at one point, the last one is visible.
    mounts(mountinfo).filter(|mount| Path::new(path).starts_with(&mount.point)).max_by_key(|mount| mount.point.len())
}

/// The fuzz target for these formats.
///
/// # Panics
/// If a list or a bitmap of CPUs changes when it is formatted and parsed again.
pub fn fuzz_kernel_text(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let cpus = parse_cpus(&text);
    assert_eq!(parse_cpus(&cpu_list(&cpus)), cpus);
    let masked = parse_mask(&text);
    assert_eq!((parse_mask(&cpu_mask(&cpus)), parse_mask(&cpu_mask(&masked))), (cpus, masked));
    drop((selected(&text), words_after(&text, "Max open files"), mount_of(&text, "/var/lib/coreline")));
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_innermost_mount_holds_a_path() {
        let mounts = "28 1 254:0 / / rw,relatime - ext4 /dev/vda rw,discard\n\
             29 28 0:26 / /my\\040data rw shared:7 - tmpfs none rw\n\
             30 28 259:1 / /my\\040data rw,noatime shared:1 master:2 - xfs /dev/nvme0n1p1 rw,attr2\n\
             no mount\n";
        let found = |path| mount_of(mounts, path).map(|mount| [mount.device, mount.kind, mount.options].join(" "));
        assert_eq!(found("/my data/log").as_deref(), Some("259:1 xfs rw,noatime,rw,attr2"));
        assert_eq!(found("/my database").as_deref(), Some("254:0 ext4 rw,relatime,rw,discard"));
    }

    #[test]
    fn cpus_are_listed_as_by_the_kernel() {
        assert_eq!(cpu_list(&parse_cpus("7, 0-1,3,4,5,x,9-99999999999\n")), "0-1,3-5,7");
    }

    #[test]
    fn bitmaps_have_groups_of_32_cpus() {
        assert_eq!(cpu_list(&parse_mask("01,00000000,8000000f\n")), "0-3,31,64");
        assert_eq!([cpu_mask(&parse_cpus("0-3,31,64")), cpu_mask(&Cpus::new())], ["1,0,8000000f", "0"]);
    }

    proptest! {
        #[test]
        fn any_text_is_parsed_without_a_panic(text in r"([0-9]{1,5}|[0-9a-f]{8,9}|[-,\[\] \n/é]| - ){0,20}") {
            fuzz_kernel_text(text.as_bytes());
        }
    }
}
