// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {Rollup} from "../../contracts/Rollup.sol";
import {RollupModel} from "./RollupModel.sol";
import {InvariantTest, MockVerifier, PEOPLE, person, recordedEvent, vm} from "./Support.sol";

uint256 constant BATCH_SIZE = 4;
uint256 constant EXIT_DELAY = 1 days;
address constant OPERATOR = address(0x30000);

contract RollupInvariants is InvariantTest {
    struct FuzzSelector {
        address addr;
        bytes4[] selectors;
    }

    Rollup private rollup;
    RollupHandler private handler;

    function setUp() external {
        rollup = new Rollup(new MockVerifier(3), OPERATOR, BATCH_SIZE, EXIT_DELAY);
        handler = new RollupHandler(rollup);
        target(address(handler));
    }

    /// Keeps forge from calling `abandon` in the middle of a sequence.
    function excludeSelectors() external view returns (FuzzSelector[] memory excluded) {
        excluded = new FuzzSelector[](1);
        excluded[0] = FuzzSelector(address(handler), new bytes4[](1));
        excluded[0].selectors[0] = handler.abandon.selector;
    }

    function invariant_everyClaimIsBackedOrWasPaidOnce() public view {
        require(address(rollup).balance == handler.claims(), "the balance differs from the users' claims");
        for (uint256 i = 0; i < PEOPLE; ++i) {
            require(person(i).balance == handler.paid(person(i)), "a person was paid a wrong amount");
        }
    }

    /// After any sequence of calls, the users get all their ether without the operator.
    function afterInvariant() external {
        handler.abandon();
        invariant_everyClaimIsBackedOrWasPaidOnce();
    }
}

