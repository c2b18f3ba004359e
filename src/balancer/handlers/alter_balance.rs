//! AlterBalance, an API of Coreline: starts or cancels a balancing run, a decommissioning or a maintenance.

use coreline_cluster::controller::commands::{BalanceCommand, check_is_cluster};
use coreline_cluster::controller::{Command, CommandError, Outcome};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::balance::{Action, AlterBalanceRequest, AlterBalanceResponse};
use coreline_node::Shard;
use coreline_security::Rights;
use coreline_security::acl_binding::Operation;

/// How long the change may take. The request does not say how long the client waits.
const TIMEOUT_MS: i32 = 30_000;

/// Handles the request.
pub(crate) async fn handle(shard: &Shard, rights: &Rights, request: AlterBalanceRequest) -> AlterBalanceResponse {
    match alter(shard, rights, request).await {
        Ok(has_changed) => AlterBalanceResponse { has_changed, ..AlterBalanceResponse::default() },
        Err(CommandError { code, message }) => {
            AlterBalanceResponse { error_code: code.code(), error_message: Some(message), has_changed: false }
        }
    }
}

async fn alter(
    shard: &Shard,
    rights: &Rights,
    AlterBalanceRequest { action, broker, validate_only }: AlterBalanceRequest,
) -> Result<bool, CommandError> {
    rights.check_cluster(Operation::Alter)?;
    let broker = BrokerId(broker);
    let command = match Action::from_wire(action) {
        Some(Action::Balance) => BalanceCommand::Start(None),
        Some(Action::CancelBalance) => BalanceCommand::Cancel,
        Some(Action::Decommission) => BalanceCommand::Decommission(broker),
        Some(Action::DecommissionUnknown) => BalanceCommand::DecommissionUnknown(broker),
        Some(Action::CancelDecommission) => BalanceCommand::CancelDecommission(broker),
        Some(Action::BeginMaintenance) => BalanceCommand::Maintenance(broker, true),
        Some(Action::EndMaintenance) => BalanceCommand::Maintenance(broker, false),
        None => return Err(CommandError::new(ErrorCode::InvalidRequest, format!("action {action} is unknown"))),
    };
    shard.catch_up(TIMEOUT_MS).await?;
    check_is_cluster(&shard.image())?;
    let command = Command::Balance { command, at_ms: shard.runtime.wall_ms(), validate_only };
    match shard.submit(command, Some(TIMEOUT_MS)).await? {
        Outcome::Decisions(decided) => Ok(!decided?.is_empty()),
        other => unreachable!("expected decisions, got {other:?}"),
    }
}
