//! A client's password, with the salted passwords derived from it.
//!
//! A derivation is slow by design. A node connects to the same peers again and again, and on a busy
//! machine each attempt could time out while repeating it. RFC 5802 allows caching the result.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use super::ScramMechanism;

/// Each controller has its own salt, and the brokers share one.
const MAX_CACHED: usize = 16;

/// The mechanism, salt and iteration count of a derivation.
type Inputs = (ScramMechanism, Vec<u8>, i32);

pub(crate) struct Password {
    pub(crate) text: String,
    derived: Mutex<VecDeque<(Inputs, Vec<u8>)>>,
}

impl Password {
    pub(crate) fn new(text: &str) -> Password {
        Password { text: text.to_owned(), derived: Mutex::default() }
    }

    /// The salted password. Concurrent callers wait for one derivation.
    pub(crate) fn salted(
        &self,
        mechanism: ScramMechanism,
        salt: &[u8],
        iterations: i32,
    ) -> Vec<u8> {
        let inputs = (mechanism, salt.to_vec(), iterations);
        let mut derived = self.derived.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, salted)) = derived.iter().find(|(known, _)| *known == inputs) {
            return salted.clone();
        }
        let salted = mechanism.salt_password(&self.text, salt, iterations);
        derived.truncate(MAX_CACHED - 1);
        derived.push_front((inputs, salted.clone()));
        salted
    }
}

impl PartialEq for Password {
    fn eq(&self, other: &Password) -> bool {
        self.text == other.text
    }
}

impl Eq for Password {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_derivation_is_cached_once_within_a_bound() {
        let (password, mechanism) = (Password::new("pencil"), ScramMechanism::Sha256);
        for (salt, iterations) in (0..40_u8).map(|at| ([at / 4], 1 + i32::from(at / 2 % 2))) {
            let expected = mechanism.salt_password("pencil", &salt, iterations);
            assert_eq!(password.salted(mechanism, &salt, iterations), expected);
        }
        let derived = password.derived.lock().unwrap();
        assert!(derived.len() == MAX_CACHED && derived[0] != derived[1]);
    }
}
