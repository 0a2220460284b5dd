//! Tests of the light client on an Ethereum node.

use crate::shell::run_on_node;
use crate::walkthroughs::build_store;

/// Adds a node. Two people then send its handover at the same time. After that, the contract
/// refuses the old committee's proof.
const HANDOVER: &str = "
    export ZK_PROVE_NODE=127.0.0.1:6421 token='--token-file kvs-dev/node-1/TOKEN'
    stored=$(cast logs --from-block 0 'Stored(bytes32,uint64,bool,bytes)' | awk '/transactionHash/ { print $2 }')
    # Hardhat rejects the request of `cast call`, which has both `input` and `data`.
    call=$(printf '{\"to\":\"%s\",\"data\":\"%s\"}' $(cast tx $stored to) $(cast tx $stored input))
    replay() { cast rpc eth_call $call latest; }
    refused $(cast sig 'NotNewer()') replay
    kvs-node run --id 4 --data-dir node-4 --addr 127.0.0.1:6424 --peer-addr 127.0.0.1:6434 --cluster dev --join 127.0.0.1:6431 $token &
    until kvs-admin cluster promote 4 --addr 127.0.0.1:6431 $token; do kill -0 $!; sleep 0.1; done
    zk-prove light-client follow --dir olga --account olga &
    zk-prove light-client follow --dir ann --account ann | grep 'trusts committee 2'
    wait $!
    refused $(cast sig 'ProofRejected()') replay
    zk-prove light-client import orders/17 --dir ann --account ann | grep 'the value \"paid\"'
    zk-prove light-client deploy --dir olga --account olga --broadcast | grep 'already deployed'";

#[test]
#[ignore = "needs anvil"]
fn walkthrough_on_a_node_works() {
    build_store();
    run_on_node("zk-projects/light-client/README.md", HANDOVER);
}
