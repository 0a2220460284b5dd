// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.20;

// The contracts with which the stages test your mixer. Do not change them.

import {IVerifier, Proof, R} from "./supplied/Circuit.sol";

/// Accepts exactly the proofs that a stage has announced, so that the stages need no prover.
contract TestVerifier is IVerifier {
    mapping(bytes32 => bool) private isAnnounced;

    function announce(Proof calldata proof, uint256[3] calldata inputs) external {
        isAnnounced[key(proof, inputs)] = true;
    }

    function verifyProof(
        uint256[2] calldata a,
        uint256[2][2] calldata b,
        uint256[2] calldata c,
        uint256[3] calldata inputs
    ) external view returns (bool) {
        return isAnnounced[key(Proof(a, b, c), inputs)];
    }

    /// Like the equation of Groth16, this cannot tell x from x + R.
    function key(Proof memory proof, uint256[3] calldata inputs) private pure returns (bytes32) {
        return keccak256(abi.encode(proof, inputs[0] % R, inputs[1] % R, inputs[2] % R));
    }
}

/// A wallet that can refuse payments. Like many real ones, it needs more than 2,300 gas.
contract TestWallet {
    bool private isClosed;
    uint256 private received;

    function close() external {
        isClosed = true;
    }

    function open() external {
        isClosed = false;
    }

    receive() external payable {
        require(!isClosed, "the wallet is closed");
        received += msg.value;
    }
}

/// Calls the mixer again while the mixer pays it.
contract TestAttacker {
    bytes private prepared;

    /// Stores any call, such as one of `withdraw`.
    fallback() external {
        prepared = msg.data;
    }

    /// Sends the stored call to the payer, once. If that fails, it still keeps the first payment.
    receive() external payable {
        bytes memory data = prepared;
        delete prepared;

        if (data.length > 0) {
            (bool success,) = msg.sender.call(data);
            emit CalledAgain(success);
        }
    }

    event CalledAgain(bool success);
}
