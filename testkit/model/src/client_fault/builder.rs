//! Constructors and setters for [`ClientFault`].

use std::time::Duration;

use super::{ClientFault, ClientFaultAction, When};
use crate::Target;

impl ClientFault {
    /// A fault that hits every client request.
    pub fn new(action: ClientFaultAction) -> Self {
        Self {
            name: None,
            action,
            api: None,
            topic: None,
            partition: None,
            client_id: None,
            service: None,
            group: None,
            transaction: None,
            with_records: false,
            with_acknowledgements: false,
            node: None,
            error: None,
            when: None,
            delay_ms: None,
            version: None,
            count: None,
            skip: 0,
            probability: None,
            seed: 0,
            broker: None,
            max_bytes: None,
        }
    }

    /// Responds with an error, given by name or as an `ErrorCode`.
    ///
    /// ```
    /// use testkit_model::ClientFault;
    ///
    /// let fault = ClientFault::error("NOT_ENOUGH_REPLICAS").api("Produce").topic("orders").count(3);
    /// assert_eq!(fault.to_string(), "error NOT_ENOUGH_REPLICAS on Produce, topic orders, 3 times");
    /// assert_eq!(fault.validate(), Ok(()));
    /// ```
    pub fn error(error: impl ToString) -> Self {
        Self { error: Some(error.to_string()), ..Self::new(ClientFaultAction::Error) }
    }

    /// Applies the request, then closes the connection without responding.
    pub fn drop_response() -> Self {
        Self::new(ClientFaultAction::DropResponse)
    }

    /// Delays the request, or with [`ClientFault::after`] its response.
    pub fn delay(delay: Duration) -> Self {
        Self { delay_ms: Some(millis(delay)), ..Self::new(ClientFaultAction::Delay) }
    }

    /// Reports a throttle time, and mutes the connection for that long.
    pub fn throttle(time: Duration) -> Self {
        Self { delay_ms: Some(millis(time)), ..Self::new(ClientFaultAction::Throttle) }
    }

    /// Closes the connection without applying the request.
    pub fn disconnect() -> Self {
        Self::new(ClientFaultAction::Disconnect)
    }

    /// Neither applies the request nor responds. Removing the fault closes the connection.
    pub fn black_hole() -> Self {
        Self::new(ClientFaultAction::BlackHole)
    }

    /// Serves the metadata from when the fault is injected.
    pub fn stale_metadata() -> Self {
        Self::new(ClientFaultAction::StaleMetadata)
    }

    /// Holds the request, or with [`ClientFault::after`] its response, until the fault is removed.
    pub fn pause() -> Self {
        Self::new(ClientFaultAction::Pause)
    }

    /// Resets the open and new connections of clients.
    pub fn unreachable() -> Self {
        Self::new(ClientFaultAction::Unreachable)
    }

    /// Advertises and serves `api` only up to `version`, as an older broker does.
    pub fn max_version(api: impl ToString, version: i16) -> Self {
        Self { version: Some(version), ..Self::new(ClientFaultAction::MaxVersion).api(api) }
    }

    /// Names the fault, so that later actions can refer to it.
    #[must_use]
    pub fn named(self, name: impl Into<String>) -> Self {
        Self { name: Some(name.into()), ..self }
    }

    /// Matches one API, given by name or as an `ApiKey`.
    #[must_use]
    pub fn api(self, api: impl ToString) -> Self {
        Self { api: Some(api.to_string()), ..self }
    }

    /// Matches requests that name this topic.
    #[must_use]
    pub fn topic(self, topic: impl Into<String>) -> Self {
        Self { topic: Some(topic.into()), ..self }
    }

    /// Matches requests that name this partition.
    #[must_use]
    pub fn partition(self, partition: i32) -> Self {
        Self { partition: Some(partition), ..self }
    }

    /// Matches the client with this `client.id`.
    #[must_use]
    pub fn client_id(self, client_id: impl Into<String>) -> Self {
        Self { client_id: Some(client_id.into()), ..self }
    }

    /// Matches requests that name this group.
    #[must_use]
    pub fn group(self, group: impl Into<String>) -> Self {
        Self { group: Some(group.into()), ..self }
    }

    /// Matches requests that name this `transactional.id`.
    #[must_use]
    pub fn transaction(self, id: impl Into<String>) -> Self {
        Self { transaction: Some(id.into()), ..self }
    }

    /// Matches fetches that return records.
    #[must_use]
    pub fn with_records(self) -> Self {
        Self { with_records: true, ..self }
    }

    /// Matches share requests that acknowledge records.
    #[must_use]
    pub fn with_acknowledgements(self) -> Self {
        Self { with_acknowledgements: true, ..self }
    }

    /// Matches requests to this broker.
    #[must_use]
    pub fn node(self, node: impl Into<Target>) -> Self {
        Self { node: Some(node.into()), ..self }
    }

    /// Lets the request take effect before the error, delay or pause.
    #[must_use]
    pub fn after(self) -> Self {
        Self { when: Some(When::After), ..self }
    }

    /// Stops after this many hits.
    #[must_use]
    pub fn count(self, count: u64) -> Self {
        Self { count: Some(count), ..self }
    }

    /// Lets this many matching requests through first.
    #[must_use]
    pub fn skip(self, skip: u64) -> Self {
        Self { skip, ..self }
    }

    /// Hits each matching request with this probability. Equal seeds hit the same matches.
    #[must_use]
    pub fn probability(self, probability: f64, seed: u64) -> Self {
        Self { probability: Some(probability), seed, ..self }
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
