//! The file with which `coreline cluster init` allows a controller to found its cluster, once.
//!
//! The settings of a node stay for its life, so they cannot tell a new cluster from one whose disks are lost or not mounted. The
//! marker is beside the node's configuration file, and the node removes it before it formats anything. One that it cannot remove
//! allows nothing.

use crate::log::data_dir::sync_dir;
use coreline_config::founding::MARKER;
use rustix::fs::{Access, access};
use std::path::{Path, PathBuf};

fn folder_of(file: Option<&Path>) -> Option<PathBuf> {
    Some(std::path::absolute(file?).ok()?.parent()?.to_owned())
}

/// Returns true if there is a marker beside a configuration file, and this user may remove it.
pub(super) fn is_usable(file: Option<&Path>) -> bool {
    folder_of(file).is_some_and(|folder| folder.join(MARKER).exists() && access(&folder, Access::WRITE_OK).is_ok())
}

/// Removes the marker beside a configuration file. Returns true if it was there, and is gone for good.
#[cfg_attr(not(feature = "uring"), allow(dead_code))]
pub(crate) fn consume(file: Option<&Path>) -> bool {
    folder_of(file)
        .is_some_and(|folder| std::fs::remove_file(folder.join(MARKER)).and_then(|()| sync_dir(&folder)).is_ok())
}
