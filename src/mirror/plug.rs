//! Plugs mirrors into a shard.

use crate::driver::{Caller, MirrorCall, Mirrors, StatesCall};
use crate::handlers::{alter_mirror, describe_mirror};
use coreline_formats::protocol::ApiKey;
use coreline_node::Shard;
use coreline_node::coordinator::groups::Groups;
use coreline_node::cores::messages::FeatureMessage;
use coreline_node::feature::{Call, Feature, Waits};
use coreline_node::metrics::{FeatureReport, ShardReport, Steps};
use coreline_node::net::Close;
use coreline_node::net::request_memory::RequestMemory;
use coreline_node::requests::codec::Response;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

/// Creates the mirrors of a shard. They start when it begins to serve.
pub fn plug(shard: &Rc<Shard>, groups: &Rc<Groups>) -> Rc<dyn Feature> {
    Mirrors::new(Rc::clone(shard), Rc::clone(groups))
}

impl Feature for Mirrors {
    fn begin_serving(self: Rc<Self>, requests: &RequestMemory) {
        let requests = requests.clone();
        Self::begin_serving(&self, Box::new(move |bytes| Box::new(requests.reserve_small(bytes))));
    }

    fn apis(&self) -> &'static [(ApiKey, Waits)] {
        &[(ApiKey::DescribeMirror, Waits::Seconds), (ApiKey::AlterMirror, Waits::Seconds)]
    }

    fn handle<'a>(
        self: Rc<Self>,
        Call { codec, context, .. }: Call<'a>,
    ) -> LocalBoxFuture<'a, Result<Response, Close>> {
        Box::pin(async move {
            let rights = &context.rights;
            if context.request.api.key == ApiKey::DescribeMirror {
                return codec.respond(describe_mirror::handle(&self, rights, codec.decode().await?).await);
            }
            let (request, client) = (codec.decode().await?, context.watch_client());
            codec.respond(alter_mirror::handle(&self, Caller { rights, is_gone: &|| client.is_gone() }, request).await)
        })
    }

    fn takes(&self, message: &FeatureMessage) -> bool {
        message.is::<MirrorCall>() || message.is::<StatesCall>()
    }

    fn on_call(self: Rc<Self>, call: FeatureMessage) -> LocalBoxFuture<'static, FeatureMessage> {
        if call.is::<StatesCall>() {
            return call.answer(async move |call: StatesCall| self.serve_states(&call));
        }
        call.answer(async move |call: MirrorCall| self.serve(call).await)
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, steps: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        Box::pin(async { report.features.push(FeatureReport::new(self.report(&async || steps.pause().await).await)) })
    }
}
