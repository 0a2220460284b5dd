// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {IERC20, ShieldedToken} from "../../contracts/ShieldedToken.sol";
import {Poseidon2} from "../../contracts/generated/Poseidon2.sol";
import {Poseidon4} from "../../contracts/generated/Poseidon4.sol";
import {HostileToken} from "../../contracts/test/HostileToken.sol";
import {InvariantTest, MockVerifier, PEOPLE, hashToField, person, recordedEvent, vm} from "./Support.sol";

contract ShieldedTokenInvariants is InvariantTest {
    HostileToken private token;
    ShieldedToken private pool;
    ShieldedTokenHandler private handler;

    function setUp() external {
        token = new HostileToken();
        pool = new ShieldedToken(new MockVerifier(4), IERC20(address(token)));
        handler = new ShieldedTokenHandler(pool, token);
        target(address(handler));
    }

    function invariant_everyNoteIsBackedOrWasPaidOnce() public view {
        require(token.balanceOf(address(pool)) == handler.shielded(), "the pool differs from the unspent notes");
        for (uint256 i = 0; i < PEOPLE; ++i) {
            require(token.balanceOf(person(i)) == handler.paid(person(i)), "a person was paid a wrong amount");
        }
    }

    /// After any sequence of calls, all tokens can be withdrawn.
    function afterInvariant() external {
        handler.transact(0, handler.shielded(), 0);
        invariant_everyNoteIsBackedOrWasPaidOnce();
    }
}

/// The contract never sees the value of a note, so this handler records only the sum of all notes.
contract ShieldedTokenHandler {
    ShieldedToken private immutable pool;
    HostileToken private immutable token;
    uint256[] private roots = [Poseidon4.EMPTY_ROOT];
    /// All numbers below this one are spent nullifiers.
    uint256 private nextNullifier;
    uint256 public shielded;
    mapping(address => uint256) public paid;

    constructor(ShieldedToken pool_, HostileToken token_) {
        (pool, token) = (pool_, token_);
        token.mint(address(this), type(uint256).max);
        deposit(0, 1000, 0, 0);
    }

    function deposit(uint256 seed, uint96 amountIn, uint96 amountOut, uint256 fee) public {
        execute(pool.deposit, transaction(seed, amountIn, amountOut, fee));
    }

    function transact(uint256 seed, uint256 amountOut, uint256 fee) external {
        execute(pool.transact, transaction(seed, 0, amountOut, fee));
    }

    /// Lets the token call the pool with another valid transaction during a transfer.
    function depositWithReentry(uint256 seed) external {
        ShieldedToken.Transaction memory inner = transaction(seed, 0, 0, 0);
        inner.nullifiers = [nextNullifier + 2, nextNullifier + 3];
        token.behave(HostileToken.Behaviour.Reenters, address(pool), abi.encodeCall(pool.transact, (prove(inner), inner)));
        deposit(seed, 1000, 0, 0);
        require(!token.reentrySucceeded(), "the token reentered the pool");
        behave(HostileToken.Behaviour.Honest);
    }

    function depositWithTransferFee(uint256 seed) external {
        behave(HostileToken.Behaviour.KeepsAFee);
        expectRefusal(transaction(seed, 1000, 0, 0), ShieldedToken.WrongAmountReceived.selector);
        behave(HostileToken.Behaviour.Honest);
    }

    function withdrawWithoutTransfer(uint256 seed) external {
        if (shielded == 0) deposit(seed, 1000, 0, 0);
        behave(HostileToken.Behaviour.MovesNothing);
        expectRefusal(transaction(seed, 0, shielded, 0), ShieldedToken.WrongAmountSent.selector);
        behave(HostileToken.Behaviour.Honest);
    }

    function spendAgain(uint256 seed, uint256 nullifier) external {
        ShieldedToken.Transaction memory t = transaction(seed, 0, shielded, 0);
        t.nullifiers[seed % 2] = nullifier % nextNullifier;
        expectRefusal(t, ShieldedToken.AlreadySpent.selector);
    }

    function spendFromOwnTree(uint256 seed) external {
        ShieldedToken.Transaction memory t = transaction(seed, 0, shielded, 0);
        t.root = hashToField(abi.encode(seed));
        expectRefusal(t, ShieldedToken.UnknownRoot.selector);
    }

    /// Copies a proof, and changes the recipient or the amount.
    function redirectWithdrawal(uint256 seed, uint256 amountOut) external {
        ShieldedToken.Transaction memory t = transaction(seed, 0, amountOut, 0);
        bytes memory proof = prove(t);
        if (seed % 2 == 0) t.recipient = address(this);
        else t.amountOut += 1;
        vm.expectPartialRevert(MockVerifier.ProofRejected.selector);
        pool.transact(proof, t);
    }

    /// Returns a valid transaction. Reduces `amountOut` and `fee` if they are too large.
    function transaction(uint256 seed, uint256 amountIn, uint256 amountOut, uint256 fee)
        private
        view
        returns (ShieldedToken.Transaction memory t)
    {
        t.root = roots[seed % roots.length];
        t.nullifiers = [nextNullifier, nextNullifier + 1];
        t.commitments = [nextNullifier, hashToField(abi.encode(seed))];
        t.amountIn = amountIn;
        t.amountOut = amountOut % (shielded + amountIn + 1);
        t.fee = fee % (t.amountOut + 1);
        (t.recipient, t.relayer) = (person(seed), person(seed / PEOPLE));
    }

    function execute(function(bytes memory, ShieldedToken.Transaction memory) external send, ShieldedToken.Transaction memory t) private {
        vm.recordLogs();
        send(prove(t), t);
        (, uint256 root) = abi.decode(recordedEvent(ShieldedToken.NotesCreated.selector), (uint256, uint256));
        roots.push(root);
        nextNullifier += 2;
        shielded = shielded + t.amountIn - t.amountOut;
        paid[t.recipient] += t.amountOut - t.fee;
        paid[t.relayer] += t.fee;
    }

    function expectRefusal(ShieldedToken.Transaction memory t, bytes4 selector) private {
        vm.expectPartialRevert(selector);
        pool.deposit(prove(t), t);
    }

    function behave(HostileToken.Behaviour behaviour) private {
        token.behave(behaviour, address(0), "");
    }

    function prove(ShieldedToken.Transaction memory t) private view returns (bytes memory) {
        uint256 pair = Poseidon2.hash(Poseidon2.constants(), t.commitments[0], t.commitments[1]);
        uint256 spend = Poseidon4.hash(Poseidon4.constants(), t.nullifiers[0], t.nullifiers[1], t.amountIn, t.amountOut);
        bytes memory context = abi.encode(block.chainid, pool, token, t.recipient, t.relayer, t.fee, keccak256(""), keccak256(""));
        return abi.encode(t.root, pair, spend, hashToField(context));
    }
}
