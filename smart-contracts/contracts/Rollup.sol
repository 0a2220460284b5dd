// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {EventChecksum} from "./EventChecksum.sol";
import {GROUP_ORDER, IVerifier, requireVerifier} from "./IVerifier.sol";
import {Payload} from "./Payload.sol";
import {Poseidon3} from "./generated/Poseidon3.sol";
import {Poseidon4} from "./generated/Poseidon4.sol";

/// @title Accounts outside of the chain. The contract stores their Merkle root, and publishes every operation
/// @dev Each operation is a transfer. Account 0 stands for the ether outside: a deposit comes from it, and an exit goes to it. An operation
///      is one word: amount (128 bits, the lowest), from (16), to (16), queued (1), opens (1). The crate `rollup` describes the statement.
///
///      The contract stores only the hash of a request, so a caller passes the request from the event `Queued`. The request that opened
///      an account names the account's owner.
contract Rollup is EventChecksum {
    /// Only the operator can submit a batch.
    error NotOperator();
    /// A batch must have 1 to 64 places, and the operator must have 1 second to 30 days for a request.
    error InvalidSetup();
    /// A deposit must be at least 0.01 ether, and all deposits together less than 2^128 wei.
    error InvalidAmount();
    /// A coordinate of the key is not a valid field element.
    error InvalidKey();
    /// The account does not exist, or a reorganisation of the chain has changed the request that opened it.
    error UnknownAccount();
    /// All 65,535 accounts are taken.
    error NoAccountLeft();
    /// The contract has no such request, or has already paid it out.
    error UnknownRequest();
    /// An exit of this account is already waiting.
    error ExitWaiting();
    /// The sender is not the owner.
    error NotOwner();
    /// The contract owes less than this amount to the account.
    error NotOwed();
    /// The batch must begin with the oldest waiting requests, in their order.
    error RequestsOutOfOrder();
    /// An operation is neither a request from the queue nor a transfer from a user's account.
    error InvalidOperation();
    /// The rollup is frozen. Users can only take their ether out.
    error IsFrozen();
    /// The rollup is not frozen.
    error NotFrozen();
    /// The oldest waiting request has not waited long enough.
    error NotOverdue();
    /// The path does not lead from this balance to the root.
    error WrongPath();
    /// The recipient did not accept the ether.
    error PaymentFailed();

    struct Request {
        uint64 index;
        uint64 time;
        address sender;
        /// The operation. For an exit its amount is 0, because only the operator knows the balance.
        uint256 operation;
        /// The public key of a new account; otherwise 0.
        uint256[2] key;
    }

    event Queued(Request request);
    event Batch(uint256 root, uint256[] operations);
    event Frozen();
    /// The request with this index was paid out by `escape` or `refund`.
    event PaidOut(uint64 index);

    uint256 public constant MINIMUM_DEPOSIT = 0.01 ether;
    uint256 private constant DEPTH = 8;
    uint256 private constant FROM = 128;
    uint256 private constant TO = 144;
    /// This bit marks an operation that needs no signature, so only the contract may set it. The word with only this bit is a transfer
    /// of 0 from account 0 to itself, which fills the empty places of a batch.
    uint256 private constant QUEUED = 1 << 160;
    uint256 private constant OPENS = 1 << 161;

    IVerifier public immutable verifier;
    address public immutable operator;
    /// Number of operations in a batch. The verifier's key is for this number.
    uint256 public immutable batchSize;
    /// Seconds that a request may wait. After this time anyone can freeze the rollup.
    uint256 public immutable exitDelay;

    /// Index of the oldest waiting request.
    uint48 public processed;
    uint48 private queued;
    uint24 private accounts = 1;
    bool public frozen;
    uint256 public root;
    mapping(uint256 index => bytes32 hash) private requests;
    mapping(uint256 account => bool) private hasWaitingExit;
    /// Wei that have left the account, and wait for `withdraw`.
    mapping(uint256 account => uint256) public owed;

    modifier notFrozen() {
        if (frozen) revert IsFrozen();
        _;
    }

    constructor(IVerifier verifier_, address operator_, uint256 batchSize_, uint256 exitDelay_) {
        requireVerifier(verifier_, 3);
        if (batchSize_ == 0 || batchSize_ > 64 || exitDelay_ == 0 || exitDelay_ > 30 days) revert InvalidSetup();
        verifier = verifier_;
        operator = operator_;
        batchSize = batchSize_;
        exitDelay = exitDelay_;
        uint256 empty = Poseidon4.emptySubtrees();
        uint256[3][DEPTH] memory siblings;
        for (uint256 level = 0; level < DEPTH; ++level) {
            uint256 node = Poseidon4.load(empty, level);
            siblings[level] = [node, node, node];
        }
        root = rootOf(Poseidon3.hash(Poseidon3.constants(), 0, 0, type(uint128).max), 0, siblings);
    }

    /// Opens the next account with a first deposit. The key signs transfers; the sender becomes the owner, who gets all exits.
    function open(uint256[2] calldata key) external payable {
        // The operator could never prove a request with a coordinate of r or more, so any user could freeze the rollup.
        if (key[0] >= GROUP_ORDER || key[1] >= GROUP_ORDER) revert InvalidKey();
        uint256 account = accounts++;
        if (account > type(uint16).max) revert NoAccountLeft();
        enqueue(depositTo(account) | OPENS, key);
    }

    /// Adds ether to an account. A reorganisation can give the account's number to a stranger, so the caller also names the request that
    /// opened the account: by its index and `keccak256(abi.encode(request))`, which cost less gas than the whole request.
    function deposit(uint16 account, uint64 openingIndex, bytes32 openingHash) external payable {
        if (account == 0 || account >= accounts || requests[openingIndex] != openingHash) revert UnknownAccount();
        enqueue(depositTo(account), [uint256(0), 0]);
    }

    /// Makes the operator pay out the whole balance of an account. This also cancels all transfers that the account has signed.
    function requestExit(Request calldata opening) external {
        uint256 account = ownAccount(opening);
        // An exit costs only gas, so one account could otherwise flood the queue.
        if (hasWaitingExit[account]) revert ExitWaiting();
        hasWaitingExit[account] = true;
        enqueue(account << FROM, [uint256(0), 0]);
    }

    /// Applies a batch. Its first operations belong to `waiting`, the oldest requests of the queue.
    function submit(bytes calldata proof, uint256 commitment, uint256 newRoot, Request[] calldata waiting, uint256[] calldata operations)
        external
        notFrozen
    {
        if (msg.sender != operator) revert NotOperator();
        if (operations.length != batchSize || waiting.length > batchSize) revert InvalidOperation();
        uint256[] memory words = new uint256[](3 + 3 * batchSize);
        (words[0], words[1], words[2]) = (root, domain(), newRoot);
        unchecked {
            for (uint256 i = 0; i < batchSize; ++i) {
                uint256 operation;
                assembly ("memory-safe") {
                    // words[3 + 3 * i] = operation = operations[i], without bounds checks
                    operation := calldataload(add(operations.offset, mul(32, i)))
                    mstore(add(words, add(128, mul(96, i))), operation)
                }
                uint256 from = operation >> FROM & 0xffff;
                if (i < waiting.length) {
                    (words[4 + 3 * i], words[5 + 3 * i]) = dequeue(waiting[i], operation);
                } else if (operation >= QUEUED || from == 0) {
                    if (operation != QUEUED) revert InvalidOperation();
                }
                // An exit is only credited here, so that a recipient cannot make the batch fail.
                if (operation & 0xffff << TO == 0 && from != 0) owed[from] += uint128(operation);
            }
        }
        root = newRoot;
        emit Batch(newRoot, operations);
        recordEvent(abi.encode(newRoot, operations));
        Payload.verify(verifier, proof, commitment, words);
    }

    /// Pays `amount` wei of an account's exits to its owner.
    function withdraw(Request calldata opening, uint256 amount) external {
        uint256 account = ownAccount(opening);
        uint256 available = owed[account];
        if (amount > available) revert NotOwed();
        owed[account] = available - amount;
        pay(amount);
    }

    /// Stops the rollup for good, because the operator has ignored the oldest waiting request for too long.
    function freeze(Request calldata oldest) external notFrozen {
        requireKnown(oldest);
        if (oldest.index != processed || block.timestamp < oldest.time + exitDelay) revert NotOverdue();
        frozen = true;
        emit Frozen();
        recordEvent("");
    }

    /// Pays the balance of an account of a frozen rollup to its owner, and all that the contract still owes to the account.
    function escape(Request calldata opening, uint128 balance, uint64 nonce, uint256[3][DEPTH] calldata siblings) external {
        if (!frozen) revert NotFrozen();
        uint256 account = ownAccount(opening);
        uint256 leaf = Poseidon3.hash(Poseidon3.constants(), opening.key[0], opening.key[1], balance | uint256(nonce) << 160);
        if (rootOf(leaf, account, siblings) != root) revert WrongPath();
        forget(opening);
        uint256 amount = balance + owed[account];
        delete owed[account];
        pay(amount);
    }

    /// Returns a deposit that was still waiting when the rollup was frozen.
    function refund(Request calldata request) external {
        if (!frozen) revert NotFrozen();
        requireKnown(request);
        if (request.index < processed) revert UnknownRequest();
        if (request.sender != msg.sender) revert NotOwner();
        forget(request);
        pay(uint128(request.operation));
    }

    /// Returns the number that makes a signature invalid in every other rollup.
    function domain() public view returns (uint256) {
        return uint256(keccak256(abi.encode(block.chainid, address(this)))) % GROUP_ORDER;
    }

    function depositTo(uint256 account) private view returns (uint256) {
        if (msg.value < MINIMUM_DEPOSIT || address(this).balance > type(uint128).max) revert InvalidAmount();
        return msg.value | account << TO;
    }

    function enqueue(uint256 operation, uint256[2] memory key) private notFrozen {
        Request memory request = Request(queued++, uint64(block.timestamp), msg.sender, operation | QUEUED, key);
        bytes memory encoded = abi.encode(request);
        requests[request.index] = keccak256(encoded);
        emit Queued(request);
        recordEvent(encoded);
    }

    /// Checks that `operation` carries out the oldest waiting request, and returns the request's key.
    function dequeue(Request calldata request, uint256 operation) private returns (uint256, uint256) {
        requireKnown(request);
        if (request.index != processed++) revert RequestsOutOfOrder();
        // The circuit checks that the amount of an exit is the whole balance.
        uint256 leaving = uint16(request.operation >> FROM);
        if (request.operation != (leaving != 0 ? operation >> FROM << FROM : operation)) revert InvalidOperation();
        if (leaving != 0) delete hasWaitingExit[leaving];
        return (request.key[0], request.key[1]);
    }

    function requireKnown(Request calldata request) private view {
        if (requests[request.index] != keccak256(abi.encode(request))) revert UnknownRequest();
    }

    /// Returns the account that `opening` opened. Reverts unless the sender owns it.
    function ownAccount(Request calldata opening) private view returns (uint256) {
        requireKnown(opening);
        if (opening.operation & OPENS == 0 || opening.sender != msg.sender) revert NotOwner();
        return uint16(opening.operation >> TO);
    }

    function forget(Request calldata request) private {
        delete requests[request.index];
        emit PaidOut(request.index);
        recordEvent(abi.encode(request.index));
    }

    function pay(uint256 amount) private {
        (bool success,) = msg.sender.call{value: amount}("");
        if (!success) revert PaymentFailed();
    }

    function rootOf(uint256 node, uint256 position, uint256[3][DEPTH] memory siblings) private pure returns (uint256) {
        uint256 constants = Poseidon4.constants();
        for (uint256 level = 0; level < DEPTH; ++level) {
            uint256[3] memory others = siblings[level];
            // The hash expects field elements.
            if (others[0] >= GROUP_ORDER || others[1] >= GROUP_ORDER || others[2] >= GROUP_ORDER) revert WrongPath();
            uint256 digit = position >> (2 * level) & 3;
            node = Poseidon4.hash(
                constants,
                digit == 0 ? node : others[0],
                digit == 1 ? node : others[digit < 1 ? 0 : 1],
                digit == 2 ? node : others[digit < 2 ? 1 : 2],
                digit == 3 ? node : others[2]
            );
        }
        return node;
    }
}
