//! Reports the trouble of this node's schema registry, which has threads of its own, as a job.

use coreline_io::TaskGroup;
use coreline_jobs::Kind;
use coreline_node::Shard;
use coreline_node::feature::Feature;
use coreline_node::net::request_memory::RequestMemory;
use futures_util::future::select;
use std::pin::pin;
use std::rc::Rc;

/// Only the first shard of a broker does anything.
struct SchemaRegistry(Rc<Shard>);

pub(super) fn plug(shard: &Rc<Shard>) -> Rc<dyn Feature> {
    Rc::new(SchemaRegistry(Rc::clone(shard)))
}

impl Feature for SchemaRegistry {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        if self.0.id.0 == 0 {
            drop(self.0.runtime.clone().spawn(TaskGroup::Background, "watch the schema registry", async move {
                select(pin!(self.0.shutdown.requested()), pin!(self.run())).await;
            }));
        }
    }
}

impl SchemaRegistry {
    async fn run(&self) {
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
