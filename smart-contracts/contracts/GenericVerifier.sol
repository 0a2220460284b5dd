// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {GROUP_ORDER, IVerifier} from "./IVerifier.sol";

/// @title Verifier of Groth16 proofs over BN254, for a key with any number of public inputs
/// @notice It has the functions and errors of an exported verifier. The key is an argument of the constructor, so a new key needs no
///         compiler. The caller of the constructor must have checked the key.
contract GenericVerifier is IVerifier {
    /// A public input is not below the order r of the group.
    error InputNotInField(uint256 index);
    /// A precompile failed: a point of the proof is invalid, or gas ran out.
    error PrecompileFailed();
    /// The points of the proof are valid, but the proof is not valid for the public inputs.
    error ProofRejected();
    /// The proof does not have 256 bytes, or the number of public inputs is wrong.
    error WrongLength();

    /// The modulus of the coordinates.
    uint256 private constant Q = 0x30644e72e131a029b85045b68181585d97816a916871ca8d3c208c16d87cfd47;
    // Offsets in the key. Alpha and beta come first; the points of the inputs come last.
    uint256 private constant GAMMA = 0xc0;
    uint256 private constant DELTA = 0x140;
    uint256 private constant IC0 = 0x1c0;
    uint256 private constant IC1 = 0x200;

    uint256 public immutable publicInputCount;
    /// The Keccak-256 hash of the key.
    bytes32 public immutable keyHash;
    /// How the key was created, as ASCII text.
    bytes32 public immutable setup;

    /// An account whose code is STOP, followed by the key. Code is much cheaper to read than storage.
    address private immutable keyAccount;
    /// The selector of `verifyUnpacked(uint256[8] proof, inputs...)`, which depends on the number of inputs.
    bytes4 private immutable flatSelector;

    constructor(bytes memory key, bytes32 setup_, bytes4 flatSelector_) {
        // PUSH2 length, DUP1, PUSH1 10, PUSH0, CODECOPY, PUSH0, RETURN: these 10 bytes return the bytes after them.
        bytes memory code = abi.encodePacked(hex"61", uint16(key.length + 1), hex"80600a5f395ff3", hex"00", key);
        address created;
        assembly ("memory-safe") {
            created := create(0, add(code, 0x20), mload(code))
        }
        if (created.code.length != key.length + 1 || key.length % 0x40 != 0) revert WrongLength();
        keyAccount = created;
        publicInputCount = (key.length - IC1) / 0x40;
        keyHash = keccak256(key);
        setup = setup_;
        flatSelector = flatSelector_;
    }

    /// Answers `verifyUnpacked(uint256[8] proof, inputs...)`.
    fallback() external {
        uint256 count = publicInputCount;
        if (msg.sig != flatSelector || msg.data.length < 0x104 + 0x20 * count) revert();
        uint256[] calldata inputs;
        assembly ("memory-safe") {
            inputs.offset := 0x104
            inputs.length := count
        }
        verify(msg.data[4:0x104], inputs);
    }

    /// Reverts unless e(-A, B) e(alpha, beta) e(IC0 + sum of input_i IC_i, gamma) e(C, delta) = 1.
    function verify(bytes calldata proof, uint256[] calldata publicInputs) public view {
        if (proof.length != 0x100 || publicInputs.length != publicInputCount) revert WrongLength();
        for (uint256 i = 0; i < publicInputs.length; i++) {
            if (publicInputs[i] >= GROUP_ORDER) revert InputNotInField(i);
        }
        bytes memory code = keyAccount.code;
        bool ok = true;
        bool accepted;
        assembly ("memory-safe") {
            let key := add(code, 0x21)
            // 0x000 -A, 0x040 B; 0x0c0 alpha, 0x100 beta; 0x180 sum, 0x1c0 gamma; 0x240 C, 0x280 delta.
            let pairs := mload(0x40)
            let sum := add(pairs, 0x180)
            mcopy(sum, add(key, IC0), 0x40)
            for { let i := 0 } lt(i, publicInputs.length) { i := add(i, 1) } {
                let term := add(sum, 0x40)
                mcopy(term, add(add(key, IC1), shl(6, i)), 0x40)
                mstore(add(term, 0x40), calldataload(add(publicInputs.offset, shl(5, i))))
                ok := and(ok, staticcall(gas(), 7, term, 0x60, term, 0x40))
                ok := and(ok, staticcall(gas(), 6, sum, 0x80, sum, 0x40))
            }
            calldatacopy(pairs, proof.offset, 0xc0)
            // Negate A. If y is larger than q, the result is not below q (modulo 2^256), and the precompile fails.
            mstore(add(pairs, 0x20), sub(Q, mload(add(pairs, 0x20))))
            mcopy(add(pairs, 0xc0), key, GAMMA)
            mcopy(add(pairs, 0x1c0), add(key, GAMMA), 0x80)
            calldatacopy(add(pairs, 0x240), add(proof.offset, 0xc0), 0x40)
            mcopy(add(pairs, 0x280), add(key, DELTA), 0x80)
            ok := and(ok, staticcall(gas(), 8, pairs, 0x300, 0, 0x20))
            // On a chain without the precompile, the call succeeds but returns no data.
            ok := and(ok, eq(returndatasize(), 0x20))
            accepted := eq(mload(0), 1)
        }
        if (!ok) revert PrecompileFailed();
        if (!accepted) revert ProofRejected();
    }
}
