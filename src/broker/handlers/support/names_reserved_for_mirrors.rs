//! Keeps clients from creating a topic automatically whose name a mirror selects. A client that comes too early would take the name,
//! and the mirror would skip the topic of its source. The metadata do not list the topics of a source, so the selection alone decides.
//!
//! Once an application has moved here, it must be able to create its topics. A running mirror has all topics of its source
//! within seconds, so it then keeps only the names that it has had copies of, or that such applications read: a copy may be
//! deleted to be made anew.

use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::mirrors::{Link, LinkState};
use coreline_formats::log::schema_ids::is_registry_topic;
use coreline_io::Monotonic;
use coreline_mirror::driver::{MirrorCall, MirrorReply};
use coreline_mirror::topic_selection::Selection;
use coreline_node::Shard;
use coreline_security::acl_binding::ResourceKind;
use coreline_shards::ShardId;
use std::cell::{Cell, LazyCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Clients ask again and again.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A link with its compiled patterns.
type Compiled = (Arc<Link>, Rc<Selection>);

/// Lives as long as the handlers of its shard.
#[derive(Debug, Default)]
pub(super) struct MirroredNames {
    /// By the names of the links.
    compiled: RefCell<BTreeMap<String, Compiled>>,
    next_warning: Cell<Monotonic>,
}

impl MirroredNames {
    /// Removes the names that a mirror may be about to copy.
    pub(super) async fn remove_from(&self, names: &mut BTreeSet<String>, image: &ClusterImage, shard: &Shard) {
        let runtime = &shard.runtime;
        if names.is_empty() {
            return;
        }
        self.compiled.borrow_mut().retain(|mirror, _| image.mirrors.links.contains_key(mirror));
        for (mirror, link) in image.mirrors.links.iter().filter(|(_, link)| link.state != LinkState::Promoted) {
            let Some(selection) = self.selection(mirror, link) else { continue };
            let moved = LazyCell::new(|| image.mirrors.moved(&link.source_cluster_id));
            let applications = || image.mirrors.applications_from(&link.source_cluster_id);
            let keeps_all = link.state == LinkState::Paused || applications().next().is_none();
            let mut copied = Vec::new();
            if !keeps_all {
                let call = MirrorCall::CopiedNames(mirror.clone(), names.iter().cloned().collect());
                if let Some(MirrorReply::Names(found)) = shard.call_feature(ShardId(0), call).await {
                    copied = found;
                }
            }
            for name in std::mem::take(names) {
                let is_kept = keeps_all
                    || copied.contains(&name)
                    || applications().any(|(_, application)| application.reads.contains(&name));
                // The controller has rules of its own for the topics of the registry.
                if !is_kept
                    || is_registry_topic(&name)
                    || !selection.has_topic(&name)
                    || moved.has(ResourceKind::Topic, &name)
                {
                    names.insert(name);
                } else if runtime.now() >= self.next_warning.get() {
                    self.next_warning.set(runtime.now().plus(WARNING_INTERVAL));
                    tracing::warn!(
                        topic = %name,
                        %mirror,
                        "a topic is not created automatically, because a mirror selects its name; if the source does not \
                         have it, use `coreline topic create`"
                    );
                }
                // One match can take milliseconds.
                runtime.yield_if_due().await;
            }
        }
    }

    /// Returns `None` for a link whose patterns are invalid: it copies nothing.
    fn selection(&self, mirror: &str, link: &Arc<Link>) -> Option<Rc<Selection>> {
        let mut compiled = self.compiled.borrow_mut();
        if !compiled.get(mirror).is_some_and(|(known, _)| Arc::ptr_eq(known, link)) {
            compiled.insert(mirror.to_owned(), (Arc::clone(link), Rc::new(Selection::of(link).ok()?)));
        }
        compiled.get(mirror).map(|(_, selection)| Rc::clone(selection))
    }
}
