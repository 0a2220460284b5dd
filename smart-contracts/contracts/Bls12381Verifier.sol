// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {IVerifier} from "./IVerifier.sol";

/// @title Verifier of Groth16 proofs over BLS12-381, for a key with any number of public inputs
/// @notice It has the functions and errors of an exported verifier. The key is an argument of the constructor, so a new key needs no
///         compiler. The caller of the constructor must have checked the key.
contract Bls12381Verifier is IVerifier {
    /// A public input is not below the order r of the group.
    error InputNotInField(uint256 index);
    /// A precompile failed: a point of the proof is invalid, or gas ran out.
    error PrecompileFailed();
    /// The points of the proof are valid, but the proof is not valid for the public inputs.
    error ProofRejected();
    /// The proof does not have 512 bytes, or the number of public inputs is wrong.
    error WrongLength();

    uint256 private constant GROUP_ORDER = 0x73eda753299d7d483339d80809a1d80553bda402fffe5bfeffffffff00000001;
    uint256 private constant G1_ADD = 0x0b;
    uint256 private constant G1_MSM = 0x0c;
    uint256 private constant PAIRING_CHECK = 0x0f;
    /// Twice the price of four pairs. For an invalid point, the precompile consumes all gas that it is given.
    uint256 private constant PAIRING_GAS = 336_200;
    // Offsets in the key, which consists of -delta, IC0, -gamma, alpha, -beta and the points of the inputs.
    uint256 private constant IC0 = 0x100;
    uint256 private constant IC1 = 0x400;

    uint256 public immutable publicInputCount;
    /// The Keccak-256 hash of the key.
    bytes32 public immutable keyHash;
    /// How the key was created, as ASCII text.
    bytes32 public immutable setup;

    /// An account whose code is STOP, followed by the key. Code is much cheaper to read than storage.
    address private immutable keyAccount;
    /// The selector of `verifyUnpacked(uint256[16] proof, inputs...)`, which depends on the number of inputs.
    bytes4 private immutable flatSelector;

    constructor(bytes memory key, bytes32 setup_, bytes4 flatSelector_) {
        // PUSH2 length, DUP1, PUSH1 10, PUSH0, CODECOPY, PUSH0, RETURN: these 10 bytes return the bytes after them.
        bytes memory code = abi.encodePacked(hex"61", uint16(key.length + 1), hex"80600a5f395ff3", hex"00", key);
        address created;
        assembly ("memory-safe") {
            created := create(0, add(code, 0x20), mload(code))
        }
        if (created.code.length != key.length + 1 || key.length % 0x80 != 0) revert WrongLength();
        keyAccount = created;
        publicInputCount = (key.length - IC1) / 0x80;
        keyHash = keccak256(key);
        setup = setup_;
        flatSelector = flatSelector_;
    }

    /// Answers `verifyUnpacked(uint256[16] proof, inputs...)`.
    fallback() external {
        uint256 count = publicInputCount;
        if (msg.sig != flatSelector || msg.data.length < 0x204 + 0x20 * count) revert WrongLength();
        uint256[] calldata inputs;
        assembly ("memory-safe") {
            inputs.offset := 0x204
            inputs.length := count
        }
        verify(msg.data[4:0x204], inputs);
    }

    /// Reverts unless e(A, B) e(C, -delta) e(IC0 + sum of input_i IC_i, -gamma) e(alpha, -beta) = 1.
    function verify(bytes calldata proof, uint256[] calldata publicInputs) public view {
        if (proof.length != 0x200 || publicInputs.length != publicInputCount) revert WrongLength();
        for (uint256 i = 0; i < publicInputs.length; i++) {
            if (publicInputs[i] >= GROUP_ORDER) revert InputNotInField(i);
        }
        address account = keyAccount;
        bool ok = true;
        bool accepted;
        assembly ("memory-safe") {
            // With the sum in the place of IC0, the proof and the start of the key are the four pairs.
            let pairs := mload(0x40)
            let key := add(pairs, 0x200)
            let keyBytes := add(IC1, shl(7, publicInputs.length))
            calldatacopy(pairs, proof.offset, 0x200)
            extcodecopy(account, key, 1, keyBytes)
            if publicInputs.length {
                // Each term of the sum is the point of an input, and then the input.
                let terms := add(key, keyBytes)
                for { let i := 0 } lt(i, publicInputs.length) { i := add(i, 1) } {
                    let term := add(terms, mul(i, 0xa0))
                    mcopy(term, add(add(key, IC1), shl(7, i)), 0x80)
                    mstore(add(term, 0x80), calldataload(add(publicInputs.offset, shl(5, i))))
                }
                ok := staticcall(gas(), G1_MSM, terms, mul(publicInputs.length, 0xa0), terms, 0x80)
                ok := and(ok, eq(returndatasize(), 0x80))
                mcopy(add(terms, 0x80), add(key, IC0), 0x80)
                ok := and(ok, staticcall(gas(), G1_ADD, terms, 0x100, add(key, IC0), 0x80))
            }
            ok := and(ok, staticcall(PAIRING_GAS, PAIRING_CHECK, pairs, 0x600, 0, 0x20))
            // On a chain without the precompile, the call succeeds but returns no data.
            ok := and(ok, eq(returndatasize(), 0x20))
            accepted := eq(mload(0), 1)
        }
        if (!ok) revert PrecompileFailed();
        if (!accepted) revert ProofRejected();
    }
}
