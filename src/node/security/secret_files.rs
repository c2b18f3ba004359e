//! Finds files with secrets that every user of the machine may read.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The right of all users to read a file.
const READ_BY_ALL: u32 = 0o004;

/// Returns a warning if every user of this machine may read a file. `secrets` says what is in it.
pub fn warn_if_open(path: &Path, secrets: &str) -> Option<String> {
    // Whoever needs the file says if it is missing.
    let is_open = fs::metadata(path).is_ok_and(|found| found.mode() & READ_BY_ALL != 0);
    let path = path.display();
    is_open.then(|| format!("{path} contains {secrets} and is world-readable: chmod o-r {path}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn only_files_that_everybody_may_read_are_named() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let warning = |mode: u32| {
            fs::set_permissions(file.path(), fs::Permissions::from_mode(mode)).expect("the owner may change it");
            warn_if_open(file.path(), "a key")
        };
        let path = file.path().display();
        let expected = format!("{path} contains a key and is world-readable: chmod o-r {path}");
        assert_eq!([0o600, 0o640, 0o644].map(warning), [None, None, Some(expected)]);
        assert_eq!(warn_if_open(Path::new("/no/such/file"), "a key"), None);
    }
}
