//! Keeps the epoch of a broker's last registration in `meta.properties`. It proves that the disk was not emptied.

use super::DataDirectory;
use crate::meta_properties;
use coreline_cluster::controller::{ClusterImage, Member};
use coreline_formats::ids::BrokerId;
use coreline_io::IoResult;

impl DataDirectory {
    /// Takes the epoch of the last registration from this node's metadata if `meta.properties` lacks it, although a broker
    /// has served from the directory: the disk was full, or somebody has removed the line. A broker that registers without
    /// an epoch counts as one with an empty disk.
    pub(crate) async fn recall_broker_epoch(&self, image: &ClusterImage, node: BrokerId) -> IoResult<()> {
        let is_here = |member: &Member| member.directory == self.id();
        let last = image.brokers.get(&node).filter(|last| last.member.as_ref().is_some_and(is_here));
        let lacks_epoch = self.properties.borrow().as_ref().is_some_and(|found| found.broker_epoch.is_none());
        let Some(last) = last.filter(|_| lacks_epoch) else { return Ok(()) };
        // The metadata prove nothing by themselves: a node with an empty disk has got them from the others.
        let is_one_of_several = self.properties.borrow().as_ref().is_some_and(|found| found.is_one_of_several);
        let has_served = is_one_of_several || meta_properties::has_journals(&self.runtime, &self.path).await?;
        if let Some(properties) = self.properties.borrow_mut().as_mut().filter(|_| has_served) {
            properties.broker_epoch = Some(last.epoch);
        }
        Ok(())
    }

    /// Durably notes the epoch of a registration, unless a later one is known.
    pub(crate) async fn save_broker_epoch(&self, epoch: Option<i64>) -> IoResult<()> {
        let changed = {
            let mut properties = self.properties.borrow_mut();
            let Some(properties) = properties.as_mut() else { return Ok(()) };
            properties.broker_epoch = epoch.max(properties.broker_epoch);
            properties.clone()
        };
        meta_properties::write(&self.runtime, &self.path, &changed).await
    }
}
