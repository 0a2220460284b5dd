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
    uint256 private nextIndex;
    /// For each level, the value of a node that has no deposit below it. Level 0 has the leaves.
    mapping(uint256 level => uint256) private emptyNode;
    /// For each level, the left child that was computed last.
    mapping(uint256 level => uint256) private lastLeft;

    mapping(uint256 commitment => bool) private isDeposited;
    mapping(uint256 root => bool) private isKnownRoot;
    mapping(uint256 nullifierHash => bool) private isSpent;

    constructor(IVerifier verifier_, uint256 amount_, uint256 depth_) {
        verifier = verifier_;
        amount = amount_;
        depth = depth_;

        for (uint256 level = 1; level < depth; level++) {
            emptyNode[level] = poseidon(emptyNode[level - 1], emptyNode[level - 1]);
        }
    }

    /// Takes one deposit, and makes `commitment` the next leaf of the tree.
    function deposit(uint256 commitment) external payable {
        require(msg.value == amount, "wrong amount");
        require(commitment < R, "the commitment is not below R");
        require(!isDeposited[commitment], "repeated commitment");
        require(nextIndex < 2 ** depth, "the tree is full");

        isDeposited[commitment] = true;
        currentRoot = insert(commitment, nextIndex);
        isKnownRoot[currentRoot] = true;

        emit Deposit(commitment, nextIndex);
        nextIndex++;
    }

    /// Pays one deposit: `fee` to the relayer, and the rest to the recipient.
    function withdraw(
        Proof calldata proof,
        uint256 root,
        uint256 nullifierHash,
        address recipient,
        address relayer,
        uint256 fee
    ) external {
        require(isKnownRoot[root], "unknown root");
        require(nullifierHash < R, "the nullifier hash is not below R");
        require(!isSpent[nullifierHash], "the note is spent");
        require(fee <= amount, "the fee is too high");

        uint256[3] memory inputs = [root, nullifierHash, context(recipient, relayer, fee)];
        require(verifier.verifyProof(proof.a, proof.b, proof.c, inputs), "invalid proof");

        // A payment runs the receiver's code, which may call `withdraw` again. So this comes first.
        isSpent[nullifierHash] = true;

        pay(recipient, amount - fee);
        pay(relayer, fee);
    }

    /// Returns the public input that binds a proof to one payment of this mixer.
    function context(address recipient, address relayer, uint256 fee) public view returns (uint256) {
        bytes32 hash = keccak256(abi.encode(block.chainid, address(this), recipient, relayer, fee));
        return uint256(hash) % R;
    }

    /// Puts `leaf` at `index`, which is the first empty position. Returns the new root.
    function insert(uint256 leaf, uint256 index) private returns (uint256) {
        uint256 node = leaf;
        for (uint256 level = 0; level < depth; level++) {
            if (index % 2 == 0) {
                lastLeft[level] = node;
                node = poseidon(node, emptyNode[level]);
            } else {
                node = poseidon(lastLeft[level], node);
            }
            index /= 2;
        }
        return node;
    }

    /// Sends `value` wei, and reverts if the receiver refuses them.
    function pay(address receiver, uint256 value) private {
        (bool success,) = receiver.call{value: value}("");
        require(success, "the payment failed");
    }
}
