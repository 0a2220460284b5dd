// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.24;

/// @title A placeholder that lets the project compile before it has a proving key
contract Verifier {
    constructor() {
        require(false, "no verifier: run `zk-prove export solidity merkle > src/Verifier.sol`");
    }

    function verify(bytes calldata, uint256[] calldata) external pure {
        revert();
    }

    function setup() external pure returns (bytes32) {}
}
