// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {Mixer} from "../../contracts/Mixer.sol";
import {InvariantTest, MockVerifier, PEOPLE, hashToField, person, recordedEvent, vm} from "./Support.sol";

uint256 constant DENOMINATION = 1 ether;

contract MixerInvariants is InvariantTest {
    Mixer private mixer;
    MixerHandler private handler;

    function setUp() external {
        mixer = new Mixer(new MockVerifier(3), DENOMINATION);
        handler = new MixerHandler(mixer);
        target(address(handler));
    }

    function invariant_everyNoteIsBackedOrWasPaidOnce() public view {
        require(address(mixer).balance == handler.unspentCount() * DENOMINATION, "the pool differs from the unspent notes");
        for (uint256 i = 0; i < PEOPLE; ++i) {
            require(person(i).balance == handler.paid(person(i)), "a person was paid a wrong amount");
        }
    }

    /// After any sequence of calls, all notes can be withdrawn.
    function afterInvariant() external {
        while (handler.unspentCount() > 0) handler.withdraw(0, 0, 1, 0);
        invariant_everyNoteIsBackedOrWasPaidOnce();
    }
}

/// A note is the index of its leaf, which also serves as its commitment and its nullifier.
contract MixerHandler {
    Mixer private immutable mixer;
    /// The root after each deposit.
    uint256[] private roots;
    uint256[] private unspent;
    uint256[] private spent;
    mapping(address => uint256) public paid;

    constructor(Mixer mixer_) {
        mixer = mixer_;
        vm.deal(address(this), type(uint128).max);
        withdraw(0, 0, 1, 0);
    }

    function unspentCount() external view returns (uint256) {
        return unspent.length;
    }

    function deposit() public {
        vm.recordLogs();
        mixer.deposit{value: DENOMINATION}(roots.length);
        (uint256 note, uint256 root) = abi.decode(recordedEvent(Mixer.Deposited.selector), (uint256, uint256));
        unspent.push(note);
        roots.push(root);
    }

    function withdraw(uint256 seed, uint256 recipient, uint256 relayer, uint256 fee) public {
        uint256 position = pickUnspent(seed);
        uint256 note = unspent[position];
        fee %= DENOMINATION + 1;
        // Every root since the deposit contains the note.
        send(roots[note + seed % (roots.length - note)], note, person(recipient), person(relayer), fee);
        paid[person(recipient)] += DENOMINATION - fee;
        paid[person(relayer)] += fee;
        spent.push(note);
        unspent[position] = unspent[unspent.length - 1];
        unspent.pop();
    }

    function depositWrongValue(uint64 value) external {
        vm.expectPartialRevert(Mixer.WrongValue.selector);
        mixer.deposit{value: value == DENOMINATION ? 0 : value}(roots.length);
    }

    function depositAgain(uint256 seed) external {
        vm.expectPartialRevert(Mixer.CommitmentTaken.selector);
        mixer.deposit{value: DENOMINATION}(seed % roots.length);
    }

    function withdrawAgain(uint256 seed) external {
        vm.expectPartialRevert(Mixer.AlreadySpent.selector);
        send(roots[roots.length - 1], spent[seed % spent.length], person(seed), address(0), 0);
    }

    function withdrawFromOwnTree(uint256 seed) external {
        vm.expectPartialRevert(Mixer.UnknownRoot.selector);
        send(hashToField(abi.encode(seed)), roots.length, person(seed), address(0), 0);
    }

    /// Copies a proof, and changes the recipient, the relayer or the fee.
    function redirectWithdrawal(uint256 seed) external {
        uint256 note = unspent[pickUnspent(seed)];
        bytes memory proof = prove(roots[note], note, person(0), person(0), 0);
        uint256[3] memory changed;
        changed[seed % 3] = 1;
        vm.expectPartialRevert(MockVerifier.ProofRejected.selector);
        mixer.withdraw(proof, roots[note], note, person(changed[0]), person(changed[1]), changed[2]);
    }

    /// Returns a position in `unspent`. Deposits first if the pool is empty.
    function pickUnspent(uint256 seed) private returns (uint256) {
        if (unspent.length == 0) deposit();
        return seed % unspent.length;
    }

    function send(uint256 root, uint256 note, address recipient, address relayer, uint256 fee) private {
        mixer.withdraw(prove(root, note, recipient, relayer, fee), root, note, recipient, relayer, fee);
    }

    function prove(uint256 root, uint256 note, address recipient, address relayer, uint256 fee) private view returns (bytes memory) {
        return abi.encode(root, note, hashToField(abi.encode(block.chainid, mixer, recipient, relayer, fee)));
    }
}
