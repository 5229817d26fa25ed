//! Turns rustls errors into actionable messages for operators. Messages omit timestamps and counts,
//! so that repeated failures can be deduplicated.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

/// Describes a TLS error and suggests a remedy.
pub fn explain_error(error: &Error) -> String {
    let text = error.to_string();
    let advice = match error {
        Error::InconsistentKeys(_) => {
            return "the private key does not match the first certificate in the key store".into();
        }
        Error::InvalidCertificate(reason) => return explain_certificate_error(reason, text),
        Error::AlertReceived(alert) => alert_advice(*alert),
        Error::InvalidMessage(_) => "check that the peer uses TLS",
        Error::NoCertificatesPresented => {
            "ssl.client.auth requires a client certificate: configure ssl.keystore.* on the peer"
        }
        Error::PeerIncompatible(_) => NEGOTIATION_ADVICE,
        _ => "",
    };
    match advice {
        "" => text,
        advice => format!("{text}; {advice}"),
    }
}

const NEGOTIATION_ADVICE: &str =
    "compare ssl.enabled.protocols and ssl.cipher.suites on both sides";

fn explain_certificate_error(reason: &CertificateError, text: String) -> String {
    match reason {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "the peer's certificate has expired: renew it in the peer's key store".into()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "the peer's certificate is not valid yet: check both clocks, or wait".into()
        }
        CertificateError::UnknownIssuer => {
            format!("{text}: the issuer of the peer's certificate is not in ssl.truststore")
        }
        CertificateError::BadSignature => format!(
            "{text}: the issuer of the peer's certificate has the same name as a CA in \
             ssl.truststore but a different key, or its key is unsupported, such as RSA under \
             2048 bits"
        ),
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            format!(
                "{text}: the peer's certificate does not cover its host name; issue one with that \
             subjectAltName, or set ssl.endpoint.identification.algorithm to an empty value"
            )
        }
        CertificateError::Other(cause) => format!("invalid peer certificate: {cause}"),
        _ => text,
    }
}

fn alert_advice(alert: AlertDescription) -> &'static str {
    match alert {
        AlertDescription::UnknownCA
        | AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::DecryptError
        | AlertDescription::UnsupportedCertificate => {
            "the peer rejected the local certificate: check that its trust store contains the issuer"
        }
        AlertDescription::CertificateExpired => {
            "the peer rejected the local certificate, which has expired or is not valid yet"
        }
        AlertDescription::CertificateRequired => {
            "the peer requires a client certificate: configure ssl.keystore.* on this side"
        }
        AlertDescription::HandshakeFailure | AlertDescription::ProtocolVersion => {
            NEGOTIATION_ADVICE
        }
        _ => "",
    }
}

/// Like [`explain_error`], for an I/O error that may wrap a TLS error.
pub(crate) fn explain_io_error(error: &io::Error) -> String {
    match as_tls_error(error) {
        Some(inner) => explain_error(inner),
        None if error.kind() == io::ErrorKind::UnexpectedEof => {
            "connection closed during the TLS handshake; check that the port uses TLS".into()
        }
        None => error.to_string(),
    }
}

/// The wrapped rustls error, if any.
pub(crate) fn as_tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref().and_then(|inner| inner.downcast_ref())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::pki_types::UnixTime;
    use std::time::Duration;

    #[test]
    fn message_does_not_depend_on_current_time() {
        let expired = |seconds| {
            let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
            let not_after = UnixTime::since_unix_epoch(Duration::from_secs(1));
            explain_error(&CertificateError::ExpiredContext { time, not_after }.into())
        };
        assert_eq!(expired(10), expired(20));
        assert!(expired(10).contains("has expired"));
    }

    #[test]
    fn every_message_suggests_a_remedy() {
        let cases: [(Error, &str); 7] = [
            (CertificateError::BadSignature.into(), "different key"),
            (CertificateError::UnknownIssuer.into(), "ssl.truststore"),
            (CertificateError::NotValidForName.into(), "ssl.endpoint.identification.algorithm"),
            (CertificateError::NotValidYet.into(), "clocks"),
            (Error::NoCertificatesPresented, "ssl.client.auth"),
            (Error::AlertReceived(AlertDescription::UnknownCA), "trust store"),
            (Error::AlertReceived(AlertDescription::ProtocolVersion), "ssl.enabled.protocols"),
        ];
        for (error, word) in cases {
            let text = explain_error(&error);
            assert!(text.contains(word), "{text}");
        }
        let eof = io::Error::from(io::ErrorKind::UnexpectedEof);
        assert!(explain_io_error(&eof).contains("check that the port uses TLS"));
        assert_eq!(explain_io_error(&io::Error::other("gone")), "gone");
    }
}
