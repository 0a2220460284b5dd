// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.20;

import {Poseidon2} from "./Poseidon2.sol";

// The prime r. A circuit computes modulo this number.
uint256 constant R = 21888242871839275222246405745257275088548364400416034343698204186575808495617;

/// The three points of a Groth16 proof.
struct Proof {
    uint256[2] a;
    uint256[2][2] b;
    uint256[2] c;
}

/// The verifier of the mixer's circuit, as `zk-prove` and snarkjs export it.
interface IVerifier {
    /// Returns true if the proof is valid for the root, the nullifier hash and the context.
    function verifyProof(
        uint256[2] calldata a,
        uint256[2][2] calldata b,
        uint256[2] calldata c,
        uint256[3] calldata inputs
    ) external view returns (bool);
}

/// Returns the same hash as your circuit. Both numbers must be below `R`.
function poseidon(uint256 left, uint256 right) pure returns (uint256) {
    return Poseidon2.hash(Poseidon2.constants(), left, right);
}
