//! `kafka-storage`: the same as `coreline storage`.

pub(super) use crate::storage::Args;

use super::{ToolResult, print};
use crate::storage::output;

pub(super) fn run(args: &Args) -> ToolResult {
    crate::file_modes::close_new_files();
    let (out, is_good) = output(args)?;
    print(&out);
    if is_good { Ok(()) } else { Err(String::new()) }
}
