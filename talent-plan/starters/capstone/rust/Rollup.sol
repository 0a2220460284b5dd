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
        // Your code goes here.
    }
}
