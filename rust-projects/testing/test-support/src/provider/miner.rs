//! The chain behind a provider: its blocks, fee spikes and reorganisations.

use std::time::{Duration, Instant};

use fastrand::Rng;
use serde_json::{Value, json};

use super::backend::{Upstream, hex, number};
use super::{FINAL_AFTER, MAX_LAG};

const BLOCK_TIME: Duration = Duration::from_millis(400);
/// The base fee in wei during a spike. Afterwards, it falls by an eighth with each empty block.
const SPIKE: u64 = 30_000_000_000;

/// A transaction that has taken effect in a block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mined {
    /// Its hash. Like the other texts, it has lowercase digits after `0x`.
    pub hash: String,
    /// The account that has sent it.
    pub sender: String,
    /// The call, or only `0x` for the creation of a contract.
    pub input: String,
    /// The number of its block.
    pub block: u64,
    /// False after a reorganisation has replaced its block.
    pub is_canonical: bool,
}

pub(super) struct Miner {
    node: Upstream,
    random: Rng,
    mined_at: Instant,
    /// The last block of the current fee spike.
    spike_until: u64,
    pub head: u64,
    pub mined: Vec<Mined>,
    /// The receipts of the last reorganisation's old blocks, until their numbers are final.
    pub replaced_receipts: Vec<Value>,
}

impl Miner {
    pub(super) fn new(node: Upstream, random: Rng) -> Self {
        let head = FINAL_AFTER + MAX_LAG;
        node.result("anvil_mine", &json!([head]));

        Self {
            node,
            random,
            mined_at: Instant::now(),
            spike_until: 0,
            head,
            mined: Vec::new(),
            replaced_receipts: Vec::new(),
        }
    }

    /// Mines a block if its time has come, and returns whether it has.
    pub(super) fn mine_if_due(&mut self) -> bool {
        let is_due = self.mined_at.elapsed() >= BLOCK_TIME;
        if is_due {
            self.mine();
        }
        is_due
    }

    pub(super) fn mine(&mut self) {
        if self.head < self.spike_until {
            self.set_base_fee(SPIKE);
        }
        self.node.result("evm_mine", &json!([]));
        self.head += 1;
        self.mined_at = Instant::now();

        for receipt in self.receipts(self.head) {
            self.mined.extend(self.effect(&receipt));
        }

        let finalized = self.head - FINAL_AFTER;
        self.replaced_receipts
            .retain(|receipt| number(&receipt["blockNumber"]) > Some(finalized));
    }

    /// Ends a fee spike, and mines until the waiting transactions are final.
    pub(super) fn finalise(&mut self) {
        self.spike_until = 0;
        self.set_base_fee(1);
        for _ in 0..=FINAL_AFTER {
            self.mine();
        }
    }

    /// Raises the base fee for up to 30 blocks.
    pub(super) fn begin_spike(&mut self) {
        self.spike_until = self.head + self.random.u64(1..=30);
    }

    /// Sometimes replaces the newest blocks, mostly if they have a transaction.
    pub(super) fn disturb(&mut self) {
        let depth = self.random.u64(1..=MAX_LAG);
        let last = self.mined.last().filter(|it| it.is_canonical);
        let has_transaction = last.is_some_and(|it| it.block + depth > self.head);

        let percent = if has_transaction { 20 } else { 4 };
        if self.random.u8(..100) < percent {
            self.reorganise(depth);
        }
    }

    /// Replaces blocks by empty ones. Two thirds of their transactions wait for a block again, and
    /// the others are lost.
    fn reorganise(&mut self, depth: u64) {
        let first = self.head + 1 - depth;
        let receipts = Vec::from_iter((first..=self.head).flat_map(|block| self.receipts(block)));
        let mut signed = Vec::from_iter(receipts.iter().map(|receipt| {
            let hash = json!([receipt["transactionHash"]]);
            self.node.result("eth_getRawTransactionByHash", &hash)
        }));

        self.node.result("anvil_reorg", &json!([depth, []]));
        for mined in &mut self.mined {
            mined.is_canonical &= mined.block < first;
        }
        self.replaced_receipts = receipts;

        self.random.shuffle(&mut signed);
        for transaction in signed {
            if self.random.u8(..3) != 0 {
                self.node
                    .result("eth_sendRawTransaction", &json!([transaction]));
            }
        }
    }

    fn set_base_fee(&self, wei: u64) {
        self.node
            .result("anvil_setNextBlockBaseFeePerGas", &json!([hex(wei)]));
    }

    fn receipts(&self, block: u64) -> Vec<Value> {
        let all = self
            .node
            .result("eth_getBlockReceipts", &json!([hex(block)]));
        all.as_array().cloned().unwrap_or_default()
    }

    /// Describes the transaction of a receipt, unless it has failed or has run no code.
    fn effect(&self, receipt: &Value) -> Option<Mined> {
        let text = |value: &Value| value.as_str().map(str::to_lowercase);
        let hash = &receipt["transactionHash"];

        let mut input = "0x".to_owned();
        if receipt["to"].is_string() {
            let before = json!([receipt["to"], hex(self.head - 1)]);
            if receipt["logs"] == json!([]) && self.node.result("eth_getCode", &before) == "0x" {
                return None;
            }
            input = text(&self.node.result("eth_getTransactionByHash", &json!([hash]))["input"])?;
        }

        (receipt["status"] == "0x1").then_some(Mined {
            hash: text(hash)?,
            sender: text(&receipt["from"])?,
            input,
            block: self.head,
            is_canonical: true,
        })
    }
}
