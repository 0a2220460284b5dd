// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {EventChecksum} from "./EventChecksum.sol";
import {IVerifier, requireVerifier} from "./IVerifier.sol";
import {MerkleTree} from "./MerkleTree.sol";

/// @title A pool of equal deposits in ether, from which one can withdraw without showing which deposit was one's own
/// @dev Public inputs of the statement: root, nullifierHash, context. The contract computes the context itself from the chain, its
///      own address and the call, so that nobody who sees a proof can change where the money goes or use it elsewhere.
contract Mixer is MerkleTree, EventChecksum {
    /// A deposit must be exactly the denomination.
    error WrongValue(uint256 expected);
    /// This commitment was already deposited.
    error CommitmentTaken();
    /// The contract's tree never had the root of this proof.
    error UnknownRoot();
    /// The note was already withdrawn.
    error AlreadySpent();
    /// The fee is larger than the withdrawn amount.
    error FeeTooHigh();
    /// The account refused the payment, needed too much gas, or is the zero address. The note is not spent.
    error PaymentFailed(address to);
    /// The transaction needs a higher gas limit, so that the recipient gets all of its gas.
    error TooLittleGas();

    event Deposited(uint256 indexed commitment, uint256 index, uint256 root, address sender);
    event Withdrawn(uint256 indexed nullifierHash, address recipient, address relayer, uint256 fee);

    /// Gas that the code of a recipient or relayer may use, on top of the current price of two new storage slots. Without a limit, a
    /// recipient could use up all the gas of its relayer.
    uint256 private constant PAYMENT_GAS = 60_000;
    /// Upper bound for the gas that a payment needs besides that allowance: the call itself, and the share that the caller keeps (EIP-150).
    uint256 private constant CALL_GAS = 40_000;

    IVerifier public immutable verifier;
    /// What every deposit is, in wei.
    uint256 public immutable denomination;

    /// A commitment can be deposited once: of two equal notes only one could be withdrawn.
    mapping(uint256 commitment => bool) public isDeposited;
    mapping(uint256 nullifierHash => bool) public isSpent;

    constructor(IVerifier verifier_, uint256 denomination_) {
        requireVerifier(verifier_, 3);
        verifier = verifier_;
        denomination = denomination_;
    }

    function deposit(uint256 commitment) external payable {
        if (msg.value != denomination) revert WrongValue(denomination);
        if (isDeposited[commitment]) revert CommitmentTaken();
        isDeposited[commitment] = true;
        (uint256 index, uint256 root) = insert(commitment);
        emit Deposited(commitment, index, root, msg.sender);
        recordEvent(abi.encode(commitment, index, root, msg.sender));
    }

    function withdraw(
        bytes calldata proof,
        uint256 root,
        uint256 nullifierHash,
        address recipient,
        address relayer,
        uint256 fee
    ) external {
        if (fee > denomination) revert FeeTooHigh();
        if (!isKnownRoot[root]) revert UnknownRoot();
        if (isSpent[nullifierHash]) revert AlreadySpent();
        uint256 allowance = PAYMENT_GAS + 2 * markSpent(nullifierHash);
        emit Withdrawn(nullifierHash, recipient, relayer, fee);
        recordEvent(abi.encode(nullifierHash, recipient, relayer, fee));
        // Refuses a nullifier that is not below r: it would be another key of the same note.
        uint256[] memory inputs = new uint256[](3);
        inputs[0] = root;
        inputs[1] = nullifierHash;
        inputs[2] = contextOf(recipient, relayer, fee);
        verifier.verify(proof, inputs);
        pay(recipient, denomination - fee, allowance);
        pay(relayer, fee, allowance);
    }

    /// The third public input of a withdrawal.
    function contextOf(address recipient, address relayer, uint256 fee) public view returns (uint256) {
        return uint256(keccak256(abi.encode(block.chainid, address(this), recipient, relayer, fee))) % R;
    }

    /// Returns the gas that the new storage slot has cost. Hard forks change it (EIP-8037).
    function markSpent(uint256 nullifierHash) private returns (uint256) {
        uint256 before = gasleft();
        isSpent[nullifierHash] = true;
        return before - gasleft();
    }

    function pay(address to, uint256 amount, uint256 allowance) private {
        if (amount == 0) return;
        if (to == address(0)) revert PaymentFailed(to);
        // The sender of a copied proof chooses the gas limit, and could otherwise make a recipient fail halfway.
        if (to.code.length != 0 && gasleft() < allowance + CALL_GAS) revert TooLittleGas();
        bool success;
        // Solidity's `call` would copy the returned data, at the caller's cost and beyond the gas limit.
        assembly ("memory-safe") {
            success := call(allowance, to, amount, 0, 0, 0, 0)
        }
        if (!success) revert PaymentFailed(to);
    }
}
