// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {Bounty} from "../../contracts/Bounty.sol";
import {InvariantTest, MockVerifier, PEOPLE, hashToField, person, vm} from "./Support.sol";

// Number of hashes that can have a reward at the same time.
uint256 constant SLOTS = 4;

contract BountyInvariants is InvariantTest {
    Bounty private bounty;
    BountyHandler private handler;

    function setUp() external {
        bounty = new Bounty(new MockVerifier(2));
        handler = new BountyHandler(bounty);
        target(address(handler));
    }

    function invariant_everyRewardIsBackedOrWasPaidOnce() public view {
        uint256 total = 0;
        for (uint256 slot = 0; slot < SLOTS; ++slot) total += handler.offered(slot);
        require(address(bounty).balance == total, "the balance differs from the open rewards");
        for (uint256 i = 0; i < PEOPLE; ++i) {
            require(person(i).balance == handler.paid(person(i)), "a person was paid a wrong amount");
        }
    }

    /// After any sequence of calls, all rewards can be claimed.
    function afterInvariant() external {
        for (uint256 slot = 0; slot < SLOTS; ++slot) handler.claim(slot, 0);
        invariant_everyRewardIsBackedOrWasPaidOnce();
    }
}

contract BountyHandler {
    Bounty private immutable bounty;
    /// The unclaimed hash in each slot, and its reward.
    uint256[SLOTS] private hashes = [0, 1, 2, 3];
    uint256[SLOTS] public offered;
    uint256[] private claimed;
    mapping(address => uint256) public paid;

    constructor(Bounty bounty_) {
        bounty = bounty_;
        vm.deal(address(this), type(uint128).max);
        claim(0, 0);
    }

    function offer(uint256 seed, uint96 value) public {
        bounty.offer{value: value}(hashes[seed % SLOTS]);
        offered[seed % SLOTS] += value;
    }

    function claim(uint256 seed, uint256 recipient) public {
        uint256 slot = pickOffered(seed);
        bounty.claim(prove(hashes[slot], person(recipient)), hashes[slot], person(recipient));
        paid[person(recipient)] += offered[slot];
        claimed.push(hashes[slot]);
        hashes[slot] += SLOTS;
        offered[slot] = 0;
    }

    function reuseClaimedHash(uint256 seed) external {
        uint256 hash = claimed[seed % claimed.length];
        vm.expectPartialRevert(Bounty.HashNotUsable.selector);
        bounty.offer{value: 1 ether}(hash);
        vm.expectPartialRevert(Bounty.NoReward.selector);
        bounty.claim(prove(hash, person(seed)), hash, person(seed));
    }

    function redirectClaim(uint256 seed) external {
        uint256 hash = hashes[pickOffered(seed)];
        vm.expectPartialRevert(MockVerifier.ProofRejected.selector);
        bounty.claim(prove(hash, person(0)), hash, person(1));
    }

    /// Names this contract as the recipient, which does not accept ether.
    function claimForRefusingRecipient(uint256 seed) external {
        uint256 hash = hashes[pickOffered(seed)];
        vm.expectPartialRevert(Bounty.PaymentFailed.selector);
        bounty.claim(prove(hash, address(this)), hash, address(this));
    }

    /// Returns a slot. Offers a reward first if it has none.
    function pickOffered(uint256 seed) private returns (uint256 slot) {
        slot = seed % SLOTS;
        if (offered[slot] == 0) offer(slot, 1 ether);
    }

    function prove(uint256 hash, address recipient) private view returns (bytes memory) {
        return abi.encode(hash, hashToField(abi.encode(block.chainid, bounty, recipient)));
    }
}
