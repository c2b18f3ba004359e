//! The file with which `coreline cluster init` allows a controller to found its cluster, once.
//!
//! The settings of a node stay for its life, so they cannot tell a new cluster from one whose disks are lost or not mounted. The
//! marker is beside the node's configuration file, and the node removes it before it formats anything. One that it cannot remove
//! allows nothing.

use crate::log::data_dir::sync_dir;
use coreline_config::founding::MARKER;
use std::path::Path;

/// Removes the marker beside a configuration file. Returns true if it was there, and is gone for good.
pub(super) fn consume(file: Option<&Path>) -> bool {
    let Some(file) = file.and_then(|file| std::path::absolute(file).ok()) else { return false };
    let folder = file.parent().unwrap_or(&file);
    std::fs::remove_file(folder.join(MARKER)).and_then(|()| sync_dir(folder)).is_ok()
}
