//! Keeps a journal from being replayed on another chain with the same id.
//!
//! A transaction that was rehearsed on a fork is valid on the original chain, where its absence
//! looks like a reorganisation. Not every fork identifies itself, and the blocks cannot tell the
//! two cases apart. So only the endpoint that first received a transaction gets it again unasked.

use alloy_primitives::B256;
use serde::{Deserialize, Serialize};

use super::rpc::Rpc;
use super::types::BlockId;
use crate::Result;

/// The place to which the user has sent a transaction.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Origin {
    /// Hash of the RPC URL.
    endpoint: B256,
    /// A final block at that time, in case the URL later leads to an unrelated chain.
    finalized: BlockId,
}

impl Origin {
    pub(super) fn new(rpc: &Rpc, finalized: BlockId) -> Self {
        Self {
            endpoint: rpc.endpoint_digest(),
            finalized,
        }
    }

    pub(super) fn matches(self, rpc: &Rpc) -> Result<bool> {
        if self.endpoint != rpc.endpoint_digest() {
            return Ok(false);
        }
        rpc.until_known(|| rpc.is_canonical(self.finalized))
    }
}
