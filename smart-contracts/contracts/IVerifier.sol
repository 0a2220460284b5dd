// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

/// @title A verifier of proofs for one key, in any proof system
interface IVerifier {
    /// Reverts unless the proof is valid for exactly these public inputs, in the order of the statement. Refuses inputs that are not
    /// below `GROUP_ORDER`.
    function verify(bytes calldata proof, uint256[] calldata publicInputs) external view;

    /// Returns the number of public inputs of the key.
    function publicInputCount() external view returns (uint256);
}

// The order r of the group of BN254.
uint256 constant GROUP_ORDER = 0x30644e72e131a029b85045b68181585d2833e84879b9709143e1f593f0000001;

/// The address is not a verifier for this number of public inputs.
error NotAVerifier();

/// Reverts unless `verifier` is a verifier for `count` public inputs. Constructors call this function: with a wrong verifier, a contract
/// would accept deposits that can never be withdrawn.
function requireVerifier(IVerifier verifier, uint256 count) view {
    (bool success, bytes memory returned) = address(verifier).staticcall(abi.encodeCall(IVerifier.publicInputCount, ()));
    if (!success || returned.length != 32 || uint256(bytes32(returned)) != count) revert NotAVerifier();
}
