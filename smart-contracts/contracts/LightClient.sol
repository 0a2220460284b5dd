// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {GROUP_ORDER, IVerifier, requireVerifier} from "./IVerifier.sol";

/// @title Values from a cluster of `kvs-node`, with a proof that more than two thirds of its nodes have signed them
/// @dev The crate `attestation` describes the signed messages, and `light_client::statement` the proof. Anyone may call all functions.
contract LightClient {
    /// The hash of a committee must be a field element, and must not be 0.
    error InvalidCommittee();
    /// The contract already has a value of this key from the same or a later log entry.
    error NotNewer();
    /// A key that does not exist cannot have a value.
    error InvalidClaim();

    /// The statement that `key` had `value` after the log entry `index`.
    struct Claim {
        uint64 index;
        /// The cluster's time at this log entry, in milliseconds since 1970.
        uint64 timeMs;
        bytes key;
        bool exists;
        bytes value;
    }

    /// The newest claim about a key that the contract has seen. The cluster may have changed the key since.
    struct Entry {
        /// 0 if the key did not exist.
        bytes32 valueHash;
        /// 0 if the contract has seen no claim.
        uint64 index;
        uint64 timeMs;
    }

    event CommitteeChanged(uint64 epoch, bytes32 committee);
    event Stored(bytes32 indexed keyHash, uint64 index, bool exists, bytes value);

    IVerifier public immutable verifier;
    /// The id of the cluster. A cluster that was restored from a backup has another id.
    uint128 public immutable cluster;
    /// The number of the current committee.
    uint64 public epoch;
    /// The hash of the current committee's members.
    bytes32 public committee;
    mapping(bytes32 keyHash => Entry) public entries;

    constructor(IVerifier verifier_, uint128 cluster_, uint64 firstEpoch, bytes32 firstCommittee) {
        requireVerifier(verifier_, 2);
        verifier = verifier_;
        cluster = cluster_;
        install(firstEpoch, firstCommittee);
    }

    /// Reverts unless the proof shows that a quorum of the current committee has signed the claim.
    function check(Claim calldata claim, bytes calldata proof) public view returns (bytes32 keyHash, bytes32 valueHash) {
        if (!claim.exists && claim.value.length != 0) revert InvalidClaim();
        keyHash = keccak256(claim.key);
        valueHash = claim.exists ? keccak256(claim.value) : bytes32(0);
        bytes32 message = keccak256(abi.encode(bytes32("keyproof claim 1"), epoch, claim.index, claim.timeMs, keyHash, valueHash));
        requireQuorum(message, proof);
    }

    /// Checks a claim as `check` does, and stores it.
    function store(Claim calldata claim, bytes calldata proof) external {
        (bytes32 keyHash, bytes32 valueHash) = check(claim, proof);
        if (claim.index <= entries[keyHash].index) revert NotNewer();
        entries[keyHash] = Entry(valueHash, claim.index, claim.timeMs);
        emit Stored(keyHash, claim.index, claim.exists, claim.value);
    }

    /// Replaces the current committee by the one that it has signed as its successor.
    function follow(bytes32 next, bytes calldata proof) external {
        requireQuorum(keccak256(abi.encode(bytes32("keyproof handover 1"), epoch, committee, next)), proof);
        install(epoch + 1, next);
    }

    function requireQuorum(bytes32 message, bytes calldata proof) private view {
        uint256[] memory inputs = new uint256[](2);
        inputs[0] = uint256(committee);
        inputs[1] = uint256(keccak256(abi.encode(cluster, message))) % GROUP_ORDER;
        verifier.verify(proof, inputs);
    }

    function install(uint64 epoch_, bytes32 committee_) private {
        if (committee_ == 0 || uint256(committee_) >= GROUP_ORDER) revert InvalidCommittee();
        epoch = epoch_;
        committee = committee_;
        emit CommitteeChanged(epoch_, committee_);
    }
}
