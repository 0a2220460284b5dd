// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {IVerifier, requireVerifier} from "../IVerifier.sol";
import {Rollup} from "../Rollup.sol";

/// @title A rollup whose operator may keep transfers secret. Do not use it: it shows why a valid proof without data is not enough
/// @dev Every balance is proved to be correct. But after a secret transfer, users cannot compute the path that `escape` needs.
contract Validium is Rollup {
    IVerifier private immutable transferVerifier;

    constructor(IVerifier verifier_, IVerifier transferVerifier_, address operator_, uint256 batchSize_, uint256 exitDelay_)
        Rollup(verifier_, operator_, batchSize_, exitDelay_)
    {
        requireVerifier(transferVerifier_, 3);
        transferVerifier = transferVerifier_;
    }

    /// Applies one signed transfer between two users, without its data.
    function submitWithoutData(bytes calldata proof, uint256 newRoot) external notFrozen {
        if (msg.sender != operator) revert NotOperator();
        uint256[] memory inputs = new uint256[](3);
        (inputs[0], inputs[1], inputs[2]) = (root, domain(), newRoot);
        root = newRoot;
        transferVerifier.verify(proof, inputs);
    }
}
