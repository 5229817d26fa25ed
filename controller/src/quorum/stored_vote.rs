//! The encoding of [`HardState::vote`](super::HardState::vote).
//!
//! A Raft id needs 32 bits. The upper half holds the state that must change atomically with the
//! vote.

const RECOVERING: u64 = 1 << 63;
/// The largest log id.
pub(super) const MAX_LOG_ID: u32 = u32::MAX >> 1;

/// A vote and the standing of the member that cast it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StoredVote {
    /// Raft id of the candidate, or 0.
    pub(super) candidate: u64,
    /// See `node/divergence.rs`.
    pub(super) log_id: u32,
    /// See `node/recovery.rs`.
    pub(super) is_recovering: bool,
}

impl StoredVote {
    pub(super) fn decode(word: u64) -> Self {
        Self {
            candidate: word & u64::from(u32::MAX),
            log_id: (word >> 32) as u32 & MAX_LOG_ID,
            is_recovering: word & RECOVERING != 0,
        }
    }

    pub(super) fn encode(self) -> u64 {
        let flag = if self.is_recovering { RECOVERING } else { 0 };
        flag | u64::from(self.log_id & MAX_LOG_ID) << 32 | self.candidate
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_vote_is_unchanged_and_extremes_round_trip() {
        let plain = StoredVote { candidate: 3, log_id: 0, is_recovering: false };
        assert_eq!((plain.encode(), StoredVote::decode(3)), (3, plain));
        for is_recovering in [false, true] {
            let vote = StoredVote { candidate: 1 << 31, log_id: MAX_LOG_ID, is_recovering };
            assert_eq!(StoredVote::decode(vote.encode()), vote);
        }
    }
}
