//! Who may log in by SCRAM in a new cluster, as `kafka-storage format --add-scram` has left it beside the metadata log.
//! Controllers have to log in to each other before there are any metadata. The first active controller brings its users
//! into them, in one entry with the settings of `coreline.founding.settings`, which the file also holds.

use super::error::ControllerError;
use coreline_cluster::controller::format::{FIRST_USERS, read_first_users};
use coreline_cluster::controller::{ClusterImage, MetadataRecord};
use coreline_io::{IoErrorKind, Runtime};
use std::path::Path;

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct FirstUsers {
    records: Vec<MetadataRecord>,
    /// The metadata with nothing but these users.
    image: ClusterImage,
}

/// Returns true if a cluster has been used, and knows its users.
fn has_begun(image: &ClusterImage) -> bool {
    !image.brokers.is_empty() || !image.security.scram.is_empty()
}

impl FirstUsers {
    fn new(records: Vec<MetadataRecord>) -> Self {
        let mut image = ClusterImage::default();
        records.iter().for_each(|record| image.apply(record));
        Self { records, image }
    }

    /// Reads the file. Removes it if the metadata of this node make it useless.
    pub(super) async fn read(
        runtime: &Runtime,
        directory: &Path,
        known: Option<&ClusterImage>,
    ) -> Result<Self, ControllerError> {
        let path = directory.join(FIRST_USERS);
        let file = match runtime.read_file(&path).await {
            Ok(file) => file,
            Err(error) if error.kind == IoErrorKind::NotFound => return Ok(Self::default()),
            Err(error) => return Err(error.into()),
        };
        if known.is_some_and(has_begun) {
            runtime.remove_file(&path).await?;
            return Ok(Self::default());
        }
        let records = read_first_users(file.into());
        records.map(Self::new).map_err(|error| ControllerError::Damaged(format!("{}: {error}", path.display())))
    }

    /// Returns the records that a cluster with these metadata lacks.
    pub(super) fn missing_in(&self, image: &ClusterImage) -> Vec<MetadataRecord> {
        if has_begun(image) { Vec::new() } else { self.records.clone() }
    }

    /// Returns the metadata that tell who may log in: those of the cluster, once it has begun.
    pub(super) fn or<'a>(&'a self, image: &'a ClusterImage) -> &'a ClusterImage {
        if self.records.is_empty() || has_begun(image) { image } else { &self.image }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::security::SecurityChange;
    use coreline_security::Secret;
    use coreline_security::protocol::ScramHash;
    use coreline_security::scram::ScramCredential;

    #[test]
    fn the_first_users_count_until_the_cluster_has_begun() {
        let credential = ScramCredential {
            salt: vec![1],
            stored_key: Secret::new("a"),
            server_key: Secret::new("b"),
            iterations: 4096,
        };
        let user = |name: &str| {
            let change = SecurityChange::Scram {
                user: name.to_owned(),
                hash: ScramHash::Sha256,
                credential: Some(credential.clone()),
            };
            MetadataRecord::Security(change)
        };
        let first = FirstUsers::new(vec![user("alice")]);
        let mut image = ClusterImage::default();
        assert_eq!((first.missing_in(&image).len(), first.or(&image).security.scram.len()), (1, 1));
        // Another controller was faster, and has other users.
        image.apply(&user("bob"));
        assert_eq!((first.missing_in(&image).len(), first.or(&image)), (0, &image));
        let none = FirstUsers::default();
        assert_eq!(none.or(&image), &image);
    }
}
