// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

/// @title Values from a cluster of `kvs-node`, signed by more than two thirds of its nodes
/// @dev The crate `attestation` describes the signed messages. The contract stores only the hash of the committee, so a caller passes the
///      committee from the last event `CommitteeChanged`. Anyone may call all functions.
contract LightClient {
    /// A committee needs at least one member. Its addresses must ascend, and must not be 0.
    error InvalidCommittee();
    /// This is not the contract's current committee.
    error WrongCommittee();
    /// A signature is not that of its member for this message.
    error WrongSignature();
    /// More than two thirds of the committee must sign.
    error TooFewSignatures();
    /// The contract already has a value of this key from the same or a later log entry.
    error NotNewer();
    /// A key that does not exist cannot have a value.
    error InvalidClaim();

    struct Committee {
        uint64 epoch;
        address[] members;
    }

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

    event CommitteeChanged(Committee committee);
    event Stored(bytes32 indexed keyHash, uint64 index, bool exists, bytes value);

    /// The id of the cluster. A cluster that was restored from a backup has another id.
    uint128 public immutable cluster;
    bytes32 private committeeHash;
    mapping(bytes32 keyHash => Entry) public entries;

    constructor(uint128 cluster_, Committee memory first) {
        cluster = cluster_;
        install(first);
    }

    /// Reverts unless a quorum of the current committee has signed the claim. `signatures` has one element for each member, in the format
    /// of EIP-2098, or zeros if the member has not signed.
    function check(Claim calldata claim, Committee calldata committee, bytes32[2][] calldata signatures)
        public
        view
        returns (bytes32 keyHash, bytes32 valueHash)
    {
        if (!claim.exists && claim.value.length != 0) revert InvalidClaim();
        keyHash = keccak256(claim.key);
        valueHash = claim.exists ? keccak256(claim.value) : bytes32(0);
        bytes32 message = keccak256(abi.encode(bytes32("keyproof claim 1"), committeeHash, claim.index, claim.timeMs, keyHash, valueHash));
        requireQuorum(message, committee, signatures);
    }

    /// Checks a claim as `check` does, and stores it.
    function store(Claim calldata claim, Committee calldata committee, bytes32[2][] calldata signatures) external {
        (bytes32 keyHash, bytes32 valueHash) = check(claim, committee, signatures);
        if (claim.index <= entries[keyHash].index) revert NotNewer();
        entries[keyHash] = Entry(valueHash, claim.index, claim.timeMs);
        emit Stored(keyHash, claim.index, claim.exists, claim.value);
    }

    /// Replaces the current committee by the one that it has signed as its successor.
    function follow(address[] calldata members, Committee calldata committee, bytes32[2][] calldata signatures) external {
        Committee memory next = Committee(committee.epoch + 1, members);
        requireQuorum(keccak256(abi.encode(bytes32("keyproof handover 1"), committeeHash, hashOf(next))), committee, signatures);
        install(next);
    }

    function requireQuorum(bytes32 message, Committee calldata committee, bytes32[2][] calldata signatures) private view {
        if (hashOf(committee) != committeeHash) revert WrongCommittee();
        address[] calldata members = committee.members;
        if (signatures.length != members.length) revert WrongSignature();
        bytes32 digest = keccak256(abi.encode(cluster, message));
        uint256 signed = 0;
        for (uint256 i = 0; i < members.length; ++i) {
            (bytes32 r, uint256 ys) = (signatures[i][0], uint256(signatures[i][1]));
            if (r == 0) continue;
            // For an invalid signature, ecrecover returns the address 0, which is never a member.
            if (ecrecover(digest, uint8(27 + (ys >> 255)), r, bytes32(ys << 1 >> 1)) != members[i]) revert WrongSignature();
            ++signed;
        }
        if (3 * signed <= 2 * members.length) revert TooFewSignatures();
    }

    function install(Committee memory committee) private {
        if (committee.members.length == 0) revert InvalidCommittee();
        address previous = address(0);
        for (uint256 i = 0; i < committee.members.length; ++i) {
            if (committee.members[i] <= previous) revert InvalidCommittee();
            previous = committee.members[i];
        }
        committeeHash = hashOf(committee);
        emit CommitteeChanged(committee);
    }

    function hashOf(Committee memory committee) private pure returns (bytes32) {
        // Packed encoding pads the elements of an array to 32 bytes.
        return keccak256(abi.encodePacked(uint256(committee.epoch), committee.members));
    }
}
