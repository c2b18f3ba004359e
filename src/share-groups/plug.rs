//! Plugs share groups into the broker.

use crate::driver::{ShareMessage, Shares};
use crate::handlers::{
    alter_share_group_offsets, delete_share_group_offsets, describe_share_group_offsets, redrive_records, share_call,
    share_fetch,
};
use coreline_formats::protocol::{ApiKey, share};
use coreline_node::cores::messages::FeatureMessage;
use coreline_node::feature::{Call, Feature, Waits};
use coreline_node::metrics::{FeatureReport, ShardReport, Steps};
use coreline_node::net::{Close, Responded, Session};
use coreline_node::requests::codec::Response;
use coreline_shards::ShardId;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

/// Returns the feature that serves the share-partitions of a shard.
pub fn plug(shares: Rc<Shares>) -> Rc<dyn Feature> {
    Rc::new(Plugged { shares })
}

struct Plugged {
    shares: Rc<Shares>,
}

impl Feature for Plugged {
    fn apis(&self) -> &'static [(ApiKey, Waits)] {
        &[
            (ApiKey::ShareFetch, Waits::Minutes),
            (ApiKey::ShareAcknowledge, Waits::No),
            (ApiKey::DescribeShareGroupOffsets, Waits::No),
            (ApiKey::AlterShareGroupOffsets, Waits::No),
            (ApiKey::DeleteShareGroupOffsets, Waits::No),
            (ApiKey::RedriveRecords, Waits::Seconds),
            (ApiKey::ShareCall, Waits::No),
        ]
    }

    fn handle<'a>(
        self: Rc<Self>,
        Call { codec, context, memory }: Call<'a>,
    ) -> LocalBoxFuture<'a, Result<Response, Close>> {
        let (request, rights) = (&context.request, &context.rights);
        // A future of its own, because those of the rare APIs are larger.
        if matches!(request.api.key, ApiKey::ShareFetch | ApiKey::ShareAcknowledge) {
            return Box::pin(async move {
                let parsed = codec.parse(share::parse)?;
                Ok(codec.handled(share_fetch::handle(&self.shares, context, parsed, memory.must_respond_small()).await))
            });
        }
        Box::pin(async move {
            let (shares, audit) = (&self.shares, self.shares.shard.audit.as_ref());
            match request.api.key {
                ApiKey::DescribeShareGroupOffsets => {
                    let asked = codec.decode().await?;
                    codec.respond(describe_share_group_offsets::handle(shares, rights, request, asked).await)
                }
                ApiKey::AlterShareGroupOffsets => {
                    let handle = |asked| alter_share_group_offsets::handle(shares, rights, asked);
                    codec.respond(context.audited(audit, codec.decode().await?, handle).await)
                }
                ApiKey::DeleteShareGroupOffsets => {
                    let handle = |asked| delete_share_group_offsets::handle(shares, rights, asked);
                    codec.respond(context.audited(audit, codec.decode().await?, handle).await)
                }
                ApiKey::RedriveRecords => {
                    let handle = |asked| redrive_records::handle(shares, rights, asked);
                    codec.respond(context.audited(audit, codec.decode().await?, handle).await)
                }
                _ => codec.respond(share_call::handle(shares, rights, codec.decode().await?).await),
            }
        })
    }

    fn takes(&self, message: &FeatureMessage) -> bool {
        message.is::<ShareMessage>()
    }

    fn on_event(self: Rc<Self>, from: ShardId, event: FeatureMessage) {
        self.shares.on_message(from, event.open());
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, steps: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        Box::pin(async {
            steps.wait_for(self.shares.survey(std::mem::take(&mut report.groups.shares))).await;
            report.features.push(FeatureReport::new(self.shares.report(&async || steps.pause().await).await))
        })
    }

    fn responded(
        &self,
        session: &mut Session,
        Responded { is_sent, muted_for }: Responded,
    ) -> Option<LocalBoxFuture<'_, ()>> {
        if session.share_sessions.is_empty() {
            return None;
        }
        Some(Box::pin(share_fetch::responded(&self.shares, &mut session.share_sessions, is_sent, muted_for)))
    }

    fn end_session(&self, session: &Session) {
        session.share_sessions.iter().for_each(|share| self.shares.end_session(&share.key));
    }

    fn end_waits(&self) {
        self.shares.end_waits();
    }
}
