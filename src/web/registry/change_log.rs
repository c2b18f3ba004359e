//! Tells the node's log and the audit log who has changed schemas. The records themselves are written in the name of the node.

use crate::User;
use coreline_node::net::on_behalf::Asker;
use coreline_node::security::audit::http::schema_records::{CONFIGURED, DELETED, OTHER, REGISTERED};
use coreline_node::security::audit::http::{Changes, Status, schemas_changed};
use coreline_registry::rest::{RestAnswer, RestMethod, RestRequest};
use hyper::StatusCode;

/// A change that is being made. If its client hangs up, this is dropped while the write goes on, and the outcome is recorded as
/// unknown.
pub(super) struct Attempt<'a> {
    user: &'a User,
    /// `None` once it is recorded.
    request: Option<&'a RestRequest>,
}

impl<'a> Attempt<'a> {
    pub(super) const fn begin(user: &'a User, request: &'a RestRequest) -> Self {
        Self { user, request: Some(request) }
    }

    pub(super) fn end(mut self, answer: &RestAnswer) {
        self.record(answer);
    }

    fn record(&mut self, answer: &RestAnswer) {
        if let (Some(request), Asker::User { principal, address, .. }) = (self.request.take(), self.user.asker()) {
            schemas_changed(&principal, address, changes_of(request, answer));
        }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.record(&RestAnswer { status: 500, body: serde_json::Value::Null });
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
        ["subjects", subject, "versions"] => {
            (REGISTERED, subject, body.get("id").map(|id| format!("id {id}")).unwrap_or_default())
        }
        [kind @ ("config" | "mode"), ..] => {
            let details = if is_deletion {
                format!("{kind} removed")
            } else if *status < 400 {
                body.to_string()
            } else {
                (*kind).to_owned()
            };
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
