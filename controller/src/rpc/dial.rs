//! Connects to a peer whose name may only begin to resolve during the attempt.
//!
//! Docker forwards a lookup of a container that has not started to the host's resolvers, where it
//! can stall for many seconds. A connect timeout does not cover it, and the peer stays unreachable
//! for that long although it has started meanwhile.

use std::time::Duration;

use tokio::time::{sleep, timeout};

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the first result of `attempt`, which is repeated while it stalls. The first attempt is
/// never cancelled, so a resolver that is always slow works too.
pub async fn retry_while_stalled<F: Future>(attempt: impl Fn() -> F) -> F::Output {
    let retries = async {
        sleep(RETRY_INTERVAL).await;
        loop {
            if let Ok(result) = timeout(RETRY_INTERVAL, attempt()).await {
                return result;
            }
        }
    };
    tokio::select! {
        result = attempt() => result,
        result = retries => result,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// The number of the attempt that completes, if they take these times.
    async fn winner(duration: fn(u32) -> Duration) -> u32 {
        let attempts = Cell::new(0);
        let attempt = || {
            let number = attempts.replace(attempts.get() + 1);
            async move {
                sleep(duration(number)).await;
                number
            }
        };
        retry_while_stalled(attempt).await
    }

    #[tokio::test]
    async fn a_retry_overtakes_a_stalled_lookup_and_a_slow_resolver_still_works() {
        let stalled = winner(|number| if number < 2 { Duration::MAX } else { Duration::ZERO });
        let slow = winner(|number| if number == 0 { RETRY_INTERVAL * 2 } else { Duration::MAX });
        assert_eq!(tokio::join!(stalled, slow), (2, 0));
    }
}
