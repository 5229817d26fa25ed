//! DescribeUserScramCredentials (KIP-554): returns each user's mechanisms and iteration counts, but
//! no keys. A null or empty list selects all users. A repeated user gets one `DUPLICATE_RESOURCE`.

use std::collections::BTreeMap;

use protocol::ErrorCode;
use protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use protocol::messages::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};

use crate::core::Broker;

pub(super) fn handle(
    core: &Broker,
    request: &DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let metadata = core.metadata();
    let mut mentions: BTreeMap<&String, usize> = BTreeMap::new();
    for user in request.users.iter().flatten() {
        *mentions.entry(&user.name).or_default() += 1;
    }
    if mentions.is_empty() {
        mentions.extend(metadata.image.scram_users().map(|user| (user, 1)));
    }
    let results = mentions.into_iter().map(|(user, count)| {
        let mut result =
            DescribeUserScramCredentialsResult { user: user.clone(), ..Default::default() };
        let (error, message) = match metadata.image.scram_credentials_of(user) {
            _ if count > 1 => (ErrorCode::DuplicateResource, "the user is listed more than once"),
            None => (ErrorCode::ResourceNotFound, "the user has no SCRAM credential"),
            Some(credentials) => {
                let infos = credentials.iter().map(|(mechanism, credential)| CredentialInfo {
                    mechanism: mechanism.code(),
                    iterations: credential.iterations,
                    ..Default::default()
                });
                result.credential_infos = infos.collect();
                return result;
            }
        };
        (result.error_code, result.error_message) = (error.code(), Some(message.to_owned()));
        result
    });
    DescribeUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}
