//! The request log (`highwater.request.log.enable`): one JSON line per completed request. Field
//! names follow Kafka's `kafka.request.logger` where it has an equivalent. Times are in
//! milliseconds.

mod describe;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use protocol::messages::RequestBody;
use serde_json::{Value, json};

use crate::network::{CompletedRequest, RequestContext};

/// The request half of a log entry, kept until the request completes.
#[derive(Debug)]
pub struct PendingEntry {
    /// When the request had been decoded. The entry subtracts the queue time.
    time_ms: u64,
    header: Value,
    connection: String,
    listener: Arc<str>,
    request_bytes: usize,
    request: Value,
}

impl PendingEntry {
    /// Captures the request before the handler consumes it.
    pub fn new(context: &RequestContext, body: &RequestBody) -> Self {
        let connection = &context.connection;
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self {
            time_ms: since_epoch.as_millis() as u64,
            header: json!({
                "requestApiKey": context.api_key.to_i16(),
                "requestApiVersion": context.api_version,
                "correlationId": context.correlation_id,
                "clientId": context.client_id,
                "requestApiKeyName": context.api_key.kafka_name(),
            }),
            connection: format!("{}-{}-{}", connection.local, connection.peer, connection.id),
            listener: connection.listener.clone(),
            request_bytes: context.size_bytes,
            request: describe::request(body, context.api_version),
        }
    }

    /// Formats the entry for the completed request.
    pub fn line(&self, ended: &CompletedRequest<'_>) -> String {
        let times = &ended.times;
        let millis = |time: Duration| time.as_micros() as f64 / 1000.0;
        let line = json!({
            "timeMs": self.time_ms.saturating_sub(times.queue.as_millis() as u64),
            "requestHeader": self.header,
            "request": self.request,
            "response": ended.response.map_or(Value::Null, describe::response),
            "connection": self.connection,
            "listener": &*self.listener,
            "totalTimeMs": millis(times.total()),
            "requestQueueTimeMs": millis(times.queue),
            "localTimeMs": millis(times.local),
            "remoteTimeMs": millis(times.remote),
            "throttleTimeMs": ended.throttle().as_millis() as u64,
            "responseQueueTimeMs": millis(times.response_queue),
            "sendTimeMs": millis(times.send),
            "requestBytes": self.request_bytes,
            "responseBytes": ended.response_bytes,
        });
        line.to_string()
    }
}

#[cfg(test)]
mod tests;
