//! The client's messages (RFC 7628, section 3.1), in the subset that Kafka accepts.

/// What a client sends after an error challenge, so that the server can fail the exchange.
pub(crate) const ACKNOWLEDGEMENT: &str = "\x01";
/// Bounds the JSON that an unauthenticated client can have parsed.
const MAX_MESSAGE_BYTES: usize = 64 * 1024;
const TOKEN_KEY: &str = "auth";

/// The client's first message. Extensions are checked and dropped, since only plug-ins read them.
pub(crate) struct InitialResponse<'a> {
    /// As in Kafka, the escapes `=2C` and `=3D` are not decoded.
    pub(crate) authorization_id: Option<&'a str>,
    pub(crate) token: &'a str,
}

impl<'a> InitialResponse<'a> {
    /// Parses a message. The error is a cause for the log.
    pub(crate) fn parse(message: &'a [u8]) -> Result<Self, &'static str> {
        if message.len() > MAX_MESSAGE_BYTES {
            return Err("the message with the token exceeds 64 KiB");
        }
        let text = std::str::from_utf8(message).ok().filter(|text| text.is_ascii());
        text.and_then(Self::parse_text).ok_or("malformed bearer token message")
    }

    fn parse_text(text: &'a str) -> Option<Self> {
        let (identity, rest) = text.strip_prefix("n,")?.split_once(',')?;
        let authorization_id = match identity {
            "" => None,
            _ => Some(identity.strip_prefix("a=").filter(|name| is_sasl_name(name))?),
        };
        let mut credentials = None;
        for pair in rest.strip_prefix('\x01')?.strip_suffix("\x01\x01")?.split('\x01') {
            let (key, value) = pair.split_once('=').filter(|(key, value)| is_pair(key, value))?;
            if key == TOKEN_KEY {
                credentials = Some(value);
            }
        }
        let (scheme, token) = credentials?.split_once(' ')?;
        let token = token.trim_start_matches(' ');
        let is_valid = scheme.eq_ignore_ascii_case("bearer")
            && consists_of(token.trim_end_matches('='), |byte| {
                byte.is_ascii_alphanumeric() || b"-._~+/".contains(&byte)
            });
        is_valid.then_some(InitialResponse { authorization_id, token })
    }

    /// The message for a token, with extensions that satisfy [`is_extension`].
    pub(super) fn encode(token: &str, extensions: &[(String, String)]) -> String {
        let mut text = format!("n,,\x01{TOKEN_KEY}=Bearer {token}\x01");
        for (key, value) in extensions {
            text += &format!("{key}={value}\x01");
        }
        text + "\x01"
    }
}

/// Whether a client may send this key and value beside its token (KIP-342).
pub(super) fn is_extension(key: &str, value: &str) -> bool {
    key != TOKEN_KEY && is_pair(key, value)
}

fn is_pair(key: &str, value: &str) -> bool {
    consists_of(key, |byte| byte.is_ascii_alphabetic())
        && consists_of(value, |byte| byte.is_ascii_graphic() || b" \t\r\n".contains(&byte))
}

fn is_sasl_name(name: &str) -> bool {
    let mut escapes = name.split('=').skip(1);
    consists_of(name, |byte| byte != 0)
        && escapes.all(|rest| rest.starts_with("2C") || rest.starts_with("3D"))
}

/// Whether `text` is not empty and has only allowed bytes.
fn consists_of(text: &str, is_allowed: impl Fn(u8) -> bool) -> bool {
    !text.is_empty() && text.bytes().all(is_allowed)
}
