//! Encoding and decoding errors. A decoding error means bad input and closes the connection (P02);
//! an encoding error is a local bug.

/// An error from decoding a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes end before the value does.
    #[error("truncated message: {wanted} bytes needed at byte {at}, {left} left")]
    Truncated {
        /// Position in the frame, in bytes.
        at: usize,
        /// How many bytes the value takes.
        wanted: usize,
        /// Bytes remaining.
        left: usize,
    },
    /// A length is negative, over a limit, or larger than the remaining input.
    #[error("invalid length {length} at byte {at}, {left} bytes left")]
    InvalidLength {
        /// Position in the frame, in bytes.
        at: usize,
        /// The length read, in elements or bytes.
        length: i64,
        /// How many bytes are left.
        left: usize,
    },
    /// A variable-length integer that does not end or does not fit.
    #[error("malformed variable-length integer at byte {at}")]
    InvalidVarint {
        /// Position in the frame, in bytes.
        at: usize,
    },
    /// A string exceeds the length limit after its invalid UTF-8 is replaced.
    #[error("long string at byte {at} is not UTF-8")]
    InvalidUtf8 {
        /// Position in the frame, in bytes.
        at: usize,
    },
    /// Null where this version of the message allows none.
    #[error("null in a non-nullable field before byte {at}")]
    UnexpectedNull {
        /// Position after the null, in bytes.
        at: usize,
    },
    /// A tagged field's content is shorter than its declared size.
    #[error("tagged field {tag} has {left} bytes more than its content")]
    TaggedFieldSize {
        /// The tag.
        tag: u32,
        /// How many bytes its content left unread.
        left: usize,
    },
    /// Bytes after the end of the message.
    #[error("{left} bytes after the end of the message")]
    TrailingBytes {
        /// Number of trailing bytes.
        left: usize,
    },
    /// The message has no such version.
    #[error("{message} has no version {version}")]
    UnsupportedVersion {
        /// The message.
        message: &'static str,
        /// The requested version.
        version: i16,
    },
}

/// An error from encoding a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// The message has no such version.
    #[error("{message} has no version {version}")]
    UnsupportedVersion {
        /// The message.
        message: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A non-ignorable field is set, but this version does not have it.
    #[error("{structure}.{field} is set, but version {version} cannot carry it")]
    UnsupportedField {
        /// The struct.
        structure: &'static str,
        /// The field.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// The field is null, and this version allows no null.
    #[error("{structure}.{field} is not nullable in version {version}")]
    UnexpectedNull {
        /// The struct.
        structure: &'static str,
        /// The field.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A string, array or message is too long for its length field.
    #[error("{length} bytes or elements are too many for the length field")]
    TooLong {
        /// The length.
        length: usize,
    },
    /// Two fields share a tag, or an unknown one uses a tag that the version defines.
    #[error("tag {tag} is used twice")]
    DuplicateTag {
        /// The tag.
        tag: u32,
    },
    /// Records in a file were to be copied into memory and could not be read.
    #[error("records could not be read from their file: {0}")]
    ReadRecords(std::io::ErrorKind),
}
