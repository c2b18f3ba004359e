//! Plugs the lag of groups and the use of topics into the broker.

use crate::Usage;
use coreline_formats::protocol::ApiKey;
use coreline_io::TaskGroup;
use coreline_node::Shard;
use coreline_node::coordinator::groups::Groups;
use coreline_node::cores::messages::FeatureMessage;
use coreline_node::feature::{Call, Feature, Waits};
use coreline_node::metrics::{FeatureReport, ShardReport, Steps};
use coreline_node::net::Close;
use coreline_node::net::request_memory::RequestMemory;
use coreline_node::requests::codec::Response;
use coreline_share_groups::driver::Shares;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

struct Plugged {
    usage: Rc<Usage>,
}

/// Returns the feature of a shard. Its background work starts when the node begins to serve.
pub fn plug(shard: &Rc<Shard>, groups: &Rc<Groups>, shares: Rc<Shares>) -> Rc<dyn Feature> {
    Rc::new(Plugged { usage: Rc::new(Usage::new(Rc::clone(shard), Rc::clone(groups), shares)) })
}

impl Feature for Plugged {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        self.usage.shard.spawn_until_shutdown("lag and use of topics", Rc::clone(&self.usage).run());
    }

    fn apis(&self) -> &'static [(ApiKey, Waits)] {
        &[(ApiKey::DescribeUsage, Waits::Seconds)]
    }

    fn handle<'a>(
        self: Rc<Self>,
        Call { codec, context, .. }: Call<'a>,
    ) -> LocalBoxFuture<'a, Result<Response, Close>> {
        Box::pin(async move { codec.respond(self.usage.respond(&context.rights, codec.decode().await?).await) })
    }

    fn takes(&self, message: &FeatureMessage) -> bool {
        message.is::<crate::Call>()
    }

    fn on_call(self: Rc<Self>, call: FeatureMessage) -> LocalBoxFuture<'static, FeatureMessage> {
        let runtime = self.usage.shard.runtime.clone();
        let answer = call.answer(async move |call| self.usage.serve(call).await);
        Box::pin(async move { runtime.spawn(TaskGroup::Background, "lag and use of topics", answer).await })
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, steps: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        Box::pin(async {
            steps.wait_for(self.usage.survey_for_scrape()).await;
            report.features.push(FeatureReport::new(self.usage.report(&async || steps.pause().await).await));
        })
    }

    fn stop(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(self.usage.stop())
    }
}
