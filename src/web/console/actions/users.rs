//! Creates and deletes SCRAM users, and changes their passwords.

use super::Control::{Given, Line, Password};
use super::{Action, Command, Field, Input, Needs, Plan, conflict};
use crate::answer::Refusal;
use crate::console::Tab;
use crate::console::page_elements::address;
use coreline_client::Admin;
use coreline_client::users::{Credentials, PASSWORD_BYTES_MAX, chosen};
use coreline_security::acl_binding::Operation;
use coreline_security::{Mechanism, Secret};
use maud::html;

const USER: Field = Field("user", "User", Given);
const PASSWORD: Field = Field("password", "Password", Password);
const REPEATED: Field = Field("repeated", "Repeat the password", Password);

pub(in crate::console) static CREATE: Action = Action {
    name: "create-user",
    title: "Create user",
    done: "The user was created.",
    tab: Tab::Security,
    needs: Needs::Cluster(Operation::Alter),
    fields: &[Field("user", "Name", Line("without User:")), PASSWORD, REPEATED],
    plan: |input| Box::pin(set_password(input, true)),
};

pub(in crate::console) static SET_PASSWORD: Action = Action {
    name: "set-password",
    title: "Change password",
    done: "The password was changed.",
    tab: Tab::Security,
    needs: Needs::Cluster(Operation::Alter),
    fields: &[USER, PASSWORD, REPEATED],
    plan: |input| Box::pin(set_password(input, false)),
};

pub(in crate::console) static DELETE: Action = Action {
    name: "delete-user",
    title: "Delete user",
    done: "The user was deleted.",
    tab: Tab::Security,
    needs: Needs::Cluster(Operation::Alter),
    fields: &[USER],
    plan: |input| Box::pin(delete(input)),
};

/// Returns the user's name and credentials, if it exists exactly when it should.
async fn user(input: &Input, is_new: bool) -> Result<(String, Credentials), Refusal> {
    let name = input.form.needed("user")?;
    let wanted = name.clone();
    match input.call(move |client| Admin::new(client).credentials(&wanted)).await? {
        Some(_) if is_new => Err(conflict(format!("user {name} already exists"))),
        None if !is_new => Err(Refusal::not_found(format!("user {name}"))),
        known => Ok((name, known.unwrap_or_default())),
    }
}

fn password(input: &Input) -> Result<Secret, Refusal> {
    match input.form.get("password").filter(|password| password.len() <= PASSWORD_BYTES_MAX) {
        None => Err(Refusal::wrong(format!("expected a password of 1 to {PASSWORD_BYTES_MAX} bytes"))),
        Some(password) if input.form.get("repeated") == Some(password) => Ok(Secret::new(password)),
        Some(_) => Err(Refusal::wrong("the passwords do not match")),
    }
}

async fn set_password(input: Input, is_new: bool) -> Result<Plan, Refusal> {
    let (name, known) = user(&input, is_new).await?;
    let hashes = chosen(&[], &known);
    let mechanisms = hashes.iter().map(|hash| Mechanism::Scram(*hash).name()).collect::<Vec<_>>().join(" and ");
    let effect = html! {
        p {
            "The user " strong.wrap { (name) }
            @if is_new { " will be created with a password for " (mechanisms) ". ACLs decide what it may do." }
            @else { " will get a new password for " (mechanisms) ". Its console sessions will end; its open Kafka connections will not." }
        }
    };
    let command =
        Command::new(if is_new { "coreline user create" } else { "coreline user set-password" }).argument(&name);
    let apply = async move {
        let password = password(&input)?;
        input.call(move |client| Admin::new(client).set_password(&name, &known, (&hashes, None), &password)).await
    };
    Ok(Plan::leading_to(address(&["console", "security"], &[]), effect, command, apply))
}

async fn delete(input: Input) -> Result<Plan, Refusal> {
    let (name, known) = user(&input, false).await?;
    let effect = html! { p { "The SCRAM credentials of " strong.wrap { (name) } " will be deleted. Its ACLs and quotas remain." } };
    let (command, user) = (Command::new("coreline user delete").argument(&name), name.clone());
    let apply = input.call(move |client| Admin::new(client).delete_credentials(&user, &chosen(&[], &known)));
    let loss = if name == input.user.name() {
        "This is your own user: you will not be able to log in with its SCRAM password again."
    } else {
        "Clients of this user will be disconnected, and will not be able to authenticate by SCRAM."
    };
    Ok(Plan::leading_to(address(&["console", "security"], &[]), effect, command, apply).destroying(loss, name))
}
