// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {GROUP_ORDER} from "../../contracts/IVerifier.sol";
import {Poseidon3} from "../../contracts/generated/Poseidon3.sol";
import {Poseidon4} from "../../contracts/generated/Poseidon4.sol";
import {PEOPLE, hashToField} from "./Support.sol";

/// @title The accounts of a rollup as its operator stores them, and their Merkle tree
/// @dev Account n has the key (n, n) and the nonce 0. Account 0 stands for the ether outside.
abstract contract RollupModel {
    /// The layout of an operation, as in Rollup.sol.
    uint256 internal constant FROM = 128;
    uint256 internal constant TO = 144;
    uint256 internal constant QUEUED = 1 << 160;

    uint128[PEOPLE + 1] internal balances = [type(uint128).max];
    uint256[PEOPLE + 1] internal owed;

    function applyOperation(uint256 operation) internal {
        (uint16 from, uint16 to, uint128 amount) = (uint16(operation >> FROM), uint16(operation >> TO), uint128(operation));
        balances[from] -= amount;
        balances[to] += amount;
        if (to == 0) owed[from] += amount;
    }

    /// Returns the root of the tree, and the siblings on the path of `account`.
    function merklePath(uint256 account) internal view returns (uint256 root, uint256[3][8] memory siblings) {
        uint256[8] memory nodes;
        uint256 constants = Poseidon3.constants();
        for (uint256 i = 0; i <= PEOPLE; ++i) nodes[i] = Poseidon3.hash(constants, i, i, balances[i]);
        constants = Poseidon4.constants();
        for (uint256 level = 0; level < 8; ++level) {
            for (uint256 i = 0; i < 3; ++i) siblings[level][i] = nodes[account / 4 * 4 + (i < account % 4 ? i : i + 1)];
            account /= 4;
            // Only the lowest level has a second parent. The contract does not care which value an unused node has.
            nodes[0] = Poseidon4.hash(constants, nodes[0], nodes[1], nodes[2], nodes[3]);
            nodes[1] = level == 0 ? Poseidon4.hash(constants, nodes[4], nodes[5], nodes[6], nodes[7]) : 0;
            (nodes[2], nodes[3]) = (0, 0);
        }
        root = nodes[0];
    }

    /// Returns the proof that `MockVerifier` accepts from `Payload.verify` for these words and the commitment 0.
    function prove(uint256[] memory words) internal pure returns (bytes memory) {
        uint256 challenge = hashToField(abi.encodePacked(uint256(0), words));
        uint256 evaluation = 1;
        for (uint256 i = 0; i < words.length; ++i) {
            evaluation = addmod(mulmod(evaluation, challenge, GROUP_ORDER), words[i], GROUP_ORDER);
        }
        return abi.encode(0, challenge, evaluation);
    }
}
