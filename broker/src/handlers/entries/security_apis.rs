//! The error fields of the SASL, ACL and SCRAM credential APIs. Their requests fail as a whole.

use controller::error_responses;
use protocol::messages::{
    DescribeAclsResponse, DescribeUserScramCredentialsResponse, SaslAuthenticateResponse,
    SaslHandshakeResponse,
};
use protocol::{RequestBody, ResponseBody};

use super::{Entry, Selection, append};

pub(super) fn fail(request: &RequestBody, s: &mut Selection<'_>) -> Option<ResponseBody> {
    let (error_code, error_message) = (s.error.code(), s.message());
    let mut response: ResponseBody = match request {
        RequestBody::SaslHandshake(_) => {
            SaslHandshakeResponse { error_code, ..Default::default() }.into()
        }
        RequestBody::SaslAuthenticate(_) => {
            SaslAuthenticateResponse { error_code, error_message, ..Default::default() }.into()
        }
        RequestBody::DescribeAcls(_) => {
            DescribeAclsResponse { error_code, error_message, ..Default::default() }.into()
        }
        RequestBody::DescribeUserScramCredentials(request) => {
            let mut response = DescribeUserScramCredentialsResponse::default();
            for _ in request.users.iter().flatten() {
                let result = append(&mut response.results);
                (result.error_code, result.error_message) = (error_code, s.message());
            }
            (response.error_code, response.error_message) = (error_code, error_message);
            response.into()
        }
        RequestBody::CreateAcls(_)
        | RequestBody::DeleteAcls(_)
        | RequestBody::AlterUserScramCredentials(_) => {
            error_responses::response(request, s.version, s.error)
        }
        _ => return None,
    };
    match &mut response {
        ResponseBody::CreateAcls(response) => {
            response.results.iter_mut().for_each(|one| one.error_message = s.message());
        }
        ResponseBody::DeleteAcls(response) => {
            response.filter_results.iter_mut().for_each(|one| one.error_message = s.message());
        }
        ResponseBody::AlterUserScramCredentials(response) => {
            response.results.iter_mut().for_each(|one| one.error_message = s.message());
        }
        _ => {}
    }
    s.take_whole(Entry::default());
    Some(response)
}
