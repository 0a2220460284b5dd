// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {GROUP_ORDER, IVerifier, requireVerifier} from "./IVerifier.sol";

/// @title Signals of members of a list, each member once per topic, without showing who
/// @dev Public inputs of the statement: root, nullifier, scope, signal. The scope is computed from chain, contract and topic, so that a nullifier
///      says nothing anywhere else. The sender is not bound: whoever relays a proof changes nothing about what it says.
contract Membership {
    /// Only the administrator can change the list.
    error NotAdministrator();
    /// The number is not a valid field element.
    error NotInField();
    /// This member has already sent a message on this subject.
    error AlreadySignalled();

    event RootChanged(uint256 root);
    event Signalled(bytes32 indexed topic, uint256 nullifier, bytes message);

    IVerifier public immutable verifier;
    /// Decides who is on the list.
    address public immutable administrator;
    /// The list as it is. Proofs against earlier ones are refused: someone may have been taken off.
    uint256 public root;

    mapping(uint256 scope => mapping(uint256 nullifier => bool)) public isUsed;

    constructor(IVerifier verifier_, address administrator_, uint256 root_) {
        requireVerifier(verifier_, 4);
        verifier = verifier_;
        administrator = administrator_;
        change(root_);
    }

    function setRoot(uint256 root_) external {
        if (msg.sender != administrator) revert NotAdministrator();
        change(root_);
    }

    function signal(bytes calldata proof, uint256 nullifier, bytes32 topic, bytes calldata message) external {
        uint256 scope = scopeOf(topic);
        if (isUsed[scope][nullifier]) revert AlreadySignalled();
        isUsed[scope][nullifier] = true;
        emit Signalled(topic, nullifier, message);
        // Refuses a nullifier that is not below r: it would be another key of the same member.
        uint256[] memory inputs = new uint256[](4);
        inputs[0] = root;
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

    function change(uint256 root_) private {
        if (root_ >= GROUP_ORDER) revert NotInField();
        root = root_;
        emit RootChanged(root_);
    }
}
