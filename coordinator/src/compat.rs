//! Released paths, kept as aliases of the current API.

use protocol::ErrorCode;

use crate::Token;
use crate::transactions::{TxnRequest, TxnResponse, TxnWrite};

pub(crate) mod root {
    pub use crate::shard::{Response as Answer, reject_request as refuse_request};
}

pub(crate) mod transactions {
    pub use crate::transactions::{PendingProducerId as WantsId, TxnResponse as TxnAnswer};
}

impl TxnResponse {
    #[doc(hidden)]
    pub fn refuse(request: &TxnRequest, error: ErrorCode) -> TxnResponse {
        TxnResponse::reject(request, error)
    }
}

impl TxnWrite {
    #[doc(hidden)]
    pub fn give_up_answers(&mut self, error: ErrorCode) -> Vec<(Token, TxnResponse)> {
        self.fail_responses(error)
    }
}
