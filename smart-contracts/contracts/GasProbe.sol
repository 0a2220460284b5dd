// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

/// @title Work of a known size, whose gas a node can estimate
/// @dev A call cannot be simulated before its proof exists, and hard forks change the prices of operations. So a client that must name a
///      cost in advance estimates the creation of this contract, which is never deployed.
contract GasProbe {
    address private constant EC_MUL = address(7);
    address private constant EC_PAIRING = address(8);

    constructor(uint256 proofs, uint256 newSlots, uint256 storageAccesses) {
        // The Groth16 check for three public inputs. A point at infinity costs as much as any other.
        for (uint256 i = 0; i < proofs; ++i) {
            for (uint256 input = 0; input < 3; ++input) run(EC_MUL, 96);
            run(EC_PAIRING, 4 * 192);
        }

        assembly {
            for { let slot := 0 } lt(slot, newSlots) { slot := add(slot, 1) } { sstore(slot, 1) }
            // Using the value keeps the optimiser from removing the read.
            for { let i := 0 } lt(i, storageAccesses) { i := add(i, 1) } { if sload(not(i)) { revert(0, 0) } }
            return(0, 0)
        }
    }

    function run(address precompile, uint256 inputBytes) private view {
        (bool success,) = precompile.staticcall(new bytes(inputBytes));
        require(success);
    }
}
