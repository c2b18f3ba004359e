//! Plugs in the [restore of single topics](coreline_mirror::topic_restore).

use super::feature_trait::{Call, Feature, Waits};
use super::host::ShardHost;
use crate::cores::messages::FeatureMessage;
use crate::handlers::support::request_codec::Response;
use crate::net::Close;
use crate::net::request_memory::RequestMemory;
use coreline_formats::protocol::ApiKey;
use coreline_mirror::topic_restore::{Fill, TopicRestores};
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

pub(super) fn plug(host: &Rc<ShardHost>) -> Rc<dyn Feature> {
    TopicRestores::new(Rc::clone(host))
}

impl Feature for TopicRestores<ShardHost> {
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
