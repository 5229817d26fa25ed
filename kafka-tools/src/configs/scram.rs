//! The SCRAM credentials of users. Passwords are salted here and never sent.

use std::io::Write;

use anyhow::{Context, Result, ensure};
use protocol::ErrorCode;
use protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::messages::describe_user_scram_credentials_request::UserName;
use protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use security::scram::{ScramMechanism, random_salt};

use super::Changes;
use crate::cluster::{Cluster, Target};
use crate::error::check_with;
use crate::table::{join, printable};

/// The range that the controller accepts. Checking it here avoids hashing for hours first.
const ITERATIONS: std::ops::RangeInclusive<i32> =
    ScramMechanism::MIN_ITERATIONS..=ScramMechanism::MAX_ITERATIONS;

pub(super) fn is_mechanism(key: &str) -> bool {
    ScramMechanism::from_name(key).is_some()
}

pub(super) fn describe(
    cluster: &mut Cluster,
    user: Option<&str>,
    out: &mut dyn Write,
) -> Result<()> {
    let mut results = cluster.retry(|cluster| {
        let response = cluster.send(Target::Any, describe_request(user))?;
        check_with(response.error_code, &response.error_message)?;
        Ok(response.results)
    })?;
    results.retain(|result| result.error_code != ErrorCode::ResourceNotFound.code());
    results.sort_by(|one, other| one.user.cmp(&other.user));
    for result in results {
        check_with(result.error_code, &result.error_message)?;
        let credentials = result.credential_infos.iter().map(|info| {
            let name =
                ScramMechanism::from_code(info.mechanism).map_or("UNKNOWN", ScramMechanism::name);
            format!("{name}=iterations={}", info.iterations)
        });
        let (user, credentials) = (printable(&result.user), join(credentials, ", "));
        writeln!(out, "SCRAM credential configs for user-principal '{user}' are {credentials}")?;
    }
    Ok(())
}

pub(super) fn alter(cluster: &mut Cluster, user: &str, changes: &Changes) -> Result<()> {
    let mut requests = Vec::new();
    for (key, value) in changes {
        let mechanism = ScramMechanism::from_name(key).with_context(|| {
            format!("{key} cannot be changed together with SCRAM credentials; use two commands")
        })?;
        let (name, code) = (user.to_owned(), mechanism.code());
        // The controller rejects a request that names a user twice.
        let mut request = AlterUserScramCredentialsRequest::default();
        if let Some(value) = value {
            let (iterations, password) = parse_credential(value).context(key.clone())?;
            let salt = random_salt();
            let salted = mechanism.salt_password(password, &salt, iterations);
            request.upsertions.push(ScramCredentialUpsertion {
                name,
                mechanism: code,
                iterations,
                salt: salt.into(),
                salted_password: salted.into(),
                ..Default::default()
            });
        } else {
            let deletion = ScramCredentialDeletion { name, mechanism: code, ..Default::default() };
            request.deletions.push(deletion);
        }
        requests.push(request);
    }
    requests.iter().try_for_each(|request| {
        let attempt = |cluster: &mut Cluster| {
            let results = cluster.send(Target::Any, request.clone())?.results;
            Ok(results.iter().try_for_each(|one| check_with(one.error_code, &one.error_message))?)
        };
        let Some(deletion) = request.deletions.first() else { return cluster.retry(attempt) };
        let is_done = |cluster: &mut Cluster| {
            let results = cluster.send(Target::Any, describe_request(Some(user)))?.results;
            let mut credentials = results.iter().flat_map(|result| &result.credential_infos);
            Ok(credentials.all(|info| info.mechanism != deletion.mechanism))
        };
        cluster.retry_change(ErrorCode::ResourceNotFound, is_done, attempt)
    })
}

fn describe_request(user: Option<&str>) -> DescribeUserScramCredentialsRequest {
    let users = user.map(|name| vec![UserName { name: name.to_owned(), ..Default::default() }]);
    DescribeUserScramCredentialsRequest { users, ..Default::default() }
}

/// Parses `[iterations=N,]password=TEXT`.
fn parse_credential(text: &str) -> Result<(i32, &str)> {
    const EXPECTED: &str = "expected [password=TEXT] or [iterations=N,password=TEXT]";
    let (iterations, rest) = match text.strip_prefix("iterations=") {
        Some(rest) => rest.split_once(',').context(EXPECTED)?,
        None => ("-1", text),
    };
    let password = rest.strip_prefix("password=").context(EXPECTED)?;
    let iterations = match iterations.parse().ok().context(EXPECTED)? {
        -1 => *ITERATIONS.start(),
        iterations => iterations,
    };
    ensure!(ITERATIONS.contains(&iterations), "{iterations} iterations: expected 4096 to 16384");
    ensure!(!password.is_empty(), "the password is empty");
    Ok((iterations, password))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_have_optional_iterations_and_errors_hide_the_password() {
        assert_eq!(parse_credential("password=a,b=c").unwrap(), (4096, "a,b=c"));
        assert_eq!(parse_credential("iterations=8192,password=a").unwrap(), (8192, "a"));
        for text in ["hunter2", "iterations=1,password=hunter2", "iterations=hunter2,password=a"] {
            assert!(!format!("{:#}", parse_credential(text).unwrap_err()).contains("hunter2"));
        }
    }
}
