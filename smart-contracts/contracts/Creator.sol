// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

/// @title Creates all contracts of a deployment in one transaction, with CREATE2
/// @dev The address of each contract depends on its creation code and arguments. So anyone can check which constructor has run, which a
///      comparison of the deployed code does not show.
contract Creator {
    /// Another transaction of the account is pending or came first. Deploy again when it is in a block.
    error UnplannedAddress();

    /// @param planned The address of this contract, from which the addresses in the constructors' arguments were computed.
    /// @param salt A random number. With it, two chains with the same id get different addresses, and so different nullifiers.
    /// @param digest The hash of the deployment's parameters, keys and files.
    /// @param codes The creation code of each contract, followed by its arguments.
    constructor(address planned, bytes32 salt, bytes32 digest, bytes[] memory codes) {
        if (address(this) != planned) revert UnplannedAddress();

        for (uint256 i = 0; i < codes.length; i++) {
            bytes memory code = codes[i];
            assembly {
                // The index keeps two contracts with equal code and arguments apart.
                if iszero(create2(0, add(code, 32), mload(code), xor(salt, i))) {
                    returndatacopy(0, 0, returndatasize())
                    revert(0, returndatasize())
                }
            }
        }

        // The code of this contract is STOP and the digest. Unlike an event, code is never pruned, and needs no search.
        bytes memory runtime = bytes.concat(hex"00", digest);
        assembly {
            return(add(runtime, 32), mload(runtime))
        }
    }
}
