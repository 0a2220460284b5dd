// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {Mint} from "../../contracts/test/Mint.sol";
import {vm} from "./Support.sol";

contract EventChecksumTest {
    function test_blockNumbersOnArbitrumComeFromArbSys() external {
        setArbitrumBlock(700);
        Mint mint = new Mint();

        setArbitrumBlock(900);
        mint.mint(1);

        require(mint.deploymentBlock() == 700);
        require(uint40(bytes5(mint.eventChecksum())) == 900);
    }

    function setArbitrumBlock(uint256 number) private {
        vm.mockCall(address(100), abi.encodeWithSignature("arbBlockNumber()"), abi.encode(number));
    }
}
