// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {EventChecksum} from "../EventChecksum.sol";

/// @title A sum that anyone can raise, for the tests of the crate `chain`. It shows each transaction that was sent twice
contract Mint is EventChecksum {
    event Minted(uint256 amount);

    uint256 public total;

    function mint(uint256 amount) external payable {
        total += amount;
        emit Minted(amount);
        recordEvent(abi.encode(amount));
    }
}
