// SPDX-License-Identifier: MIT
pragma solidity ^0.8.25;

/// The interface of the contract that `zk-prove halo2 r1cs setup` generates.
interface IVerifier {
    /// Reverts unless `proof` is valid for the public inputs of all inner proofs, in order.
    function verify(bytes calldata proof, uint256[] calldata publicInputs) external view;
}

/// INSECURE: a "proof" is only the hash of the public inputs. The stages use this contract,
/// because a real aggregate takes minutes. settle.sh uses the real verifier.
contract TestVerifier is IVerifier {
    function verify(bytes calldata proof, uint256[] calldata publicInputs) external pure {
        bytes32 expected = keccak256(abi.encodePacked(publicInputs));
        require(bytes32(proof) == expected, "the proof is not valid for these public inputs");
    }
}
