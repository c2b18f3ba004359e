//! DescribeUserScramCredentials: which users can log in by SCRAM, and how often their passwords were hashed.

use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::security::ScramUsers;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_security::protocol::ScramHash;
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};
use std::collections::BTreeMap;

pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let asked = request.users.unwrap_or_default();
    let response = DescribeUserScramCredentialsResponse::default();
    if let Err(code) = node.rights.check(Operation::Describe, Resource::Cluster) {
        // As in Kafka, the results name no user.
        let refused =
            DescribeUserScramCredentialsResult::default().with_error_code(code.code()).with_error_message(None);
        let response = response.with_error_code(code.code()).with_error_message(None);
        return response.with_results(vec![refused; asked.len()]);
    }
    let named = asked.len();
    response.with_results(
        node.list(|image| named + image.security.scram.len(), move |image| describe_all(&image.security.scram, &asked))
            .await,
    )
}

/// Describes the users of a request; all users if it names none.
fn describe_all(known: &ScramUsers, asked: &[UserName]) -> Vec<DescribeUserScramCredentialsResult> {
    let mut times: BTreeMap<&str, usize> = BTreeMap::new();
    if asked.is_empty() {
        times.extend(known.keys().map(|(user, _)| (user.as_str(), 1)));
    }
    for user in asked {
        *times.entry(&user.name).or_default() += 1;
    }
    times.into_iter().map(|(user, times)| describe(known, user, times)).collect()
}

/// Describes a user. `times` says how often the request has named the user.
fn describe(known: &ScramUsers, user: &str, times: usize) -> DescribeUserScramCredentialsResult {
    let result = DescribeUserScramCredentialsResult::default().with_user(text(user));
    let fail = |code: ErrorCode, message: &str| {
        let message = format!("{message}: {user}");
        result.clone().with_error_code(code.code()).with_error_message(Some(text(&message)))
    };
    if times > 1 {
        let message = "Cannot describe SCRAM credentials for the same user twice in a single request";
        return fail(ErrorCode::DuplicateResource, message);
    }
    let infos = ScramHash::ALL.iter().filter_map(|&hash| {
        let iterations = known.get(&(user.to_owned(), hash))?.iterations;
        Some(CredentialInfo::default().with_mechanism(hash.code()).with_iterations(iterations as i32))
    });
    let infos: Vec<CredentialInfo> = infos.collect();
    if infos.is_empty() {
        return fail(ErrorCode::ResourceNotFound, "Attempt to describe a user credential that does not exist");
    }
    result.with_credential_infos(infos)
}
