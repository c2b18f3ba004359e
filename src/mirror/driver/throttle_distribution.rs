//! Shares the throttle of a mirror by need. Each broker asks all others for the demands of their shards, and gives its own
//! shards their shares. If one does not tell, the shares follow the numbers of partitions.

use super::Mirrors;
use super::messages::{MirrorCall, MirrorReply};
use super::mirror_on_shard::Running;
use super::topic_and_settings_sync::INTERVAL;
use crate::fetch_size_and_throttle::shares;
use coreline_cluster::controller::mirrors::LinkState;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest};
use coreline_jobs::Rounds;
use coreline_shards::ShardId;
use futures_util::future::join_all;
use std::rc::Rc;

impl Mirrors {
    pub(super) async fn keep_sharing(self: Rc<Self>, running: Rc<Running>) {
        let rounds = Rounds::every(&self.shard.runtime, INTERVAL);
        loop {
            rounds.pause().await;
            let link = self.shard.controller.look(|image| image.mirrors.links.get(&running.name).cloned());
            let Some(link) = link.filter(|link| link.throttle > 0 && link.state == LinkState::Active) else { continue };
            let shares = self.demands_of_cluster(&running.name).await.map(|demands| shares(link.throttle, &demands));
            for shard in 0..=self.shard.last_shard().0 {
                let share = shares.as_ref().map(|shares| shares[usize::from(shard)]);
                self.call(ShardId(shard), MirrorCall::Share(running.name.clone(), share)).await;
            }
        }
    }

    /// Returns the demand of each shard of this broker.
    pub(super) async fn demands(self: &Rc<Self>, name: &str) -> Vec<u64> {
        let calls =
            (0..=self.shard.last_shard().0).map(|shard| self.call(ShardId(shard), MirrorCall::Demand(name.to_owned())));
        let demand = |reply| if let Some(MirrorReply::Demand(demand)) = reply { demand } else { 0 };
        join_all(calls).await.into_iter().map(demand).collect()
    }

    /// Those of this broker come first.
    async fn demands_of_cluster(self: &Rc<Self>, name: &str) -> Option<Vec<u64>> {
        let request =
            AlterMirrorRequest { action: Action::ReportDemand as i8, name: name.to_owned(), ..Default::default() };
        let of_broker = async |broker: BrokerId| {
            let response =
                self.ask(broker, &request, INTERVAL).await.ok().filter(|response| response.error_code == 0)?;
            response.messages.iter().map(|demand| demand.parse().ok()).collect::<Option<Vec<u64>>>()
        };
        let others = self.shard.active_brokers().into_iter().filter(|broker| *broker != self.shard.node_id());
        let others: Option<Vec<_>> = join_all(others.map(of_broker)).await.into_iter().collect();
        Some([self.demands(name).await, others?.concat()].concat())
    }
}
