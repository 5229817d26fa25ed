//! Serves `kafka-acls --authorizer-properties` on the stand-in's client port.
//!
//! That form wrote to ZooKeeper, so no ACL applies to it. This grants nothing new, because the same
//! port already passes anyone on to the controller.

use std::time::Duration;

use anyhow::{Result, bail};
use broker::internal::describe_acls;
use controller::client::ControllerClient;
use controller::error_responses;
use controller::rpc::ControllerHandle;
use protocol::frame::{RequestStart, check_frame_size, encode_response};
use protocol::{ErrorCode, RequestBody};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const MAX_REQUEST_BYTES: usize = 4 << 20;
/// Limits the memory of a decoded request.
const BUDGET_BYTES: usize = 8 * MAX_REQUEST_BYTES;
/// How long a change waits for a leader. The tool then retries.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);

/// Reads one request and responds to it. As on a broker, a list comes from the `local` metadata.
pub(super) async fn serve(
    stream: &mut TcpStream,
    local: &ControllerHandle,
    quorum: &ControllerClient,
) -> Result<()> {
    let size = check_frame_size(stream.read_i32().await?.to_be_bytes(), MAX_REQUEST_BYTES)?;
    let mut frame = vec![0; size];
    stream.read_exact(&mut frame).await?;
    let start = RequestStart::read(frame.into())?;
    let (key, version, id) = (start.api_key, start.api_version, start.header.correlation_id);
    let response = match start.read_body_within(BUDGET_BYTES)? {
        RequestBody::DescribeAcls(filter) => {
            describe_acls(local.image().await?.acls(), &filter).into()
        }
        change @ (RequestBody::CreateAcls(_) | RequestBody::DeleteAcls(_)) => {
            let result =
                quorum.call_as(&quorum.own_context(), version, &change, QUORUM_TIMEOUT).await;
            result.unwrap_or_else(|_| {
                error_responses::response(&change, version, ErrorCode::RequestTimedOut)
            })
        }
        _ => bail!("{key} is not an ACL request"),
    };
    let frame = protocol::join_parts(encode_response(id, key, version, &response)?)?;
    Ok(stream.write_all(&frame).await?)
}
