//! Why a Fetch or ListOffsets could not read a partition.

use protocol::ErrorCode;
use replication::PartitionError;
use storage::LogError;

use super::append::log_error_code;

pub(super) enum ReadError {
    /// The request is invalid, or the replica's state does not allow it.
    Refused(ErrorCode),
    /// The log could not serve the read.
    Log(LogError),
}

impl ReadError {
    /// The error code of the partition's response.
    pub(super) fn code(&self) -> ErrorCode {
        match self {
            ReadError::Refused(code) => *code,
            ReadError::Log(error) => log_error_code(error),
        }
    }

    /// The file error, if any. The caller reports it after releasing the partition's lock.
    pub(super) fn into_storage_failure(self) -> Option<LogError> {
        match self {
            ReadError::Log(error) if error.is_file_error() => Some(error),
            _ => None,
        }
    }
}

impl From<PartitionError> for ReadError {
    fn from(error: PartitionError) -> Self {
        ReadError::Refused(error.code())
    }
}

impl From<LogError> for ReadError {
    fn from(error: LogError) -> Self {
        ReadError::Log(error)
    }
}
