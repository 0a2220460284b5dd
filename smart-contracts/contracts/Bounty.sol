// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {GROUP_ORDER, IVerifier, requireVerifier} from "./IVerifier.sol";

/// @title Rewards for secrets: a reward is paid for a proof that the prover knows the secret behind a hash
/// @dev Public inputs of the statement: hash, context. `zk-prove new` copies this contract into new projects.
contract Bounty {
    /// The hash is not a valid field element, or its reward was already claimed.
    error HashNotUsable();
    /// There is no reward for this hash, or it was already claimed.
    error NoReward();
    /// The recipient refused the payment.
    error PaymentFailed();

    event Offered(uint256 indexed hash, uint256 reward);
    event Claimed(uint256 indexed hash, address recipient);

    IVerifier public immutable verifier;
    /// The reward for each hash, in wei.
    mapping(uint256 hash => uint256) public rewards;
    mapping(uint256 hash => bool) public wasClaimed;

    constructor(IVerifier verifier_) {
        requireVerifier(verifier_, 2);
        verifier = verifier_;
    }

    /// Adds the value of the call to the reward for the secret behind `hash`. A hash is paid once: an old proof could claim a second reward.
    function offer(uint256 hash) external payable {
        if (hash >= GROUP_ORDER || wasClaimed[hash]) revert HashNotUsable();
        rewards[hash] += msg.value;
        emit Offered(hash, msg.value);
    }

    function claim(bytes calldata proof, uint256 hash, address recipient) external {
        uint256 reward = rewards[hash];
        if (reward == 0) revert NoReward();
        rewards[hash] = 0;
        wasClaimed[hash] = true;
        emit Claimed(hash, recipient);
        uint256[] memory inputs = new uint256[](2);
        inputs[0] = hash;
        // The contract computes the context itself, so a copied proof is not valid for another recipient, contract or chain.
        inputs[1] = uint256(keccak256(abi.encode(block.chainid, address(this), recipient))) % GROUP_ORDER;
        verifier.verify(proof, inputs);
        bool success;
        // The recipient's code gets 100,000 gas. Solidity's `call` would also copy the returned data, at the caller's cost.
        assembly ("memory-safe") {
            success := call(100000, recipient, reward, 0, 0, 0, 0)
        }
        if (!success) revert PaymentFailed();
    }
}
