// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {GROUP_ORDER, IVerifier, requireVerifier} from "./IVerifier.sol";
import {Roots} from "./Roots.sol";

/// @title One account for each person who has a credential with a minimum age and one of some regions
/// @dev Public inputs of the statement: root, pseudonym, scope, born_until, regions, context. A person has one pseudonym in this contract,
///      and another one everywhere else. A pass never expires, also not when the credential is revoked.
contract Pass {
    /// This person has already entered.
    error PseudonymTaken();
    /// The age must be at most 65, and the regions must be a set of at most 253 bits that is not empty.
    error InvalidPolicy();

    event Entered(uint256 pseudonym, address account);

    /// Days from 1 March 1900 to 1 January 1970.
    uint256 private constant UNIX_EPOCH = 25508;
    uint256 private constant DAYS_IN_FOUR_YEARS = 1461;

    IVerifier public immutable verifier;
    /// The issuer's list of credentials.
    Roots public immutable list;
    uint256 public immutable minimumAge;
    /// Bit i is set if region i is allowed.
    uint256 public immutable regions;

    mapping(uint256 pseudonym => address) public accountOf;

    constructor(IVerifier verifier_, Roots list_, uint256 minimumAge_, uint256 regions_) {
        requireVerifier(verifier_, 6);
        list_.requireValid(list_.root());
        if (minimumAge_ > 65 || regions_ == 0 || regions_ >> 253 != 0) revert InvalidPolicy();
        verifier = verifier_;
        list = list_;
        minimumAge = minimumAge_;
        regions = regions_;
    }

    /// Binds a pseudonym to the sender. The proof is valid only for this sender, and only until midnight (UTC).
    function enter(bytes calldata proof, uint256 root, uint256 pseudonym) external {
        if (accountOf[pseudonym] != address(0)) revert PseudonymTaken();
        accountOf[pseudonym] = msg.sender;
        emit Entered(pseudonym, msg.sender);
        list.requireValid(root);
        // This is verifier.verify(proof, inputs) without the cost of an array. `head` has 320 bytes: the offsets of proof and inputs, the
        // number of inputs, the inputs, and the length of the proof. The selector goes before it, and the proof after it.
        uint256[10] memory head = [288, 64, 6, root, pseudonym, scope(), bornUntil(), regions, contextOf(msg.sender), proof.length];
        (IVerifier target, uint256 selector) = (verifier, uint32(IVerifier.verify.selector));
        // This block overwrites memory, and ends the whole call. No statement may follow it.
        assembly {
            mstore(sub(head, 32), selector)
            calldatacopy(add(head, 320), proof.offset, proof.length)
            if staticcall(gas(), target, sub(head, 4), add(324, proof.length), 0, 0) { stop() }
            returndatacopy(0, 0, returndatasize())
            revert(0, returndatasize())
        }
    }

    function scope() public view returns (uint256 result) {
        assembly ("memory-safe") {
            mstore(0, chainid())
            mstore(32, address())
            result := mod(keccak256(0, 64), GROUP_ORDER)
        }
    }

    function contextOf(address sender) public pure returns (uint256) {
        return uint160(sender);
    }

    /// Returns the last day of birth of a person who has the minimum age today, in days since 1 March 1900. A year that begins in March
    /// ends with its leap day, and until 2100 every fourth year has one.
    function bornUntil() public view returns (uint256) {
        unchecked {
            uint256 today = block.timestamp / 1 days + UNIX_EPOCH;
            uint256 year = (4 * today + 3) / DAYS_IN_FOUR_YEARS;
            uint256 birthYear = year - minimumAge;
            uint256 sameDay = birthYear * DAYS_IN_FOUR_YEARS / 4 + today - year * DAYS_IN_FOUR_YEARS / 4;
            uint256 lastDay = (birthYear + 1) * DAYS_IN_FOUR_YEARS / 4 - 1;
            return sameDay < lastDay ? sameDay : lastDay;
        }
    }
}
