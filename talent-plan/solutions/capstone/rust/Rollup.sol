// SPDX-License-Identifier: MIT
pragma solidity ^0.8.25;

import {IVerifier} from "./Verifier.sol";

/// Stores the root of all accounts, and changes it only for transfers with a proof.
contract Rollup {
    /// The public inputs of one transfer, in the order of the circuit.
    struct Transfer {
        uint256 oldRoot;
        uint256 newRoot;
        uint256 sender;
        uint256 receiver;
        uint256 amount;
    }

    uint256 constant INPUTS_PER_TRANSFER = 5;

    IVerifier public immutable verifier;
    /// The root after the last settled transfer.
    uint256 public root;

    /// With the first accounts and these events, users can compute all later accounts.
    event Transferred(uint256 sender, uint256 receiver, uint256 amount);

    constructor(IVerifier aggregateVerifier, uint256 firstRoot) {
        verifier = aggregateVerifier;
        root = firstRoot;
    }

    /// Settles both transfers with one aggregate, or reverts. Any account may call it.
    function settle(Transfer[2] calldata batch, bytes calldata proof) external {
        verifier.verify(proof, publicInputs(batch));

        // The aggregate shows that each transfer is valid, but not that one follows the other.
        for (uint256 i = 0; i < batch.length; i++) {
            Transfer calldata transfer = batch[i];
            require(transfer.oldRoot == root, "a transfer does not begin at the current root");

            root = transfer.newRoot;
            emit Transferred(transfer.sender, transfer.receiver, transfer.amount);
        }
    }

    /// Returns the public inputs of the aggregate.
    function publicInputs(Transfer[2] calldata batch) private pure returns (uint256[] memory) {
        uint256[] memory inputs = new uint256[](batch.length * INPUTS_PER_TRANSFER);
        for (uint256 i = 0; i < batch.length; i++) {
            uint256 start = i * INPUTS_PER_TRANSFER;
            inputs[start] = batch[i].oldRoot;
            inputs[start + 1] = batch[i].newRoot;
            inputs[start + 2] = batch[i].sender;
            inputs[start + 3] = batch[i].receiver;
            inputs[start + 4] = batch[i].amount;
        }
        return inputs;
    }
}
