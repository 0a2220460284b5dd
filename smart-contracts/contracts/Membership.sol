// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {GROUP_ORDER, IVerifier, requireVerifier} from "./IVerifier.sol";
import {Roots} from "./Roots.sol";

/// @title Signals of members of a list, each member once per topic, without showing who
/// @dev Public inputs of the statement: root, nullifier, scope, signal. The scope is computed from chain, contract and topic, so that a nullifier
///      says nothing anywhere else. The sender is not bound: whoever relays a proof changes nothing about what it says.
contract Membership is Roots {
    /// This member has already sent a message on this subject.
    error AlreadySignalled();

    event Signalled(bytes32 indexed topic, uint256 nullifier, bytes message);

    IVerifier public immutable verifier;

    mapping(uint256 scope => mapping(uint256 nullifier => bool)) public isUsed;

    constructor(IVerifier verifier_, address administrator_, uint256 root_) Roots(administrator_, root_, 10 minutes) {
        requireVerifier(verifier_, 4);
        verifier = verifier_;
    }

    function signal(bytes calldata proof, uint256 provedRoot, uint256 nullifier, bytes32 topic, bytes calldata message) external {
        requireValid(provedRoot);
        uint256 scope = scopeOf(topic);
        if (isUsed[scope][nullifier]) revert AlreadySignalled();
        isUsed[scope][nullifier] = true;
        emit Signalled(topic, nullifier, message);
        recordEvent(bytes.concat(topic, abi.encode(nullifier, message)));
        // Refuses a nullifier that is not below r: it would be another key of the same member.
        uint256[] memory inputs = new uint256[](4);
        inputs[0] = provedRoot;
        inputs[1] = nullifier;
        inputs[2] = scope;
        inputs[3] = signalOf(message);
        verifier.verify(proof, inputs);
    }

    /// The third public input.
    function scopeOf(bytes32 topic) public view returns (uint256) {
        return uint256(keccak256(abi.encode(block.chainid, address(this), topic))) % GROUP_ORDER;
    }

    /// The fourth public input.
    function signalOf(bytes calldata message) public pure returns (uint256) {
        return uint256(keccak256(message)) % GROUP_ORDER;
    }
}
