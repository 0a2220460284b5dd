// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.24;

import {AllowlistMint} from "../src/AllowlistMint.sol";
import {rootOf, vm} from "./Cheatcodes.sol";

/// Deploys the mint for the leaves in members.txt. The deploying account becomes the owner.
contract Deploy {
    function run() external returns (AllowlistMint nft) {
        uint256 root = rootOf("members.txt");

        // Unlike `msg.sender`, this is the signing account even without `--sender`.
        vm.startBroadcast();
        (, address owner,) = vm.readCallers();

        nft = new AllowlistMint(owner, root);
    }
}
