//! One node of a provider. It shows a part of what anvil knows.

use std::ops::RangeInclusive;

use serde_json::{Value, json};

use crate::Fault;
use crate::anvil::quantity;
use crate::rpc_proxy::post;

/// Number of blocks that a pruned node keeps.
const KEPT_BLOCKS: u64 = 4;

/// The real node behind the model.
#[derive(Clone)]
pub(super) struct Upstream {
    addr: String,
}

impl Upstream {
    pub(super) fn new(url: &str) -> Self {
        let addr = url.trim_start_matches("http://").to_owned();
        Self { addr }
    }

    /// Returns the whole reply, or `null` if the node has ended.
    fn reply(&self, method: &str, params: &Value) -> Value {
        let request = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
        let reply = post(&self.addr, &request).unwrap_or_default();
        serde_json::from_slice(&reply).unwrap_or_default()
    }

    /// Returns the result, or `null` after an error.
    pub(super) fn result(&self, method: &str, params: &Value) -> Value {
        self.reply(method, params)["result"].take()
    }

    /// Returns the number of the block with this tag.
    pub(super) fn number(&self, tag: &str) -> Option<u64> {
        number(&self.result("eth_getBlockByNumber", &json!([tag, false]))["number"])
    }
}

#[derive(Clone, Copy)]
pub(super) struct Backend<'a> {
    pub node: &'a Upstream,
    pub head: u64,
    pub finalized: u64,
    /// True if the node lacks the newest blocks, and the transactions that wait for a block.
    pub is_behind: bool,
    /// The first block whose state, transactions, logs and receipts the node has.
    pub oldest: u64,
}

impl Backend<'_> {
    pub(super) fn behind(self, blocks: u64) -> Self {
        Self {
            head: self.head - blocks,
            finalized: self.finalized - blocks,
            is_behind: true,
            ..self
        }
    }

    pub(super) fn pruned(self) -> Self {
        let oldest = self.head - KEPT_BLOCKS;
        Self { oldest, ..self }
    }

    pub(super) fn answer(&self, request: &Value) -> Fault {
        let method = request["method"].as_str().unwrap_or_default();
        let params = &request["params"];

        match method {
            "eth_blockNumber" => Fault::Result(hex(self.head)),
            "eth_getBlockByNumber" => {
                let mut block = self.block(method, params, 0);
                if number(&block["number"]).is_some_and(|number| !self.has(number)) {
                    block["transactions"] = json!([]);
                }
                Fault::Result(block)
            }
            "eth_getBlockReceipts" => Fault::Result(self.block(method, params, self.oldest)),
            "eth_getLogs" => Fault::Result(self.logs(request).into()),
            "eth_getTransactionReceipt" | "eth_getTransactionByHash" => {
                let found = self.node.result(method, params);
                let block = number(&found["blockNumber"]);
                let is_known = block.map_or(!self.is_behind, |block| self.has(block));
                Fault::Result(if is_known { found } else { Value::Null })
            }
            "eth_call"
            | "eth_estimateGas"
            | "eth_getBalance"
            | "eth_getCode"
            | "eth_getTransactionCount" => self.state(method, params, 1),
            "eth_getStorageAt" => self.state(method, params, 2),
            _ => Fault::Reply(self.node.reply(method, params)),
        }
    }

    /// Answers as a node whose chain ends with the replaced blocks that have these `receipts`.
    pub(super) fn answer_from_branch(&self, request: &Value, receipts: &[Value]) -> Fault {
        let is_asked = |receipt: &&Value| receipt["transactionHash"] == request["params"][0];
        if request["method"] == "eth_getTransactionReceipt"
            && let Some(receipt) = receipts.iter().find(is_asked)
        {
            return Fault::Result(receipt.clone());
        }

        let fork = receipts.first().and_then(|it| number(&it["blockNumber"]));
        let Some((fork, blocks)) = fork.zip(blocks_of_query(request)) else {
            return self.answer(request);
        };

        let replaced = receipts.iter().filter_map(|it| it["logs"].as_array());
        let replaced = replaced.flatten().filter(|log| {
            log["address"] == request["params"][0]["address"]
                && number(&log["blockNumber"]).is_some_and(|block| blocks.contains(&block))
        });

        let mut logs = Self {
            head: fork - 1,
            ..*self
        }
        .logs(request);
        logs.extend(replaced.cloned());
        Fault::Result(logs.into())
    }

    fn has(&self, block: u64) -> bool {
        (self.oldest..=self.head).contains(&block)
    }

    /// Returns the number of a block that a request names, unless this node lacks the block.
    fn resolve(&self, block: &Value) -> Option<u64> {
        let found = match block.as_str() {
            _ if block.is_null() => self.head,
            Some("latest" | "pending") => self.head,
            Some("finalized") => self.finalized,
            Some(_) => number(block)?,
            None => {
                let params = json!([block["blockHash"], false]);
                number(&self.node.result("eth_getBlockByHash", &params)["number"])?
            }
        };
        (found <= self.head).then_some(found)
    }

    fn block(&self, method: &str, params: &Value, oldest: u64) -> Value {
        let Some(block) = self.resolve(&params[0]).filter(|block| *block >= oldest) else {
            return Value::Null;
        };

        let mut params = params.clone();
        params[0] = hex(block);
        self.node.result(method, &params)
    }

    /// Answers a question about the state. `place` is the index of the block among its parameters.
    fn state(&self, method: &str, params: &Value, place: usize) -> Fault {
        let Some(block) = self.resolve(&params[place]) else {
            return Fault::Error("header not found".into());
        };
        if !self.has(block) {
            return Fault::Error("historical state is not available".into());
        }

        let mut params = params.as_array().cloned().unwrap_or_default();
        if self.is_behind {
            params.truncate(place);
            params.push(hex(block));
        }
        Fault::Reply(self.node.reply(method, &params.into()))
    }

    fn logs(&self, request: &Value) -> Vec<Value> {
        let all = self.node.result("eth_getLogs", &request["params"]);
        let mut logs = all.as_array().cloned().unwrap_or_default();
        logs.retain(|log| number(&log["blockNumber"]).is_some_and(|block| self.has(block)));
        logs
    }
}

/// Returns the blocks of a query for logs, or `None` for another request.
pub(super) fn blocks_of_query(request: &Value) -> Option<RangeInclusive<u64>> {
    let filter = &request["params"][0];
    Some(number(&filter["fromBlock"])?..=number(&filter["toBlock"])?)
}

pub(super) fn number(value: &Value) -> Option<u64> {
    value.is_string().then(|| quantity(value) as u64)
}

pub(super) fn hex(number: u64) -> Value {
    format!("{number:#x}").into()
}
