// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {vm} from "./Support.sol";

contract ArtifactsTest {
    function test_forgeBuildsTheCommittedBytecode() external view {
        string[] memory files = vm.parseJsonKeys(vm.readFile("artifacts/manifest.json"), ".outputs");
        require(files.length > 0, "the manifest lists no contract");
        for (uint256 i = 0; i < files.length; ++i) {
            string memory artifact = vm.readFile(string.concat("artifacts/", files[i]));
            bytes memory built = vm.getCode(vm.parseJsonString(artifact, ".contract"));
            bytes memory committed = vm.parseJsonBytes(artifact, ".creation");
            require(keccak256(built) == keccak256(committed), string.concat(files[i], " differs: run `cargo xtask sol`"));
        }
    }
}
