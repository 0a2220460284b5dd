// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {Address} from "@openzeppelin/contracts/utils/Address.sol";

import {IVerifier, requireVerifier} from "./IVerifier.sol";

/// @title Advances a rollup by several batches with one aggregate proof
/// @dev `Rollup.sol` has this contract as its operator and as its verifier. It computes the public inputs of each batch from its root and
///      the batch's data, as always. `verify` then only compares them with those that the aggregate proof covers.
contract Aggregator is IVerifier {
    /// Only the operator can submit a batch.
    error NotOperator();
    /// The aggregate proof does not cover this batch at the rollup's current root.
    error BatchNotProved();

    /// Number of public inputs of one batch.
    uint256 public constant publicInputCount = 3;

    IVerifier public immutable aggregateVerifier;
    address public immutable operator;

    /// The hash of the proved public inputs of the batch that `settle` is submitting; otherwise 0.
    bytes32 private transient proved;

    /// @param batches Number of proofs in an aggregate.
    constructor(IVerifier aggregateVerifier_, address operator_, uint256 batches) {
        requireVerifier(aggregateVerifier_, batches * publicInputCount);
        aggregateVerifier = aggregateVerifier_;
        operator = operator_;
    }

    /// Verifies an aggregate proof, and submits its batches: all of `calls`, or none.
    /// @param publicInputs The public inputs of all proofs in the aggregate, one proof after the other.
    /// @param calls A call of `Rollup.submit` with an empty proof for each batch. Further proofs only fill the aggregate.
    function settle(address rollup, bytes calldata proof, uint256[] calldata publicInputs, bytes[] calldata calls) external {
        if (msg.sender != operator) revert NotOperator();
        if (calls.length * publicInputCount > publicInputs.length) revert BatchNotProved();
        aggregateVerifier.verify(proof, publicInputs);
        for (uint256 i = 0; i < calls.length; ++i) {
            proved = keccak256(abi.encodePacked(publicInputs[i * publicInputCount:(i + 1) * publicInputCount]));
            Address.functionCall(rollup, calls[i]);
        }
        delete proved;
    }

    /// @inheritdoc IVerifier
    function verify(bytes calldata, uint256[] calldata publicInputs) external view {
        if (keccak256(abi.encodePacked(publicInputs)) != proved) revert BatchNotProved();
    }
}