/// Account n belongs to `person(n)`.
contract RollupHandler is RollupModel {
    Rollup private immutable rollup;
    Rollup.Request[] private requests;
    /// Number of requests that a batch has applied or the contract has refunded.
    uint256 private processed;
    uint256 private accounts;
    mapping(uint256 account => Rollup.Request) private openings;
    mapping(uint256 account => bool) private isExiting;
    mapping(address => uint256) public paid;

    constructor(Rollup rollup_) {
        rollup = rollup_;
        deposit(0, 0, 1 ether);
        submit(1, [uint256(0), 0, 0, 0]);
    }

    /// Returns the sum of all balances, exits that were not withdrawn, and waiting deposits.
    function claims() external view returns (uint256 total) {
        for (uint256 account = 1; account <= accounts; ++account) total += balances[account] + owed[account];
        for (uint256 i = processed; i < requests.length; ++i) total += uint128(requests[i].operation);
    }

    /// Opens the next account, or lets any person pay into an existing one.
    function deposit(uint256 seed, uint256 payer, uint80 extra) public {
        uint256 account = 1 + seed % PEOPLE;
        uint256 value = 0.01 ether + uint256(extra);
        if (account > accounts) {
            account = ++accounts;
            requestAs(person(account), value);
            rollup.open{value: value}([account, account]);
            openings[account] = recordRequest();
        } else {
            requestAs(person(payer), value);
            rollup.deposit{value: value}(uint16(account), openings[account].index, keccak256(abi.encode(openings[account])));
            recordRequest();
        }
    }

    function requestExit(uint256 seed) public {
        uint256 account = 1 + seed % accounts;
        requestAs(person(account), 0);
        if (isExiting[account]) vm.expectPartialRevert(Rollup.ExitWaiting.selector);
        rollup.requestExit(openings[account]);
        if (!isExiting[account]) recordRequest();
        isExiting[account] = true;
    }

    /// Submits a batch of up to `count` waiting requests, and fills it with transfers.
    function submit(uint256 count, uint256[BATCH_SIZE] memory seeds) public {
        count %= BATCH_SIZE + 1;
        if (count > requests.length - processed) count = requests.length - processed;
        Rollup.Request[] memory waiting = new Rollup.Request[](count);
        uint256[] memory operations = new uint256[](BATCH_SIZE);
        for (uint256 i = 0; i < BATCH_SIZE; ++i) {
            if (i < count) (waiting[i], operations[i]) = takeRequest();
            else operations[i] = transfer(seeds[i]);
            applyOperation(operations[i]);
        }
        (uint256 root,) = merklePath(0);
        bytes memory proof = proveBatch(root, waiting, operations);
        vm.prank(OPERATOR);
        rollup.submit(proof, 0, root, waiting, operations);
    }

    function withdraw(uint256 seed, uint256 amount) external {
        uint256 account = 1 + seed % accounts;
        amount %= owed[account] + 1;
        vm.prank(person(account));
        rollup.withdraw(openings[account], amount);
        owed[account] -= amount;
        paid[person(account)] += amount;
    }

    /// Lets the operator credit a deposit that was never paid, or apply an old request again.
    function submitForgedDeposit(uint256 seed) external {
        Rollup.Request memory old = requests[seed / 2 % processed];
        Rollup.Request[] memory waiting = new Rollup.Request[](seed % 2);
        if (waiting.length > 0) waiting[0] = old;
        uint256[] memory operations = new uint256[](BATCH_SIZE);
        for (uint256 i = 0; i < BATCH_SIZE; ++i) operations[i] = i == 0 ? old.operation : QUEUED;
        bytes memory proof = proveBatch(1, waiting, operations);
        expectRefusal(OPERATOR, waiting.length > 0 ? Rollup.RequestsOutOfOrder.selector : Rollup.InvalidOperation.selector);
        rollup.submit(proof, 0, 1, waiting, operations);
    }

    function takeWithoutRight(uint256 seed) external {
        uint256 account = 1 + seed % accounts;
        expectRefusal(person(account + 1), Rollup.NotOwner.selector);
        rollup.withdraw(openings[account], owed[account]);
        expectRefusal(person(account), Rollup.NotOwed.selector);
        rollup.withdraw(openings[account], owed[account] + 1);
        Rollup.Request memory last = requests[requests.length - 1];
        expectRefusal(last.sender, Rollup.NotFrozen.selector);
        rollup.refund(last);
    }

    /// Freezes the rollup, and pays all users out. Each user also tries to get more.
    function abandon() external {
        requestExit(0);
        vm.warp(block.timestamp + EXIT_DELAY);
        rollup.freeze(requests[processed]);
        for (uint256 i = 0; i < requests.length; ++i) refund(requests[i]);
        for (uint256 account = 1; isInTree(account); ++account) escape(account);
        processed = requests.length;
        delete balances;
        delete owed;
    }

    function refund(Rollup.Request memory request) private {
        if (request.index >= processed) {
            vm.prank(request.sender);
            rollup.refund(request);
            paid[request.sender] += uint128(request.operation);
        }
        expectRefusal(request.sender, Rollup.UnknownRequest.selector);
        rollup.refund(request);
    }

    function escape(uint256 account) private {
        (, uint256[3][8] memory siblings) = merklePath(account);
        expectRefusal(person(account), Rollup.WrongPath.selector);
        rollup.escape(openings[account], balances[account] + 1, 0, siblings);
        vm.prank(person(account));
        rollup.escape(openings[account], balances[account], 0, siblings);
        paid[person(account)] += balances[account] + owed[account];
        expectRefusal(person(account), Rollup.UnknownRequest.selector);
        rollup.escape(openings[account], balances[account], 0, siblings);
    }

    function isInTree(uint256 account) private view returns (bool) {
        return account <= accounts && openings[account].index < processed;
    }

    /// Returns the oldest waiting request, and the operation that carries it out.
    function takeRequest() private returns (Rollup.Request memory request, uint256 operation) {
        request = requests[processed++];
        uint16 leaving = uint16(request.operation >> FROM);
        operation = request.operation | (leaving == 0 ? 0 : balances[leaving]);
        isExiting[leaving] = false;
    }

    /// Returns a transfer to another account or to the outside, or an empty place of a batch.
    function transfer(uint256 seed) private view returns (uint256) {
        (uint256 from, uint256 to) = (1 + seed % accounts, seed / PEOPLE % (accounts + 1));
        if (!isInTree(from) || !isInTree(to)) return QUEUED;
        return (seed % (balances[from] + 1)) | (from << FROM) | (to << TO);
    }

    function proveBatch(uint256 root, Rollup.Request[] memory waiting, uint256[] memory operations) private view returns (bytes memory) {
        uint256[] memory words = new uint256[](3 + 3 * BATCH_SIZE);
        (words[0], words[1], words[2]) = (rollup.root(), rollup.domain(), root);
        for (uint256 i = 0; i < BATCH_SIZE; ++i) {
            words[3 + 3 * i] = operations[i];
            if (i < waiting.length) (words[4 + 3 * i], words[5 + 3 * i]) = (waiting[i].key[0], waiting[i].key[1]);
        }
        return prove(words);
    }

    /// Gives `value` wei to `sender`, who makes the next call.
    function requestAs(address sender, uint256 value) private {
        vm.deal(sender, sender.balance + value);
        vm.recordLogs();
        vm.prank(sender);
    }

    function recordRequest() private returns (Rollup.Request memory request) {
        request = abi.decode(recordedEvent(Rollup.Queued.selector), (Rollup.Request));
        requests.push(request);
    }

    function expectRefusal(address sender, bytes4 selector) private {
        vm.prank(sender);
        vm.expectPartialRevert(selector);
    }
}
