//! Logs and audits the changes that a client makes by writing to the topics of the schema registry.

use super::{PendingAppend, PendingAppends, Place};
use crate::Shard;
use crate::security::audit;
use coreline_audit::schema_records::changes_of;
use coreline_audit::{Actor, Status};
use coreline_formats::error_code::ErrorCode;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Copies of batches, by their place in the response.
pub(super) type SchemaBatches = BTreeMap<Place, Vec<u8>>;

/// Returns appends that record their batches once the outcome is known.
pub(super) fn record_after(
    shard: &Rc<Shard>,
    actor: &Actor,
    mut batches: SchemaBatches,
    appends: PendingAppends,
) -> PendingAppends {
    let watch = |PendingAppend { places, outcome }: PendingAppend| {
        let own: Vec<_> =
            places.iter().enumerate().filter_map(|(at, place)| Some((at, batches.remove(place)?))).collect();
        let shard = Rc::clone(shard);
        let actor = actor.clone();
        let recorded = async move {
            let outcome = outcome.await;
            for (at, batch) in own {
                let status = match outcome.as_ref().map(|outcome| &outcome.reply.results[at]) {
                    Some(Ok(_)) => Status::Done,
                    Some(Err(error)) if !may_be_appended(error.code) => continue,
                    _ => Status::Unknown,
                };
                let changes = shard.off_core(move || changes_of(&batch, status)).await;
                audit::changed(shard.audit.as_ref(), &actor, changes);
            }
            outcome
        };
        PendingAppend { places, outcome: Box::pin(recorded) }
    };
    appends.into_iter().map(watch).collect()
}

const fn may_be_appended(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::RequestTimedOut | ErrorCode::NotEnoughReplicasAfterAppend | ErrorCode::NotLeaderOrFollower
    )
}
