// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

// A verifier reverts unless the proof is valid for the public inputs, which it takes in the order of the statement.

interface IVerifier2 {
    function verify(uint256[8] calldata proof, uint256 first, uint256 second) external view;
}

interface IVerifier3 {
    function verify(uint256[8] calldata proof, uint256 first, uint256 second, uint256 third) external view;
}

interface IVerifier4 {
    function verify(uint256[8] calldata proof, uint256 first, uint256 second, uint256 third, uint256 fourth) external view;
}

/// The address is not a verifier for this number of public inputs.
error NotAVerifier();

// The order r of the group. Public inputs are below it.
uint256 constant GROUP_ORDER = 0x30644e72e131a029b85045b68181585d2833e84879b9709143e1f593f0000001;

/// Reverts unless `verifier` refuses the call `probe` with `InputNotInField(0)`. `probe` must be a call of `verify` whose first input is r.
/// Constructors call this function: with a wrong verifier, a contract would accept deposits that can never be withdrawn.
function requireVerifier(address verifier, bytes memory probe) view {
    (bool success, bytes memory returned) = verifier.staticcall(probe);
    bytes memory expected = abi.encodeWithSignature("InputNotInField(uint256)", 0);
    if (success || keccak256(returned) != keccak256(expected)) revert NotAVerifier();
}
