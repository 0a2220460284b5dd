// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {IERC20} from "@openzeppelin/contracts/token/ERC20/IERC20.sol";
import {SafeERC20} from "@openzeppelin/contracts/token/ERC20/utils/SafeERC20.sol";
import {ReentrancyGuardTransient} from "@openzeppelin/contracts/utils/ReentrancyGuardTransient.sol";
import {EventChecksum} from "./EventChecksum.sol";
import {IVerifier, requireVerifier} from "./IVerifier.sol";
import {MerkleTree} from "./MerkleTree.sol";
import {Poseidon2} from "./generated/Poseidon2.sol";
import {Poseidon4} from "./generated/Poseidon4.sol";

/// @title A pool of private notes backed by one ERC-20 token
/// @dev Public inputs of the statement: root, pair, spend, context. Two notes are spent and two are made by each call; amountIn tokens
///      come in from the caller and amountOut go out. pair = P2(commitments) is the one leaf that is inserted; spend = P4(nullifiers,
///      amountIn, amountOut); the context binds chain, contract, token, receivers and ciphertexts.
contract ShieldedToken is MerkleTree, EventChecksum, ReentrancyGuardTransient {
    // The pool uses the `try` functions, so that a token's error cannot be mistaken for one of the errors below.
    using SafeERC20 for IERC20;

    /// The token's address has no code.
    error NotAToken();
    /// The contract's tree never had the root of this proof.
    error UnknownRoot();
    /// The number is not a valid field element.
    error NotInField();
    /// The note was already spent.
    error AlreadySpent(uint256 nullifier);
    /// An amount is not below 2^128.
    error AmountTooLarge();
    /// The fee is larger than the withdrawn amount.
    error FeeTooHigh();
    /// The token refused the transfer.
    error TransferFailed();
    /// The token gave the pool another amount than requested.
    error WrongAmountReceived(uint256 received);
    /// The token took another amount from the payer than requested.
    error WrongAmountSent(uint256 sent);
    /// Only the function `deposit` takes tokens from its caller.
    error UnexpectedDeposit();

    /// One call. `recipient` gets amountOut - fee and `relayer` gets fee.
    struct Transaction {
        uint256 root;
        uint256[2] nullifiers;
        uint256[2] commitments;
        uint256 amountIn;
        uint256 amountOut;
        address recipient;
        address relayer;
        uint256 fee;
        bytes[2] ciphertexts;
    }

    event Spent(uint256 indexed nullifier);
    /// The commitments under leaf `index`, and for each what its owner needs to find and open it.
    event NotesCreated(uint256 index, uint256 root, uint256[2] commitments, bytes[2] ciphertexts);
    event TokensMoved(uint256 amountIn, uint256 amountOut, address recipient, address relayer, uint256 fee, address sender);

    /// P3(0, 0, 0): the commitment to a note without value, owner and blinding. A call whose new notes are both this note provably keeps
    /// no tokens in them, and inserts no leaf. Such a call can withdraw from a full pool.
    uint256 public constant EMPTY_NOTE = 0x0bc188d27dcceadc1dcfb6af0a7af08fe2864eecec96c5ae7cee6db31ba599aa;

    IVerifier public immutable verifier;
    IERC20 public immutable token;
    /// Wallets derive their keys from this id, so that they still find their notes after a fork has changed `block.chainid`.
    uint256 public immutable firstChainId = block.chainid;

    mapping(uint256 nullifier => bool) public isSpent;

    constructor(IVerifier verifier_, IERC20 token_) {
        // Calls of an account without code succeed.
        if (address(token_).code.length == 0) revert NotAToken();
        requireVerifier(verifier_, 4);
        verifier = verifier_;
        token = token_;
    }

    /// Transfers and withdraws. Never takes tokens from the caller, so a relayer can send it for any user.
    function transact(bytes calldata proof, Transaction calldata t) external {
        if (t.amountIn != 0) revert UnexpectedDeposit();
        execute(proof, t);
    }

    /// Like `transact`, but takes `amountIn` tokens from the caller. The first call of all spends notes of value 0 under the root of the
    /// empty tree.
    function deposit(bytes calldata proof, Transaction calldata t) external {
        execute(proof, t);
    }

    function execute(bytes calldata proof, Transaction calldata t) private nonReentrant {
        check(t);
        spend(t.nullifiers[0]);
        spend(t.nullifiers[1]);
        uint256 pair = Poseidon2.hash(Poseidon2.constants(), t.commitments[0], t.commitments[1]);
        uint256[] memory inputs = new uint256[](4);
        inputs[0] = t.root;
        inputs[1] = pair;
        inputs[2] = spendOf(t);
        inputs[3] = contextOf(t);
        verifier.verify(proof, inputs);
        if (t.commitments[0] != EMPTY_NOTE || t.commitments[1] != EMPTY_NOTE) {
            (uint256 index, uint256 root) = insert(pair);
            emit NotesCreated(index, root, t.commitments, t.ciphertexts);
            recordEvent(abi.encode(index, root, t.commitments, t.ciphertexts));
        }
        emit TokensMoved(t.amountIn, t.amountOut, t.recipient, t.relayer, t.fee, msg.sender);
        recordEvent(abi.encode(t.amountIn, t.amountOut, t.recipient, t.relayer, t.fee, msg.sender));
        receiveTokens(t.amountIn);
        sendTokens(t.recipient, t.amountOut - t.fee);
        sendTokens(t.relayer, t.fee);
    }

    /// The fourth public input.
    function contextOf(Transaction calldata t) public view returns (uint256) {
        bytes memory bound = abi.encode(
            block.chainid,
            address(this),
            token,
            t.recipient,
            t.relayer,
            t.fee,
            keccak256(t.ciphertexts[0]),
            keccak256(t.ciphertexts[1])
        );
        return uint256(keccak256(bound)) % R;
    }

    function check(Transaction calldata t) private view {
        if (!isKnownRoot[t.root] && t.root != Poseidon4.EMPTY_ROOT) revert UnknownRoot();
        // The hashes below reduce modulo r: x + r would be the same note under another name.
        bool inField = t.nullifiers[0] < R && t.nullifiers[1] < R && t.commitments[0] < R && t.commitments[1] < R;
        if (!inField) revert NotInField();
        if (t.amountIn > type(uint128).max || t.amountOut > type(uint128).max) revert AmountTooLarge();
        if (t.fee > t.amountOut) revert FeeTooHigh();
    }

    /// Also refuses two equal nullifiers in one call.
    function spend(uint256 nullifier) private {
        if (isSpent[nullifier]) revert AlreadySpent(nullifier);
        isSpent[nullifier] = true;
        emit Spent(nullifier);
        recordEvent(abi.encode(nullifier));
    }

    function spendOf(Transaction calldata t) private pure returns (uint256) {
        return Poseidon4.hash(Poseidon4.constants(), t.nullifiers[0], t.nullifiers[1], t.amountIn, t.amountOut);
    }

    /// Exactly `amount` must arrive: a token that keeps a fee would leave notes without backing. The payer's balance is checked too: a
    /// token that charges the payer a fee could be deposited, but never withdrawn.
    function receiveTokens(uint256 amount) private {
        if (amount == 0) return;
        uint256 before = token.balanceOf(address(this));
        uint256 payerBefore = token.balanceOf(msg.sender);
        if (!token.trySafeTransferFrom(msg.sender, address(this), amount)) revert TransferFailed();
        uint256 sent = payerBefore - token.balanceOf(msg.sender);
        uint256 received = token.balanceOf(address(this)) - before;
        if (received != amount) revert WrongAmountReceived(received);
        if (sent != amount) revert WrongAmountSent(sent);
    }

    /// Exactly `amount` must leave: with less, a note is spent for nothing; with more, other notes lose their backing.
    function sendTokens(address to, uint256 amount) private {
        if (amount == 0) return;
        uint256 before = token.balanceOf(address(this));
        if (!token.trySafeTransfer(to, amount)) revert TransferFailed();
        uint256 sent = before - token.balanceOf(address(this));
        if (sent != amount) revert WrongAmountSent(sent);
    }
}
