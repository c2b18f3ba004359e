//! Tells the node's log and the audit log who has changed schemas. The records themselves are written in the name of the node.

use crate::User;
use coreline_broker::net::on_behalf::Asker;
use coreline_broker::security::audit::http::schema_records::{CONFIGURED, DELETED, OTHER, REGISTERED};
use coreline_broker::security::audit::http::{Changes, Status, schemas_changed};
use coreline_registry::rest::{RestAnswer, RestMethod, RestRequest};
use hyper::StatusCode;

/// Records a request that has led to a write, or to an attempt.
pub(super) fn record(user: &User, request: &RestRequest, answer: &RestAnswer) {
    if let Asker::User { principal, address, .. } = user.asker() {
        schemas_changed(&principal, address, changes_of(request, answer));
    }
}

fn changes_of(request: &RestRequest, RestAnswer { status, body }: &RestAnswer) -> Changes {
    let (path, is_deletion) =
        (Vec::from_iter(request.path.iter().map(String::as_str)), request.method == RestMethod::Delete);
    let is_permanent =
        request.query.iter().any(|(name, value)| name == "permanent" && value.eq_ignore_ascii_case("true"));
    let how = if is_permanent { " permanently" } else { "" };
    let (action, subject, details) = match path[..] {
        ["subjects", subject] if is_deletion => (DELETED, subject, format!("all versions{how}")),
        ["subjects", subject, "versions", version] if is_deletion => {
            (DELETED, subject, format!("version {version}{how}"))
        }
        ["subjects", subject, "versions"] => (REGISTERED, subject, format!("id {}", body["id"])),
        [kind @ ("config" | "mode"), ..] => {
            let details = if is_deletion { format!("{kind} removed") } else { body.to_string() };
            (CONFIGURED, path.get(1).copied().unwrap_or_default(), details)
        }
        _ => (OTHER, "", format!("{:?} /{}", request.method, path.join("/"))),
    };
    let status = match status {
        ..400 => Status::Done,
        403 => return Changes::default(),
        // The records may have been appended before the error.
        500.. => Status::Unknown,
        _ => Status::Failed(
            StatusCode::from_u16(*status).ok().and_then(|code| code.canonical_reason()).unwrap_or("Error"),
        ),
    };
    let mut changes = Changes::default();
    changes.add(action, subject, status, details);
    changes
}
