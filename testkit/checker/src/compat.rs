//! Hidden aliases that keep released names working.

#![allow(deprecated)]

use std::time::Duration;

use crate::history::{Phase, Recorder};

pub(crate) mod history {
    pub use crate::history::{Action as Act, Anomaly as Broken};
}

pub(crate) mod invariants {
    use crate::invariants::TransactionEvent;

    /// The released form of [`TransactionEvent`].
    #[derive(Clone, PartialEq, Eq, Debug)]
    #[allow(missing_docs)]
    pub enum TxnEvent {
        Writes(Vec<bytes::Bytes>),
        Asks { commit: bool },
        Told { commit: bool },
    }

    impl From<TxnEvent> for TransactionEvent {
        fn from(event: TxnEvent) -> Self {
            match event {
                TxnEvent::Writes(values) => Self::Writes(values),
                TxnEvent::Asks { commit } => Self::EndRequested { commit },
                TxnEvent::Told { commit } => Self::EndAcknowledged { commit },
            }
        }
    }
}

pub(crate) mod online {
    #[cfg(feature = "host")]
    pub use crate::online::PollReport as LookReport;
    pub use crate::online::TopicPolicy as Promises;
}

#[doc(hidden)]
impl Recorder {
    pub fn end_without(&self, at: Duration, client: &str, phase: Phase, error: impl ToString) {
        self.end_with_error(at, client, phase, error);
    }
}

#[cfg(feature = "host")]
mod watcher {
    use std::collections::BTreeMap;

    use anyhow::Result;
    use testkit_client::ClientTls;

    use crate::online::{PollReport, Watcher};

    #[doc(hidden)]
    impl Watcher {
        #[must_use]
        pub fn over(self, tls: Option<ClientTls>) -> Self {
            self.with_tls(tls)
        }

        pub fn look(&mut self) -> Result<PollReport> {
            self.poll()
        }

        pub fn look_at(&mut self, addresses: BTreeMap<i32, String>) -> Result<PollReport> {
            self.poll_brokers(addresses)
        }

        pub fn forget_places(&mut self) {
            self.reset_cursors();
        }
    }
}
