//! `kafka-storage`: the same as `coreline storage`.

pub(super) use crate::storage::Args;

use super::{ToolResult, already_printed, print};
use crate::storage::output;

pub(super) fn run(args: &Args) -> ToolResult {
    crate::file_modes::close_new_files();
    let (out, is_good) = output(args)?;
    print(&out);
    if is_good { Ok(()) } else { Err(already_printed()) }
}
