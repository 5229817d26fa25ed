//! Bounds the memory that handling a message can take, by estimating it while decoding.
//!
//! One byte on the wire can be an array element, which becomes a struct, some handler state and a
//! response element. The size of a frame therefore says little about its cost. The estimate is:
//!
//! | item | cost in bytes |
//! |---|---|
//! | array element or unknown tagged field | 1,024, plus the strings that enclose it |
//! | string | 8 times its length |
//! | byte field | twice its length |
//! | records | nothing, because they stay in the frame |
//!
//! Enclosing strings count because a handler may copy them for each element, such as a group id for
//! each partition. An array is charged as soon as its length is read, before any allocation.

use crate::frame::FrameError;

/// Allows about 200,000 elements.
pub const DEFAULT_BUDGET_BYTES: usize = 200 * 1024 * 1024;

/// An element's decoded form, handler state, response element and error message.
const ELEMENT_BYTES: usize = 1024;
/// A string may be copied into keys, records, the response and error messages.
const STRING_COPIES: usize = 8;
const BYTES_COPIES: usize = 2;

/// An error from decoding a request within a budget.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BudgetError {
    /// The estimated cost is over the budget.
    #[error("the request exceeds the decoding budget")]
    Exceeded,
    /// The request is malformed.
    #[error(transparent)]
    Invalid(FrameError),
}

/// What a decoder may still spend. Each `charge` method returns whether the cost fits.
#[derive(Clone, Debug, Default)]
pub(crate) struct Budget {
    /// `None` for no limit.
    left_bytes: Option<usize>,
    /// The total length of the strings read so far in the structs that enclose the position.
    pub(crate) enclosing_bytes: usize,
    is_exceeded: bool,
}

impl Budget {
    pub(crate) fn of(bytes: usize) -> Budget {
        Budget { left_bytes: Some(bytes), ..Budget::default() }
    }

    pub(crate) fn is_limited(&self) -> bool {
        self.left_bytes.is_some()
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.is_exceeded
    }

    pub(crate) fn charge_elements(&mut self, count: usize) -> bool {
        self.charge(count, ELEMENT_BYTES.saturating_add(self.enclosing_bytes))
    }

    pub(crate) fn charge_string(&mut self, length: usize) -> bool {
        self.enclosing_bytes = self.enclosing_bytes.saturating_add(length);
        self.charge(length, STRING_COPIES)
    }

    pub(crate) fn charge_bytes(&mut self, length: usize) -> bool {
        self.charge(length, BYTES_COPIES)
    }

    fn charge(&mut self, count: usize, each_bytes: usize) -> bool {
        let Some(left_bytes) = &mut self.left_bytes else { return true };
        match left_bytes.checked_sub(count.saturating_mul(each_bytes)) {
            Some(rest) => *left_bytes = rest,
            None => self.is_exceeded = true,
        }
        !self.is_exceeded
    }
}
