//! SASL for the blocking client, and the security settings of a Kafka client properties file.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use broker::config::properties::stray_syntax;
use broker::config::{SecurityProtocol, client_tls_settings};
use controller::config::reject_signed_tokens;
use security::jaas::{JaasFile, file_in_jvm_options};
use security::sasl::{ClientHandshake, ClientStep, Login, Mechanism, SaslError, unix_time};
use security::scram::random_nonce;

use crate::{Client, ClientTls};

/// How to secure a connection. The default is plaintext without authentication.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ClientSecurity {
    /// TLS, if the listener uses it.
    pub tls: Option<ClientTls>,
    /// SASL credentials, if the listener requires them.
    pub login: Option<Login>,
}

impl ClientSecurity {
    /// Reads `security.protocol`, `ssl.*`, `sasl.mechanism` and `sasl.jaas.config`, and ignores
    /// other keys. Without `sasl.jaas.config`, the credentials are those of the `KafkaClient`
    /// section in the JAAS file that the environment variable `KAFKA_OPTS` names.
    ///
    /// ```
    /// use testkit_client::ClientSecurity;
    ///
    /// let properties = broker::config::properties::parse(
    ///     r#"security.protocol=SASL_PLAINTEXT
    ///        sasl.mechanism=PLAIN
    ///        sasl.jaas.config=PlainLoginModule required username="alice" password="secret";"#,
    /// )?;
    /// let security = ClientSecurity::from_properties(&properties)?;
    /// assert_eq!(security.login.as_ref().map(|login| login.user()), Some("alice"));
    /// # Ok::<(), anyhow::Error>(())
    /// ```
    ///
    /// # Errors
    /// A value is invalid, a file is unreadable, the mechanism is not supported, or OAUTHBEARER is
    /// to use signed tokens.
    pub fn from_properties(properties: &BTreeMap<String, String>) -> Result<ClientSecurity> {
        let value = |key: &str| properties.get(key).map(|value| value.trim());
        let word = |key: &str| match value(key).and_then(stray_syntax) {
            Some(what) => Err(anyhow!("{key} is read literally, including {what}")),
            None => Ok(value(key)),
        };
        let name = word("security.protocol")?.unwrap_or("PLAINTEXT");
        let protocol = SecurityProtocol::from_name(name).with_context(|| {
            // A stray backslash may have joined a secret to the value.
            let name =
                name.split_once(['=', ' ']).map_or(name.into(), |it| format!("{} ...", it.0));
            format!("security.protocol is {name:?}; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
        })?;
        let mut security = ClientSecurity::default();
        if protocol.uses_tls() {
            let settings = client_tls_settings(properties).map_err(|error| anyhow!("{error}"))?;
            ensure!(
                settings.trusted.is_some(),
                "there are no trusted certificates; set ssl.truststore.location, because the system's are not used"
            );
            security.tls = Some(ClientTls::from_settings(&settings)?);
        }
        if protocol.uses_sasl() {
            let mechanism = word("sasl.mechanism")?.context(
                "sasl.mechanism is not set, and its default GSSAPI is not supported; use PLAIN, \
                 SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER",
            )?;
            if mechanism == Mechanism::OAuthBearer.name() {
                reject_signed_tokens(properties)?;
            }
            security.login = Some(match value("sasl.jaas.config") {
                Some(jaas_config) => Login::from_jaas(mechanism, jaas_config)?,
                None => login_from_file(mechanism)?,
            });
        }
        Ok(security)
    }
}

fn login_from_file(mechanism: &str) -> Result<Login> {
    let mechanism = mechanism.parse()?;
    let options = std::env::var("KAFKA_OPTS").unwrap_or_default();
    let path = file_in_jvm_options(&options)
        .context("sasl.jaas.config is not set, and KAFKA_OPTS names no JAAS file")?;
    let file = JaasFile::read(path).map_err(anyhow::Error::msg)?;
    let modules = file
        .section("KafkaClient")
        .with_context(|| format!("JAAS file {path} has no KafkaClient section"))?;
    Ok(Login::from_modules(mechanism, modules)?)
}

impl Client {
    /// Like [`Client::connect`], with TLS and SASL as `security` requires.
    pub fn connect_with(
        address: &str,
        timeout: Duration,
        security: &ClientSecurity,
    ) -> Result<Client> {
        let mut client = Client::connect_over(address, timeout, security.tls.as_ref())?;
        if let Some(login) = &security.login {
            client.authenticate(login)?;
        }
        Ok(client)
    }

    /// Authenticates with SASL. If the broker refuses, the error is a [`crate::SaslError`].
    pub fn authenticate(&mut self, login: &Login) -> Result<()> {
        let started = Instant::now();
        let (mut handshake, mut frame) =
            ClientHandshake::start_at(login, &self.client_id, random_nonce(), unix_time())?;
        loop {
            self.send_raw(&[&frame[..]])?;
            let step = match handshake.on_response(self.read_frame()?) {
                // OAUTHBEARER's message is only a JSON status.
                Err(SaslError::Rejected(status)) if status.starts_with('{') => {
                    let message =
                        format!("the broker rejected the token, and logs the cause: {status}");
                    return Err(SaslError::Rejected(message).into());
                }
                step => step?,
            };
            match step {
                ClientStep::Send(next) => frame = next,
                ClientStep::Done { renew_after } => {
                    let due = renew_after.and_then(|after| started.checked_add(after));
                    self.renewal = due.map(|due| (due, login.clone()));
                    self.is_admitted = true;
                    return Ok(());
                }
            }
        }
    }

    /// Authenticates again if the session is about to expire. [`Client::call`] does this itself.
    /// Users of [`Client::send`] call it while no response is outstanding.
    pub fn renew_session(&mut self) -> Result<()> {
        match self.renewal.take_if(|(due, _)| *due <= Instant::now()) {
            Some((_, login)) => self.authenticate(&login),
            None => Ok(()),
        }
    }
}
