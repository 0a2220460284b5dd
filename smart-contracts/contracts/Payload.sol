// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {GROUP_ORDER, IVerifier} from "./IVerifier.sol";

/// @title Any number of public values, bound to a proof by three public inputs
/// @dev The module `gadgets::payload` contains the circuit's part, and explains why this is sound.
library Payload {
    /// A value of the call is not a valid field element.
    error WordNotInField();

    /// Reverts unless the proof is valid for exactly these words. The prover supplies `commitment`. The caller must have checked
    /// `verifier` with `requireVerifier`, because a call of an address without code would succeed.
    function verify(IVerifier verifier, bytes calldata proof, uint256 commitment, uint256[] memory words) internal view {
        uint256 challenge;
        uint256 evaluation = 1;
        bool inField = true;
        assembly ("memory-safe") {
            // Hash the commitment and the words without copying them: put the commitment in the place of the array's length.
            let length := mload(words)
            let end := add(words, shl(5, add(length, 1)))
            mstore(words, commitment)
            challenge := mod(keccak256(words, sub(end, words)), GROUP_ORDER)
            mstore(words, length)
            for { let at := add(words, 32) } lt(at, end) { at := add(at, 32) } {
                let word := mload(at)
                inField := and(inField, lt(word, GROUP_ORDER))
                evaluation := add(mulmod(evaluation, challenge, GROUP_ORDER), word)
            }
            evaluation := mod(evaluation, GROUP_ORDER)
        }
        if (!inField) revert WordNotInField();
        bytes4 selector = IVerifier.verify.selector;
        assembly ("memory-safe") {
            // This is verifier.verify(proof, [commitment, challenge, evaluation]), without the cost of an array.
            let data := mload(0x40)
            mstore(data, selector)
            mstore(add(data, 4), 192)
            mstore(add(data, 36), 64)
            mstore(add(data, 68), 3)
            mstore(add(data, 100), commitment)
            mstore(add(data, 132), challenge)
            mstore(add(data, 164), evaluation)
            mstore(add(data, 196), proof.length)
            calldatacopy(add(data, 228), proof.offset, proof.length)
            if iszero(staticcall(gas(), verifier, data, add(228, proof.length), 0, 0)) {
                returndatacopy(data, 0, returndatasize())
                revert(data, returndatasize())
            }
        }
    }
}
