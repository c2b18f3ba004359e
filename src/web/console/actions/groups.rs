//! Deletes a group.

use super::{Action, Command, Control, Field, Input, Needs, Plan, conflict};
use crate::answer::Refusal;
use crate::console::Tab;
use crate::console::page_elements::address;
use coreline_client::groups::Groups;
use coreline_client::in_words::counted;
use coreline_client::refused_with_reason;
use coreline_security::acl_binding::Operation;
use maud::html;

pub(in crate::console) static DELETE: Action = Action {
    name: "delete-group",
    title: "Delete group",
    done: "The group was deleted.",
    tab: Tab::Groups,
    needs: Needs::Group(Operation::Delete),
    fields: &[Field("group", "Group", Control::Given)],
    plan: |input| Box::pin(delete(input)),
};

async fn delete(input: Input) -> Result<Plan, Refusal> {
    let name = input.form.needed("group")?;
    let group = name.clone();
    let found = input.work(move |work| {
        let mut groups = Groups::connect(&work.access.servers, &work.access.options)?;
        let Some(listed) = groups.find(&group)? else { return Ok(None) };
        Ok(Some((groups.describe_as(&listed.kind, &group)?.members.len(), groups.offsets(&group)?.len())))
    });
    let (members, offsets) = found.await?.ok_or_else(|| Refusal::not_found(format!("group {name}")))?;
    if members > 0 {
        return Err(conflict(format!("{name} has {}: stop its consumers first", counted(members, "active member"))));
    }
    let effect = html! {
        p { "The group " strong.wrap { (name) } " will be deleted, with its committed offsets for " (counted(offsets, "partition")) "." }
    };
    let (command, group) = (Command::new("coreline group delete").argument(&name), name.clone());
    let apply = input.work(move |work| {
        Groups::connect(&work.access.servers, &work.access.options)?
            .delete(&group)?
            .map_err(|code| refused_with_reason(code, None))
    });
    let loss = "Consumers that use this group id again will start where auto.offset.reset says, and skip or reprocess records.";
    Ok(Plan::leading_to(address(&["console", "groups"], &[]), effect, command, apply).destroying(loss, name))
}
