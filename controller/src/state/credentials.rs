//! AlterUserScramCredentials (KIP-554). The response has one result per user.
//!
//! As in Kafka, a request can change only one credential of a user: a second mention, even for the
//! other mechanism, fails both with `DUPLICATE_RESOURCE`. The salted password is never stored.

use std::collections::BTreeMap;

use protocol::ErrorCode;
use protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use protocol::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};
use security::scram::{ScramCredential, ScramMechanism};

use super::{ApiError, ControllerState, code_and_message};
use crate::records::UserScramCredential;

/// The first `metadata.version` with SCRAM credentials: 3.5-IV2.
const FIRST_WITH_SCRAM: i16 = 11;

type Change = Result<UserScramCredential, ApiError>;

impl ControllerState {
    pub(super) fn on_alter_credentials(
        &mut self,
        request: &AlterUserScramCredentialsRequest,
    ) -> AlterUserScramCredentialsResponse {
        let deletions = request.deletions.iter();
        let deletions = deletions.map(|one| (&one.name, self.deletion(&one.name, one.mechanism)));
        let upsertions = request.upsertions.iter().map(|one| (&one.name, self.upsertion(one)));
        let mut changes: BTreeMap<&String, Change> = BTreeMap::new();
        for (user, change) in deletions.chain(upsertions) {
            match changes.get_mut(user) {
                None => drop(changes.insert(user, change)),
                Some(Err(_)) => {}
                Some(earlier) => {
                    let message = "one request can change only one credential of a user";
                    *earlier = Err(ApiError::new(ErrorCode::DuplicateResource, message));
                }
            }
        }
        let results = changes.into_iter().map(|(user, change)| {
            let (error_code, error_message) = code_and_message(change.map(|one| self.emit(one)));
            let user = user.clone();
            AlterUserScramCredentialsResult {
                user,
                error_code,
                error_message,
                ..Default::default()
            }
        });
        AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
    }

    fn check_credential_key(&self, user: &str, mechanism: i8) -> Result<ScramMechanism, ApiError> {
        self.require_metadata_version(FIRST_WITH_SCRAM, "a SCRAM credential")?;
        if user.is_empty() {
            let message = "the user name must not be empty";
            return Err(ApiError::new(ErrorCode::UnacceptableCredential, message));
        }
        ScramMechanism::from_code(mechanism).ok_or_else(|| {
            let message = format!("unknown SCRAM mechanism {mechanism}");
            ApiError::new(ErrorCode::UnsupportedSaslMechanism, message)
        })
    }

    fn deletion(&self, user: &str, mechanism: i8) -> Change {
        let mechanism = self.check_credential_key(user, mechanism)?;
        if self.image.scram_credential(user, mechanism).is_none() {
            let message = format!("the user has no {} credential", mechanism.name());
            return Err(ApiError::new(ErrorCode::ResourceNotFound, message));
        }
        Ok(UserScramCredential::new(user, mechanism, None))
    }

    fn upsertion(&self, upsertion: &ScramCredentialUpsertion) -> Change {
        let ScramCredentialUpsertion { name, iterations, salt, salted_password, .. } = upsertion;
        let mechanism = self.check_credential_key(name, upsertion.mechanism)?;
        let (min, max) = (ScramMechanism::MIN_ITERATIONS, ScramMechanism::MAX_ITERATIONS);
        let unacceptable = |message| Err(ApiError::new(ErrorCode::UnacceptableCredential, message));
        if !(min..=max).contains(iterations) {
            return unacceptable(format!("iterations must be {min} to {max}, not {iterations}"));
        }
        if salted_password.is_empty() {
            return unacceptable("the salted password must not be empty".to_owned());
        }
        let credential =
            ScramCredential::from_salted_password(mechanism, salted_password, salt, *iterations);
        Ok(UserScramCredential::new(name, mechanism, Some(&credential)))
    }
}
