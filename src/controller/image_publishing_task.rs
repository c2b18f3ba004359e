//! Publishes each new image to the shards of this node, and gives them access to the controller.

use super::published_images::Apply;
use super::{Controller, dynamic_key_stores};
use coreline_cluster::controller::node_messages::QuorumCall;
use coreline_cluster::controller::{ClusterImage, CommandError};
use coreline_node::controller_handle::ControllerHandle;
use coreline_node::cores::messages::BrokerMesh;
use coreline_shards::Mesh;
use futures_util::future::{LocalBoxFuture, select};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

impl Controller {
    /// Returns the image with which all shards must open their logs. Later ones follow after
    /// [`publish_to`](Self::publish_to).
    pub fn hold_images(&self) -> Arc<ClusterImage> {
        self.publisher.hold()
    }

    /// Publishes every image to all shards from now on: to this one through `local`, to the others through the mesh.
    pub fn publish_to(&self, mesh: Mesh<BrokerMesh>, local: Apply) {
        self.publisher.publish_to(mesh, local);
    }

    /// Creates the handle of the controller's own shard.
    pub(super) fn new_handle(self: &Rc<Self>) -> ControllerHandle {
        // Weak, because the controller holds the handle: a cycle would never be freed.
        let (submitter, asked) = (Rc::downgrade(self), Rc::downgrade(self));
        let submit = move |command| -> LocalBoxFuture<'static, _> {
            let controller = submitter.upgrade();
            Box::pin(async move {
                match controller {
                    Some(controller) => controller.submitter.submit(command).await,
                    None => Err(CommandError::stopping()),
                }
            })
        };
        let ask = move |call: QuorumCall| -> LocalBoxFuture<'static, _> {
            let controller = asked.upgrade();
            Box::pin(async move {
                match controller {
                    Some(controller) => controller.submitter.call_quorum(call).await,
                    None => Err(CommandError::stopping()),
                }
            })
        };
        self.node.replica().keep_images();
        dynamic_key_stores::follow(&self.node.config, None, &self.node.image());
        let handle = ControllerHandle::new(self.node.image(), submit, ask);
        self.publisher.begin(handle.clone());
        handle
    }

    /// Returns the handle of the controller's own shard; `None` before the start.
    pub fn handle(&self) -> Option<ControllerHandle> {
        self.publisher.handle()
    }

    /// Tells the shards each time settings in the file of this node have changed.
    pub(super) async fn follow_settings(&self) {
        loop {
            self.node.config.changed().await;
            self.publisher.settings_changed();
        }
    }

    /// Publishes each new image.
    pub(super) async fn publish_images(&self) {
        let replica = Rc::clone(self.node.replica());
        let next = || replica.next_image().or_else(|| self.publisher.take_again());
        loop {
            match self.publisher.is_active().then(next).flatten() {
                Some(image) => {
                    // First, so that the response to a change of a store finds it in effect.
                    let before = self.publisher.handle().map(|handle| handle.image());
                    dynamic_key_stores::follow(&self.node.config, before.as_deref(), &image);
                    drop(before);
                    self.publisher.publish(image, self.node.node_id()).await;
                }
                None => {
                    select(pin!(replica.changed()), pin!(self.publisher.changed())).await;
                }
            }
        }
    }
}
