//! One machine's part of the work.

use std::fmt;
use std::str::FromStr;

use crate::Error;

/// With more, a shard has too few faults for a verdict.
const MAX_SHARDS: u64 = 32;

/// One of several parts of a search. As text it is `2/4`, counted from 1.
///
/// ```
/// let shard: explore::Shard = "2/4".parse()?;
/// assert!(shard.contains(5) && !shard.contains(6));
/// # Ok::<(), explore::Error>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Shard {
    pub(crate) index: u64,
    pub(crate) count: u64,
}

impl Shard {
    /// Whether it has the item with this position or hash. Exactly one of the shards does.
    pub fn contains(self, number: u64) -> bool {
        number % self.count == self.index
    }
}

impl FromStr for Shard {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let numbers = text.split_once('/').map(|(number, count)| (number.parse(), count.parse()));
        match numbers {
            Some((Ok(number @ 1..), Ok(count @ ..=MAX_SHARDS))) if number <= count => {
                Ok(Self { index: number - 1, count })
            }
            _ => Err(Error::Input(format!(
                "write a number from 1 and the number of shards, which is at most {MAX_SHARDS}, as \
                 in 2/4"
            ))),
        }
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.index + 1, self.count)
    }
}
