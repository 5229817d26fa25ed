//! Released names of renamed methods, kept for source compatibility.

use std::time::Duration;

use anyhow::Result;
use protocol::{ErrorCode, Request};

impl crate::group::GroupClient {
    #[doc(hidden)]
    pub fn ask<R: Request>(&mut self, version: i16, request: R) -> Result<R::Response> {
        self.call(version, request)
    }

    #[doc(hidden)]
    pub fn insist<R: Request + Clone>(
        &mut self,
        version: i16,
        request: &R,
        timeout: Duration,
        error_of: impl Fn(&R::Response) -> i16,
    ) -> Result<(ErrorCode, R::Response)> {
        self.call_with_retry(version, request, timeout, error_of)
    }

    #[doc(hidden)]
    pub fn forget(&mut self) {
        self.disconnect()
    }
}
