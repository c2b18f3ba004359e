//! Plugs the restore of single topics into a shard.

use super::{Fill, TopicRestores};
use coreline_formats::protocol::ApiKey;
use coreline_node::Shard;
use coreline_node::cores::messages::FeatureMessage;
use coreline_node::feature::{Call, Feature, Waits};
use coreline_node::net::Close;
use coreline_node::net::request_memory::RequestMemory;
use coreline_node::requests::codec::Response;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

/// Creates the part of a shard that handles RestoreRecords.
pub fn plug(shard: &Rc<Shard>) -> Rc<dyn Feature> {
    TopicRestores::new(Rc::clone(shard))
}

impl Feature for TopicRestores {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        Self::begin_serving(self);
    }

    fn apis(&self) -> &'static [(ApiKey, Waits)] {
        &[(ApiKey::RestoreRecords, Waits::Seconds)]
    }

    fn handle<'a>(
        self: Rc<Self>,
        Call { codec, context, .. }: Call<'a>,
    ) -> LocalBoxFuture<'a, Result<Response, Close>> {
        Box::pin(async move { codec.respond(self.respond(&context.rights, codec.decode().await?).await) })
    }

    fn takes(&self, message: &FeatureMessage) -> bool {
        message.is::<Fill>()
    }

    fn on_call(self: Rc<Self>, call: FeatureMessage) -> LocalBoxFuture<'static, FeatureMessage> {
        call.answer(async move |call: Fill| self.fill(call).await)
    }
}
