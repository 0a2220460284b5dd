// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {GROUP_ORDER, IVerifier} from "../../contracts/IVerifier.sol";

/// The cheatcodes of forge that these tests use.
interface Vm {
    struct Log {
        bytes32[] topics;
        bytes data;
        address emitter;
    }

    function deal(address account, uint256 balance) external;
    function expectPartialRevert(bytes4 selector) external;
    function getCode(string calldata name) external view returns (bytes memory);
    function getRecordedLogs() external returns (Log[] memory);
    function mockCall(address callee, bytes calldata data, bytes calldata returned) external;
    function parseJsonBytes(string calldata json, string calldata key) external pure returns (bytes memory);
    function parseJsonKeys(string calldata json, string calldata key) external pure returns (string[] memory);
    function parseJsonString(string calldata json, string calldata key) external pure returns (string memory);
    function prank(address sender) external;
    function readFile(string calldata path) external view returns (string memory);
    function recordLogs() external;
    function warp(uint256 timestamp) external;
}

Vm constant vm = Vm(address(uint160(uint256(keccak256("hevm cheat code")))));

uint256 constant PEOPLE = 7;

/// Returns one of `PEOPLE` accounts without code.
function person(uint256 seed) pure returns (address) {
    return address(uint160(0x10000 + seed % PEOPLE));
}

function hashToField(bytes memory data) pure returns (uint256) {
    return uint256(keccak256(data)) % GROUP_ORDER;
}

/// Returns the data of the first event with this selector since `vm.recordLogs`.
function recordedEvent(bytes32 selector) returns (bytes memory) {
    Vm.Log[] memory logs = vm.getRecordedLogs();
    for (uint256 i = 0; i < logs.length; ++i) {
        if (logs[i].topics[0] == selector) return logs[i].data;
    }
    revert("the event is missing");
}

/// @title A verifier whose valid proof is the list of the public inputs
/// @dev The handlers create proofs only for true statements, and so take the place of the circuits.
contract MockVerifier is IVerifier {
    error ProofRejected();

    uint256 public immutable publicInputCount;

    constructor(uint256 count) {
        publicInputCount = count;
    }

    function verify(bytes calldata proof, uint256[] calldata publicInputs) external pure {
        if (keccak256(proof) != keccak256(abi.encodePacked(publicInputs))) revert ProofRejected();
    }
}

/// @title A test in which forge calls the functions of one handler in random order
/// @dev The handler calls the contract as users and attackers would, and records what each person should own.
abstract contract InvariantTest {
    address[] private targets;

    function target(address handler) internal {
        targets.push(handler);
    }

    function targetContracts() external view returns (address[] memory) {
        return targets;
    }

    /// Keeps forge from sending as an account whose balance the test checks.
    function targetSenders() external pure returns (address[] memory senders) {
        senders = new address[](1);
        senders[0] = address(0x20000);
    }
}
