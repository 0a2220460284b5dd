// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.20;

import {IVerifier, Proof, R, poseidon} from "./supplied/Circuit.sol";

/// Takes equal deposits, and pays each of them once, without learning which one it pays.
contract Mixer {
    /// Wallets build their copy of the tree from these events.
    event Deposit(uint256 commitment, uint256 index);

    IVerifier private immutable verifier;
    /// The value of each deposit, in wei.
    uint256 private immutable amount;
    /// The tree has 2^depth leaves.
    uint256 private immutable depth;

    /// The root after the last deposit.
    uint256 public currentRoot;

    constructor(IVerifier verifier_, uint256 amount_, uint256 depth_) {
        verifier = verifier_;
        amount = amount_;
        depth = depth_;
    }

    /// Takes one deposit, and makes `commitment` the next leaf of the tree.
    function deposit(uint256 commitment) external payable {}

    /// Pays one deposit: `fee` to the relayer, and the rest to the recipient.
    function withdraw(
        Proof calldata proof,
        uint256 root,
        uint256 nullifierHash,
        address recipient,
        address relayer,
        uint256 fee
    ) external {}

    /// Returns the public input that binds a proof to one payment of this mixer.
    function context(address recipient, address relayer, uint256 fee) public view returns (uint256) {}
}
