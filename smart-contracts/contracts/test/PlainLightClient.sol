// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {LightClient} from "../LightClient.sol";

/// @title `LightClient.store` with ECDSA signatures in place of the proof, only for the comparison of gas
contract PlainLightClient {
    uint128 private immutable cluster;
    uint64 private epoch = 1;
    bytes32 private committee;
    mapping(bytes32 keyHash => LightClient.Entry) private entries;

    constructor(uint128 cluster_, address[] memory members) {
        cluster = cluster_;
        committee = keccak256(abi.encodePacked(members));
    }

    /// Returns the hash that the members sign.
    function digest(uint64 index, uint64 timeMs, bytes32 keyHash, bytes32 valueHash) public view returns (bytes32) {
        return keccak256(abi.encode(cluster, epoch, committee, index, timeMs, keyHash, valueHash));
    }

    /// `signatures` has one element for each member, in the format of EIP-2098, or zeros if the member has not signed.
    function store(LightClient.Claim calldata claim, address[] calldata members, bytes32[2][] calldata signatures) external {
        (bytes32 keyHash, bytes32 valueHash) = (keccak256(claim.key), claim.exists ? keccak256(claim.value) : bytes32(0));
        requireQuorum(digest(claim.index, claim.timeMs, keyHash, valueHash), members, signatures);
        require(claim.index > entries[keyHash].index);
        entries[keyHash] = LightClient.Entry(valueHash, claim.index, claim.timeMs);
        emit LightClient.Stored(keyHash, claim.index, claim.exists, claim.value);
    }

    function requireQuorum(bytes32 hash, address[] calldata members, bytes32[2][] calldata signatures) private view {
        require(keccak256(abi.encodePacked(members)) == committee);
        uint256 signed = 0;
        for (uint256 i = 0; i < members.length; ++i) {
            (bytes32 r, uint256 ys) = (signatures[i][0], uint256(signatures[i][1]));
            if (r == 0) continue;
            require(ecrecover(hash, uint8(27 + (ys >> 255)), r, bytes32(ys << 1 >> 1)) == members[i]);
            ++signed;
        }
        require(3 * signed > 2 * members.length);
    }
}
