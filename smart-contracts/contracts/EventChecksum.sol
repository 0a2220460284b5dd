// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

/// @title A checksum of all events of a contract
/// @dev A node that lags, or has deleted old logs, leaves events out without an error. A client that computes the same checksum has all
///      events, in their order. `event_checksum` in `src/events.rs` does that.
abstract contract EventChecksum {
    /// It has 11 bytes, so that it can share a storage slot with counters that change in the same calls. It does not begin at 0, or the
    /// first user would pay for a new slot.
    bytes11 public eventChecksum = bytes11(uint88(1));

    /// Must follow each `emit`. `content` has the indexed arguments of the event, and then the ABI encoding of the others.
    function recordEvent(bytes memory content) internal {
        eventChecksum = bytes11(keccak256(abi.encode(eventChecksum, keccak256(content))));
    }
}
