//! Keeps other users of the machine out of data directories and of an object store in a directory. The rights of the group stay as
//! they are, because containers and backup agents depend on them.

use crate::log::data_dir::properties;
use coreline_config::tiering::URL;
use coreline_config::{BrokerConfig, shared_defaults};
use coreline_formats::protocol::topic_name::{BROKER_ENTRIES, SET_ASIDE, parse_directory};
use rustix::fs::Mode;
use rustix::process::umask;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const OF_OTHERS: u32 = Mode::RWXO.bits();
/// The entries of a data directory, besides [`BROKER_ENTRIES`] and partitions, that have records, names or settings.
const OTHER_ENTRIES: [&str; 4] = [".topic-use", SET_ASIDE, shared_defaults::FILE, shared_defaults::COPY];
/// The entries of an object store, apart from the folder that has the cluster's id as its name.
const STORE_ENTRIES: [&str; 6] = [".lock", ".new", "backup", "cluster", "owner", "witnesses"];

/// Gives others no rights to what this process creates from now on.
pub(crate) fn close_new_files() {
    // The mask can be read only by setting it.
    umask(umask(Mode::RWXG | Mode::RWXO) | Mode::RWXO);
}

/// Takes away the rights of others to the node's data that exist already.
#[cfg_attr(not(feature = "uring"), allow(dead_code))]
pub(crate) fn close_directories(config: &BrokerConfig) {
    // The node refuses a directory of Apache Kafka, and promises not to have changed it.
    for directory in config.other_dirs().chain([&config.data_dir]).filter(|directory| properties(directory).is_ok()) {
        close(directory, is_of_node);
    }
    let url = config.explicit(URL).filter(|_| config.has_object_store());
    if let Some(store) = url.and_then(|url| url.trim().strip_prefix("file://")).map(Path::new) {
        let cluster = fs::read_to_string(store.join("cluster")).unwrap_or_default();
        close(store, |name| STORE_ENTRIES.contains(&name) || name == cluster.trim());
    }
}

fn is_of_node(name: &str) -> bool {
    // A partition that is set aside has a suffix behind a dot.
    let partition = name.rsplit_once('.').map_or(name, |(partition, _)| partition);
    BROKER_ENTRIES.contains(&name)
        || OTHER_ENTRIES.contains(&name)
        || [name, partition].into_iter().any(|name| parse_directory(name).is_some())
}

/// Closes a directory, which hides everything below it. If it has directories of others, as `/srv` may, or belongs to somebody else, as
/// a volume of Kubernetes does, it stays as it is, and our entries are closed instead.
fn close(directory: &Path, is_ours: impl Fn(&str) -> bool) {
    // Whoever opens the directory says why it cannot be read.
    let Ok(mode) = fs::metadata(directory).map(|found| found.permissions().mode()) else { return };
    if mode & OF_OTHERS == 0 {
        return;
    }
    let Ok(entries) = fs::read_dir(directory) else { return };
    let names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    let (ours, foreign): (Vec<_>, Vec<_>) = names.filter(|name| name != "lost+found").partition(|name| is_ours(name));
    let is_subdirectory = |name: &String| !name.starts_with('.') && directory.join(name).is_dir();
    let is_shared = foreign.iter().any(is_subdirectory) || mode & Mode::SVTX.bits() != 0;
    if !is_shared && close_one(directory).is_ok() {
        return;
    }
    let mut failures: Vec<_> = ours.iter().filter_map(|name| close_one(&directory.join(name)).err()).collect();
    failures.retain(|error| error.kind() != ErrorKind::NotFound);
    if let Some(error) = failures.first() {
        let shown = directory.display();
        tracing::warn!(
            "failed to take the permissions of other users from the files in {shown} ({error}): run chmod o= {shown}"
        );
    }
}

fn close_one(path: &Path) -> io::Result<()> {
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & OF_OTHERS == 0 { Ok(()) } else { fs::set_permissions(path, Permissions::from_mode(mode & !OF_OTHERS)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_others_use_too_keeps_its_mode() {
        const ASIDE: &str = "orders-1.0123456789abcdef0123456789abcdef-stray";
        // Its mode, its entries, and the modes of all of them afterwards.
        let table: [(u32, &[&str], &[u32]); 3] = [
            (
                0o2775,
                &["journal", "orders.eu-0", ASIDE, "lost+found", ".snapshot"],
                &[0o2770, 0o775, 0o775, 0o775, 0o775, 0o775],
            ),
            (0o755, &["journal", ASIDE, "www"], &[0o755, 0o770, 0o770, 0o775]),
            (0o1777, &["orders-0"], &[0o1777, 0o770]),
        ];
        for (mode, names, expected) in table {
            let root = tempfile::tempdir().expect("a directory");
            let entries: Vec<_> = names.iter().map(|name| root.path().join(name)).collect();
            for entry in &entries {
                fs::create_dir(entry).expect("created");
                fs::set_permissions(entry, Permissions::from_mode(0o775)).expect("the owner may change it");
            }
            fs::set_permissions(root.path(), Permissions::from_mode(mode)).expect("the owner may change it");
            close(root.path(), is_of_node);
            let paths = std::iter::once(root.path()).chain(entries.iter().map(std::path::PathBuf::as_path));
            let modes: Vec<u32> =
                paths.map(|path| fs::metadata(path).expect("there").permissions().mode() & 0o7777).collect();
            assert_eq!(modes, expected, "{names:?}");
        }
    }
}
