// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

/// @title Creates one contract with CREATE2 and the salt 0
/// @dev The address of that contract depends on its creation code and arguments. So anyone can check which constructor has run, which a
///      comparison of the deployed code does not show.
contract Creator {
    constructor(bytes memory code) {
        assembly {
            if iszero(create2(0, add(code, 32), mload(code), 0)) {
                returndatacopy(0, 0, returndatasize())
                revert(0, returndatasize())
            }
        }
    }
}
