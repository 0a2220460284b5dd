// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.24;

/// The cheatcodes of Foundry that this project uses. forge-std's `Vm` can replace this interface.
interface Vm {
    function assertEq(address left, address right) external pure;
    function chainId(uint256 id) external;
    function createDir(string calldata path, bool recursive) external;
    function expectPartialRevert(bytes4 selector) external;
    function expectRevert(bytes calldata reason) external;
    function ffi(string[] calldata command) external returns (bytes memory);
    function isDir(string calldata path) external view returns (bool);
    function parseJsonBytes(string calldata json, string calldata key) external pure returns (bytes memory);
    function parseJsonString(string calldata json, string calldata key) external pure returns (string memory);
    function parseUint(string calldata text) external pure returns (uint256);
    function prank(address sender) external;
    function readCallers() external view returns (uint8 mode, address sender, address origin);
    function removeDir(string calldata path, bool recursive) external;
    function split(string calldata text, string calldata delimiter) external pure returns (string[] memory);
    function startBroadcast() external;
    function toString(uint256 value) external pure returns (string memory);
    function writeLine(string calldata path, string calldata line) external;
}

Vm constant vm = Vm(address(uint160(uint256(keccak256("hevm cheat code")))));

/// Runs `zk-prove`, and returns its result as JSON. Spaces separate the arguments.
function zkProve(string memory arguments) returns (string memory) {
    return string(vm.ffi(vm.split(string.concat("zk-prove ", arguments, " --json"), " ")));
}

/// Returns a number from a result of `zkProve`.
function numberAt(string memory json, string memory key) pure returns (uint256) {
    return vm.parseUint(vm.parseJsonString(json, key));
}

/// Returns the Merkle root of a file with one leaf per line.
function rootOf(string memory list) returns (uint256) {
    return numberAt(zkProve(string.concat("merkle root --list ", list)), ".root");
}
