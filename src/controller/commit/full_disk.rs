//! Decides which commands are committed while the controller's disk is full.

use super::Committer;
use crate::command_queue::{NotDone, Waiting, Work};
use coreline_cluster::controller::{Command, CommandError};
use coreline_formats::error_code::ErrorCode;
use coreline_io::IoErrorKind;
use coreline_node::exit_codes::ExitReason;

impl Committer {
    /// Makes room on the disk, so that a full one is noticed before anything is proposed.
    pub(super) async fn reserve(&self, bytes: usize, vital: bool) -> Result<(), NotDone> {
        match self.node.replica().writer.reserve(bytes, vital).await {
            Ok(()) => Ok(()),
            Err(error) if error.kind == IoErrorKind::StorageFull => {
                tracing::warn!("failed to change the metadata: {error}");
                // The next command may find a leader with more room.
                self.quorum.offer_leadership_with_room().await;
                let message = format!(
                    "The disk of node {}, the active controller, is full: free some space on it. Topics can still be \
                     deleted and settings changed, but nothing new can be created.",
                    self.node.config.node_id
                );
                Err(NotDone::Refused(CommandError::new(ErrorCode::KafkaStorageError, message)))
            }
            Err(error) => {
                let message = format!("the metadata log cannot be written: {error}");
                (self.node.fatal)(ExitReason::MetadataFailed, &message);
                Err(NotDone::Stopping)
            }
        }
    }
}

/// Returns true for what must work on a full disk, too: changes that make room, new leaders and in-sync replicas, and
/// what each start of a broker asks for. Without that, no client is sent there, or a deletion of records waits for a
/// replica that is late, and nobody can make room.
pub(super) fn is_vital(waiting: &Waiting) -> bool {
    match &waiting.work {
        Work::Command(command) => matches!(
            command,
            Command::DeleteTopics { .. }
                | Command::TrashTopics { .. }
                | Command::PurgeTopics { .. }
                | Command::AlterConfigs { .. }
                | Command::RegisterBroker { .. }
                | Command::UnregisterBroker { .. }
                | Command::Heartbeat { .. }
                | Command::FenceBrokers { .. }
                | Command::DemoteBrokers
                | Command::ElectMissingLeaders
                | Command::UpdateVoter { .. }
                | Command::UpdateFeatures { .. }
                | Command::ChangeShards { .. }
                | Command::AlterIsr { .. }
                | Command::LoseRecords { .. }
                | Command::LoseReplicas { .. }
                | Command::DemoteReplicas { .. }
                | Command::ReportLogs { .. }
                | Command::ElectLongestLogs { .. }
                | Command::RefuseTruncations { .. }
                | Command::RenewLeaderEpochs { .. }
        ),
        Work::Voters(..) => true,
    }
}
