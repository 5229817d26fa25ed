//! Rejects the share group APIs while `share.version` is 0. As in Kafka, this precedes
//! authorization, and the share coordinator's own APIs are served at every level.

use std::sync::Arc;

use protocol::{ApiKey, ErrorCode, RequestBody};

use super::authorization;
use super::entries::{self, Selection};
use crate::core::reply::{Outcome, Responder};
use crate::core::share_settings::share_groups_enabled;
use crate::core::{Broker, CallContext};

/// Passes a request on to authorization, unless its API is disabled.
pub(super) fn dispatch(
    core: &Arc<Broker>,
    context: CallContext,
    mut request: RequestBody,
    reply: Responder,
) {
    use ApiKey::*;
    let api = request.api_key();
    let has_message = matches!(api, AlterShareGroupOffsets | DeleteShareGroupOffsets);
    let is_gated = has_message
        || matches!(
            api,
            ShareGroupHeartbeat
                | ShareGroupDescribe
                | ShareFetch
                | ShareAcknowledge
                | DescribeShareGroupOffsets
        );
    if !is_gated || share_groups_enabled(&core.metadata().image) {
        return authorization::dispatch(core, context, request, reply);
    }
    let mut all = Selection::new(core, &context, ErrorCode::UnsupportedVersion, Box::new(|_| true));
    all.message =
        has_message.then_some("share groups are disabled; upgrade the feature share.version to 1");
    reply(entries::fail(&mut request, &mut all).map_or(Outcome::Close, Outcome::Response));
}
