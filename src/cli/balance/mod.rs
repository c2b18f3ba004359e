//! The balancer's tasks, for `coreline cluster balance` and `coreline broker`. The cluster does the work, so a command can be
//! interrupted and repeated at any time.
//!
//! | file | job |
//! | --- | --- |
//! | `follow` | waits for a task, and shows its progress |
//! | `output` | tables and JSON |

pub(crate) mod follow;
pub(crate) mod output;

use super::CommonArgs;
use crate::dry_run::DryRun;
use coreline_client::balance::Balancer;
use coreline_formats::Error;
use std::time::Duration;

/// Longer than a change of the active controller, and than a measurement with a broker that does not respond.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(65);
/// How long rates are measured for a plan, as the balancer itself does.
pub(crate) const PLAN_WINDOW: Duration = Duration::from_secs(3);
/// How long they are measured for a list, or for the progress.
pub(crate) const WINDOW: Duration = Duration::from_secs(1);

/// Flags of the commands that give the balancer a task.
#[derive(Debug, clap::Args)]
pub(crate) struct TaskArgs {
    #[command(flatten)]
    pub(crate) dry_run: DryRun,
    /// Return once the task has started. By default, the command waits until it is complete; the task continues if you
    /// interrupt the command.
    #[arg(long)]
    pub(crate) no_wait: bool,
}

pub(crate) fn connect(common: &CommonArgs) -> Result<Balancer, Error> {
    Balancer::connect(&common.access(TIMEOUT)?)
}
