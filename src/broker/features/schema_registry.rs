//! Reports the trouble of this node's schema registry, which has threads of its own, as a job.

use coreline_jobs::Kind;
use coreline_node::Shard;
use coreline_node::feature::Feature;
use coreline_node::net::request_memory::RequestMemory;
use std::rc::Rc;

/// Only the first shard of a broker does anything.
struct SchemaRegistry(Rc<Shard>);

pub(super) fn plug(shard: &Rc<Shard>) -> Rc<dyn Feature> {
    Rc::new(SchemaRegistry(Rc::clone(shard)))
}

impl Feature for SchemaRegistry {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        if self.0.id.0 == 0 {
            self.0.spawn_until_shutdown("watch the schema registry", Rc::clone(&self).run());
        }
    }
}

impl SchemaRegistry {
    async fn run(self: Rc<Self>) {
        let (job, schemas) = (self.0.jobs.track(Kind::Schemas, ""), self.0.store.schemas());
        loop {
            schemas.trouble_changed().await;
            match schemas.trouble() {
                Some(trouble) if trouble.needs_operator => job.blocked(trouble.cause, trouble.next_step),
                Some(trouble) => job.waits_for(trouble.cause, trouble.next_step),
                None => job.idle(),
            }
        }
    }
}
