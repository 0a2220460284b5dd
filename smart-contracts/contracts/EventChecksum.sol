// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

/// @title A hash chain of a contract's events, which a client follows from the newest to the oldest
/// @dev A node that lags, or has pruned old logs, omits events without an error, and a provider may allow only ten blocks in a query.
///      Each checksum names the block to query next, and authenticates the reply. `src/events.rs` is the client's side.
abstract contract EventChecksum {
    /// Follows every other event, with the checksum from before that event.
    event EventLinked(bytes16 previous);

    address private constant ARB_SYS = address(100);

    /// On Arbitrum, `block.number` counts the blocks of the parent chain, and the precompile ArbSys has the number that logs carry.
    bool private immutable isArbitrum;
    /// Lets a client see that the deployment is finalised without the state of an old block.
    uint64 public immutable deploymentBlock;

    /// The block number of the last event (5 bytes), and a hash of all events (11 bytes). It shares a storage slot with counters that
    /// change in the same calls. It does not begin at 0, or the first user would pay for a new slot.
    bytes16 public eventChecksum = bytes16(uint128(1));

    constructor() {
        isArbitrum = arbitrumBlock() != 0;
        deploymentBlock = currentBlock();
    }

    /// Must follow each `emit`. `content` has the indexed arguments of the event, and then the ABI encoding of the others.
    function recordEvent(bytes memory content) internal {
        bytes16 previous = eventChecksum;
        emit EventLinked(previous);

        bytes16 hash = bytes16(keccak256(abi.encode(previous, keccak256(content))));
        eventChecksum = bytes16(bytes5(currentBlock())) | (hash >> 40);
    }

    function currentBlock() private view returns (uint40) {
        return uint40(isArbitrum ? arbitrumBlock() : block.number);
    }

    /// Returns 0 on other chains. A local fork of Arbitrum has an invalid opcode at this address, which must not consume all gas.
    function arbitrumBlock() private view returns (uint256) {
        (bool success, bytes memory number) = ARB_SYS.staticcall{gas: gasleft() / 8}(abi.encodeWithSignature("arbBlockNumber()"));
        // The sender must not be able to break the chain of events by providing too little gas.
        require(success || !isArbitrum);
        return success ? uint256(bytes32(number)) : 0;
    }
}
