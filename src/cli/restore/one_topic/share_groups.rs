//! Names the share groups that would skip the records of a restored topic.
//!
//! The topic has a new id, so a group has no state for it, and `share.auto.offset.reset` applies, by default `latest`. The state
//! for the old topic was deleted with it, so the cluster no longer knows which of its share groups have read it.

use crate::table::shell_word;
use coreline_client::groups::Groups;
use coreline_client::groups::share::SHARE;
use coreline_client::{ClusterAccess, Trouble};
use std::time::Duration;

/// Every broker is asked, and one that is down must not delay the restore for long.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);
/// The number of groups that get a line of their own.
const NAMED_MAX: usize = 20;

/// Returns the warnings of the plan. A cluster without share groups has none.
pub(super) fn warnings(access: &ClusterAccess, topic: &str) -> Vec<String> {
    match list(access) {
        Ok(groups) => about(&groups, topic),
        Err(why) => {
            vec![format!("failed to list the share groups: {why}"), warning("each share group", "GROUP", topic)]
        }
    }
}

fn list(access: &ClusterAccess) -> Result<Vec<String>, Trouble> {
    let listed = Groups::connect(&access.servers, &access.options)?.list(&[], &[])?;
    Ok(listed.into_iter().filter(|each| each.kind == SHARE).map(|each| each.group).collect())
}

fn about(groups: &[String], topic: &str) -> Vec<String> {
    let named = groups.iter().take(NAMED_MAX);
    let named = named.map(|group| warning(&format!("share group {group}"), &shell_word(group), topic));
    let others = (groups.len() > NAMED_MAX).then(|| warning("each other share group", "GROUP", topic));
    named.chain(others).collect()
}

fn warning(who: &str, group: &str, topic: &str) -> String {
    format!(
        "{who} skips the restored records, unless it has share.auto.offset.reset=earliest. If it reads {topic}, stop its \
         consumers after the restore, and run: coreline group reset {group} --topic {topic} --to-earliest --execute"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_share_group_gets_its_command() {
        assert!(about(&[], "jobs").is_empty());
        let lines = about(&["workers".to_owned(), "it's $x".to_owned()], "jobs");
        assert!(lines[0].ends_with(": coreline group reset workers --topic jobs --to-earliest --execute"), "{lines:?}");
        assert!(lines[1].contains(r"reset 'it'\''s $x' --topic"), "{lines:?}");
        let many = about(&vec!["g".to_owned(); 100], "jobs");
        assert!(many.len() == NAMED_MAX + 1 && many[NAMED_MAX].contains("reset GROUP"));
    }
}
