//! `coreline cluster` and `coreline broker`: the commands of the balancer. The cluster does the work, so a command can be
//! interrupted and repeated at any time.
//!
//! | file | job |
//! | --- | --- |
//! | `cluster`, `broker` | the commands |
//! | `follow` | waits for a task, and shows its progress |
//! | `output` | tables and JSON |

pub(crate) mod broker;
pub(crate) mod cluster;
mod follow;
pub(crate) mod output;

use super::CommonArgs;
use crate::dry_run::DryRun;
use coreline_client::balance::Balancer;
use std::time::Duration;

/// Longer than a change of the active controller, and than a measurement with a broker that does not respond.
const TIMEOUT: Duration = Duration::from_secs(65);
/// How long rates are measured for a plan, as the balancer itself does.
const PLAN_WINDOW: Duration = Duration::from_secs(3);
/// How long they are measured for a list, or for the progress.
const WINDOW: Duration = Duration::from_secs(1);

/// Flags of the commands that give the balancer a task.
#[derive(Debug, clap::Args)]
struct TaskArgs {
    #[command(flatten)]
    dry_run: DryRun,
    /// Return once the task has started. By default, the command waits until it is complete; the task continues if you
    /// interrupt the command.
    #[arg(long)]
    no_wait: bool,
}

fn connect(common: &CommonArgs) -> Result<Balancer, String> {
    Balancer::connect(&common.access(TIMEOUT)?)
}
